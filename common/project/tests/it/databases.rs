//! Databases that the files of a project name.

use common::manifest;
use project::without_suggestions;

use crate::projects::detect_files;

/// Each service of a project as `name plugin VARIABLE=template …`.
fn services(files: &[(&str, &str)]) -> Vec<String> {
    let text = detect_files(files).unwrap().manifest;
    assert_eq!(manifest::parse(&without_suggestions(&text)).unwrap().spec.services, []);
    let services = manifest::parse(&text).unwrap().spec.services.into_iter().map(|service| {
        let env = service.env.iter().map(|(name, template)| format!(" {name}={template}"));
        let plugin = service.plugin.as_str().replace("paasmaker.service.", "");
        format!("{} {plugin}{}", service.name, env.collect::<Vec<_>>().concat())
    });
    services.collect()
}

const COMPOSE: &str = "
services:
  web:
    build: .
    command: ./serve
    ports: ['80:8000']
    volumes: ['logs:/logs']
    environment:
      DB_HOST: ${DB_HOST:-data}
      DB_NAME: shop
      DB_PASSWORD: ${SECRET}
      ASYNC_URL: postgresql+asyncpg://shop:secret@data:5432/shop
      BROKER: redis://queue/1
      OTHER: postgres://data.example.com/other
      LICENSE: ${LICENSE}
  data: {image: 'postgres:16-alpine'}
  queue: {image: docker.io/valkey/valkey}
";

#[test]
fn variables_that_point_to_a_container_are_redirected_to_its_service() {
    let files = [("compose.yaml", COMPOSE)];

    assert_eq!(
        services(&files),
        [
            "data postgres ASYNC_URL=postgresql+asyncpg://{username}:{password}@{hostname}:{port}/{database} \
             DB_HOST={hostname} DB_NAME={database} DB_PASSWORD={password} DB_PORT={port}",
            "queue redis BROKER={url}",
        ]
    );

    let notices = detect_files(&files).unwrap().notices();
    assert!(notices[0].contains("`LICENSE`") && notices[1].contains("the mount at `/logs`"), "{notices:?}");
}

#[test]
fn old_platforms_get_their_own_variables() {
    let addons = r#"{"addons": ["heroku-postgresql:essential-0", {"plan": "jawsdb:kitefin"}, "sendgrid"]}"#;
    let dotcloud = "www: {type: static}\nkeys: {type: redis}\n";

    let heroku = services(&[("Procfile", "web: ./serve"), ("app.json", addons)]);
    let dotcloud = services(&[("dotcloud.yml", dotcloud)]);

    assert_eq!(heroku, ["db postgres", "jawsdb mysql JAWSDB_URL={url}"]);
    assert!(dotcloud[0].starts_with("keys redis DOTCLOUD_KEYS_REDIS_HOST={hostname}"), "{dotcloud:?}");
}

#[test]
fn sqlite_files_are_kept_despite_an_unused_database_container() {
    let files = [
        ("manage.py", ""),
        ("shop/wsgi.py", ""),
        ("shop/settings.py", "ENGINE = 'sqlite'\nNAME = BASE_DIR / 'db.sqlite3'\n"),
        ("compose.yaml", "services: {db: {image: postgres}}"),
    ];

    assert_eq!(services(&files), ["kept filesystem"]);
}

#[test]
fn wordpress_gets_a_database_unless_it_has_its_own_settings() {
    let files = [("index.php", ""), ("wp-config-sample.php", ""), ("wp-config.php", "")];

    assert!(services(&files[..2])[0].starts_with("db mysql WORDPRESS_DB_HOST={hostname}:{port}"));
    assert_eq!(services(&files), ["kept filesystem"]);
}
