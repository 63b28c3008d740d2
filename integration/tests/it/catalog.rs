//! `pm install`, and safe updates. Each recipe has a script in `catalog/` that uses the application as a person would.

mod inheritance;
pub(crate) mod site;
pub(crate) mod trial;

use std::net::Ipv4Addr;
use std::process::Stdio;

use anyhow::{Context as _, Result};
use common::digest::Digest;
use integration::{DevOptions, DevProcess, eventually};
use testing::{need, require};
use tokio::process::Command;

use self::site::Site;
use self::trial::Trial;
use crate::needs::write;
use crate::notifications::Receivers;
use crate::toolchains::mirror::Mirror;

async fn pm(dev: &DevProcess, line: &str) -> Result<String> {
    Site::Dev(dev).run(&format!("pm {line}")).await
}

/// Installs the released form of a recipe, with an older version if its script names one, and updates it.
async fn check_update(name: &str) -> Result<()> {
    let mirror = Mirror::start(Ipv4Addr::LOCALHOST).await?;
    let options =
        DevOptions { arguments: vec![format!("--toolchains={}/conda-forge", mirror.url)], ..DevOptions::default() };
    let dev = DevProcess::start_with(options).await?;
    let site = Site::Dev(&dev);
    if testing::Tier::current() == testing::Tier::Soak {
        site.run("pm cluster isolate --yes").await?;
    }

    Trial::prepare(&site, name).await?.check_update().await?;

    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn recipe_is_installed_written_to_restarted_updated_and_restored() -> Result<()> {
    require(&[need::VENV]);
    check_update("radicale").await
}

/// A Gitea with a vulnerability, whose page is a file of the manifest and a download.
const OLD: &str = r#"manifest: {format: 1}
recipe: {name: gitea, version: "1.25.5", reviewed: "2001-01-01", supported_until: "2001-02-03"}
application:
  name: gitea
  downloads: [{url: "URL", sha256: "SUM", to: "site/a b.txt"}]
  files: {site/index.html: "it's $HOME"}
instances: [{name: web, runtime: {plugin: paasmaker.runtime.static, version: 1, parameters: {document_root: site}}}]
"#;

/// Serves a template, of which the release commands keep a copy.
const TEMPLATES: &str = r#"manifest: {format: 1}
application:
  name: form
  keep: [data/]
  env: {NAME: "$(false) 'a'  *"}
  templates:
    site/index.html: "it's ${NAME}, `$$NAME`, ${UNSET:-no $(false) 'one'}${NAME:+!}$UNSET"
    /tmp/a b/port: "${PORT:-none}"
  release: {commands: [cp site/index.html data]}
instances: [{name: web, runtime: {plugin: paasmaker.runtime.static, version: 1, parameters: {document_root: site}}}]
"#;

#[tokio::test]
async fn templates_get_the_variables_of_each_process_as_text() -> Result<()> {
    let dev = DevProcess::start().await?;
    let page = async || Ok::<_, anyhow::Error>(dev.get(&DevProcess::host("form"), "/").await?.text());

    pm(&dev, &format!("deploy {}", write(&dev, "form", &[("manifest.yml", TEMPLATES)])?)).await?;

    let expected = "it's $(false) 'a'  *, `$NAME`, no $(false) 'one'!";
    assert_eq!(page().await?, expected);
    assert_eq!(pm(&dev, "run form -- cat data/index.html").await?, expected);
    assert_eq!(pm(&dev, "run form -- stat -c %a '/tmp/a b/port'").await?, "600\n");
    pm(&dev, "env set form UNSET=set").await?;
    assert!(page().await?.ends_with("set!set"));
    dev.mark_passed();
    Ok(())
}

/// Appends its version to a file and a table when it is released, and serves the file. Version 2 does not start.
const NOTES: &str = r#"manifest: {format: 1}
recipe: {name: notes, version: &version "VERSION"}
application:
  name: notes
  backup_first: true
  keep: [data/]
  secrets: {KEY: "hex:8"}
  env: {RELEASE: *version}
  release:
    commands:
      - echo "$RELEASE ${#KEY}" >> data/index.html; echo $KEY >> data/keys
      - psql -q $DATABASE_URL -c "create table if not exists releases (n int); insert into releases values ($RELEASE)"
instances:
  - name: web
    runtime:
      plugin: paasmaker.runtime.shell
      version: 1
      parameters: {launch_command: "sh -c 'test $RELEASE != 2 && exec python3 -m http.server -d data $PORT'"}
services: [{name: db, plugin: paasmaker.service.postgres}]
"#;

mod gate {
    use super::*;

    /// X1
    #[tokio::test]
    async fn failed_checksum_ended_support_and_a_hole_are_reported() -> Result<()> {
        let dev = DevProcess::start().await?;
        let receivers = Receivers::start("127.0.0.1").await?;
        receivers.add(&dev.config_home(), "/hook", &["webhook"]).await?.success()?;
        let address = testing::reserved_address();
        let files = write(&dev, "files", &[("a", "fetched")])?;
        let _server = Command::new("python3")
            .args(["-m", "http.server", "-b", "127.0.0.1", &address.port().to_string(), "-d", &files])
            .stderr(Stdio::null())
            .kill_on_drop(true)
            .spawn()?;
        eventually("it listens", || async { tokio::net::TcpStream::connect(address).await.ok() }).await?;

        let install = async |content: &str| {
            let text = OLD
                .replace("URL", &format!("http://{address}/a"))
                .replace("SUM", Digest::of(content.as_bytes()).as_str());
            dev.pm(&["install", "gitea", "--catalog", &write(&dev, "catalog", &[("old.yml", &text)])?]).await
        };

        let refused = install("other").await?.failure()?.stderr;
        let installed = install("fetched").await?.success()?.stderr;

        assert!(refused.contains("does not have the checksum"), "{refused}");
        for (path, text) in [("/", "it's $HOME"), ("/a%20b.txt", "fetched")] {
            assert_eq!(dev.get(&DevProcess::host("gitea"), path).await?.text(), text);
        }
        let catalog = dev.directory().join("catalog").display().to_string();
        let checked = dev.pm(&["install", "--check", "--catalog", &catalog]).await?;
        assert_eq!(checked.code, Some(3));
        for output in [installed, pm(&dev, "status").await?, checked.stdout] {
            assert!(
                output.contains("no security fixes since 2001-02-03") && output.contains("CVE-2026-59774"),
                "{output}"
            );
        }

        let status = dev.pm(&["cluster", "status"]).await?.stdout;
        assert!(status.contains("Run `pm install gitea --update --name gitea`"), "{status}");
        receivers.wait_for("/hook", "CVE-2026-59774").await?;
        dev.mark_passed();
        Ok(())
    }

    #[tokio::test]
    async fn failed_update_goes_back_with_its_database_and_files() -> Result<()> {
        require(&[need::POSTGRES]);
        let dev = DevProcess::start().await?;
        let install = async |version: &str, flags: &[&str]| {
            let catalog = write(&dev, "catalog", &[("notes.yml", &NOTES.replace("VERSION", version))])?;
            dev.pm(&[&["install", "notes", "--catalog", &catalog], flags].concat()).await
        };
        let page = async |path: &str| Some(dev.get(&DevProcess::host("notes"), path).await.ok()?.text());
        install("1", &[]).await?.success()?;

        let failed = install("2", &["--update"]).await?.failure()?;

        assert!(failed.stderr.contains("goes back to set 1"), "{}", failed.stderr);
        eventually("the old data is served", || async { page("/").await.filter(|text| text == "1 8\n") }).await?;

        install("3", &["--update"]).await?.success()?;
        assert_eq!(page("/").await.as_deref(), Some("1 8\n3 8\n"));
        let keys = page("/keys").await.context("it has keys")?;
        assert_eq!(keys.lines().next(), keys.lines().last());
        let query = "psql -Atc 'select n from releases' $DATABASE_URL";
        assert_eq!(dev.pm(&["run", "notes", "--", "sh", "-c", query]).await?.success()?.stdout, "1\n3\n");

        let again = install("3", &["--update"]).await?.success()?;
        assert!(again.stdout.contains("is up to date"), "{}", again.stdout);
        let older = install("1", &["--update"]).await?.failure()?;
        assert!(older.stderr.contains("has the older 1"), "{}", older.stderr);

        for line in ["stop notes", "service restore notes --all=2 --yes", "rollback notes", "start notes"] {
            pm(&dev, line).await?;
        }
        assert_eq!(page("/").await.as_deref(), Some("1 8\n"));
        dev.mark_passed();
        Ok(())
    }
}

mod soak {
    use super::*;

    macro_rules! updates {
        ($($test:ident: $recipe:literal),+) => {$(
            #[tokio::test]
            async fn $test() -> Result<()> {
                require(&[need::ROOT, need::VENV, need::POSTGRES]);
                check_update($recipe).await
            }
        )+};
    }

    updates!(
        released_bugsink: "bugsink",
        released_changedetection: "changedetection",
        released_gitea: "gitea",
        released_mediawiki: "mediawiki",
        released_node_red: "node-red",
        released_redmine: "redmine",
        released_synapse: "synapse",
        released_verdaccio: "verdaccio",
        released_wordpress: "wordpress"
    );
}
