//! A declaration in the file of another platform is read or named, never dropped.

use project::{Approach, ComposeOptions, ExistingApplication};

use super::{Files, assert_has, check, plan_for};
use crate::projects::{detect_compose, detect_with};

const IMAGE: (&str, &str) = ("Dockerfile", "FROM scratch\nCMD [\"/server\"]\n");
const PROCFILE: (&str, &str) = ("Procfile", "web: ./server");
const PACKAGE: (&str, &str) = ("package.json", r#"{"scripts": {"start": "node a.js", "build": "tsc"}}"#);

fn deployed() -> ExistingApplication {
    ExistingApplication { kept: Some(Vec::new()), ..ExistingApplication::default() }
}

/// The manifest with its notices, or the refusal.
fn outcome(files: &Files<'_>, existing: &ExistingApplication) -> String {
    match detect_with(files, &[], Approach::Best, existing) {
        Ok(project) => {
            common::manifest::parse(&project.manifest).unwrap();
            format!("{}{}", project.manifest, project.notices().join("\n"))
        }
        Err(reason) => format!("refused: {reason}"),
    }
}

#[track_caller]
fn check_new(files: &Files<'_>, expected: &[&str]) {
    assert_has(&outcome(files, &ExistingApplication::default()), expected);
}

#[test]
fn unused_keys_and_values_of_the_wrong_type_are_named_without_their_values() {
    for (file, text, expected) in [
        ("fly.toml", "[env]\r\nA = 1\r\nB = {c = 'hidden'}\r\n", "fly.toml:3: `env.B`"),
        ("fly.toml", "kill_signal = 'hidden'", "fly.toml:1: `kill_signal`"),
        ("render.yaml", "databases:\n- name: db\n  user: hidden", "render.yaml:3: `databases.user`"),
        (
            "app.json",
            "{\"formation\": {\"web\": {\"quantity\": 1,\n\"size\": \"hidden\"}}}",
            "app.json:2: `formation.web.size`",
        ),
    ] {
        check_new(&[IMAGE, (file, text)], &[&format!("{expected} is not carried over"), "!hidden"]);
    }
}

/// D12
#[test]
fn empty_list_of_processes_leaves_the_command_of_the_image() {
    let files = [IMAGE, ("fly.toml", "app = 'notes'\nprocesses = []\n")];

    assert_has(&outcome(&files, &deployed()), &["name: web", "!launch_command"]);
}

/// X10
#[test]
fn fly_gives_the_stage_the_arguments_the_port_and_the_stop_signal() {
    let fly = "kill_signal = 'SIGINT'\nkill_timeout = 90\n[build]\nbuild-target = 'live'\nargs = {MODE = 'fast'}\n\
        [[services]]\ninternal_port = 22\nports = [{port = 22}]\n\
        [[services]]\ninternal_port = 3000\nports = [{port = 443, handlers = ['tls', 'http']}]\n";

    check_new(
        &[IMAGE, ("fly.toml", fly)],
        &[
            r#""target":"live""#,
            r#""args":{"MODE":"fast"}"#,
            "port: 3000",
            r#""signal":"INT""#,
            r#""grace":"90s""#,
            "fly.toml:6: the entry `22` of `services` is not",
        ],
    );
    check_new(&[PACKAGE, ("fly.toml", "kill_timeout = '2m'")], &[r#"stop: {"grace":"120s"}"#]);
}

/// B15
#[test]
fn broken_file_stops_a_new_application_until_it_is_renamed() {
    for file in ["fly.toml", "render.yaml", "railway.json", "railway.toml", "nixpacks.toml", "app.json", "netlify.toml"]
    {
        check_new(&[PROCFILE, (file, "a: [")], &[&format!("refused: {file}"), &format!("rename it to {file}.off")]);
    }
    check_new(&[IMAGE, ("fly.toml", "a: [")], &["refused: fly.toml:1"]);
    check_new(&[IMAGE, ("fly.toml.off", "a: [")], &["!refused"]);
}

/// B19
#[test]
fn huge_file_is_refused() {
    let lines = Vec::from_iter((0..60_000).map(|number| format!("V{number} = 1\n")));
    let fly = format!("[env]\n{}", lines.concat());

    check_new(&[PROCFILE, ("fly.toml", &fly)], &["refused: fly.toml has over"]);
}

/// B19
#[test]
fn restriction_of_access_is_carried_over_or_refused() {
    let render = |list| format!("services:\n- type: web\n  ipAllowList: {list}");
    let office = render("[{source: 192.0.2.0/24, description: office}]");
    let office = ("render.yaml", office.as_str());
    let refused = "refused: render.yaml:3: `ipAllowList` restricts access";

    for program in [IMAGE, PROCFILE, PACKAGE] {
        check_new(&[program, office], &[r#"access: {"networks":["192.0.2.0/24"]}"#]);
    }
    for (list, expected) in [
        ("[]", "public: false"),
        ("[{source: 0.0.0.0/0}]", "!access"),
        ("[{source: office}]", refused),
        ("[]\n  rootDir: admin", refused),
    ] {
        check_new(&[IMAGE, ("render.yaml", &render(list))], &[expected]);
    }

    check_new(&[IMAGE, office, ("fly.toml", "")], &[refused]);
    check_new(&[IMAGE, ("render.yaml", "services: [{type: pserv}]")], &["public: false"]);
    check_new(
        &[("index.html", ""), ("netlify.toml", "[[headers]]\nvalues = {Basic-Auth = 'a:hidden'}")],
        &["refused: netlify.toml:2", "!hidden"],
    );
}

/// B16
#[test]
fn variables_of_a_cron_do_not_replace_those_of_web() {
    let render = "services:
- {type: web, startCommand: ./site, envVars: [{key: ROLE, value: site}]}
- {type: cron, schedule: '0 3 * * *', startCommand: ./clean, envVars: [{key: ROLE, value: cleaner}]}";

    check_new(
        &[PROCFILE, ("render.yaml", render)],
        &["ROLE: \"site\"", "export ROLE=cleaner; ./clean", "render.yaml:2: the Procfile replaces"],
    );
}

/// B16, X12
#[test]
fn railway_runs_its_production_commands_in_place_of_the_entrypoint() {
    let railway = "build = {builder = 'NIXPACKS', dockerfilePath = 'ops/live'}\ndeploy.startCommand = '/demo'\n\
        [environments.production.deploy]\nstartCommand = '/serve'\npreDeployCommand = ['/migrate']\n\
        [environments.pr.deploy]\nstartCommand = '/demo'";

    check_new(
        &[("ops/live", IMAGE.1), ("railway.toml", railway), (".railway/railway.ts", "")],
        &[
            "launch_command: \"/serve\"",
            "entrypoint: \"\"",
            "- \"/migrate\"",
            "!/demo",
            "`environments.pr` is not",
            "railway.ts is not read",
        ],
    );
}

#[test]
fn nixpacks_adds_to_the_build_of_the_language() {
    let nixpacks = "variables.MODE = 'fast'\nstart.cmd = 'node b.js'\n\
        [phases.setup]\naptPkgs = ['...', 'ffmpeg']\nnixPkgs = ['cowsay']\n\
        [phases.install]\ncmds = ['pnpm install', 'node fetch.js']";

    check(
        &[PACKAGE, ("pnpm-lock.yaml", ""), ("nixpacks.toml", nixpacks)],
        &[
            "MODE: \"fast\"",
            "`web` runs `node b.js`",
            "package `ffmpeg`",
            "`node fetch.js`",
            "npm run build`",
            "`phases.setup.nixPkgs` is not",
        ],
    );
}

/// B16, X11
#[test]
fn variables_and_tables_declare_versions() {
    for (file, text) in [
        ("render.yaml", "services: [{type: web, envVars: [{key: NODE_VERSION, value: 20.1.0}]}]"),
        ("nixpacks.toml", "variables.NIXPACKS_NODE_VERSION = '20'"),
        ("mise.toml", "[tools.node]\nversion = '20'"),
    ] {
        check(&[PACKAGE, (file, text)], &[&format!("{file}: node, version 20")]);
    }

    let render = "services: [{type: web, envVars: [{key: PYTHON_VERSION, value: 3.10}]}]";
    check(
        &[PROCFILE, ("requirements.txt", ""), (".python-version", "3.13"), ("render.yaml", render)],
        &["python, version 3.10"],
    );
}

/// B19
#[test]
fn wsgi_application_of_30loops_gets_setuptools_and_keeps_its_uploads_in_later_releases() {
    let files = [
        ("thirty.ini", "[wsgi]\nentrypoint = app:app"),
        ("app.py", "os.environ['MEDIA_ROOT']"),
        ("postinstall", "python setup.py install"),
    ];
    let mut running = deployed();
    running.kept = Some(vec!["media".to_owned().try_into().unwrap()]);

    let first = plan_for(&files, &ExistingApplication::default());
    let later = detect_compose(&files, &[], &running, ComposeOptions::default()).unwrap().manifest;

    assert_has(&first, &["keep: [\"media\"]", "setuptools"]);
    assert_has(&later, &["keep: [\"media\"]"]);
}

#[test]
fn unknown_type_of_a_render_service_does_not_silently_become_a_worker() {
    for (kind, project) in [("Web", PACKAGE), ("site", IMAGE), ("''", PROCFILE)] {
        let render = format!("services: [{{type: {kind}, startCommand: ./site}}]");
        let files = [project, ("render.yaml", render.as_str())];

        check_new(&files, &["refused: render.yaml:1: `type` must be web"]);
    }
}

#[test]
fn empty_start_command_leaves_that_of_the_project() {
    let package = ("package.json", r#"{"main": "site.js"}"#);
    for file in [("railway.json", r#"{"deploy": {"startCommand": ""}}"#), ("nixpacks.toml", "start.cmd = ' '")] {
        check_new(&[package, ("site.js", ""), file], &["site.js", "!refused"]);
    }
}

#[test]
fn file_without_keys_is_refused_with_its_name() {
    check_new(&[IMAGE, ("render.yaml", "text")], &["refused: render.yaml"]);
}
