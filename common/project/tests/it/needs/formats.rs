//! The overlays of other platforms' files, the entries that are left out, and the defaults of formats.

use project::{Approach, ExistingApplication};

use super::{Files, assert_has, check};
use crate::projects::detect_with;

const NODE: (&str, &str) = ("package.json", r#"{"scripts": {"start": "node server.js"}}"#);

fn manifest_or_refusal(files: &Files<'_>, approach: Approach) -> String {
    match detect_with(files, &[], approach, &ExistingApplication::default()) {
        Ok(project) => format!("{}\n{}", project.manifest, project.notices().join("\n")),
        Err(refusal) => format!("refused: {refusal}"),
    }
}

/// G13
#[test]
fn volumes_and_secrets_of_kamal_that_are_left_out_are_named() {
    let kamal = "service: shop
env: {secret: [STRIPE_KEY, DB_PASSWORD]}
volumes: ['files:/rails/files', '/etc/ssl:/etc/ssl:ro', './a.conf:/etc/a.conf']
";

    check(
        &[NODE, ("config/deploy.yml", kamal)],
        &["secret DB_PASSWORD is left out", "`/etc/ssl:/etc/ssl:ro`", "`./a.conf:/etc/a.conf`", "!not carried over"],
    );
}

/// G13
#[test]
fn crons_of_vercel_that_are_left_out_are_named() {
    let crons = (0..52).map(|number| format!(r#"{{"path": "/job{number}", "schedule": "0 8 * * *"}}"#));
    let file = format!(r#"{{"crons": [{{"path": "/odd", "schedule": "x"}}, {}]}}"#, Vec::from_iter(crons).join(","));

    check(
        &[NODE, ("vercel.json", &file)],
        &["only 50 of its 53", "`/odd` at `x`", "cron for /job50", "cron for /job51", "!not carried over"],
    );
}

#[test]
fn unused_entry_does_not_make_its_whole_list_look_unused() {
    let render = "services:
  - {type: web, name: shop, startCommand: npm start, envVars: [{fromGroup: shared}]}
envVarGroups:
  - {name: shared, envVars: [{key: A, value: b}]}
";
    let fly = "[[services]]\ninternal_port = 3000\n[[services]]\ninternal_port = 9090\n";
    let render = render.replace("shared}]", "shared}, {fromGroup: elsewhere}]");

    check(&[NODE, ("render.yaml", &render)], &["the entry `elsewhere` of `services.envVars` is not carried over"]);
    check(&[NODE, ("fly.toml", fly)], &["the entry `9090` of `services` is not carried over"]);
}

/// G13
#[test]
fn trailing_comma_in_the_file_of_vercel_stops_the_deployment() {
    let file = "{\n\"crons\": [{\"path\": \"/a\", \"schedule\": \"0 8 * * *\"},]\n}";

    let result = manifest_or_refusal(&[NODE, ("vercel.json", file)], Approach::Best);

    assert_has(&result, &["refused: vercel.json is not valid JSON", "line 2", "vercel.json.off"]);
}

const KAMAL_BASE: (&str, &str) = (
    "config/deploy.yml",
    "service: shop
servers: [192.0.2.1]
env:
  clear: {SHOP_NAME: Corner, PAYMENT_MODE: test, SANDBOX: 'yes'}
  secret: [TEST_KEY]
volumes: ['samples:/rails/samples']
",
);

/// Y6, G11
#[test]
fn destination_of_kamal_for_production_is_not_ignored() {
    let production = "servers:
  web: [192.0.2.1]
  job: {hosts: [192.0.2.1], cmd: bin/jobs}
env:
  clear: {PAYMENT_MODE: live, SANDBOX: null}
  secret: [PAYMENT_KEY]
volumes: ['storage:/rails/storage']
";
    let staging = ("config/deploy.staging.yml", "env: {clear: {PAYMENT_MODE: staged}}\n");

    check(
        &[NODE, KAMAL_BASE, ("config/deploy.production.yml", production), staging],
        &[
            "PAYMENT_MODE: \"live\"",
            "SHOP_NAME: \"Corner\"",
            "bin/jobs",
            "config/deploy.production.yml:6: Kamal passes the secret PAYMENT_KEY",
            "data in `storage",
            "config/deploy.staging.yml is not read",
            "!TEST_KEY",
            "!samples",
            "!SANDBOX",
        ],
    );
}

#[test]
fn empty_or_broken_destination_of_kamal_leaves_the_base_file() {
    let destination = |text| [NODE, KAMAL_BASE, ("config/deploy.prod.yml", text)];

    check(&destination("# Nothing differs.\n"), &["SHOP_NAME", "!so only"]);
    check(&destination("env: [\n"), &["SHOP_NAME", "so only config/deploy.yml is used"]);
}

#[test]
fn file_of_kamal_is_named_if_another_platform_takes_precedence() {
    check(&[NODE, KAMAL_BASE, ("fly.toml", "app = 'shop'\n")], &["config/deploy.yml is not read"]);
}

#[test]
fn variants_of_the_files_of_platforms_are_named() {
    let files = [NODE, ("fly.toml", "app = 'shop'\n"), ("fly.production.toml", ""), ("vercel.ts", "")];

    check(&files, &["fly.production.toml is not read", "vercel.ts is not read"]);
}

#[test]
fn settings_for_production_win_in_the_files_of_render_netlify_and_railway() {
    let render = "projects:
  - name: shop
    environments:
      - {name: staging, services: [{type: web, name: a, startCommand: node staged.js}]}
      - {name: production, services: [{type: web, name: b, startCommand: node live.js}]}
";
    let netlify = "[build]\npublish = 'out'\ncommand = 'make draft'\n[context.production]\ncommand = 'make live'\n";
    let railway = r#"{"build": {"dockerfilePath": "a.Dockerfile"},
        "environments": {"production": {"build": {"dockerfilePath": "b.Dockerfile"}}}}"#;
    let image = "FROM scratch\nCMD [\"/serve\"]\n";

    let built = manifest_or_refusal(
        &[("railway.json", railway), ("a.Dockerfile", image), ("b.Dockerfile", image)],
        Approach::Best,
    );

    check(&[NODE, ("render.yaml", render)], &["live.js", "!staged.js", "entry `staging` of `projects.environments`"]);
    check(&[("netlify.toml", netlify)], &["make live", "!make draft"]);
    assert_has(&built, &[r#""dockerfile":"b.Dockerfile""#]);
}

#[test]
fn poetry_project_does_not_lack_its_own_commands() {
    let scripts = "[tool.poetry.scripts]\nshop-admin = 'shop:main'\n";
    let with_backend = format!("{scripts}[build-system]\nbuild-backend = 'poetry.core.masonry.api'\n");
    let without_package = format!("[tool.poetry]\npackage-mode = false\n{with_backend}");
    let project = |text| [("poetry.lock", ""), ("pyproject.toml", text), ("Procfile", "web: shop-admin serve\n")];

    check(&project(&with_backend), &["cached .venv poetry.lock", "--no-deps --editable . || echo"]);
    check(&project(scripts), &["cached .venv poetry.lock", "--only-root || echo"]);
    check(&project(&without_package), &["!own commands"]);
    check(&project("[tool.poetry]\nname = 'shop'\n"), &["!own commands"]);
}

#[test]
fn translation_does_not_lose_the_volumes_of_the_compose_file() {
    let dockerfile = "FROM node:22\nWORKDIR /src\nCOPY . .\nCMD [\"node\", \"server.js\"]\n";
    let with_packages = dockerfile.replace("COPY", "RUN useradd shop\nVOLUME /cache\nCOPY");
    let compose = "services:
  web:
    build: .
    ports: ['80:3000']
    environment: {INDEX_PATH: /data/index}
    volumes: ['files:/src/attachments', 'data:/data', 'other:/srv/other', './a.conf:/etc/a.conf:ro']
";
    let project = |dockerfile| [NODE, ("Dockerfile", dockerfile), ("compose.yaml", compose)];
    let expected = [
        "data in `attachments`",
        "data in `disk/data`",
        "INDEX_PATH: \"/app/disk/data/index\"",
        "the volume at /srv/other is left out",
        "!`volumes` of",
    ];

    let image = manifest_or_refusal(&project(dockerfile), Approach::Dockerfile);

    check(&project(dockerfile), &[&expected[..], &["the mount at `/etc/a.conf`"]].concat());
    check(&project(&with_packages), &expected);
    assert_has(&image, &["/src/attachments", "!disk/data"]);
}
