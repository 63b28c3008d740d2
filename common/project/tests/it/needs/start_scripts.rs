//! Nothing that a project's start scripts or its compose file set up is dropped silently.

use project::{Approach, ExistingApplication};

use super::{FLASK, Files, assert_has, check, django, plan_for};
use crate::projects::detect_with;

const REQUIREMENTS: (&str, &str) = ("requirements.txt", "flask\n");
const READS_ADDRESS: &str = "url = os.getenv('DATABASE_URL', 'sqlite:///:memory:')\n";
const CONSTANT: &str = "app.config.update(\n    SQLALCHEMY_DATABASE_URI='sqlite:///:memory:',\n)\n";
const DOCKERFILE: &str = "FROM debian:12\nCOPY docker/boot.sh /entrypoint.sh\nENTRYPOINT [\"/entrypoint.sh\"]\n";
const PACKAGE: &str = r#"{"scripts": {"start": "bash scripts/all.sh", "dev": "webpack serve --hot"}}"#;

#[track_caller]
fn check_image(files: &Files<'_>, expected: &[&str]) {
    let project = detect_with(files, &[], Approach::Dockerfile, &ExistingApplication::default()).unwrap();

    assert_has(&format!("{}\n{}", project.manifest, project.notices().join("\n")), expected);
}

#[test]
fn database_in_memory_gets_a_kept_file_through_its_variable() {
    let reads_all = format!("{CONSTANT}for key in app.config:\n    app.config[key] = os.environ[key]\n");

    for code in [READS_ADDRESS, reads_all.as_str()] {
        let code = format!("{FLASK}{code}");
        let files = [REQUIREMENTS, ("app.py", code.as_str())];

        check(&files, &["sqlite:////app/sqlite-data/", "data in `sqlite-data", "!is in memory"]);
    }
}

#[test]
fn database_in_memory_without_a_known_variable_stops_the_deployment() {
    let code = format!("{FLASK}{CONSTANT}");

    check(&[REQUIREMENTS, ("app.py", &code)], &["ask SQLALCHEMY_DATABASE_URI app.py:4", "!sqlite-data"]);
}

#[test]
fn database_in_memory_for_tests_is_left_alone() {
    let code = format!("{FLASK}class Testing:\n    SQLALCHEMY_DATABASE_URI = 'sqlite:///:memory:'\n");

    check(&[REQUIREMENTS, ("app.py", &code)], &["!is in memory", "!sqlite-data"]);
}

#[test]
fn running_application_does_not_get_another_database_file() {
    let existing = ExistingApplication { kept: Some(Vec::new()), ..ExistingApplication::default() };
    let code = format!("{FLASK}{READS_ADDRESS}");

    let plan = plan_for(&[REQUIREMENTS, ("app.py", &code)], &existing);

    assert_has(&plan, &["is in memory", "!sqlite-data"]);
}

#[test]
fn image_keeps_its_own_database_address_and_flask_application() {
    let dockerfile = format!("{DOCKERFILE}ENV FLASK_APP=wiki.server\n");
    let code = format!("{FLASK}{CONSTANT}");
    let script = "echo \"SQLALCHEMY_DATABASE_URI = 'sqlite:////data/db'\" >> settings.cfg\n";
    let files =
        [REQUIREMENTS, ("app.py", code.as_str()), ("Dockerfile", dockerfile.as_str()), ("docker/boot.sh", script)];

    check_image(&files, &["!is in memory", "!FLASK_APP", "!this plan does not"]);
}

#[test]
fn skipped_entry_point_is_named_with_its_django_commands() {
    let mut files = django("Django", "");
    files.extend([("Dockerfile", DOCKERFILE), ("docker/boot.sh", "python manage.py initdb\nexec \"$@\"\n")]);

    check(&files, &["runs docker/boot.sh when it starts, but this plan does not", "`manage.py initdb`"]);
}

#[test]
fn start_script_that_leads_to_a_development_server_is_refused() {
    let files = [("package.json", PACKAGE), ("scripts/all.sh", "npm run dev &\nwait\n")];

    let result = detect_with(&files, &[], Approach::LanguageWithPort, &ExistingApplication::default());

    assert!(result.is_err_and(|error| error.0.contains("`npm start` starts `webpack serve`")));
}

#[test]
fn development_server_that_may_not_start_is_not_refused() {
    for (script, expected) in [
        ("if [ -n \"$DEV\" ]; then\n  npm run dev\nfi\n", "may start `webpack serve`"),
        ("node server.js > /dev/null\n", "!webpack serve"),
    ] {
        check(&[("package.json", PACKAGE), ("scripts/all.sh", script)], &[expected]);
    }
}

#[test]
fn migrations_deep_in_the_start_scripts_need_no_release_command() {
    let mut files = django("Django", "");
    files.extend([
        ("Procfile", "web: sh first.sh\n"),
        ("first.sh", "./bin/second.sh\n"),
        ("bin/second.sh", "python manage.py migrate\nsh first.sh\n"),
    ]);

    check(&files, &["!manage.py migrate"]);
}

#[test]
fn directory_below_an_unknown_base_is_not_kept() {
    let code = "multer({dest: path.join(config.uploadPath, 'avatars')})\n";

    check(&[("package.json", "{}"), ("server.js", code)], &["!avatars"]);
}

#[test]
fn published_image_with_docker_in_its_name_keeps_its_volumes() {
    let dockerfile = ("Dockerfile", "FROM debian:12\nWORKDIR /srv/files\nCMD [\"serve\"]\n");
    let compose = "services:\n  site: {image: team/files-docker, volumes: ['./data:/var/www/uploads']}\n";
    let unrelated = compose.replace("files-docker", "other");

    check_image(&[dockerfile, ("compose.yml", compose)], &[r#"volumes: ["/var/www/uploads"]"#]);
    check_image(&[dockerfile, ("compose.yml", &unrelated)], &["data in `/var/www/uploads` is", "!and volumes"]);
}

#[test]
fn dropped_proxy_is_named_with_the_directories_that_it_serves() {
    let compose = "services:
  web: {build: ., volumes: ['media:/app/images']}
  proxy: {image: nginx, volumes: ['media:/srv/images', './site.conf:/etc/nginx/site.conf']}";

    check_image(&[("Dockerfile", DOCKERFILE), ("compose.yml", compose)], &["serves the files in `/app/images`:"]);
}
