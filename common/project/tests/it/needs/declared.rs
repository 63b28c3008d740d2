//! A project's Dockerfile and the files of other platforms are taken as they are.

use common::api::runtimes::RuntimeView;
use common::manifest;
use project::{Approach, ExistingApplication};

use super::{FLASK, Files, assert_has, check};
use crate::projects::detect_with;

const DOCKERFILE: (&str, &str) = ("Dockerfile", "FROM node:22\nWORKDIR /srv/notes\nCOPY . .\nCMD node main.js\n");
const PACKAGE: (&str, &str) = ("package.json", r#"{"main": "main.js"}"#);
const RENDER: &str = "services:
  - type: worker
    name: mail
    runtime: python
    startCommand: python mail.py
    envVars: [{key: ROLE, value: worker}]
  - type: web
    name: shop
    runtime: python
    buildCommand: pip install -r requirements.txt && python make.py && flask db upgrade
    startCommand: gunicorn app:app
    healthCheckPath: /up
    numInstances: 3
    disk: {name: files, mountPath: /var/data}
    envVars:
      - {key: ROLE, value: site}
      - {key: FILES, value: /var/data/files}
      - {key: SIGNATURE, generateValue: true}
      - {key: PARTNER, sync: false}
      - {key: STORE, fromDatabase: {name: main, property: connectionString}}
      - {key: QUEUE, fromService: {type: keyvalue, name: jobs, property: connectionString}}
      - fromGroup: shared
  - {type: cron, name: report, runtime: python, schedule: '0 3 * * *', startCommand: python report.py}
  - {type: keyvalue, name: jobs}
  - {type: web, name: docs, runtime: static, rootDir: docs}
databases: [{name: main}]
envVarGroups: [{name: shared, envVars: [{key: REGION, value: north}]}]
";

/// The manifest and the plan of a new application on a cluster with these runtimes.
pub(super) fn new_plan(files: &Files<'_>, runtimes: &[RuntimeView], existing: &ExistingApplication) -> String {
    let project = detect_with(files, runtimes, Approach::Best, existing).unwrap();
    let text = &project.manifest;
    manifest::parse(text).unwrap_or_else(|faults| panic!("{faults:?}\n{text}"));
    format!("{text}\n{}", [project.reasons(), project.notices()].concat().join("\n"))
}

#[track_caller]
pub(super) fn check_new(files: &Files<'_>, expected: &[&str]) {
    assert_has(&new_plan(files, &[], &ExistingApplication::default()), expected);
}

/// D8
#[test]
fn dockerfile_is_built_where_a_node_can_and_translated_with_a_notice_elsewhere() {
    let files = [DOCKERFILE, PACKAGE, ("main.js", "")];
    let without_builder =
        [RuntimeView { plugin: "paasmaker.runtime.node".to_owned(), version: "22.1.0".to_owned(), nodes: 1 }];

    check_new(&files, &["`web` is built as an image", "!not built"]);
    assert_has(
        &new_plan(&files, &without_builder, &ExistingApplication::default()),
        &["`web` runs `node main.js`", "is not built as an image, because that takes a node with"],
    );
    check(&files, &["`web` runs `node main.js`", "!is built as an image"]);
}

#[test]
fn paths_that_a_translation_would_keep_become_volumes() {
    let with = |code| [DOCKERFILE, PACKAGE, ("main.js", code)];

    check_new(
        &with("multer({dest: 'uploads'})\nnew sqlite.Database('data/notes.db')"),
        &[r#"volumes: ["/srv/notes/data","/srv/notes/uploads"]"#],
    );
    check_new(
        &with("new sqlite.Database('notes.db')"),
        &["as an image", "stores data in `/srv/notes/notes.db` (a guess)", "!volumes:"],
    );
}

/// D7
#[test]
fn image_gets_the_database_and_the_variables_of_app_json() {
    let app_json = r#"{"addons": ["mongolab:sandbox"], "env": {"MOUNT": "/api", "MASTER": {"generator": "secret"}}}"#;

    check_new(
        &[DOCKERFILE, ("app.json", app_json)],
        &["as an image", "`db` is a MongoDB", "MOUNT: \"/api\"", "MASTER is a generated secret"],
    );
}

#[test]
fn fly_gives_an_image_its_processes_port_and_volume() {
    let fly = "[processes]\napp = 'node main.js'\nmail = 'node mail.js'\n[http_service]\ninternal_port = 3000\n\
         [[mounts]]\ndestination = '/data'\n[deploy]\nrelease_command = 'node migrate.js'\n";

    check_new(
        &[DOCKERFILE, ("fly.toml", fly)],
        &[
            "port: 3000",
            "launch_command: \"node mail.js\"",
            r#"volumes: ["/data"]"#,
            "`node migrate.js` runs before each release",
            "!not carried over",
        ],
    );
}

#[test]
fn render_gives_commands_variables_databases_and_the_disk() {
    let files = [("render.yaml", RENDER), ("requirements.txt", "flask"), ("app.py", FLASK)];

    check(
        &files,
        &[
            "`web` runs `gunicorn app:app`",
            "`mail` runs `python mail.py`",
            "render.yaml:7: `python make.py`",
            "`flask db upgrade` runs before each release",
            "runspec: \"0 3 * * *\"",
            r#"health: {"path":"/up"}"#,
            "\n    ROLE: \"site\"",
            "\n      ROLE: \"worker\"",
            "REGION: \"north\"",
            "FILES: \"/app/disk/files\"",
            "stores data in `disk`",
            "generate SIGNATURE",
            "`PARTNER` has no value",
            "`main` is a PostgreSQL",
            "STORE: \"{url}\"",
            "QUEUE: \"{url}\"",
            "`services.numInstances` is not carried over",
            "`docs` is built from another",
            "!is not read",
        ],
    );
}

#[test]
fn setting_overrides_the_version_in_a_file() {
    let mut existing = ExistingApplication::default();
    existing.variables.insert("PAASMAKER_VERSIONS".to_owned(), "Python 3.12, Node.js 22".to_owned());

    let plan = super::plan_for(&[(".nvmrc", "20"), ("package.json", "{}"), ("server.js", "")], &existing);

    assert_has(&plan, &["PAASMAKER_VERSIONS: node, version 22"]);
}

#[test]
fn procfile_gives_the_commands_and_fly_the_disk() {
    let fly = "[env]\nSTORE = '/data/files'\n[processes]\napp = 'node other.js'\n[mounts]\ndestination = '/data'";

    check(
        &[("package.json", "{}"), ("Procfile", "web: node main.js"), ("fly.toml", fly)],
        &[
            "`web` runs `node main.js`",
            "stores data in `disk`",
            "STORE: \"/app/disk/files\"",
            "!other.js",
            "!is not read",
        ],
    );
}

#[test]
fn railway_gives_commands_and_names_what_is_left_out() {
    let railway = concat!(
        r#"{"build": {"builder": "RAILPACK", "buildCommand": "npm ci && npm run bundle"},
        "deploy": {"startCommand": "node out.js", "preDeployCommand": ["node up.js"], "numReplicas": 2, "#,
        r#""cronSchedule": null}}"#,
    );

    check(
        &[("railway.json", railway), ("package.json", r#"{"scripts": {"build": "x"}}"#)],
        &[
            "`npm run bundle`",
            "!run build",
            "!npm ci",
            "`web` runs `node out.js`",
            "`node up.js` runs before",
            "`deploy.numReplicas` is not carried",
            "!cronSchedule",
        ],
    );
}

#[test]
fn broken_file_is_the_error_if_nothing_else_runs() {
    for (file, cause) in [
        ("render.yaml", "render.yaml:1"),
        ("railway.json", "railway.json is not valid JSON"),
        ("pnpm-workspace.yaml", "pnpm-workspace.yaml:1"),
    ] {
        let files = [(file, "a: ["), PACKAGE];

        let refusal = detect_with(&files, &[], Approach::Best, &ExistingApplication::default()).unwrap_err();

        assert_has(&refusal.to_string(), &[cause]);
    }
}

#[test]
fn broken_file_of_a_workspace_is_left_out() {
    let files = [("pnpm-workspace.yaml", "a: ["), PACKAGE, ("main.js", "")];

    check(&files, &["pnpm-workspace.yaml:1", "`web` runs `node main.js`"]);
}

#[test]
fn volumes_follow_the_last_stage_and_outlast_their_guess() {
    let stages = ("Dockerfile", "FROM node AS build\nWORKDIR /build\nFROM node\nWORKDIR srv\nCMD node main.js\n");
    let running = ExistingApplication { volumes: ["/srv/data".to_owned()].into(), ..ExistingApplication::default() };

    let plan = new_plan(&[stages, PACKAGE, ("main.js", "multer({dest: 'uploads'})")], &[], &running);

    assert_has(&plan, &[r#"volumes: ["/srv/data","/srv/uploads"]"#]);
}

#[test]
fn path_outside_of_the_declared_volumes_gets_a_warning() {
    let dockerfile = format!("{}VOLUME /srv/notes/data\n", DOCKERFILE.1);
    let with = |code| [("Dockerfile", dockerfile.as_str()), PACKAGE, ("main.js", code)];

    check_new(&with("new sqlite.Database('notes.db')"), &["as an image", "`notes.db`, which is in no volume"]);
    check_new(&with("new sqlite.Database('data/notes.db')"), &["as an image", "!is in no volume"]);
}

#[test]
fn optional_driver_counts_if_the_dockerfile_installs_it() {
    let project = ("pyproject.toml", "[project]\n[project.optional-dependencies]\nlive = [\"psycopg\"]\n");
    let dockerfile = ("Dockerfile", "FROM python\nRUN pip install .[live]\nCMD python app.py\n");

    check_new(&[dockerfile, project, ("app.py", "os.environ['DATABASE_URL']")], &["`db` is a PostgreSQL"]);
}

#[test]
fn image_gets_the_data_directories_of_its_compose_service() {
    let compose = "services:
  notes:
    build: .
    environment: [FILES=/var/uploads, DEBUG=1]
    volumes: ['${FILES:-./files}:/var/uploads', 'state:/state:rw', '.:/srv/notes', './conf:/conf', 'x.ini:/x.ini', \
      'log:/var/log/notes']
  other: {image: nginx, volumes: ['cache:/cache']}";
    let files =
        [DOCKERFILE, PACKAGE, ("main.js", "multer({dest: 'uploads'})"), ("conf/a", ""), ("compose.yml", compose)];

    check_new(
        &files,
        &[r#"volumes: ["/state","/var/uploads"]"#, r#"FILES: "/var/uploads""#, "!DEBUG", "!is in no volume"],
    );
}

#[test]
fn database_in_a_variable_of_the_image_gets_its_directory_as_a_volume() {
    let dockerfile = format!("{}ENV FILE=/data/notes.db\n", DOCKERFILE.1);
    let files = [("Dockerfile", dockerfile.as_str()), PACKAGE, ("main.js", "new sqlite.Database('dev.db')")];

    check_new(&files, &[r#"volumes: ["/data"]"#, "!dev.db"]);
}

#[test]
fn dockerfile_that_another_platform_names_is_built() {
    let platform_files = [
        ("fly.toml", "[build]\ndockerfile = 'docker/live'"),
        ("railway.json", r#"{"build": {"dockerfilePath": "./docker/live"}}"#),
    ];
    for file in platform_files {
        check_new(
            &[file, PACKAGE, ("main.js", ""), ("docker/live", "FROM node\nVOLUME /data\nCMD node main.js")],
            &[r#"build: {"dockerfile":"docker/live"}"#, r#"volumes: ["/data"]"#, "!not carried over"],
        );
    }
}

#[test]
fn required_variables_of_app_json_get_their_database_or_a_question() {
    let app_json =
        r#"{"env": {"MONGODB_URI": {"value": "", "required": true}, "PHRASE": {"value": "", "required": true}}}"#;
    let package = r#"{"main": "main.js", "dependencies": {"mongodb": "6"}}"#;

    check(
        &[("app.json", app_json), ("package.json", package), ("main.js", "read('MONGODB_URI')")],
        &["is a MongoDB", "ask PHRASE app.json:1", "!ask MONGODB_URI"],
    );
}

#[test]
fn dockerfile_is_built_instead_of_the_published_image_of_the_project() {
    let compose = ("compose.yml", "services: {app: {image: someone/my-shop:1, volumes: ['./storage:/storage']}}");

    check_new(
        &[("Dockerfile", "FROM debian AS build\nFROM debian\nCMD serve"), compose],
        &["as an image", r#"volumes: ["/storage"]"#],
    );
}
