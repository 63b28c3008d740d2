//! A project's Dockerfile is found in any folder, and its compose services are its plan.

use project::{Approach, ExistingApplication};

use super::declared::{check_new, new_plan};
use super::{FLASK, assert_has, check};
use crate::projects::detect_with;

const IMAGE: &str = "FROM python\nWORKDIR /opt/ledger\nCOPY . .\nCMD serve\n";
const PACKAGES: (&str, &str) = ("requirements.txt", "flask\npsycopg2\n");
const APP: (&str, &str) = ("app.py", FLASK);

/// D9
#[test]
fn dockerfile_in_a_folder_is_built_or_named() {
    let staged = "FROM python AS release\nCOPY app.py .\nVOLUME /data\nCMD serve\nFROM debian AS upload\n";
    let files = [
        PACKAGES,
        APP,
        ("docker/dockerfile", staged),
        ("docker/alpine.Dockerfile", IMAGE),
        ("docker/dev/Dockerfile", IMAGE),
        ("docker/cache/Dockerfile", "FROM varnish\nCOPY rules /\n"),
        ("docker/cache/rules", ""),
    ];

    check_new(&files, &[r#"build: {"dockerfile":"docker/dockerfile","target":"release"}"#, r#"volumes: ["/data"]"#]);
}

#[test]
fn equal_dockerfiles_are_a_choice_and_the_flag_is_never_ignored() {
    let files =
        [("ops/a.Dockerfile", IMAGE), ("ops/b.Dockerfile", IMAGE), ("api/Dockerfile", IMAGE), ("api/go.mod", "")];
    let detect = |files: &[_], path| {
        let files = [files, &[PACKAGES, APP, ("--dockerfile", path)]].concat();
        detect_with(&files, &[], Approach::Dockerfile, &ExistingApplication::default())
    };

    assert_eq!(detect(&files, "").unwrap().settings.dockerfile_choices, ["ops/a.Dockerfile", "ops/b.Dockerfile"]);
    assert_has(&detect(&files, "api/Dockerfile").unwrap().manifest, &[r#"build: {"context":"api"}"#]);
    assert_has(&detect(&files, "gone").unwrap_err().to_string(), &["has no file gone"]);
    assert_has(&detect(&[], "").unwrap().notices().concat(), &["--dockerfile is ignored"]);
}

#[test]
fn compose_services_in_a_folder_give_everything_but_samples() {
    let compose = "services:
  worker: &own
    build: {context: .., dockerfile: deploy/Dockerfile, args: [EDITION=full, NPM_TOKEN=hunter2]}
    env_file: .env
    volumes: ['files:/files']
    command: work --key ${SECRET_KEY}
  site: {<<: *own, command: serve all, ports: ['80:8000']}
  migrate: {<<: *own, command: upgrade}
  shell: {<<: *own, profiles: [tools]}
  store: {image: 'postgres:17'}
  search: {image: solr}";
    let sample = "KIND=postgres\nDB_HOST=store\nDB_PASSWORD=hunter2\nSECRET_KEY=hunter2\nSMTP_PASSWORD=hunter2\n\
         DEBUG=1\nROOT=http://localhost:8000/a\nINDEX=http://search:8983\n";

    check_new(
        &[
            PACKAGES,
            APP,
            ("deploy/Dockerfile", IMAGE),
            ("deploy/compose.yml", compose),
            ("deploy/.env.example", sample),
            ("deploy/.env", "KIND=hunter2"),
        ],
        &[
            r#""args":{"EDITION":"full"}"#,
            r#"KIND: "postgres""#,
            r#"DB_HOST: "{hostname}""#,
            r#"ROOT: "${{app.url}}/a""#,
            "port: 8000",
            "web+files:/files",
            "`upgrade` runs before each release",
            "SECRET_KEY is a generated secret",
            "DEBUG, INDEX, SMTP_PASSWORD",
            "`shell` is optional",
            "!hunter2",
        ],
    );
}

/// D10
#[test]
fn service_with_the_published_image_decides_on_the_database() {
    let code = ("app.py", "os.getenv('LEDGER_DBHOST')\nos.getenv('LEDGER_DBPASS')\n");
    let with = |compose| [PACKAGES, code, ("Dockerfile", IMAGE), ("compose.yml", compose)];

    check_new(
        &with(
            "services: {db: {image: postgres}, app: {image: 'acme/ledger:${TAG}', environment: \
             [LEDGER_DBHOST=db, 'BOOKS=postgres://a:b@db/c']}}",
        ),
        &[r#"BOOKS: "postgres://{username}"#, r#"LEDGER_DBPASS: "{password}""#, "!does not run here"],
    );
    check_new(
        &with("services: {app: {image: acme/ledger}}"),
        &["the compose file does not use one", "!is a PostgreSQL"],
    );
}

/// D10
#[test]
fn web_address_does_not_get_the_url_of_the_database() {
    let code =
        format!("{FLASK}FILMS = 'https://films.test/'\nos.getenv('FILM_DB_URL', FILMS)\nos.environ['DATABASE_URL']\n");
    let files = [PACKAGES, ("app.py", &code)];

    check(&files, &["is a PostgreSQL", "!FILM_DB_URL"]);
}

/// The plan or the refusal of a new application with a compose file in a folder.
fn with_compose(file: &str, text: &str) -> String {
    let files = [("Dockerfile", IMAGE), (file, text)];
    match detect_with(&files, &[], Approach::Best, &ExistingApplication::default()) {
        Ok(project) => project.notices().concat() + &project.manifest,
        Err(reason) => format!("refused: {reason}"),
    }
}

#[test]
fn broken_compose_file_is_refused_and_unread_parts_are_named() {
    for (file, text, expected) in [
        ("ops/compose.yml", "services: [", "refused: ops/compose.yml:1"),
        ("ops/compose.yml.off", "services: [", "!refused"),
        ("ops/compose.yml.j2", "services: [", "!refused"),
        ("ops/compose.yml", "include: [a.yml]", "has no file ops/a.yml"),
        ("ops/compose.yml", "web: {extends: a}", "has no service `a`"),
        ("ops/compose.yml", "web: {build: ..}\ninit: {build: .., command: up, environment: [ROLE=a]}", "its own ROLE"),
    ] {
        assert_has(&with_compose(file, text), &[expected]);
    }
}

#[test]
fn sample_passwords_and_open_logins_do_not_get_through() {
    for (key, expected) in [
        ("command: up --password hunter2", "refused"),
        ("command: up ${PASSWORD:-hunter2}", "refused"),
        ("command: up --password ${PASSWORD} now", "!refused"),
        ("environment: [ROOTPASS=hunter2, ROOT_PW=hunter2, REQUIRE_LOGIN=false]", "REQUIRE_LOGIN, ROOTPASS, ROOT_PW"),
    ] {
        let plan = with_compose("ops/compose.yml", &format!("web:\n  build: ..\n  {key}"));

        assert_has(&plan, &[expected, "!hunter2"]);
    }
}

#[test]
fn declared_dockerfile_beats_the_remembered_file() {
    let existing = ExistingApplication { dockerfile: Some("old".to_owned()), ..ExistingApplication::default() };
    let fly = ("fly.toml", "[build]\ndockerfile = 'Dockerfile'");
    let plan = |more: &[_]| {
        let files = [more, &[("old", IMAGE), ("Dockerfile", IMAGE)]].concat();
        new_plan(&files, &[], &existing)
    };

    assert_has(&plan(&[]), &[r#""dockerfile":"old""#]);
    assert_has(&plan(&[fly]), &["build: {}"]);
    assert_has(&plan(&[fly, ("--dockerfile", "old")]), &[r#""dockerfile":"old""#, "without --dockerfile"]);
}

/// Checks the plan for a compose file whose only service builds the project, and has these keys.
#[track_caller]
fn check_service(keys: &str, expected: &[&str]) {
    let compose = format!("services:\n  site: {{build: ., {keys}}}\n");
    let files = [PACKAGES, APP, ("Dockerfile", IMAGE), ("compose.yml", &compose)];
    check_new(&files, expected);
}

#[test]
fn server_that_mounts_its_checkout_read_only_keeps_its_variables() {
    let long_form = "{type: bind, source: ., target: /opt/ledger, read_only: true}";
    for (restart, mount, expected) in [
        ("always", "'.:/opt/ledger:ro,z'", "BEHIND_PROXY"),
        ("unless-stopped", long_form, "BEHIND_PROXY"),
        ("always", "'.:/opt/ro'", "!BEHIND_PROXY"),
        ("on-failure", "'.:/opt/ledger:ro'", "!BEHIND_PROXY"),
    ] {
        let keys = format!("restart: {restart}, volumes: [{mount}], environment: [BEHIND_PROXY=1]");
        check_service(&keys, &[expected]);
    }
}

#[test]
fn sample_for_the_own_domain_becomes_the_address_of_the_application() {
    check_service(
        "environment: ['DOMAIN=${DOMAIN:-ledger.example.com}', 'APP_DOMAIN=https://example.org', \
         MAIL_DOMAIN=example.com, SITE_DOMAIN=books.internal]",
        &[
            r#" DOMAIN: "${{app.hostname}}""#,
            r#"APP_DOMAIN: "${{app.url}}""#,
            r#"SITE_DOMAIN: "books.internal""#,
            "!MAIL_DOMAIN:",
        ],
    );
}

#[test]
fn image_without_its_local_django_settings_gets_a_secret_key() {
    let wsgi = "os.environ.setdefault('DJANGO_SETTINGS_MODULE', 'shop.settings.local')\n";
    let base = "SECRET_KEY = env('SECRET_KEY', 'known')\nDATABASES = {}\n";
    let files = [
        ("Dockerfile", IMAGE),
        ("requirements.txt", "django"),
        ("manage.py", "import django\n"),
        ("shop/wsgi.py", wsgi),
        ("shop/settings/base.py", base),
    ];

    check_new(&files, &["SECRET_KEY is a generated secret", "!DJANGO_SETTINGS_MODULE"]);
}

#[test]
fn short_option_is_refused_only_with_a_password() {
    for (command, expected) in [
        ("up -p hunter2", "refused"),
        ("sh -c 'mkdir -p data && up -u root -p hunter2'", "refused"),
        ("sh -c 'mkdir -p data && up -p 8000'", "!refused"),
        ("up -P gevent -p site.pid -p $PASSWORD", "!refused"),
    ] {
        let service = format!("web:\n  build: ..\n  command: {command}");

        let plan = with_compose("ops/compose.yml", &service);

        assert_has(&plan, &[expected, "!hunter2"]);
    }
}

#[test]
fn uploads_to_a_volume_give_no_warning_about_media() {
    let image = format!("{IMAGE}VOLUME /opt/ledger/store\n");
    for (directory, expected) in [("store/", "!is in no volume"), ("scans/", "is in no volume")] {
        let models = format!("scan = models.FileField(upload_to='{directory}')\n");
        let mut files = super::django("django", "INSTALLED_APPS = []\n");
        files.push(("Dockerfile", &image));
        files.push(("shop/models.py", &models));

        check_new(&files, &[expected]);
    }
}
