//! Trouble that begins after a deployment: `pm status` names its cause and its remedy, and forgets it when it is over.
//!
//! `cluster/diagnosis.rs` has the dead node, and `console/remedies.rs` presses the buttons for the same incidents.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use common::api::application_problems::{ApplicationProblem, ProblemKind};
use common::id::VersionNumber;
use futures_util::future::{join, try_join};
use integration::{DevProcess, TestApp, eventually};
use nix::sys::signal::Signal;
use serde_json::{Value, json};
use testing::{need, require};

use crate::databases::POSTGRES;
use crate::databases::addresses::database_url;
use crate::databases::backups::wait_tested;
use crate::databases::writer::query;
use crate::full_disk::DataDisk;
use crate::support::{deploy, pm_line};

/// A disk that is far from full while it has the data of a `pm dev`.
const DISK_BYTES: usize = 512 << 20;

/// A shop with a database, whose worker keeps crashing, and whose last cron and last backup have failed.
pub(crate) struct TroubledShop {
    database: String,
}

impl TroubledShop {
    /// Causes the three incidents. The causes of the cron and the backup are removed again, so a new attempt succeeds.
    /// The worker of the previous release, 2, does not crash.
    pub(crate) async fn deploy(dev: &DevProcess) -> Result<Self> {
        let shared = dev.shared();
        let application = application()?;
        let has_file = |name: &str| format!("os.path.exists('{}/{name}')", shared.display());
        let invoices = format!("import os\nif not {}: raise ValueError('no tax rate')\n", has_file("tax"));
        let mailer = format!("import os, time\nwhile not {}: time.sleep(0.2)\n", has_file("outage"));
        application.file("invoices.py", &invoices)?;

        application.file("worker.py", &format!("{mailer}os.environ['SMTP_HOST']\n"))?;
        deploy(dev, &application).await?;
        // This runs a command in an instance, so it must come before the switches that stop instances.
        let shop = Self { database: database_url(dev).await? };

        // After a rollback, the cluster does not roll back by itself.
        application.file("worker.py", "import signal\nsignal.pause()\n")?;
        deploy(dev, &application).await?;
        pm_line(dev, "rollback shop --yes").await?;

        shop.fail_backup(dev).await?;
        dev.pm(&["cron", "run", "shop", "invoices"]).await?.failure()?;
        fs::write(shared.join("tax"), "")?;
        fs::write(shared.join("outage"), "")?;
        Ok(shop)
    }

    /// Makes a backup whose rows were unique when they were written, but whose index cannot be built again.
    async fn fail_backup(&self, dev: &DevProcess) -> Result<()> {
        let define_code = |body: &str| {
            format!("CREATE OR REPLACE FUNCTION code(a int) RETURNS int IMMUTABLE AS 'SELECT {body}' LANGUAGE sql")
        };
        let create = "CREATE TABLE orders (a int); CREATE UNIQUE INDEX one_code ON orders (code(a)); \
            INSERT INTO orders VALUES (1), (2)";
        for statement in [define_code("a"), create.to_owned(), define_code("0")] {
            query(&self.database, &statement).await.with_context(|| statement.clone())?;
        }

        pm_line(dev, "service backup shop db").await?;
        ensure!(wait_tested(dev, "shop", 1).await?["failure"].is_string());
        query(&self.database, &define_code("a")).await.context("the function is repaired")?;
        Ok(())
    }

    /// Locks a table, and reads it in a second session. Ends when something has ended the first session.
    pub(crate) async fn lock_table(&self) -> Result<()> {
        let holder = query(&self.database, "LOCK orders; SELECT pg_sleep(600)");
        let reader = async {
            let locks =
                "SELECT count(*) FROM pg_locks WHERE relation = 'orders'::regclass AND mode = 'AccessExclusiveLock'";
            let is_locked = || async { query(&self.database, locks).await.filter(|count| count == "1") };
            eventually("the table is locked", is_locked).await?;
            query(&self.database, "SELECT count(*) FROM orders").await.context("the waiting query succeeds")
        };

        let (holder_output, count) = join(holder, reader).await;
        ensure!(holder_output.is_none() && count? == "2");
        Ok(())
    }
}

fn application() -> Result<TestApp> {
    let runtime = |parameters| json!({"plugin": "paasmaker.runtime.shell", "version": 1, "parameters": parameters});
    let web = runtime(json!({"launch_command": "python3 -u server.py %(port)d"}));
    let worker = runtime(json!({"launch_command": "python3 -u worker.py", "standalone_wait": 1}));
    let cron = json!({"name": "invoices", "runspec": "0 0 29 2 *", "command": "python3 -u invoices.py"});
    let types = json!([
        {"name": "web", "runtime": web, "crons": [cron]},
        {"name": "worker", "standalone": true, "runtime": worker},
    ]);

    let mut application = TestApp::server("shop", "hello")?;
    application.set("/instances", types)?;
    application.set("/services", json!([{"name": "db", "plugin": POSTGRES}]))?;
    Ok(application)
}

