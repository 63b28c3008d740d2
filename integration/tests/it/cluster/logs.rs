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
    let (node, instances) = (cluster.node(3)?, cluster.instances("web").await?);
    let lost = instances.iter().find(|instance| instance.node == node);
    let lost = lost.map_or(0, |instance| instance.id.0);
    let count = before.matches(&format!(" web.{lost} | ")).count();
    ensure!(count > 0, "{before}");
    let application = cluster.application("web").await?.id;
    let copy = format!("pacemaker/log-copies/{application}/{lost}/output-{:020}.log", 0);
    eventually("another machine has the copy", || async {
        let copies = [1, 2].map(|machine| std::fs::read_to_string(cluster.data(machine).join(&copy)));
        let mut copies = copies.into_iter().flatten();
        copies.find(|text| text.matches("page").count() == count)
    })
    .await?;

    cluster.cut_power(&[3])?;
    cluster.wait_for_exactly("web", 3, &[3]).await?;

    let dead = cluster.pm(&search).await?.success()?;
    ensure!(dead.stdout == before, "{before}\n{dead:?}");
    ensure!(dead.stderr.contains("does not answer: only the lines that were copied"), "{dead:?}");
    // Its router may count as silent a moment after its heart.
    eventually("the dead node is removed", || async {
        let removal = cluster.pm(&["node", "remove", &node.to_string()]).await;
        removal.ok()?.success().ok()
    })
    .await?;
    let removed = cluster.pm(&search).await?.success()?;
    ensure!(removed.stdout == before, "{before}\n{removed:?}");
    cluster.mark_passed();
    Ok(())
}
