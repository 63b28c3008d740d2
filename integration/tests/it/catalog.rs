//! `pm install`, and safe updates. Each recipe has a script in `catalog/` that uses the application as a person would.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use anyhow::{Context as _, Result, ensure};
use integration::{DevProcess, PmOutput, eventually, pm_program};
use serde_json::Value;
use testing::{need, require};
use tokio::process::Command;

use crate::needs::write;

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

/// Installs the older version of a recipe if there is one, writes, restarts, updates, and restores.
async fn check_recipe(name: &str) -> Result<()> {
    let dev = DevProcess::start().await?;
    let mut visitor = Visitor {
        script: root().join(format!("tests/it/catalog/{name}.py")),
        variables: vec![
            ("ROUTER", dev.router()?.to_string()),
            ("ADMIN_USER", "admin".to_owned()),
            ("ADMIN_EMAIL", "admin@example.com".to_owned()),
        ],
    };
    let text = fs::read_to_string(root().join(format!("../manifests/catalog/{name}.yml")))?;
    let recipe = common::manifest::parse(&text)
        .ok()
        .and_then(|one| one.recipe)
        .context("it is a recipe")?;
    let (_, older) = visitor.run("older").await?;
    let first = if older.is_empty() {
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
    visitor.run("guard").await?;
    visitor.run("write first").await?;
    pm(&dev, "restart mine").await?;
    assert_eq!(visitor.run("read first").await?.0, 0);
    if older.is_empty() {
        pm(&dev, "service backup mine --all").await?;
    } else {
        write(&dev, "catalog", &[("recipe.yml", &text)])?;
        let status = pm(&dev, &format!("status mine --catalog {catalog}")).await?;
        assert!(
            status.contains(&format!("version {} is available", recipe.id.version)),
            "{status}"
        );
        pm(&dev, &format!("{install} --update")).await?;
        assert_eq!(visitor.run("read first").await?.0, 0);
        pm(&dev, "service backup mine --all").await?;
    }
    visitor.run("write second").await?;
    pm(&dev, "service restore mine --all --yes").await?;
    assert_eq!(visitor.run("read first").await?.0, 0);
    assert_eq!(visitor.run("read second").await?.0, ABSENT);
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn recipe_is_installed_written_to_restarted_updated_and_restored() -> Result<()> {
    require(&[need::VENV]);
    check_recipe("radicale").await
}

macro_rules! soak {
    ($($test:ident: $recipe:literal),+) => {$(
        #[tokio::test]
        async fn $test() -> Result<()> {
            require(&[need::ROOT, need::VENV, need::POSTGRES]);
            check_recipe($recipe).await
        }
    )+};
}

soak!(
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
