//! Manifests that are refused, with the position and the message of each fault.

use common::manifest::{Fault, parse, render_faults};

use crate::samples::{INVALID, application, document, instance, shell};

/// The only fault of `text`.
fn fault(text: &str) -> Fault {
    let mut faults = parse(text).expect_err(text);
    assert_eq!(faults.len(), 1, "{}", render_faults("manifest.yml", text, &faults));
    faults.remove(0)
}

/// Checks that `text` has one fault, at `path`, that says `message`.
pub(crate) fn check(text: &str, path: &str, message: &str) {
    let fault = fault(text);
    assert_eq!(fault.path, path, "{}", fault.message);
    assert!(fault.message.contains(message), "{}", fault.message);
}

#[test]
fn every_error_in_the_invalid_sample_is_reported_with_its_position() {
    let positions: Vec<(u32, u32, String)> =
        parse(INVALID).unwrap_err().into_iter().map(|fault| (fault.line, fault.column, fault.path)).collect();

    let expected = [
        (4, 11, "manifest.format"),
        (7, 9, "application.name"),
        (8, 9, "application.env.PM_PORT"),
        (11, 17, "application.prepare.commands[0].plugin"),
        (16, 5, "instances[0].qantity"),
        (21, 25, "instances[0].runtime.parameters.launch_command"),
        (22, 9, "instances[0].runtime.parameters.start_timout"),
        (23, 17, "instances[0].hostnames[0]"),
        (23, 37, "instances[0].hostnames[2]"),
        (24, 20, "instances[0].health.path"),
        (24, 34, "instances[0].health.interval"),
        (26, 18, "instances[0].crons[0].runspec"),
        (28, 19, "instances[0].crons[0].timezone"),
        (29, 18, "instances[0].crons[0].overlap"),
        (31, 11, "instances[1].name"),
        (32, 15, "instances[1].quantity"),
        (37, 25, "instances[1].runtime.parameters.launch_command"),
        (38, 17, "instances[1].standalone"),
        (39, 20, "instances[1].stop.signal"),
        (39, 36, "instances[1].stop.grace"),
        (42, 5, "instances[2].runtime.version"),
        (44, 35, "instances[2].runtime.parameters.document_root"),
        (45, 17, "instances[2].hostnames[0]"),
        (49, 13, "services[0].plugin"),
    ];
    assert_eq!(positions, expected.map(|(line, column, path)| (line, column, path.to_owned())));
}

#[test]
fn error_is_rendered_with_its_line_and_a_caret() {
    let text = instance("qantity: 2");

    let rendered = render_faults("manifest.yml", &text, &parse(&text).unwrap_err());

    assert_eq!(
        rendered,
        "manifest.yml:6:5: instances[0].qantity: unknown key `qantity`; did you mean `quantity`? (allowed here: name, \
         quantity, scale, sleep, directory, static, public_files, runtime, startup, placement, hostnames, standalone, \
         port, public, aliases, after, own_network, allow_from, exclusive, env, health, stop, timeouts, https, routes, \
         routes_from, redirects, access, sticky, compress, buffer_uploads, protocol, tcp, limits, crons)\n  \
         6 |     qantity: 2\n    |     ^\n"
    );
}

#[test]
fn rendering_tolerates_positions_outside_the_text() {
    let fault = Fault { line: 7, column: 900, path: String::new(), message: "far away".to_owned() };
    let long = Fault { line: 1, ..fault.clone() };

    assert_eq!(render_faults("f", "", &[fault]), "f:7:900: far away\n");
    assert!(render_faults("f", &"é".repeat(1000), &[long]).contains("^\n"));
}

#[test]
fn invalid_yaml_gives_one_error_with_its_position() {
    for (text, line) in [
        ("manifest: {format: 1\napplication: [", 2),
        ("manifest:\n\t format: 1\n", 2),
        ("a: b: c\n", 1),
        ("a: 'b\n", 1),
        ("*unknown\n", 1),
        ("a: \"\\q\"\n", 1),
    ] {
        let fault = fault(text);
        assert!(fault.message.starts_with("this is not YAML: "), "{fault:?}");
        assert!(fault.line >= line && fault.line <= line + 1, "{fault:?}");
    }
}

#[test]
fn tab_indentation_is_reported_with_its_position() {
    for (text, position) in [
        ("manifest:\n  format: 1\n\tname: a\n", (3, 1)),
        ("manifest:\n  format: 1\n\t\n\tname: a\n", (4, 1)),
        ("instances:\n  - name: web\n \t  runtime: x\n", (3, 2)),
    ] {
        let fault = fault(text);
        assert!(fault.message.contains("indent with spaces"), "{fault:?}");
        assert_eq!((fault.line, fault.column), position, "{fault:?}");
    }
}

