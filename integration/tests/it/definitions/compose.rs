//! The application with every feature, as a compose file whose database is an image, goes through each operation.

use std::fs;
use std::path::Path;

use anyhow::Result;
use integration::default_timeout;
use serde_json::{Value, json};

use super::driver::{Driver, Interface};
use super::every_feature::{DOMAIN, PREVIEW, add_rules_and_receivers, end_previews, pid, visit};
use crate::notifications::Receivers;
use crate::repositories::{Forge, preview_with_data};
use crate::support::{http_client, is_alive, pm_line};

/// A database that stores one order. It is reached over HTTP, so that BusyBox is enough.
const DATABASE: &str = r#"FROM library/busybox:1
RUN mkdir -p /www/cgi-bin && cd /www/cgi-bin && printf '#!/bin/sh\necho\n[ -z "$QUERY_STRING" ] || echo $QUERY_STRING > /data/order\ncat /data/order\n' > order && chmod +x order
VOLUME /data
EXPOSE 8123
CMD ["httpd", "-f", "-p", "8123", "-h", "/www"]
"#;

const COMPOSE: &str = "services:
  web:
    image: busybox:1
    command: sh /code/serve.sh ${OPTIONS}
    init: true
    ports: ['8080:80']
    environment: [TOKEN]
    volumes: ['./site:/code:ro', './uploads:/uploads']
    depends_on: [db]
  db:
    image: acme/db:${DB_VERSION:-latest}
    init: true
    volumes: ['db:/data']
";

const WORKER: &str = "  worker: {image: 'busybox:1', init: true, env_file: worker.env, command: sleep 1000}\n";

/// Serves the state of the application at `/cgi-bin/state`.
const SERVE: &str = r#"mkdir -p /www/cgi-bin
cat > /www/cgi-bin/state <<END
#!/bin/sh
echo
echo "{\"code\": \"$(cat /code/code.txt)\", \"options\": \"$# $*\", \"token\": \"$TOKEN\", \"kept\": \"\$(cat /uploads/photo)\","
echo "\"order\": \"\$(wget -qO- http://db:8123/cgi-bin/order)\"}"
END
chmod +x /www/cgi-bin/state
echo ok > /www/index.html
exec httpd -f -p 80 -h /www
"#;

#[tokio::test]
async fn application_with_every_feature_is_operated_as_a_compose_file() -> Result<()> {
    let (dev, registry) = crate::images::cluster().await?;
    for version in ["15", "16"] {
        registry.push(&format!("acme/db:{version}"), &format!("{DATABASE}ENV VERSION={version}\n")).await?;
    }

    let receivers = Receivers::start("127.0.0.1").await?;
    let forge = Forge::start(&dev).await?;
    let http = http_client().timeout(default_timeout()).build()?;
    let shop = Driver { dev: &dev, interface: Interface::Cli, workspace: "default", http: &http };
    let live = Driver { workspace: "live", ..shop };
    let project = forge.work_tree();

    create(&shop, &project).await?;
    add_rules_and_receivers(&shop, &receivers).await?;
    Box::pin(deploy_again(&shop, &project)).await?;
    Box::pin(change_settings_and_roll_back(&shop)).await?;
    Box::pin(preview(&shop, &forge)).await?;
    Box::pin(stop_apply_publish_and_undelete(&shop, &live)).await?;

    dev.mark_passed();
    Ok(())
}

async fn pm(shop: &Driver<'_>, line: &str) -> Result<String> {
    shop.run(line, "", Value::Null).await
}

async fn deploy(shop: &Driver<'_>, project: &Path, files: &[(&str, &str)]) -> Result<String> {
    for (path, text) in files {
        fs::write(project.join(path), text)?;
    }
    pm(shop, &format!("deploy {} --compose --name shop --yes", project.display())).await
}

/// The values of these keys in the application's state.
async fn state<const N: usize>(shop: &Driver<'_>, host: &str, keys: [&str; N]) -> Result<[Value; N]> {
    let state = visit(shop, host, "/cgi-bin/state").await?;
    Ok(keys.map(|key| state[key].clone()))
}

async fn variable(shop: &Driver<'_>, instance_type: &str, name: &str) -> Result<String> {
    let run = ["run", "shop", "--type", instance_type, "--", "sh", "-c", &format!("printf %s ${name}")];
    Ok(shop.dev.pm(&run).await?.success()?.stdout)
}

