//! The plan for a Dockerfile uses the compose file as Docker resolves it, and only an image that has the code.

use common::application::keep::KeptPath;
use project::{ExistingApplication, ExistingType};

use super::declared::{check_new, new_plan};
use super::{FLASK, Files, assert_has};

const PACKAGES: (&str, &str) = ("requirements.txt", "flask\n");
const APP: (&str, &str) = ("app.py", FLASK);
const IMAGE: &str = "FROM python\nWORKDIR /opt/ledger\nCOPY . .\nCMD serve\n";
const VOLUME_IN_A_VARIABLE: (&str, &str) =
    ("compose.yml", "services: {web: {build: ., volumes: ['${DATA:-./data:/srv/data}', 'files:${FILES}']}}");
const PROFILES: (&str, &str) = (
    "compose.yml",
    "services:
  web: {build: ., ports: ['80:8000'], profiles: [web]}
  worker: {build: ., command: work, profiles: [worker]}
  spare: {image: postgres, profiles: [experiments]}",
);

/// Checks the plan for a project with a Dockerfile and these files.
#[track_caller]
fn check(files: &Files<'_>, existing: &ExistingApplication, expected: &[&str]) {
    let files = [files, &[PACKAGES, APP, ("Dockerfile", IMAGE)]].concat();
    assert_has(&new_plan(&files, &[], existing), expected);
}

fn new() -> ExistingApplication {
    ExistingApplication::default()
}