#[test]
fn columns_count_characters() {
    let fault = fault(&document("").replace("name: a", "tags: {é: 漢, 😀: ü}, nmae: a"));

    assert_eq!((fault.line, fault.column), (2, 35), "{fault:?}");
}

#[test]
fn wildcard_without_quotes_is_explained() {
    let message = fault(&instance("hostnames: [*.example.com]")).message;

    assert!(message.contains("write `\"*.example.com\"`"), "{message}");
}

#[test]
fn document_must_be_one_mapping() {
    check("", "", "the document is empty");
    check("# only a comment\n", "", "the document is empty");
    check("~\n", "", "found nothing; expected a mapping");
    check("[]\n", "", "found an empty list; expected a mapping");
    check("hello\n", "", "found `hello`; expected a mapping");
    check(&document("---\na: b\n"), "", "only one is allowed");
    check(&document("[a]: b\n"), "", "a key must be text");
    check(&document("services: !mine []\n"), "services", "the tag `!mine`");
}

#[test]
fn missing_keys_are_reported_where_they_belong() {
    let missing: Vec<_> =
        parse("services: []\n").unwrap_err().into_iter().map(|fault| (fault.line, fault.path)).collect();
    assert_eq!(missing, [(1, "manifest".to_owned()), (1, "application".to_owned()), (1, "instances".to_owned())]);

    let required = "it is required";
    check(&application("").replace("  name: a\n", "  env: {}\n"), "application.name", required);
    check(&instance("").replace("version: 1, ", ""), "instances[0].runtime.version", required);
    check(&shell("{}"), "instances[0].runtime.parameters.launch_command", required);
    check(&instance("health: {}"), "instances[0].health.path", required);
    check(&document("services: [{plugin: paasmaker.service.parameters}]"), "services[0].name", required);
    check(
        &instance("").replace(", parameters: {launch_command: run}", ""),
        "instances[0].runtime.parameters.launch_command",
        "`parameters` is missing, and the plugin needs `launch_command` in it",
    );
}

#[test]
fn unknown_keys_are_refused_except_in_free_form_sections() {
    let script = "plugin: paasmaker.startup.shell, parameters: {commands: [a]}";
    for (text, path) in [
        (document("other: 1"), "other"),
        (document("").replace("format: 1", "format: 1, other: 1"), "manifest.other"),
        (application("other: 1"), "application.other"),
        (application("prepare: {other: 1}"), "application.prepare.other"),
        (application("release: {commands: [a], other: 1}"), "application.release.other"),
        (instance("other: 1"), "instances[0].other"),
        (instance(&format!("startup: [{{{script}, other: 1}}]")), "instances[0].startup[0].other"),
        (instance("health: {path: /, other: 1}"), "instances[0].health.other"),
        (instance("stop: {other: 1}"), "instances[0].stop.other"),
        (instance("limits: {other: 1}"), "instances[0].limits.other"),
        (instance("crons: [{runspec: '@daily', uri: /, other: 1}]"), "instances[0].crons[0].other"),
        (instance("placement: {plugin: paasmaker.placement.default, other: 1}"), "instances[0].placement.other"),
        (shell("{launch_command: a, other: 1}"), "instances[0].runtime.parameters.other"),
    ] {
        check(&text, path, "unknown key `other`");
    }

    for text in [
        application("tags: {other: {deep: [1]}}\nenv: {OTHER: 1}"),
        document("services: [{name: s, plugin: paasmaker.service.parameters, parameters: {other: 1}}]"),
        instance("placement: {plugin: paasmaker.placement.default, parameters: {tags: {other: 1}}}"),
    ] {
        assert!(parse(&text).is_ok(), "{text}");
    }
}

#[test]
fn misspelled_key_gets_a_suggestion_and_is_not_also_reported_missing() {
    check(&instance("helth: {path: /}"), "instances[0].helth", "did you mean `health`?");
    check(
        &shell("{launch-command: run}"),
        "instances[0].runtime.parameters.launch-command",
        "did you mean `launch_command`?",
    );
    check(&instance("stop: {signal: term}"), "instances[0].stop.signal", "did you mean `TERM`?");
    check(&instance("").replace("instances", "instance"), "instance", "did you mean `instances`?");
}

#[test]
fn names_are_unique() {
    let entry = "- {name: A, runtime: {plugin: x, version: 1}}";
    let types = |lines: &str| document("").replace("instances: []", &format!("instances:\n{lines}"));

    check(
        &types(&format!("{entry}\n{}", entry.replace('A', "a"))),
        "instances[1].name",
        "the instance type `a` appears twice, first in instances[0].name on line 4",
    );

    let service = "{name: s, plugin: paasmaker.service.parameters}";
    check(&document(&format!("services: [{service}, {service}]")), "services[1].name", "the service `s`");

    let first = entry.replace("}}", "}, hostnames: [Www.example.com, www.example.com.]}");
    let second = first.replace("name: A", "name: b");
    check(&types(&format!("{first}\n{second}")), "instances[1].hostnames[0]", "first in instances[0].hostnames[0]");

    let cron = "{runspec: '@daily', uri: /, name: c}";
    check(&instance(&format!("crons: [{cron}, {cron}]")), "instances[0].crons[1].name", "the cron `c`");
}

