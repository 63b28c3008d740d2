//! Jobs with several stages finish although their client, and then the leader, is killed at any step. Other commands
//! can be repeated.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use common::api::network::TRIAL_APPLICATION;
use common::id::JobId;
use common::job::{JobKind, JobState, StepName};
use integration::{DevProcess, TestApp, eventually};
use node::tls::wall_clock;
use testing::{need, require};

use super::points::shop_with_files;
use super::{attempt, jobs, protect, run, shop_with_data};
use crate::databases::recovery::wait_for_archive;
use crate::needs::write;
use crate::support::{body, deploy, pm_line};

/// Kills `pm` as soon as its job has reached a step. Returns that job.
async fn kill_client(dev: &DevProcess, line: &str, step: StepName) -> Result<JobId> {
    let newest = jobs(dev).await?.first().map(|job| job.id);
    let reached = eventually("the job reaches the step", async || {
        jobs(dev).await.ok()?.into_iter().find(|job| {
            let is_from_command = Some(job.id) > newest && job.parent.is_none() && job.kind != JobKind::Backup;
            is_from_command && job.steps.iter().any(|job_step| job_step.name == step && job_step.started.is_some())
        })
    });
    let client = async {
        pm_line(dev, line).await?;
        std::future::pending().await
    };

    Ok(tokio::select! { job = reached => job, failure = client => failure }?.id)
}

/// Kills `pm` at a step of its job, and then the cluster. The job must still succeed.
async fn interrupt(dev: &mut DevProcess, line: &str, step: StepName) -> Result<()> {
    let job = kill_client(dev, line, step).await?;
    kill_cluster(dev, job).await.with_context(|| format!("{line} at {step:?}"))
}

/// The names of the complete copies and of the replaced data in a server's directory for copies.
fn complete_copies(directory: &Path) -> BTreeSet<String> {
    // The directory is missing until the first copy is made.
    let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
    entries.map(|entry| entry.file_name().display().to_string()).filter(|name| !name.ends_with(".partial")).collect()
}

/// The part of a managed PostgreSQL's restore that has just begun.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RestorePart {
    Copy,
    Swap,
}

/// Kills `pm` during a restore into this server, and then the cluster. The job must still succeed.
async fn interrupt_restore(dev: &mut DevProcess, line: &str, server: &str, part: RestorePart) -> Result<()> {
    let directory = dev.data().join(format!("heart/data/{}/data/copies", dev.application(server).await?.id));
    let before = complete_copies(&directory);

    let job = kill_client(dev, line, StepName::Restore).await?;
    if part == RestorePart::Swap {
        let has_new_copy = || std::future::ready((!complete_copies(&directory).is_subset(&before)).then_some(()));
        eventually("the copy is complete", has_new_copy).await?;
    }

    kill_cluster(dev, job).await.with_context(|| format!("{line} at {part:?}"))
}

/// Kills the cluster, and starts it again. The job must still succeed.
async fn kill_cluster(dev: &mut DevProcess, job: JobId) -> Result<()> {
    dev.upgrade().await?;

    let job = eventually("the job ends", async || {
        let job = dev.client().ok()?.job(job).await.ok()?.job;
        job.state.is_final().then_some(job)
    })
    .await?;
    ensure!(job.state == JobState::Succeeded, "{job:#?}");
    Ok(())
}

