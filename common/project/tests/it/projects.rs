//! Which language, server and commands are detected in a project.

use std::collections::{BTreeMap, BTreeSet};

use common::api::runtimes::RuntimeView;
use common::manifest;
use project::{
    Approach, ComposeOptions, DetectedProject, DetectionError, ExistingApplication, Source, Toolchains, recognise,
};

use crate::snapshots;

pub(crate) fn detect_files(files: &[(&str, &str)]) -> Result<DetectedProject, DetectionError> {
    detect_on(files, &[])
}

pub(crate) fn detect_on(files: &[(&str, &str)], runtimes: &[RuntimeView]) -> Result<DetectedProject, DetectionError> {
    detect_as(files, runtimes, Approach::Language)
}

pub(crate) fn detect_as(
    files: &[(&str, &str)],
    runtimes: &[RuntimeView],
    approach: Approach,
) -> Result<DetectedProject, DetectionError> {
    detect_with(files, runtimes, approach, &ExistingApplication::default())
}

pub(crate) fn detect_with(
    files: &[(&str, &str)],
    runtimes: &[RuntimeView],
    approach: Approach,
    existing: &ExistingApplication,
) -> Result<DetectedProject, DetectionError> {
    detect_for(files, runtimes, (approach, existing, None), ComposeOptions::default())
}

pub(crate) fn detect_with_toolchains(
    files: &[(&str, &str)],
    runtimes: &[RuntimeView],
    toolchains: Toolchains<'_>,
) -> DetectedProject {
    let existing = ExistingApplication::default();
    let application = (Approach::Language, &existing, Some(toolchains));
    detect_for(files, runtimes, application, ComposeOptions::default()).unwrap()
}

pub(crate) fn detect_compose(
    files: &[(&str, &str)],
    runtimes: &[RuntimeView],
    existing: &ExistingApplication,
    compose: ComposeOptions<'_>,
) -> Result<DetectedProject, DetectionError> {
    detect_for(files, runtimes, (Approach::Compose, existing, None), compose)
}

