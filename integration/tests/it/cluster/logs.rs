//! Logs outlive their machine.

use anyhow::{Result, ensure};
use integration::{NamespaceCluster, eventually};

use super::THREE;
use crate::logs::logging_app;

#[tokio::test]
async fn a_search_finds_the_lines_of_a_machine_that_is_dead_or_removed() -> Result<()> {
    let mut cluster = NamespaceCluster::start(&THREE).await?;
    let mut application = logging_app("web")?;
    application.set("/instances/0/quantity", 3.into())?;
    cluster.deploy(&application).await?;
    cluster.runs_on("web", 3).await?;
    for number in 0..30 {
        cluster.get(1, "web", &format!("/page-{number}")).await?;
    }

    let search = ["logs", "web", "--grep", "page", "--timestamps"];
    let before = cluster.pm(&search).await?.success()?.stdout;
    ensure!(before.lines().count() == 30, "{before}");

    let node = cluster.node(3)?;
    let instances = cluster.instances("web").await?;
    let lost = instances.iter().find(|instance| instance.node == node).map_or(0, |instance| instance.id.0);
    let count = before.matches(&format!(" web.{lost} | ")).count();
    ensure!(count > 0, "{before}");

    let application = cluster.application("web").await?.id;
    let copy = format!("pacemaker/log-copies/{application}/{lost}/output-{:020}.log", 0);
    eventually("another machine has the copy", || async {
        let copies = [1, 2].map(|machine| std::fs::read_to_string(cluster.data(machine).join(&copy)));
        copies.into_iter().flatten().find(|text| text.matches("page").count() == count)
    })
    .await?;

    cluster.cut_power(&[3])?;
    cluster.wait_for_exactly("web", 3, &[3]).await?;

    let while_dead = cluster.pm(&search).await?.success()?;
    ensure!(while_dead.stdout == before, "{before}\n{while_dead:?}");
    ensure!(while_dead.stderr.contains("does not answer: only the lines that were copied"), "{while_dead:?}");

    // The node's router may count as silent a moment after its heart.
    eventually("the dead node is removed", || async {
        cluster.pm(&["node", "remove", &node.to_string()]).await.ok()?.success().ok()
    })
    .await?;
    let after_removal = cluster.pm(&search).await?.success()?;
    ensure!(after_removal.stdout == before, "{before}\n{after_removal:?}");
    cluster.mark_passed();
    Ok(())
}