#[tokio::test]
async fn return_to_a_point_finishes() -> Result<()> {
    let (mut dev, shop) = shop_with_files().await?;
    protect(&dev, "shop").await?;
    shop.file("index.html", "new")?;
    shop.file("start", "rm -f uploads/a; touch uploads/migrated; exec busybox httpd -f -p $PORT")?;
    // The earlier release does not start on this data, so the return stops the application.
    for step in [StepName::Promote, StepName::Restore, StepName::Start] {
        deploy(&dev, &shop).await?;

        interrupt(&mut dev, "protect shop --restore 1 --yes", step).await?;

        assert_eq!(body(&dev, "shop").await?, "old");
        assert_eq!(run(&dev, "ls uploads").await?, "a\n");
    }
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn clone_and_restore_to_a_time_finish() -> Result<()> {
    let mut dev = shop_with_data().await?;
    let mut copy = TestApp::command("copy", "busybox httpd -f -p %(port)d")?;
    let services = serde_json::json!([{ "name": "db", "plugin": "paasmaker.service.postgres" }]);
    deploy(&dev, copy.set("/services", services)?).await?;
    for (order, part) in [(8, RestorePart::Copy), (9, RestorePart::Swap)] {
        // Restored data begins a new archive.
        wait_for_archive(&dev).await?;
        run(&dev, &format!("sql 'UPDATE orders SET \"?column?\" = {order}'")).await?;
        let before = wall_clock();

        interrupt_restore(&mut dev, "service clone shop copy db --yes", "db.copy", part).await?;
        run(&dev, "sql 'DELETE FROM orders'").await?;
        interrupt_restore(&mut dev, &format!("service restore shop db --to {before} --yes"), "db.shop", part).await?;

        let cloned = pm_line(&dev, "service shell copy db <<< TABLE orders;").await?;
        assert!(cloned.stdout.contains(&order.to_string()), "{cloned:?}");
        assert_eq!(run(&dev, "sql 'TABLE orders'").await?, format!("{order}\n"));
    }
    dev.mark_passed();
    Ok(())
}

/// A4
#[tokio::test]
async fn interrupted_commands_can_be_repeated_at_once() -> Result<()> {
    let dev = shop_with_data().await?;
    let file = |name: &str| dev.directory().join(name).display().to_string();
    std::fs::write(file("dump"), pm_line(&dev, "service export shop db").await?.stdout)?;
    run(&dev, "sql 'DELETE FROM orders'").await?;
    let restore = format!("service restore shop db --file {} --yes", file("dump"));
    std::fs::write(file(".cluster.tar.partial"), "keys")?;

    kill_client(&dev, &restore, StepName::Restore).await?;
    pm_line(&dev, &restore).await?;
    kill_client(&dev, "cluster check", StepName::Place).await?;
    let checked = attempt(&dev, "cluster check").await?;
    // `pm dev` refuses this backup, but only after the file has been opened.
    attempt(&dev, &format!("cluster backup {}", file("cluster.tar"))).await?;

    assert_eq!(run(&dev, "sql 'TABLE orders'").await?, "7\n");
    assert!(!format!("{checked:?}").contains("busy"), "{checked:?}");
    assert!(dev.application(TRIAL_APPLICATION).await.is_err());
    assert!(!std::fs::exists(file(".cluster.tar.partial"))?);
    dev.mark_passed();
    Ok(())
}

/// D3
#[tokio::test]
async fn first_start_is_corrected_and_keeps_its_database() -> Result<()> {
    require(&[need::ROOT, need::VENV]);
    let mut dev = DevProcess::start().await?;
    let server = "import http.server as http, os, sqlite3
sqlite3.connect(os.extsep.join(['notes', 'db'])).execute('create table if not exists notes (id)')
getattr(http, 'HTTPServer')(('', 39000 + 418), http.SimpleHTTPRequestHandler).serve_forever()";
    let files = [("Procfile", "web: python3 web.py"), ("web.py", server), ("index.html", "up")];
    for (name, step) in [("early", StepName::Start), ("late", StepName::Observe)] {
        let line = format!("deploy {}", write(&dev, name, &files)?);

        interrupt(&mut dev, &line, step).await?;

        assert_eq!(body(&dev, name).await?, "up");
        let kept_paths = pm_line(&dev, &format!("keep {name}")).await?.stdout;
        assert!(kept_paths.contains("`notes.db`"), "{kept_paths}");
    }
    dev.mark_passed();
    Ok(())
}