fn detect_for(
    files: &[(&str, &str)],
    runtimes: &[RuntimeView],
    (approach, existing, toolchains): (Approach, &ExistingApplication, Option<Toolchains<'_>>),
    compose: ComposeOptions<'_>,
) -> Result<DetectedProject, DetectionError> {
    let texts: BTreeMap<&str, &str> = files.iter().copied().collect();
    let paths: BTreeSet<String> = texts.keys().map(|path| (*path).to_owned()).collect();
    let read = |path: &str| texts.get(path).map(|text| (*text).to_owned());
    let source = Source {
        paths: &paths,
        read: &read,
        runtimes,
        toolchains,
        has_entries: &|path| paths.iter().any(|file| file.starts_with(&format!("{path}/"))),
        // A fixture lists the tracked files in its index.
        is_tracked: &|path| texts.get(".git/index").is_some_and(|index| index.lines().any(|line| line == path)),
        parse_variables: |text| {
            Ok(text
                .lines()
                .filter_map(|line| line.split_once('='))
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .collect())
        },
        approach,
        existing,
        compose,
        member: None,
        // A fixture passes the flag as a file.
        dockerfile: texts.get("--dockerfile").copied(),
        stage: None,
    };

    let result = recognise(snapshots::NAME, &source);
    snapshots::check(&source, &result);
    result
}

/// The program of the first type. Also asserts that the manifest has no faults and no notices.
pub(crate) fn launch_command(files: &[(&str, &str)]) -> String {
    let detected = detect_files(files).unwrap();
    let checked =
        manifest::parse(&detected.manifest).unwrap_or_else(|faults| panic!("{faults:?}\n{}", detected.manifest));
    assert_eq!(checked.notices, [], "{}", detected.manifest);
    assert_eq!(checked.spec.application.as_str(), "My-shop");

    format!("{:?}", checked.spec.instance_types[0].runtime.program)
}

#[test]
fn each_framework_gets_a_suitable_server() {
    let flask = "from flask import Flask\napp = Flask(__name__)\n";
    let fastapi = "api = FastAPI()\n";
    let start = r#"{"scripts": {"start": "node x.js", "build": "tsc"}}"#;
    let vite = r#"{"devDependencies": {"vite": "6"}, "scripts": {"build": "vite build"}}"#;
    let main = r#"{"main": "./bot.js"}"#;
    let go = ("main.go", "package main\n");
    let cases: [(&[(&str, &str)], &str); 16] = [
        (&[("requirements.txt", "flask"), ("app.py", flask)], "gunicorn --bind 0.0.0.0:$PORT app:app"),
        (&[("requirements.txt", "fastapi"), ("main.py", fastapi)], "uvicorn main:api --host 0.0.0.0 --port $PORT"),
        (&[("manage.py", ""), ("shop/wsgi.py", "")], "gunicorn --bind 0.0.0.0:$PORT shop.wsgi"),
        (&[("requirements.txt", ""), ("server.py", "print()")], "python server.py"),
        (&[("package.json", start)], "npm start"),
        (&[("package.json", vite)], "sh .server/start"),
        (&[("package.json", main), ("bot.js", "")], "node bot.js"),
        (&[("Gemfile", "ruby '3.1.2'"), ("config.ru", "")], "bundle exec rackup"),
        (&[("index.html", "")], "document_root: \".\""),
        (&[("app.rb", "require 'sinatra'")], "exec ruby app.rb -o 0.0.0.0 -p $PORT"),
        (&[("composer.json", "{}"), ("public/index.php", "")], "document_root: \"public\""),
        (&[("index.php", ""), ("wp-login.php", "")], "document_root: \".\""),
        (&[("go.mod", "module example.com/shop/v2\n"), go], "exec bin/shop"),
        (&[("go.mod", "module x"), ("cmd/web/main.go", go.1), ("cmd/tool/main.go", go.1)], "exec bin/web"),
        (&[("pom.xml", ""), ("mvnw", "")], "-jar target/*.jar"),
        (
            &[("src/Main.java", "package shop;\nclass Main { static void main(String[] a) {} }")],
            "-cp classes shop.Main",
        ),
    ];

    for (files, expected) in cases {
        let program = launch_command(files);
        assert!(program.contains(expected), "{program} is not {expected}");
    }
}

#[test]
fn procfile_decides_what_runs_and_the_language_how_it_is_built() {
    let procfile = "# ours\r\nweb: gunicorn app -w 4 --name 'a%b'\r\nWORKER_A: FOO=1 celery; true\r\n\
         release: python migrate.py\r\n???\r\n";
    let app = concat!(
        r#"{"env": {"LEVEL": "info", "KEY": {"generator": "secret"}, "N": 3}, "#,
        r#""formation": {"web": {"quantity": 2}}, "addons": ["sendgrid"]}"#,
    );
    let files = [
        ("Procfile", procfile),
        ("app.json", app),
        ("requirements.txt", "gunicorn"),
        ("runtime.txt", "python-3.11.4"),
        ("Dockerfile", "FROM x"),
    ];

    assert!(launch_command(&files).contains("exec gunicorn app -w 4 --name"));

    let detected = detect_files(&files).unwrap();
    let spec = manifest::parse(&detected.manifest).unwrap().spec;
    let types: Vec<(&str, u32, bool)> = spec
        .instance_types
        .iter()
        .map(|instance_type| (instance_type.name.as_str(), instance_type.quantity, instance_type.standalone))
        .collect();
    assert_eq!(types, [("web", 2, false), ("worker-a", 0, true)]);
    assert_eq!(spec.instance_types[0].runtime.version, "3.11");
    assert_eq!(spec.instance_types[0].env["N"], "3");
    assert_eq!(spec.release.unwrap().script.commands, ["python migrate.py"]);
    for expected in ["`???`", "pm scale My-shop worker-a=1", "Dockerfile", "add-on `sendgrid`"] {
        assert!(detected.notices().iter().any(|notice| notice.contains(expected)), "{expected}: {detected:?}");
    }
    assert!(detected.needs.generated.contains_key("KEY"));
    assert!(detected.reasons().iter().any(|reason| reason.starts_with("runtime.txt: python, version 3.11")));
}

#[test]
fn unrecognized_project_is_refused_with_what_is_missing() {
    let reason = |files: &[(&str, &str)]| detect_files(files).unwrap_err().to_string();

    assert!(reason(&[("README", "")]).contains("Procfile, requirements.txt"));
    assert!(reason(&[("requirements.txt", "")]).contains("which program to run"));
    assert!(reason(&[("Procfile", "web: bin/shop"), ("build.sbt", "")]).contains("this is Scala"));
    assert!(reason(&[("package.json", "{\n\"a\": 1,\n}")]).starts_with("package.json:3: "));
    let both = [("backend/go.mod", ""), ("frontend/package.json", "{}")];
    assert!(reason(&both).contains("`backend` and `frontend` look like applications: run `pm deploy backend`"));
    let compose = "web: {build: ., ports: [80]}\njobs: {build: ., command: x}\n";
    assert!(reason(&[("compose.yml", compose)]).contains("which program `web` runs"));
    assert!(reason(&[("dotcloud.yml", ""), ("requirements.txt", "")]).contains("dotcloud.yml"));
}

/// The manifest, followed by the notices.
pub(crate) fn render(files: &[(&str, &str)]) -> String {
    launch_command(files);
    let detected = detect_files(files).unwrap();
    format!("{}\n{}", detected.manifest, detected.notices().join("\n"))
}

#[track_caller]
pub(crate) fn has_all(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "{part} is missing in\n{text}");
    }
}