#[test]
fn cron_that_is_never_due_is_refused_with_the_reason() {
    for (runspec, message) in [
        ("*/0 * * * *", "the minute `*/0` is not allowed: a step must be a number from 1 up"),
        ("0 0 30 2 *", "it never matches: no year has such a time"),
        ("0 24 * * *", "the hour `24` is not allowed"),
        ("0 0 * *", "it has 4 fields instead of 5"),
        ("@reboot", "this nickname is unknown"),
        ("@houry", "did you mean `@hourly`?"),
    ] {
        check(
            &instance(&format!("crons: [{{runspec: '{runspec}', uri: /}}]")),
            "instances[0].crons[0].runspec",
            message,
        );
    }

    for (zone, message) in [
        ("Europe/Belin", "found `Europe/Belin`; did you mean `Europe/Berlin`? (expected the IANA name"),
        ("Paris", "did you mean `Europe/Paris`?"),
        ("CEST", "found `CEST`; expected the IANA name of a time zone, such as UTC or Europe/Paris"),
    ] {
        check(
            &instance(&format!("crons: [{{runspec: '@daily', uri: /, timezone: {zone}}}]")),
            "instances[0].crons[0].timezone",
            message,
        );
    }
}

#[test]
fn cron_requests_a_uri_or_runs_a_command() {
    for (cron, path, message) in [
        ("{runspec: '@daily'}", "uri", "unless there is a `command`"),
        ("{runspec: '@daily', comand: run}", "comand", "did you mean `command`?"),
        ("{runspec: '@daily', uri: /, command: run}", "uri", "either requests a `uri` or runs a `command`"),
        ("{runspec: '@daily', command: run %(port)d}", "command", "the commands of crons have no port"),
        ("{runspec: '@daily', command: \"run 'it\"}", "command", "never closed"),
    ] {
        let text = instance(&format!("crons: [{cron}]"));
        check(&text, &format!("instances[0].crons[0].{path}"), message);
    }
}

#[test]
fn standalone_type_has_nothing_that_needs_a_port() {
    check(
        &shell("{launch_command: 'run %(port)d'}").replace("- name: web", "- name: web\n    standalone: true"),
        "instances[0].runtime.parameters.launch_command",
        "standalone types",
    );
    check(&instance("standalone: true\nhealth: {path: /}"), "instances[0].health", "no port");
    check(
        &shell("{document_root: .}")
            .replace("shell", "static")
            .replace("- name: web", "- name: web\n    standalone: yes"),
        "instances[0].runtime.plugin",
        "no port",
    );
}

#[test]
fn unsupported_plugin_error_lists_the_supported_ones() {
    check(
        &instance("startup: [{plugin: paasmaker.startup.teleport}]"),
        "instances[0].startup[0].plugin",
        "(allowed here: paasmaker.prepare.shell, paasmaker.startup.shell, ",
    );
    check(
        &instance("placement: {plugin: mine}"),
        "instances[0].placement.plugin",
        "(allowed here: paasmaker.placement.default)",
    );

    // A service that administrators offer can have any name, so only the cluster can check it.
    parse(&document("services: [{name: s, plugin: small}]")).unwrap();
    check(
        &instance("").replace("paasmaker.runtime.shell", "Shell!"),
        "instances[0].runtime.plugin",
        "the name of a plugin",
    );
}

#[test]
fn uri_that_is_invalid_in_a_request_is_refused() {
    for uri in ["/a<b", "/a>b", "/a?b=\"c\"", "/a`b", "/a#b", "/a b", "/ä", "a"] {
        let text = serde_json::Value::from(uri);
        let fault = fault(&instance(&format!("crons: [{{runspec: '@daily', uri: {text}}}]")));
        assert_eq!(fault.path, "instances[0].crons[0].uri", "{uri}");
    }

    let valid_uri = "/~a!$&'()*+,;=:@/%3C?b={}|^[]\\_";
    let text = serde_json::Value::from(valid_uri);
    let text = instance(&format!("crons: [{{runspec: '@daily', uri: {text}}}]"));
    assert!(parse(&text).is_ok(), "{:?}", parse(&text));
}

#[test]
fn manifest_of_cloud_foundry_is_recognised() {
    check("applications:\n- name: shop\n  memory: 512M\n  instances: 2\n", "applications", "a Cloud Foundry manifest");
}
