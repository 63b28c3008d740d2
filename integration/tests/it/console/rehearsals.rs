//! The pages of rehearsals, and of proofs of recovery.

use anyhow::Result;
use common::api::rehearsals::Rehearsal;
use integration::DevProcess;
use testing::{need, require};

use super::{invite, run_script};
use crate::rehearsals::project::{Engine, Project, Release};
use crate::support::pm_line;

#[tokio::test]
async fn console_shows_verdicts_ships_a_rehearsed_release_and_reports_the_recovery() -> Result<()> {
    require(&[need::NODE, need::CHROMIUM, need::PLAYWRIGHT]);
    Engine::Sqlite.require();
    let dev = DevProcess::start_isolated().await?;
    let project = Project::new(dev.directory().join("project"), Engine::Sqlite);
    project.open_on(&dev).await?;
    pm_line(&dev, "service backup shop --all").await?;

    let rehearse = ["deploy", "--rehearse", "--format", "json", project.write(Release::DroppedColumn)?];
    let failed: Rehearsal = dev.pm(&rehearse).await?.failure()?.json()?;
    assert_eq!(failed.release.map(|number| number.0), Some(2), "the story names the releases");
    let harmless = project.write(Release::Harmless)?;

    let base = format!("http://paasmaker.localhost:{}", dev.router()?.port());
    run_script("rehearsals", &dev, &[&base, &invite(&dev, "grace").await?, harmless]).await?;

    assert!(dev.get(&DevProcess::host("shop"), "/orders/3/").await?.text().contains("note: None"));
    dev.mark_passed();
    Ok(())
}