async fn create(shop: &Driver<'_>, project: &Path) -> Result<()> {
    fs::remove_file(project.join("manifest.yml"))?;
    fs::create_dir(project.join("uploads"))?;
    let files = [
        ("compose.yaml", COMPOSE),
        (".gitignore", ".env\n"),
        (".env", "DB_VERSION=15\nTOKEN=hidden-first\nOPTIONS=--signups open\n"),
        ("site/serve.sh", SERVE),
        ("site/code.txt", "one"),
        ("uploads/photo", "photo"),
    ];
    deploy(shop, project, &files).await?;
    pm(shop, "run shop --type web -- wget -qO- http://db:8123/cgi-bin/order?42").await.map(drop)
}

async fn deploy_again(shop: &Driver<'_>, project: &Path) -> Result<()> {
    let database = pid(shop, "db").await?;
    let files = [
        ("compose.yaml", &*format!("{COMPOSE}{WORKER}")),
        (".env", "DB_VERSION=15\nTOKEN=hidden-second\nOPTIONS=--signups open\n"),
        ("worker.env", "QUEUE=mail\n"),
        ("site/code.txt", "two"),
        ("uploads/photo", "another photo"),
    ];

    let output = deploy(shop, project, &files).await?;

    assert!(output.contains("warning: the changes to `uploads/photo` are not deployed"), "{output}");
    assert!(!output.contains("hidden"), "{output}");
    let values = state(shop, DOMAIN, ["code", "token", "options", "order", "kept"]).await?;
    assert_eq!(values, ["two", "hidden-second", "2 --signups open", "42", "photo"]);
    assert_eq!(variable(shop, "worker", "QUEUE").await?, "mail");
    assert_eq!(pid(shop, "db").await?, database);
    Ok(())
}

async fn change_settings_and_roll_back(shop: &Driver<'_>) -> Result<()> {
    let set = ["env", "set", "shop", "OPTIONS=--signups closed -v", "DB_VERSION=16"];

    let output = shop.dev.pm(&set).await?.success()?.stderr;

    assert!(output.contains("acme/db:16") && !output.contains("no type uses"), "{output}");
    assert_eq!(state(shop, DOMAIN, ["options", "order"]).await?, ["3 --signups closed -v", "42"]);
    assert_eq!(variable(shop, "db", "VERSION").await?, "16");

    // The options came from `.env`, so they are a secret, and keep their new value.
    let output = shop.dev.pm(&["rollback", "shop"]).await?.success()?;
    assert!(format!("{}{}", output.stdout, output.stderr).contains("`OPTIONS`"), "{}", output.stderr);
    assert_eq!(state(shop, DOMAIN, ["options", "order"]).await?, ["3 --signups closed -v", "42"]);
    assert_eq!(variable(shop, "db", "VERSION").await?, "15");

    Ok(())
}

/// The repository has no `.env`, and the registry no `latest`. The values from `.env` are secrets.
async fn preview(shop: &Driver<'_>, forge: &Forge) -> Result<()> {
    forge.push("main", "the shop").await?;
    pm(shop, "repository previews shop --share DB_VERSION").await?;

    preview_with_data(shop.dev, forge, "wget -qO- http://db:8123/cgi-bin/order?scrubbed", "db,/uploads").await?;

    assert_eq!(state(shop, PREVIEW, ["order", "kept"]).await?, ["scrubbed", "photo"]);
    assert_ne!(state(shop, PREVIEW, ["token"]).await?, ["hidden-second"]);
    assert_eq!(state(shop, DOMAIN, ["order", "token"]).await?, ["42", "hidden-second"]);
    assert_eq!(variable(shop, "db", "VERSION").await?, "15");
    pm(shop, "repository previews shop --unset DB_VERSION").await?;
    end_previews(shop).await
}

async fn stop_apply_publish_and_undelete(shop: &Driver<'_>, live: &Driver<'_>) -> Result<()> {
    pm(shop, "set shop --type worker memory=256M").await?;
    let database = pid(shop, "db").await?;
    pm(shop, "stop shop").await?;
    assert!(!is_alive(database));
    pm(shop, "start shop").await?;

    let export = shop.export().await?;
    let release = shop.view().await?.current;
    shop.apply(&export, "--prune").await?;
    assert_eq!(shop.view().await?.current, release);

    pm_line(shop.dev, "workspace create live").await?;
    let expected = [json!("two"), json!("hidden-second"), json!("42"), json!("photo")];
    let keys = ["code", "token", "order", "kept"];
    pm(shop, "app publish shop --to live --with-data --yes").await?;
    assert_eq!(live.export().await?, export);
    assert_eq!(state(live, DOMAIN, keys).await?, expected);

    pm(live, "app delete shop --yes").await?;
    pm(live, "app undelete shop").await?;
    assert_eq!(state(live, DOMAIN, keys).await?, expected);
    Ok(())
}
