//! Whatever has no effect in a manifest gets a notice.

use common::manifest::parse;

use crate::samples::{application, instance};

fn notices(text: &str) -> Vec<(u32, String)> {
    parse(text).expect(text).notices.into_iter().map(|notice| (notice.line, notice.path)).collect()
}

#[test]
fn every_key_that_has_no_effect_gets_a_notice() {
    let text = instance(
        "placement: {plugin: paasmaker.placement.default, parameters: {tags: {a: 1}, zone: z, spread: zone}}
health:
  path: /
  interval: 1s
  timeout: 2s
  unhealthy_after: 3
  restart_after: 30
limits: {memory: 512M, cpu: 1.5, pids: 256, disk: 1G}",
    );

    assert_eq!(notices(&text), []);

    let text = application("tags: {a: 1}\nprepare: {runtime: {plugin: x, version: 1, parameters: {a: 1}}}");
    assert_eq!(
        notices(&text),
        [(5, "application.tags".to_owned()), (6, "application.prepare.runtime.parameters".to_owned()),]
    );
}

#[test]
fn port_and_method_in_a_command_cron_get_notices() {
    let text = instance(
        "standalone: true
crons:
  - {runspec: '@daily', command: run --port=$PORT, method: POST}",
    );

    let notices = parse(&text).unwrap().notices;

    let paths: Vec<&str> = notices.iter().map(|notice| notice.path.as_str()).collect();
    let cron = "instances[0].crons[0]";
    assert_eq!(paths, [format!("{cron}.command"), format!("{cron}.method")]);
    assert!(notices[0].message.contains("no port here"), "{notices:?}");
}

#[test]
fn shell_syntax_in_a_launch_command_gets_a_notice() {
    let text = instance("").replace("launch_command: ", "launch_command: cd src && ");

    let notices = parse(&text).unwrap().notices;

    assert_eq!(notices.len(), 1, "{notices:?}");
    assert!(notices[0].path.ends_with("launch_command"), "{notices:?}");
    assert!(notices[0].message.contains("`cd`"), "{notices:?}");
}

#[test]
fn each_shell_syntax_notice_suggests_an_alternative() {
    let messages_for = |command: &str| {
        let text = instance("").replace("launch_command: run", &format!("launch_command: {command}"));
        parse(&text).unwrap().notices.into_iter().map(|notice| notice.message).collect::<Vec<_>>()
    };

    for (command, advice) in [
        ("run --port=$PORT", "write `%(port)d` for the port"),
        ("run $HOME/x", "wrap the command in `sh -c 'exec …'`"),
        ("run `id`", "wrap the command in `sh -c 'exec …'`"),
        ("A=1 run", "set variables under `env`"),
        ("exec run", "remove it"),
        ("~/run", "relative to the application's directory"),
        ("java -jar *.jar", "write its full name"),
        ("run; other", "wrap the command in `sh -c '…'`"),
        ("run “a”", "use a straight one"),
        ("run\u{a0}-x", "use an ordinary space"),
        ("run –x", "use one or two hyphens"),
    ] {
        let messages = messages_for(command);
        assert!(messages.len() == 1 && messages[0].contains(advice), "{command}: {messages:?}");
    }

    assert_eq!(messages_for("run “a $PORT").len(), 2);
}

#[test]
fn text_that_starts_with_an_ampersand_gets_a_notice() {
    let text = instance("").replace("launch_command: run", "launch_command: && run");
    let locations = notices(&text);
    assert_eq!(locations.len(), 1, "{locations:?}");
    assert!(locations[0].1.ends_with("launch_command"), "{locations:?}");

    let shared = "tags: {a: &one x, b: *one}";
    assert_eq!(notices(&application(shared)).len(), 1, "that of the tags");
}

#[test]
fn empty_and_default_values_get_no_notice() {
    let text = instance(
        "placement: {plugin: paasmaker.placement.default, parameters: {tags: {}}}
health: {path: /, timeout: 2s, restart_after: 0}
limits: {}
crons: []",
    );

    assert_eq!(notices(&text), []);
    assert_eq!(notices(&application("tags: {}\nprepare: {runtime: {plugin: null, parameters: {}}}")), []);
}

#[test]
fn hostnames_on_a_standalone_type_get_a_notice() {
    let text = instance("standalone: true\nhostnames: [a.b]\ncrons: []");

    assert_eq!(notices(&text), [(7, "instances[0].hostnames".to_owned())]);
}
