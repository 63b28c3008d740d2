//! A move that a user aborts between its two passes.

use anyhow::{Context as _, Result, ensure};
use common::assignment::{TEMPORARY_COPY, copy_directory};
use integration::{ALL_ROLES, NamespaceCluster, TestApp, eventually};
use serde_json::json;

#[tokio::test]
async fn an_aborted_move_leaves_nothing_on_its_target_and_can_be_repeated() -> Result<()> {
    let cluster = NamespaceCluster::start(&[ALL_ROLES, "heart"]).await?;
    let pm = async |line: &str| {
        cluster.pm(&line.split(' ').collect::<Vec<_>>()).await?.success().map(|output| output.stdout)
    };

    // The instance only stops once the test allows it, and then writes a last line.
    let gate = cluster.shared().join("gate");
    let mut shop = TestApp::command("shop", "sh work")?;
    shop.file(
        "work",
        &format!(
            "trap 'until [ -e {} ]; do sleep 0.1; done; echo stopped >>/data/files/log; exit' TERM; sleep 999 & wait",
            gate.display()
        ),
    )?;
    shop.set("/instances/0/standalone", true.into())?
        .set("/instances/0/stop", json!({ "grace": "60s" }))?
        .set("/services", json!([{ "name": "files", "plugin": "paasmaker.service.filesystem" }]))?;
    cluster.deploy(&shop).await?;

    let source = cluster.instances("shop").await?.pop().context("it runs")?.node;
    let target = 3 - cluster.machine_of(source)?;
    let id = cluster.application("shop").await?.id;
    let copy_path =
        cluster.data(target).join(format!("heart/data/{id}/@replaced")).join(copy_directory(TEMPORARY_COPY));
    let has_copy = || std::fs::read_dir(&copy_path).is_ok_and(|mut entries| entries.next().is_some());
    let command = format!("service move shop --yes --to {}", cluster.node(target)?);

    let (moved, aborted) = tokio::join!(pm(&command), async {
        let job = eventually("the first pass is over", async || {
            let job = cluster.application("shop").await.ok()?.services.pop()?.job?;
            pm(&format!("why job:{job}")).await.ok()?.contains("to stop").then_some(job)
        })
        .await?;
        ensure!(has_copy());
        pm(&format!("job abort {job}")).await
    });

    aborted?;
    ensure!(moved.is_err_and(|error| error.to_string().contains("was aborted")));
    eventually("the copy is deleted", async || (!has_copy()).then_some(())).await?;

    std::fs::write(gate, "")?;
    cluster.wait_for_exactly("shop", 1, &[target]).await?;
    pm(&command).await?;
    ensure!(pm("run shop -- cat /data/files/log").await?.contains("stopped"));
    cluster.mark_passed();
    Ok(())
}
