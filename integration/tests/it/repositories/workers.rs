//! The worker and the scheduler that the plan infers, in production and in a preview.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Result;
use common::api::ApplicationView;
use integration::{DevProcess, eventually};
use testing::{need, require};

use super::{Forge, connect, pull_request_event, wait_for_body, wait_for_preview};
use crate::support::pm_line;

const PREVIEW: &str = "shop-pr-7";

/// A forge with a project that has Celery, but no manifest, and whose Procfile has only `web`.
async fn celery_project(dev: &DevProcess) -> Result<Forge> {
    let forge = Forge::start(dev).await?;
    let work = forge.work_tree();
    fs::remove_file(work.join("manifest.yml"))?;
    fs::write(work.join("Procfile"), "web: python -m http.server $PORT --directory site\n")?;
    fs::write(work.join("tasks.py"), include_str!("celery_project.py"))?;

    // The marker keeps pip from downloading Celery, so the build can use the installed one.
    fs::write(work.join("requirements.txt"), "celery[redis]; python_version < '3'\n")?;
    fs::create_dir(work.join("bin"))?;
    fs::write(work.join("bin/post_compile"), format!("cp {} .venv/bin/\n", need::CELERY.path().display()))?;

    forge.push("main", "with tasks").await?;
    Ok(forge)
}

/// Adds a task to the queue of a workspace. Returns the file that the task creates.
async fn enqueue(dev: &DevProcess, workspace: &str) -> Result<PathBuf> {
    let call = format!("celery -A tasks call tasks.record --args [\"{workspace}\"]");
    pm_line(dev, &format!("--workspace {workspace} run shop -- {call}")).await?;
    Ok(dev.shared().join(workspace))
}

async fn wait_for_task(file: &Path) -> Result<()> {
    eventually(&format!("a task has created {}", file.display()), || async { file.exists().then_some(()) }).await
}

/// The types of all releases in a workspace that have an instance.
async fn types_with_instances(dev: &DevProcess, workspace: &str) -> Result<Vec<String>> {
    let view: ApplicationView =
        pm_line(dev, &format!("--workspace {workspace} status shop --format json")).await?.json()?;
    let types = view.versions.iter().flat_map(|version| &version.instance_types);
    Ok(types.filter(|spec| !spec.instances.is_empty()).map(|spec| spec.name.to_string()).collect())
}

/// H3
#[tokio::test]
async fn inferred_worker_runs_tasks_and_a_preview_has_a_worker_and_a_queue_of_its_own() -> Result<()> {
    require(&[need::VENV, need::REDIS, need::CELERY]);
    let dev = DevProcess::start().await?;
    let forge = celery_project(&dev).await?;
    dev.pm(&["env", "set", "shop", &format!("LEDGER={}", dev.shared().display())]).await?.success()?;

    let hook = connect(&dev, &forge, &["--pull-requests"]).await?;
    wait_for_body(&dev, "with tasks").await?;

    wait_for_task(&dev.shared().join("scheduled")).await?;
    wait_for_task(&enqueue(&dev, "default").await?).await?;
    assert_eq!(types_with_instances(&dev, "default").await?, ["web", "worker", "scheduler"]);

    forge.push("idea", "an idea").await?;
    hook.deliver("pull_request", &pull_request_event("opened", "acme/shop")).await?;
    wait_for_preview(&dev).await?;

    assert_eq!(types_with_instances(&dev, PREVIEW).await?, ["web", "worker", "scheduler"]);
    pm_line(&dev, "stop shop").await?;
    wait_for_task(&enqueue(&dev, PREVIEW).await?).await?;
    dev.mark_passed();
    Ok(())
}
