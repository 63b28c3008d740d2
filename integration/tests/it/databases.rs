//! Databases of applications, on servers that an administrator offers and on managed servers.

mod aborts;
mod accidents;
mod activity;
pub(crate) mod addresses;
pub(crate) mod backups;
pub(crate) mod bucket;
mod copies;
mod dumps;
mod extensions;
pub(crate) mod gate;
mod heroku;
mod leader_loss;
mod managed;
mod moment;
mod mongodb;
mod mysql;
mod programs;
mod read_only;
pub(crate) mod recovery;
mod redis;
mod restores;
mod room;
pub(crate) mod servers;
mod settings;
mod sleep;
mod slowness;
mod storage;
mod supervisors;
mod tls;
mod upgrades;
pub(crate) mod writer;

use std::fs;
use std::process::Stdio;

use anyhow::{Context as _, Result};
use common::id::JobId;
use integration::{DevProcess, TestApp, eventually, pm_program};
use nix::sys::signal::Signal;
use serde_json::Value;
use tokio::process::Command;

use crate::support::deploy;

/// An application with a manifest in the format of 2013 and current programs. It counts its starts in a table.
pub(crate) fn application(name: &str, plugin: &str, count: &str) -> Result<TestApp> {
    let site = TestApp::site(name, "ready")?;
    let manifest = format!(
        r#"
manifest: {{format: 1}}
application: {{name: {name}}}
instances:
  - name: web
    startup:
      - plugin: paasmaker.startup.shell
        parameters:
          commands:
            - 'printf %s "$PM_SERVICES" > site/services'
            - |
              {count} > site/count
    runtime: {{plugin: paasmaker.runtime.static, version: 1, parameters: {{document_root: site}}}}
services:
  - {{name: db, plugin: {plugin}}}
"#
    );
    site.file("manifest.yml", &manifest)?;
    Ok(site)
}

pub(crate) const POSTGRES: &str = "paasmaker.service.postgres";
pub(crate) const COUNT_IN_POSTGRES: &str = r#"psql "$DATABASE_URL" -qAtc 'create table if not exists starts (at timestamp default now()); insert into starts default values; select count(*) from starts'"#;
pub(crate) const MYSQL: &str = "paasmaker.service.mysql";
const COUNT_IN_MYSQL: &str = r#"/run/paasmaker/pm service client import <<< 'create table if not exists starts (at timestamp default now()); insert into starts values (); select count(*) from starts' | tail -n 1"#;

async fn read(dev: &DevProcess, application: &str, path: &str) -> Result<String> {
    let answer = dev.get(&DevProcess::host(application), path).await?;
    Ok(answer.text().trim().to_owned())
}

/// Runs `pm` with files in the test's directory as its standard input and output.
async fn piped(dev: &DevProcess, arguments: &[&str], input: Option<&str>, output: &str) -> Result<()> {
    let mut command = Command::new(pm_program()?);
    command.args(arguments).env("XDG_CONFIG_HOME", dev.directory().join("config"));
    command.stdin(match input {
        Some(name) => Stdio::from(fs::File::open(dev.directory().join(name))?),
        None => Stdio::null(),
    });
    command.stdout(fs::File::create(dev.directory().join(output))?).stderr(Stdio::piped());

    let result = command.spawn()?.wait_with_output().await?;
    let stderr = String::from_utf8_lossy(&result.stderr).into_owned();
    anyhow::ensure!(result.status.success(), "pm {arguments:?}: {stderr}");
    Ok(())
}

/// Another application can get the data of `shop` only through an exported file.
async fn check_export_import(dev: &DevProcess, database: &Value, port: u16) -> Result<()> {
    let other = application("other", POSTGRES, "true")?;
    deploy(dev, &other).await?;
    let url = database["url"].as_str().context("it has a URL")?;
    let stolen = url.replacen("shop_db_1_", "other_db_2_", 1);
    let run = ["run", "other", "--", "psql", &stolen, "-c", "select 1"];
    let refused = dev.pm(&run).await?.stderr;
    assert!(refused.contains("password authentication failed"), "{refused}");

    piped(dev, &["service", "export", "shop"], None, "dump.sql").await?;
    let dump = dev.directory().join("dump.sql");
    let gzip = Command::new("gzip").arg(&dump).status().await?;
    assert!(gzip.success());
    let import = ["service", "import", "other", "db"];
    piped(dev, &import, Some("dump.sql.gz"), "said").await?;
    let count = "psql \"$DATABASE_URL\" -Atc 'select count(*) from starts'";
    let run = ["run", "other", "--", "sh", "-c", count];
    assert_eq!(dev.pm(&run).await?.success()?.stdout, "2\n");

    // Half of a dump changes nothing.
    let full_dump = fs::read(dev.directory().join("dump.sql.gz"))?;
    fs::write(dev.directory().join("half.gz"), &full_dump[..full_dump.len() - 9])?;
    let half = piped(dev, &import, Some("half.gz"), "said").await;
    assert!(format!("{half:?}").contains("could not read the input"), "{half:?}");
    assert_eq!(dev.pm(&run).await?.success()?.stdout, "2\n");
    piped(dev, &import, Some("dump.sql.gz"), "said").await?;

    let local = addresses::local_url(url, port)?;
    for format in ["--format=custom", "--format=tar"] {
        let archive = Command::new("pg_dump").args([format, local.as_str()]).output().await?;
        fs::write(dev.directory().join("archive"), archive.stdout)?;
        piped(dev, &import, Some("archive"), "said").await?;
        assert_eq!(dev.pm(&run).await?.success()?.stdout, "2\n", "{format}");
    }
    Ok(())
}