#[test]
fn dockerfile_of_an_official_image_is_carried_over() {
    let file = "FROM python:3.11-slim\nWORKDIR /usr/src/app\nENV MODE=live\n\
         RUN apt-get update && apt-get install -y gettext\n\
         COPY . .\nRUN pip install -r requirements.txt\nEXPOSE 8000\n\
         CMD [\"gunicorn\", \"--bind\", \"0.0.0.0:8000\", \"shop:app\"]\n";
    let compose = "services:\n  web: {build: ., ports: ['80:8000']}\n  \
         jobs: {build: ., command: python jobs.py, environment: [SPEED=9, KEY]}\n  db: {image: postgres}\n";

    let text = render(&[("Dockerfile", file), ("compose.yaml", compose), ("requirements.txt", "")]);

    has_all(
        &text,
        &[
            "version: \"3.11\"",
            "the package is in /app here",
            "Dockerfile:4 changes the system",
            "gunicorn --bind 0.0.0.0:$PORT shop:app",
            "SPEED: \"9\"",
            "exec python jobs.py",
            "`KEY` comes from the developer's environment",
            "plugin: paasmaker.service.postgres",
        ],
    );

    let multi_stage = [("Dockerfile", "FROM node AS a\nFROM nginx\n"), ("index.html", "")];
    has_all(&render(&multi_stage), &["Dockerfile:2 is not carried over", "runtime.static"]);
}

#[test]
fn here_document_of_a_dockerfile_does_not_become_a_build_command() {
    let file = "FROM python:3.12\nRUN <<EOF\npip install flask\nEOF\nCMD python app.py\n";

    let rendered = render(&[("Dockerfile", file), ("app.py", "")]);

    has_all(&rendered, &["Dockerfile:2 has a here-document"]);
    assert!(!rendered.contains("<<EOF"), "{rendered}");
}

#[test]
fn fly_processes_and_variables_are_carried_over() {
    let file = "app = 'shop'\n[env]\nPORT = '8080'\nLEVEL = 3\n\
         [processes]\napp = 'node web.js'\njobs = 'node jobs.js'\n\
         [deploy]\nrelease_command = 'node migrate.js'\n[mounts]\nsource = 'x'\n";

    let text = render(&[("fly.toml", file), ("package.json", "{}")]);

    has_all(&text, &["LEVEL: \"3\"", "name: jobs", "standalone: true", "node migrate.js"]);
    assert!(!text.contains("8080"), "{text}");

    let refusal = detect_files(&[("fly.toml", "a = \n"), ("index.html", "")]).unwrap_err();
    has_all(&refusal.to_string(), &["fly.toml:1: "]);
}

