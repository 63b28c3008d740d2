//! `pm install`, and safe updates. Each recipe has a script in `catalog/` that uses the application as a person would.

use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use anyhow::{Context as _, Result, ensure};
use common::digest::Digest;
use integration::{DevOptions, DevProcess, PmOutput, eventually, pm_program};
use serde_json::Value;
use testing::{need, require};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{Child, Command};

use crate::needs::write;
use crate::toolchains::mirror::Mirror;

/// The exit code of a script that does not find its text.
const ABSENT: i32 = 3;

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// Runs `pm` with only the test's own time limit, because a build downloads for minutes.
async fn pm(dev: &DevProcess, line: &str) -> Result<String> {
    let output = Command::new(pm_program()?)
        .args(line.split(' '))
        .env("XDG_CONFIG_HOME", dev.config_home())
        .env_remove("PM_URL")
        .env_remove("PM_TOKEN")
        .env_remove("PM_WORKSPACE")
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .output();
    Ok(PmOutput::from(output.await?).success()?.stdout)
}

/// The script of a recipe, with what it needs to sign in.
struct Visitor {
    script: PathBuf,
    variables: Vec<(&'static str, String)>,
}

impl Visitor {
    /// Returns the exit code and the output, unless the script fails.
    async fn run(&self, action: &str) -> Result<(i32, String)> {
        let mut command = Command::new("python3");
        command.arg("-B").arg(&self.script).args(action.split(' '));
        let output = command.envs(self.variables.clone()).output().await?;
        let code = output.status.code().unwrap_or(1);
        let is_absent = code == ABSENT && action.starts_with("read");
        ensure!(
            code == 0 || is_absent,
            "{action}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        Ok((code, String::from_utf8(output.stdout)?.trim().to_owned()))
    }
}

/// The form in which a recipe is installed first.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Beginning {
    /// As it is, but with the older version that its script names.
    Current,
    /// As format 4 had it.
    Released,
}

/// A recipe's text. Tests cannot reach Gitea's downloads, so a server offers conda-forge's older build instead.
async fn read_recipe(dev: &DevProcess, name: &str) -> Result<(String, Option<Child>)> {
    let recipe = fs::read_to_string(root().join(format!("../manifests/catalog/{name}.yml")))?;
    if name != "gitea" {
        return Ok((recipe, None));
    }
    let (directory, address) = (
        dev.directory().join("stand-in"),
        testing::reserved_address(),
    );
    let mut command = Command::new("python3");
    command
        .arg(root().join("tests/it/catalog/stand_in.py"))
        .arg(&directory)
        .arg(address.port().to_string());
    let mut server = command.stdout(Stdio::piped()).kill_on_drop(true).spawn()?;
    let mut output = BufReader::new(server.stdout.take().context("a pipe")?).lines();
    let checksum = output
        .next_line()
        .await?
        .context("the stand-in prints its checksum")?;
    let lines = recipe.lines().map(|line| match line.split_once(": ") {
        Some((key, _)) if key.ends_with("- url") => format!("{key}: http://{address}/bin/gitea\n"),
        Some((key, _)) if key.ends_with(" sha256") => format!("{key}: \"{checksum}\"\n"),
        _ => format!("{line}\n"),
    });
    Ok((lines.collect(), Some(server)))
}

/// X10: WordPress applies a security update, which is still there after a restart.
async fn check_own_update(dev: &DevProcess, visitor: &Visitor) -> Result<()> {
    let script = include_str!("catalog/wordpress_updates.php");
    PmOutput::with_input(&dev.config_home(), &["run", "mine", "--", "php"], script)
        .await?
        .success()?;
    eventually("its cron has updated it", async || {
        dev.get(&DevProcess::host("mine"), "/wp-cron.php")
            .await
            .ok()?;
        pm(dev, "run mine -- grep 6.8.99 site/wp-includes/version.php")
            .await
            .ok()?;
        pm(dev, "run mine -- test ! -e site/.maintenance")
            .await
            .ok()
    })
    .await?;
    pm(dev, "restart mine").await?;
    pm(dev, "run mine -- grep 6.8.99 site/wp-includes/version.php").await?;
    visitor.run("guard").await?;
    assert_eq!(visitor.run("read first").await?.0, 0);
    Ok(())
}

async fn start_with_toolchains() -> Result<(DevProcess, Mirror)> {
    let mirror = Mirror::start(Ipv4Addr::LOCALHOST).await?;
    let options = DevOptions {
        arguments: vec![format!("--toolchains={}/conda-forge", mirror.url)],
        ..DevOptions::default()
    };
    Ok((DevProcess::start_with(options).await?, mirror))
}

/// Installs a recipe, writes, restarts, updates it if it was older, and restores.
async fn check_recipe(name: &str, beginning: Beginning) -> Result<()> {
    let (dev, _mirror) = start_with_toolchains().await?;
    let mut visitor = Visitor {
        script: root().join(format!("tests/it/catalog/{name}.py")),
        variables: vec![
            ("ROUTER", dev.router()?.to_string()),
            ("ADMIN_USER", "admin".to_owned()),
            ("ADMIN_EMAIL", "admin@example.com".to_owned()),
        ],
    };
    let (text, _stand_in) = read_recipe(&dev, name).await?;
    let recipe = common::manifest::parse(&text)
        .ok()
        .and_then(|one| one.recipe)
        .context("it is a recipe")?;
    let (_, older) = visitor.run("older").await?;
    let first = if beginning == Beginning::Released {
        // The installer of the released Gitea can crash while it exits.
        fs::read_to_string(root().join(format!("released/format-4/catalog/{name}.yml")))?
            .replace("asyncio.run(main())", "asyncio.run(main()); os._exit(0)")
    } else if older.is_empty() {
        text.clone()
    } else {
        text.replacen(&recipe.id.version, &older, 1)
    };
    let catalog = write(&dev, "catalog", &[("recipe.yml", &first)])?;
    let has_email = recipe.questions.iter().any(|one| one.name == "ADMIN_EMAIL");
    let answer = if has_email {
        " --set ADMIN_EMAIL=admin@example.com"
    } else {
        ""
    };
    let install = format!("install {name} --name mine --catalog {catalog}");

    let installed: Value =
        serde_json::from_str(&pm(&dev, &format!("{install}{answer} --format json")).await?)?;

    for (variable, path) in [
        ("URL", "/urls/0"),
        ("ADMIN_PASSWORD", "/passwords/ADMIN_PASSWORD"),
    ] {
        let value = installed
            .pointer(path)
            .and_then(Value::as_str)
            .context(path)?;
        visitor.variables.push((variable, value.to_owned()));
    }
    visitor.run("write first").await?;
    pm(&dev, "restart mine").await?;
    assert_eq!(visitor.run("read first").await?.0, 0);
    if first != text {
        write(&dev, "catalog", &[("recipe.yml", &text)])?;
        let status = pm(&dev, &format!("status mine --catalog {catalog}")).await?;
        assert!(
            status.contains(&format!("version {} is available", recipe.id.version)),
            "{status}"
        );
        pm(&dev, &format!("{install} --update")).await?;
        assert_eq!(visitor.run("read first").await?.0, 0);
    }
    visitor.run("guard").await?;
    pm(&dev, "service backup mine --all").await?;
    visitor.run("write second").await?;
    pm(&dev, "service restore mine --all --yes").await?;
    assert_eq!(visitor.run("read first").await?.0, 0);
    assert_eq!(visitor.run("read second").await?.0, ABSENT);
    if name == "wordpress" {
        check_own_update(&dev, &visitor).await?;
    }
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn recipe_is_installed_written_to_restarted_updated_and_restored() -> Result<()> {
    require(&[need::VENV]);
    check_recipe("radicale", Beginning::Current).await
}

macro_rules! soak {
    ($beginning:ident, $($test:ident: $recipe:literal),+) => {$(
        #[tokio::test]
        async fn $test() -> Result<()> {
            require(&[need::ROOT, need::VENV, need::POSTGRES]);
            check_recipe($recipe, Beginning::$beginning).await
        }
    )+};
}

soak!(
    Current,
    soak_bugsink: "bugsink",
    soak_changedetection: "changedetection",
    soak_gitea: "gitea",
    soak_mediawiki: "mediawiki",
    soak_node_red: "node-red",
    soak_redmine: "redmine",
    soak_synapse: "synapse",
    soak_verdaccio: "verdaccio",
    soak_wordpress: "wordpress"
);

soak!(
    Released,
    soak_released_gitea: "gitea",
    soak_released_mediawiki: "mediawiki",
    soak_released_wordpress: "wordpress"
);

/// A Gitea with a hole, whose page is a file of the manifest and a download.
const OLD: &str = r#"manifest: {format: 1}
recipe: {name: gitea, version: "1.25.5", reviewed: "2001-01-01", supported_until: "2001-02-03"}
application:
  name: gitea
  downloads: [{url: "URL", sha256: "SUM", to: "site/a b.txt"}]
  files: {site/index.html: "it's $HOME"}
instances: [{name: web, runtime: {plugin: paasmaker.runtime.static, version: 1, parameters: {document_root: site}}}]
"#;

/// X1
#[tokio::test]
async fn failed_checksum_ended_support_and_a_hole_are_reported() -> Result<()> {
    let dev = DevProcess::start().await?;
    let address = testing::reserved_address();
    let mut server = Command::new("python3");
    server.args([
        "-m",
        "http.server",
        "-b",
        "127.0.0.1",
        &address.port().to_string(),
        "-d",
        &write(&dev, "files", &[("a", "fetched")])?,
    ]);
    let _server = server.stderr(Stdio::null()).kill_on_drop(true).spawn()?;
    eventually("it listens", || async {
        tokio::net::TcpStream::connect(address).await.ok()
    })
    .await?;
    let install = async |content: &str| {
        let text = OLD
            .replace("URL", &format!("http://{address}/a"))
            .replace("SUM", Digest::of(content.as_bytes()).as_str());
        dev.pm(&[
            "install",
            "gitea",
            "--catalog",
            &write(&dev, "catalog", &[("old.yml", &text)])?,
        ])
        .await
    };

    let refused = install("other").await?.failure()?.stderr;
    let installed = install("fetched").await?.success()?.stderr;

    assert!(refused.contains("does not have the checksum"), "{refused}");
    for (path, text) in [("/", "it's $HOME"), ("/a%20b.txt", "fetched")] {
        assert_eq!(
            dev.get(&DevProcess::host("gitea"), path).await?.text(),
            text
        );
    }
    let catalog = dev.directory().join("catalog").display().to_string();
    let checked = dev
        .pm(&["install", "--check", "--catalog", &catalog])
        .await?;
    assert_eq!(checked.code, Some(3));
    for output in [installed, pm(&dev, "status").await?, checked.stdout] {
        assert!(
            output.contains("no security fixes since 2001-02-03")
                && output.contains("CVE-2026-59774"),
            "{output}"
        );
    }
    let status = dev.pm(&["cluster", "status"]).await?.stdout;
    assert!(
        status.contains("Run `pm install gitea --update --name gitea`"),
        "{status}"
    );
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

#[tokio::test]
async fn failed_update_goes_back_with_its_database_and_files() -> Result<()> {
    require(&[need::POSTGRES]);
    let dev = DevProcess::start().await?;
    let install = async |version: &str, flags: &[&str]| {
        let catalog = write(
            &dev,
            "catalog",
            &[("notes.yml", &NOTES.replace("VERSION", version))],
        )?;
        dev.pm(&[&["install", "notes", "--catalog", &catalog], flags].concat())
            .await
    };
    let page =
        async |path: &str| Some(dev.get(&DevProcess::host("notes"), path).await.ok()?.text());
    install("1", &[]).await?.success()?;

    let failed = install("2", &["--update"]).await?.failure()?;

    assert!(
        failed.stderr.contains("goes back to set 1"),
        "{}",
        failed.stderr
    );
    eventually("the old data is served", || async {
        page("/").await.filter(|text| text == "1 8\n")
    })
    .await?;
    install("3", &["--update"]).await?.success()?;
    assert_eq!(page("/").await.as_deref(), Some("1 8\n3 8\n"));
    let keys = page("/keys").await.context("it has keys")?;
    assert_eq!(keys.lines().next(), keys.lines().last());
    let query = "psql -Atc 'select n from releases' $DATABASE_URL";
    assert_eq!(
        dev.pm(&["run", "notes", "--", "sh", "-c", query])
            .await?
            .success()?
            .stdout,
        "1\n3\n"
    );
    let again = install("3", &["--update"]).await?.success()?;
    assert!(again.stdout.contains("is up to date"), "{}", again.stdout);
    let older = install("1", &["--update"]).await?.failure()?;
    assert!(older.stderr.contains("has the older 1"), "{}", older.stderr);
    for line in [
        "stop notes",
        "service restore notes --all=2 --yes",
        "rollback notes",
        "start notes",
    ] {
        pm(&dev, line).await?;
    }
    assert_eq!(page("/").await.as_deref(), Some("1 8\n"));
    dev.mark_passed();
    Ok(())
}