#[tokio::test]
async fn application_from_2013_gets_a_postgres_database() -> Result<()> {
    let server = servers::postgres().await?;
    let dev = DevProcess::start_isolated().await?;
    let shop = application("shop", POSTGRES, COUNT_IN_POSTGRES)?;
    let output = server.offer(&dev, POSTGRES, "admin").await?;
    assert!(output.contains("PostgreSQL"), "{output}");

    deploy(&dev, &shop).await?;
    assert_eq!(read(&dev, "shop", "/count").await?, "1");

    deploy(&dev, &shop).await?;
    assert_eq!(read(&dev, "shop", "/count").await?, "2");
    let services: Value = serde_json::from_str(&read(&dev, "shop", "/services").await?)?;
    let database = &services["db"];
    let expected = [("protocol", "pgsql"), ("provider", POSTGRES)];
    let name = database["database"].as_str().context("it has a name")?;
    assert!(name.starts_with("shop_db_1_"), "{name}");
    for (key, value) in expected {
        assert_eq!(database[key], value);
    }

    // The password cannot be read in the directory where the cluster keeps its state.
    let password = database["password"].as_str().context("it has a password")?;
    let grep = Command::new("grep").args(["-rq", password]).arg(dev.data().join("pacemaker")).status();
    assert!(!grep.await?.success());

    check_export_import(&dev, database, server.port).await?;

    let refusal = dev.pm(&["offer", "remove", POSTGRES]).await?.failure()?.stderr;
    assert!(refusal.contains("2 applications have services"), "{refusal}");
    for name in ["shop", "other"] {
        dev.pm(&["delete", name, "--yes"]).await?.success()?;
    }
    dev.pm(&["offer", "remove", POSTGRES]).await?.success()?;

    dev.mark_passed();
    Ok(())
}

/// Starts a deployment, and waits until its log says that it waits for `db` because of `reason`.
async fn deploy_until_it_waits(dev: &DevProcess, source: &TestApp, reason: &str) -> Result<()> {
    let deploy = ["deploy", "--detach", source.argument()?, "--format", "json"];
    let started: Value = dev.pm(&deploy).await?.success()?.json()?;
    let job = JobId(started["job"].as_u64().context("it names the job")?);

    let client = dev.client()?;
    eventually("the job says what it waits for", || async {
        let log = client.job_log(job, 0, false).await.ok()?;
        let text = String::from_utf8_lossy(&log.bytes).into_owned();
        let is_waiting = |line: &str| line.contains("waiting: service `db`") && line.contains(reason);
        text.lines().any(is_waiting).then_some(())
    })
    .await
}

#[tokio::test]
async fn deployment_waits_for_an_unreachable_database_server() -> Result<()> {
    let mut server = servers::postgres().await?;
    let dev = DevProcess::start_isolated().await?;
    server.offer(&dev, POSTGRES, "admin").await?;
    server.kill().await?;
    let shop = application("shop", POSTGRES, COUNT_IN_POSTGRES)?;

    deploy_until_it_waits(&dev, &shop, "refused").await?;
    server.start().await?;
    eventually("it goes on", || async { (read(&dev, "shop", "/count").await.ok()? == "1").then_some(()) }).await?;

    dev.pm(&["delete", "shop", "--yes"]).await?.success()?;
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn deployment_waits_for_a_server_that_is_slow_or_full() -> Result<()> {
    let server = servers::postgres().await?;
    let dev = DevProcess::start_isolated().await?;
    server.offer(&dev, POSTGRES, "admin").await?;
    let counter_app = |name: &'static str| application(name, POSTGRES, COUNT_IN_POSTGRES);
    let slow = counter_app("slow")?;
    let full = counter_app("full")?;

    server.signal(Signal::SIGSTOP)?;
    deploy_until_it_waits(&dev, &slow, "does not answer").await?;
    server.signal(Signal::SIGCONT)?;
    eventually("it goes on", || async { (read(&dev, "slow", "/count").await.ok()? == "1").then_some(()) }).await?;

    let connections = server.fill_connections().await?;
    deploy_until_it_waits(&dev, &full, "too many clients").await?;
    drop(connections);
    eventually("it goes on", || async { (read(&dev, "full", "/count").await.ok()? == "1").then_some(()) }).await?;

    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn application_from_2013_gets_a_mysql_database() -> Result<()> {
    let server = servers::mariadb().await?;
    let dev = DevProcess::start_isolated().await?;
    let output = server.offer(&dev, MYSQL, "admin").await?;
    assert!(output.contains("MariaDB"), "{output}");
    let shop = application("shop", MYSQL, COUNT_IN_MYSQL)?;

    deploy(&dev, &shop).await?;
    assert_eq!(read(&dev, "shop", "/count").await?, "1");
    deploy(&dev, &shop).await?;
    assert_eq!(read(&dev, "shop", "/count").await?, "2");

    piped(&dev, &["service", "export", "shop", "db"], None, "dump.sql").await?;
    let dump = fs::read_to_string(dev.directory().join("dump.sql"))?;
    assert!(dump.contains("CREATE TABLE `starts`"), "{dump}");
    mysql::code_is_restored(&dev).await?;

    let refusal = dev.pm(&["delete", "shop"]).await?.failure()?.stderr;
    assert!(refusal.contains("all data in `db` is deleted"), "{refusal}");
    dev.pm(&["delete", "shop", "--yes"]).await?.success()?;
    dev.mark_passed();
    Ok(())
}