/// Waits until the output of a command has all parts.
async fn output_with(dev: &DevProcess, command: &str, parts: &[&str]) -> Result<String> {
    eventually(&format!("`{command}` prints {parts:?}"), || async {
        let output = pm_line(dev, command).await.ok()?.stdout;
        parts.iter().all(|part| output.contains(part)).then_some(output)
    })
    .await
}

/// Runs the command that an output advises, and returns what it prints.
async fn follow_advice(dev: &DevProcess, output: &str, verb: &str) -> Result<String> {
    let mut commands = output.split('`').filter_map(|part| part.strip_prefix("pm "));
    let command = commands.find(|command| command.starts_with(verb)).with_context(|| format!("{verb} in {output}"))?;
    Ok(pm_line(dev, command).await?.stdout)
}

async fn problem_kinds(dev: &DevProcess) -> Result<Vec<ProblemKind>> {
    let status: Value = pm_line(dev, "status shop --format json").await?.json()?;
    let problems: Vec<ApplicationProblem> = serde_json::from_value(status["problems"].clone())?;
    Ok(problems.iter().map(|problem| problem.kind).collect())
}

pub(crate) async fn wait_until_healthy(dev: &DevProcess) -> Result<()> {
    eventually("no problem is left", || async { problem_kinds(dev).await.ok()?.is_empty().then_some(()) }).await
}

/// G15
#[tokio::test]
async fn status_names_a_lock_a_crashing_worker_a_cron_and_a_backup_until_their_remedies_work() -> Result<()> {
    require(&[need::POSTGRES]);
    let dev = DevProcess::start().await?;
    let shop = TroubledShop::deploy(&dev).await?;
    let causes = [
        "queries are waiting for a lock in `db`",
        "LOCK orders",
        "`worker` keeps crashing",
        "KeyError: 'SMTP_HOST'",
        "the cron `web/invoices` failed",
        "ValueError: no tax rate",
        "the last backup of `db` failed",
        "one_code",
        "`pm env set shop SMTP_HOST`",
    ];

    let unlock = Box::pin(async {
        for command in ["status", "why shop"] {
            output_with(&dev, command, &causes).await?;
        }
        let status = output_with(&dev, "status shop", &causes).await?;
        let position = |cause: &str| status.find(cause);
        ensure!(position(causes[0]) < position(causes[4]), "the worst problem is not the first: {status}");
        follow_advice(&dev, &status, "service end-session").await?;
        anyhow::Ok(status)
    });
    let (status, ()) = try_join(unlock, Box::pin(shop.lock_table())).await?;

    let cron_output = follow_advice(&dev, &status, "cron log").await?;
    assert!(cron_output.contains("no tax rate"), "{cron_output}");
    for remedy in ["cron run", "service backup", "rollback"] {
        follow_advice(&dev, &status, remedy).await?;
    }

    wait_until_healthy(&dev).await?;
    let explanation = pm_line(&dev, "why shop").await?.stdout;
    assert!(explanation.contains("state: running\n") && !explanation.contains("problem"), "{explanation}");
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn status_names_a_full_disk_until_it_has_space() -> Result<()> {
    require(&[need::ROOT]);
    let mut dev = DevProcess::start().await?;
    dev.end_by(Signal::SIGTERM).await?;
    let disk = DataDisk::replace(&dev.data(), DISK_BYTES)?;
    dev.spawn()?;
    dev.ready().await?;
    deploy(&dev, &TestApp::site("shop", "hello")?).await?;
    assert_eq!(problem_kinds(&dev).await?, []);

    fs::write(disk.ballast(), "")?;
    disk.fill()?;

    let parts = ["running, with problems", " ago): the disk of node 1", "is full"];
    let status = output_with(&dev, "status shop", &parts).await?;
    let usage = follow_advice(&dev, &status, "cluster disk").await?;
    assert!(usage.contains("shop") && usage.contains("/ballast` takes"), "{usage}");

    fs::remove_file(disk.ballast())?;
    wait_until_healthy(&dev).await?;
    dev.end_by(Signal::SIGINT).await?;
    drop(disk);
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn failed_deployment_is_over_when_it_is_tried_again_with_its_variable() -> Result<()> {
    let dev = DevProcess::start().await?;
    let mut application = TestApp::server("shop", "hello")?;
    deploy(&dev, &application).await?;
    let start = "import os, runpy\nos.environ['MAIL_FROM']\nrunpy.run_path('server.py', run_name='__main__')\n";
    application.file("start.py", start)?;
    application.set("/instances/0/runtime/parameters/launch_command", "python3 -u start.py %(port)d".into())?;
    dev.pm(&["deploy", application.argument()?]).await?.failure()?;
    assert_eq!(problem_kinds(&dev).await?, [ProblemKind::FailedDeployment]);

    pm_line(&dev, "env set shop MAIL_FROM=shop@example.com --retry 2").await?;

    assert_eq!(dev.application("shop").await?.current, Some(VersionNumber(3)));
    wait_until_healthy(&dev).await?;
    dev.mark_passed();
    Ok(())
}