/// H5
#[test]
fn volume_in_a_variable_is_kept() {
    let files = [VOLUME_IN_A_VARIABLE, (".env.example", "DATA=.:/opt/ledger\nFILES=/files")];

    check(&files, &new(), &[r#"volumes: ["/files","/srv/data"]"#]);
}

#[test]
fn corrected_volume_neither_drops_nor_hides_data() {
    let misread = ExistingApplication { volumes: ["/srv/data}".to_owned()].into(), ..new() };
    let kept = Some(vec![KeptPath::in_image("/srv/data/uploads/").unwrap()]);
    let keeping = ExistingApplication { kept, ..misread.clone() };

    check(&[VOLUME_IN_A_VARIABLE], &misread, &[r#"volumes: ["/srv/data","/srv/data}"]"#]);
    check(&[VOLUME_IN_A_VARIABLE], &keeping, &[r#"volumes: ["/srv/data}"]"#, "would hide the data"]);
}

/// H5
#[test]
fn profiles_turn_workers_on_and_leave_databases_off() {
    for file in [".env", ".env.example"] {
        let files = [PROFILES, (file, "COMPOSE_PROFILES=web,worker")];

        check(&files, &new(), &["name: worker", "!is a PostgreSQL", "COMPOSE_PROFILES=web,worker,experiments"]);
    }
}

#[test]
fn setting_chooses_the_profiles_and_running_services_stay() {
    let variables = [("COMPOSE_PROFILES".to_owned(), "worker".to_owned())].into();
    let types = [("worker".to_owned(), ExistingType { is_public: true, ..ExistingType::default() })].into();

    check(&[PROFILES], &new(), &["name: web", "!name: worker"]);
    check(&[PROFILES], &ExistingApplication { variables, ..new() }, &["name: web", "name: worker"]);
    check(&[PROFILES], &ExistingApplication { types, ..new() }, &["name: worker"]);
}

/// H5
#[test]
fn env_file_is_private_only_if_git_leaves_it_out() {
    let compose = ("compose.yml", "services: {web: {build: ., env_file: .env.docker}}");
    for (gitignore, tracked, expected) in [
        (".env", "", "REGION"),
        (".env*", ".env.docker", "REGION"),
        (".env*", "", "!REGION"),
        ("/.env.docker", "", "!REGION"),
    ] {
        let files = [compose, (".env.docker", "REGION=north"), (".gitignore", gitignore), (".git/index", tracked)];

        check(&files, &new(), &[expected]);
    }
}

#[test]
fn tracked_main_env_file_gives_its_values() {
    let compose = ("compose.yml", "services: {web: {build: ., env_file: .env}}");
    let files = [compose, (".env", "REGION=north"), (".git/index", ".env")];

    check(&files, &new(), &["REGION"]);
}

/// H5
#[test]
fn file_for_production_is_read_with_the_file_that_it_changes() {
    let base = "services:
  web: {build: ., ports: ['80:8000'], environment: ['QUEUE=redis://queue']}
  worker: {build: ., environment: [ROLE=worker]}
  queue: {image: redis}";
    let complete = "services: {web: {build: ., ports: ['80:8000'], command: live}}";
    let merged = ["launch_command: \"live\"", "ROLE: \"worker\"", "is a Redis"];

    for (production, other_file, expected) in [
        ("services: {web: {command: live}}", ("notes", ""), &merged[..]),
        (complete, ("README.md", "`docker compose -f compose.yml -f compose.prod.yml up`"), &merged[..]),
        (complete, (".env.example", "COMPOSE_FILE=compose.yml:compose.prod.yml"), &merged[..]),
        (complete, ("notes", ""), &["!ROLE", "COMPOSE_FILE=compose.yml:compose.prod.yml"][..]),
    ] {
        check(&[("compose.yml", base), ("compose.prod.yml", production), other_file], &new(), expected);
    }
}

#[test]
fn developers_list_of_files_does_not_bring_local_values_into_production() {
    let files = [
        ("compose.yml", "services: {web: {build: ., command: live}}"),
        ("compose.local.yml", "services: {web: {command: mine}}"),
        (".env", "COMPOSE_FILE=compose.yml:compose.local.yml"),
    ];

    check(&files, &new(), &["launch_command: \"live\""]);
}

#[test]
fn build_argument_without_a_value_gets_only_a_public_value() {
    let compose = ("compose.yml", "services: {web: {build: {context: ., args: [EDITION, NPM_TOKEN]}}}");
    let private = [compose, (".env", "EDITION=full\nNPM_TOKEN=hunter2")];
    let tracked = [&private[..], &[(".git/index", ".env")]].concat();
    let unset = [r#"!"args""#, "`pm env set My-shop EDITION=VALUE`", "!hunter2"];

    check(&tracked, &new(), &[r#""args":{"EDITION":"full"}"#, "id=NPM_TOKEN", "!hunter2"]);
    check(&private, &new(), &unset);
}

#[test]
fn file_for_production_stays_alone_if_its_base_is_for_development() {
    let base = ("compose.yml", "services: {web: {build: ., ports: [80], volumes: ['.:/opt/ledger']}}");
    let production = ("compose.prod.yml", "services: {web: {build: ., command: live}}");

    check(&[base, production], &new(), &["launch_command: \"live\""]);
}

/// H5
#[test]
fn extended_and_included_files_count_but_not_their_private_values() {
    let files = [
        ("compose.yml", "include: [ops/store.yml]\nservices: {web: {extends: {file: ops/shared.yml, service: app}}}"),
        ("ops/shared.yml", "services: {app: {build: .., environment: ['BOOKS=postgres://store/a', 'MODE=${MODE}']}}"),
        ("ops/store.yml", "services: {store: {image: postgres}}"),
        ("ops/.env", "MODE=hunter2"),
    ];

    check(&files, &new(), &["BOOKS: \"postgres://{username}", "!hunter2", "!may be missing"]);
}

/// H9
#[test]
fn dockerfile_is_only_guessed_if_it_copies_code() {
    let guess = "this is the Dockerfile for production (a guess)";
    for (copied, expected) in
        [("settings.ini requirements.txt", ["!as an image", "gunicorn"]), ("app.py", ["as an image", guess])]
    {
        let image = format!("FROM python\nCOPY {copied} /srv/\nCMD serve\n");

        check_new(&[PACKAGES, APP, ("settings.ini", ""), ("docker/app/Dockerfile", &image)], &expected);
    }
}

#[test]
fn page_with_a_sample_is_not_offered_as_a_dockerfile() {
    let page = ("static/mode/dockerfile/index.html", "<!doctype html>\n<textarea>\nFROM debian\nCOPY . .\n</textarea>");

    check_new(&[PACKAGES, APP, page], &["gunicorn", "!--dockerfile", "!as an image"]);
}

#[test]
fn file_that_only_changes_a_worker_does_not_become_the_site() {
    let files = [
        ("compose.yml", "services: {web: {build: ., ports: [80], volumes: ['.:/opt/ledger']}, worker: {build: .}}"),
        ("compose.full.yml", "services: {worker: {build: ., command: transcode}}"),
    ];

    check(&files, &new(), &["!transcode"]);
}

#[test]
fn second_database_for_tests_is_left_out() {
    let compose = "services: {web: {build: .}, store: {image: postgres}, store_test: {image: postgres}}";

    check(
        &[("compose.yml", compose)],
        &new(),
        &["`store` is a PostgreSQL", "`store_test` is for tests", "!store-test"],
    );
}

#[test]
fn ignored_directory_with_an_empty_database_is_a_volume() {
    let compose = ("compose.yml", "services: {web: {build: ., volumes: ['./db:/opt/ledger/db']}}");
    let tracked = [compose, ("db/ledger.empty.db", "")];
    let ignored = [&tracked[..], &[(".gitignore", "/db/*\n!/db/ledger.empty.db\n")]].concat();

    check(&ignored, &new(), &[r#"volumes: ["/opt/ledger/db"]"#]);
    check(&tracked, &new(), &["!volumes:"]);
}
