//! A project's Dockerfile is found in any folder, and its compose services are its plan.

use project::{Approach, Existing, Generation};

use super::declared::{check_new, new_plan};
use super::{FLASK, assert_has, check, plan_for};
use crate::projects::detect_with;

const IMAGE: &str = "FROM python\nWORKDIR /opt/ledger\nCOPY . .\nCMD serve\n";
const PACKAGES: (&str, &str) = ("requirements.txt", "flask\npsycopg2\n");
const APP: (&str, &str) = ("app.py", FLASK);

fn deployed() -> Existing {
    Existing {
        generation: Generation::Second,
        ..Existing::default()
    }
}

/// D9
#[test]
fn dockerfile_in_a_folder_is_built_or_named() {
    let staged =
        "FROM python AS release\nCOPY app.py .\nVOLUME /data\nCMD serve\nFROM debian AS upload\n";
    let files = [
        PACKAGES,
        APP,
        ("docker/dockerfile", staged),
        ("docker/alpine.Dockerfile", IMAGE),
        ("docker/dev/Dockerfile", IMAGE),
        ("docker/cache/Dockerfile", "FROM varnish\nCOPY rules /\n"),
        ("docker/cache/rules", ""),
    ];

    check_new(
        &files,
        &[
            r#"build: {"dockerfile":"docker/dockerfile","target":"release"}"#,
            r#"volumes: ["/data"]"#,
        ],
    );
    assert_has(
        &new_plan(&files, &[], &deployed()),
        &["gunicorn", "--dockerfile=docker/dockerfile"],
    );
}

#[test]
fn equal_dockerfiles_are_a_choice_and_the_flag_is_never_ignored() {
    let files = [
        ("ops/a.Dockerfile", IMAGE),
        ("ops/b.Dockerfile", IMAGE),
        ("api/Dockerfile", IMAGE),
        ("api/go.mod", ""),
    ];
    let detect = |files: &[_], path| {
        let files = [files, &[PACKAGES, APP, ("--dockerfile", path)]].concat();
        detect_with(
            &files,
            &[],
            Approach::Dockerfile,
            Some(&Existing::default()),
        )
    };

    assert_eq!(
        detect(&files, "").unwrap().settings.dockerfile_choices,
        ["ops/a.Dockerfile", "ops/b.Dockerfile"]
    );
    assert_has(
        &detect(&files, "api/Dockerfile").unwrap().manifest,
        &[r#"build: {"context":"api"}"#],
    );
    assert_has(
        &detect(&files, "gone").unwrap_err().to_string(),
        &["has no file gone"],
    );
    assert_has(
        &detect(&[], "").unwrap_err().to_string(),
        &["has no Dockerfile"],
    );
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
    let sample = "KIND=postgres\nDB_HOST=store\nDB_PASSWORD=hunter2\nSECRET_KEY=hunter2\nSMTP_PASSWORD=hunter2\nDEBUG=1\nROOT=http://localhost:8000/a\nINDEX=http://search:8983\n";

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
    let code = (
        "app.py",
        "os.getenv('LEDGER_DBHOST')\nos.getenv('LEDGER_DBPASS')\n",
    );
    let with = |compose| {
        [
            PACKAGES,
            code,
            ("Dockerfile", IMAGE),
            ("compose.yml", compose),
        ]
    };

    check_new(
        &with(
            "services: {db: {image: postgres}, app: {image: 'acme/ledger:${TAG}', environment: [LEDGER_DBHOST=db, 'BOOKS=postgres://a:b@db/c']}}",
        ),
        &[
            r#"BOOKS: "postgres://{username}"#,
            r#"LEDGER_DBPASS: "{password}""#,
            "!does not run here",
        ],
    );
    check_new(
        &with("services: {app: {image: acme/ledger}}"),
        &["the compose file does not use one", "!is a PostgreSQL"],
    );
}

/// D10
#[test]
fn web_address_does_not_get_the_url_of_the_database() {
    let code = format!(
        "{FLASK}FILMS = 'https://films.test/'\nos.getenv('FILM_DB_URL', FILMS)\nos.environ['DATABASE_URL']\n"
    );
    let files = [PACKAGES, ("app.py", &code)];

    check(&files, &["is a PostgreSQL", "!FILM_DB_URL"]);
    assert_has(
        &plan_for(&files, &deployed()),
        &["FILM_DB_URL is for a web address"],
    );
}