#[test]
fn language_versions_are_read_from_tool_files() {
    let version = |files: &[(&str, &str)]| {
        let spec = manifest::parse(&detect_files(files).unwrap().manifest).unwrap().spec;
        spec.instance_types[0].runtime.version.clone()
    };
    let package = ("package.json", r#"{"main": "a.js", "engines": {"node": ">=16 <20"}}"#);
    let node = [package, ("a.js", "")];

    assert_eq!(version(&node), "latest");
    assert_eq!(version(&[node[0], node[1], (".tool-versions", "ruby 3.1\nnodejs 20.1.0\n")]), "20");
    assert_eq!(version(&[node[0], node[1], ("mise.toml", "[tools]\nnode = \"22\"\n")]), "22");
    let php = r#"{"require": {"php": "^8.1"}}"#;
    assert_eq!(version(&[("composer.json", php), ("index.php", "")]), "8");
    let python = "[project]\nrequires-python = \">=3.10,<4\"\n";
    assert_eq!(version(&[("pyproject.toml", python), ("main.py", "")]), "3");
}

#[test]
fn dockerfile_paths_are_mapped_to_the_application_directory() {
    let file = "ARG V=3.9\nFROM python:${V}-slim\nWORKDIR /src\nARG MODE=prod\n\
         ENV PORT=8000 MODE=${MODE} PATH=\"/src/bin:$PATH\"\n\
         COPY . .\nCOPY deploy/prod.txt ./requirements.txt\nWORKDIR /src/web\nRUN [\"pip\", \"install\", \"x\"]\n\
         EXPOSE\n\
         CMD python lib/src/main.py /src/x\n";

    let text = render(&[("Dockerfile", file), ("deploy/prod.txt", "")]);

    has_all(
        &text,
        &[
            "version: \"3.9\"",
            "MODE: \"prod\"",
            "PATH: \"/app/bin:/usr/local/bin:/usr/bin:/bin\"",
            "cp deploy/prod.txt /app/requirements.txt",
            "(cd /app/web && pip install x)",
            "cd /app/web && exec python lib/src/main.py /app/x",
        ],
    );
    assert!(!text.contains("PORT:"), "{text}");

    let alpine = render(&[("Dockerfile", "FROM node:alpine3.18\nCMD node a.js -p 80\n")]);
    has_all(&alpine, &["version: \"latest\"", "node a.js -p $PORT"]);
}

#[test]
fn services_of_a_compose_file_keep_their_names() {
    let compose = "web:\n  build: .\n  command: gunicorn -b :8000 site\n  ports: ['80:8000']\n\
                   flower: {build: ., command: celery flower, ports: [5555]}\napi: {build: ./api}\n";

    let text = render(&[("docker-compose.yml", compose), ("requirements.txt", "")]);

    has_all(&text, &["gunicorn -b :$PORT site", "name: flower", "`api` is built from `api`"]);
}

#[test]
fn fly_toml_decides_which_process_serves_http() {
    let file = "[http_service]\ninternal_port = 8080\nprocesses = ['server']\n\
                [processes]\nserver = 'gunicorn -b :8080 a'\njobs = 'python jobs.py'\n";
    let image = ("Dockerfile", "FROM python:3\nCMD python a.py\n");

    let text = render(&[("fly.toml", file), image]);

    has_all(&text, &["name: server", "gunicorn -b :$PORT a", "name: jobs"]);
    assert_eq!(text.matches("standalone: true").count(), 1, "{text}");
}

#[test]
fn name_collisions_and_invalid_schedules_are_reported() {
    let result = detect_files(&[("Procfile", "web: a\nmail_worker: b\nmail-worker: c\n")]);
    assert!(result.unwrap_err().to_string().contains("both be called `mail-worker`"));

    let app = concat!(
        r#"{"formation": {"my_worker": {"quantity": 2}}, "healthchecks": {"web": [{"path": "/"}]}, "#,
        r#""cron": [{"schedule": "5 25 * * *", "command": "x"}]}"#,
    );
    let text = render(&[
        ("Procfile", "web: heroku-php-apache2 -F fpm.conf public/\nmy_worker: b\nrelease: c\nmigrate: d\n"),
        ("app.json", app),
    ]);
    has_all(
        &text,
        &[
            "document_root: \"public\"",
            "quantity: 2",
            "`healthchecks` is not carried over",
            "`5 25 * * * x` is not a valid cron",
            "Procfile:3: `c` is replaced by Procfile:4",
        ],
    );
}

#[test]
fn all_30loops_processes_are_carried_over() {
    let file = "[environment]\ngunicorn = False\n[app:processes]\nmailer = python mail.py\nserver = gunicorn app:app\n\
                [variables]\nUP = $MEDIA_ROOT/up\n";

    let text = render(&[("thirty.ini", file)]);

    has_all(&text, &["exec python mail.py", "exec gunicorn app:app", "UP: \"/app/media/up\""]);
}

#[test]
fn dependencies_are_reinstalled_when_any_of_their_files_changes() {
    let files = [
        ("requirements.txt", "-r base.txt\n-c limits.txt\nflask"),
        ("base.txt", "six"),
        ("limits.txt", "six<2"),
        ("wsgi.py", "app = create_app()"),
    ];

    let text = render(&files);

    has_all(&text, &["cached .venv requirements.txt limits.txt base.txt --", "wsgi:app"]);
}

#[test]
fn ignored_web_server_configuration_is_reported() {
    let text = render(&[("index.html", ""), ("nginx.conf", ""), ("netlify.toml", "")]);

    has_all(&text, &["nginx.conf is not read", "netlify.toml is not read"]);
}
