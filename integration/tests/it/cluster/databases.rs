//! Databases that the cluster runs, on machines that lose their power.

use anyhow::{Context as _, Result};
use common::api::NoQuery;
use common::api::protection::VIEW;
use common::api::recovery::ARCHIVE;
use integration::{NamespaceCluster, eventually};
use testing::{need, require};

use super::THREE;
use crate::databases::recovery::{SCHEDULE, Snapshot};
use crate::databases::writer::{Writer, query};
use crate::databases::{COUNT_IN_POSTGRES, POSTGRES, application};
use crate::protection::{PASSWORD, accept_invitation, approve, invite};

/// Room for a PostgreSQL, which begins with forty mebibytes, and its log.
const MEBIBYTES: u64 = 640;

/// A cluster whose databases the test itself may reach.
async fn start() -> Result<NamespaceCluster> {
    let cluster = NamespaceCluster::start_realistic(&THREE, 3, MEBIBYTES).await?;
    let observer = cluster.network.observer().to_string();
    cluster.pm(&["cluster", "firewall", "allow", &observer]).await?.success()?;
    Ok(cluster)
}

/// The server's machine, and the URL at which the test reaches it. Fails unless the application reaches it too.
async fn server_location(cluster: &NamespaceCluster) -> Result<(u8, String)> {
    let instances = cluster.instances("db.shop").await?;
    let server = instances.iter().find(|instance| instance.pid.is_some()).context("the server runs")?;
    let machine = cluster.machine_of(server.node)?;
    let port = server.port.context("it has a port")?;

    let instances = cluster.instances("shop").await?;
    let running =
        instances.iter().rfind(|instance| instance.pid.is_some()).context("the application runs")?.id.to_string();
    let script = "psql \"$DATABASE_URL\" -qc '' && printenv DATABASE_URL";
    let exec = ["exec", &running, "--", "sh", "-c", script];
    let url = cluster.pm(&exec).await?.success()?.stdout;

    // Only the application can resolve the service's name.
    let address = format!("@{}:{port}/", cluster.network.address(machine));
    Ok((machine, url.trim().replace("@db:5432/", &address)))
}

/// Moves the server and its data to another machine, and returns its new location.
async fn move_server(cluster: &NamespaceCluster, machine: u8, url: &str) -> Result<(u8, String)> {
    let count = "SELECT count(*) FROM writes";
    let written = query(url, count).await;
    let other = cluster.node(machine % 3 + 1)?.to_string();
    cluster.pm(&["service", "move", "shop", "db", "--to", &other, "--yes"]).await?.success()?;

    let (new_machine, new_url) = eventually("the application is told where it is", || async {
        server_location(cluster).await.ok().filter(|(_, new_url)| new_url != url)
    })
    .await?;
    assert_eq!(new_machine, machine % 3 + 1);
    assert_eq!(query(&new_url, count).await, written);
    Ok((new_machine, new_url))
}

/// Removes a dead machine with the only copy of a database.
async fn give_up(cluster: &NamespaceCluster, node: &str) -> Result<()> {
    eventually("the machine is removed", || async {
        cluster.pm(&["node", "remove", node, "--lose-data"]).await.ok()?.success().ok()
    })
    .await?;
    Ok(())
}

/// Protects `shop`, with `laura` as its approver.
async fn protect_shop(cluster: &NamespaceCluster) -> Result<()> {
    let client = cluster.client()?;
    invite(&client).await?;
    accept_invitation(&client).await?;
    cluster.pm(&["protect", "shop", "--approver", "laura"]).await?.success()?;
    // Root on a pacemaker's machine needs no approval.
    let data = cluster.agent_data_dir(1).display().to_string();
    let as_root = ["protect", "--approver", "laura", "--data-dir", &data];
    cluster.run_on(1, &integration::pm_program()?.to_string_lossy(), &as_root).await?.success()?;
    Ok(())
}

/// Runs a command, and repeats it after an approval if it asks for one.
async fn run_approved(cluster: &NamespaceCluster, command: &[&str]) -> Result<()> {
    let output = cluster.pm(command).await?;
    if !output.stderr.contains("/approvals/") {
        return output.success().map(drop);
    }
    approve(&cluster.client()?, PASSWORD).await?;
    cluster.pm(command).await?.success().map(drop)
}

mod soak {
    use super::*;

    #[tokio::test]
    async fn protected_database_returns_to_a_point_after_losing_its_machine() -> Result<()> {
        require(&[need::POSTGRES]);
        let mut cluster = start().await?;
        cluster.deploy(&application("shop", POSTGRES, "true")?).await?;
        let (machine, url) = server_location(&cluster).await?;
        let client = cluster.client_of(machine % 3 + 1)?;
        let shop = cluster.application("shop").await?.id;

        let names = (shop, "db".parse()?);
        let archived = async || client.get(&ARCHIVE, names.clone(), &NoQuery {}).await.ok()?.windows.pop();
        cluster.pm(&["service", "backup", "shop", "db", "--every", "6h"]).await?.success()?;
        eventually("the archive has begun", archived).await?;

        query(&url, "CREATE TABLE orders AS SELECT 7").await.context("the database answers")?;
        protect_shop(&cluster).await?;
        let wreck = "psql \"$DATABASE_URL\" -c 'DROP TABLE orders'";
        cluster.pm(&["run", "shop", "--", "sh", "-c", wreck]).await?.success()?;
        // The second point makes the cluster archive the damage too.
        cluster.pm(&["run", "shop", "--", "true"]).await?.success()?;
        let point = client.get(&VIEW, shop, &NoQuery {}).await?.points.remove(1);
        eventually("the archive has both points", || async {
            archived().await.filter(|window| window.until >= point.at)
        })
        .await?;

        let node = cluster.node(machine)?.to_string();
        cluster.lose_power(&[machine]).await?;
        // An attempt before the cluster has given up the machine's instances fails, and uses up its approval.
        eventually("the machine is removed", || async {
            let output = cluster.pm(&["node", "remove", &node, "--lose-data"]).await.ok()?;
            if output.stderr.contains("/approvals/") {
                approve(&client, PASSWORD).await.ok()?;
            }
            output.success().inspect_err(|error| eprintln!("{error}")).ok()
        })
        .await?;
        // This needs no approval if the first scheduled backup was complete before the loss.
        run_approved(&cluster, &["protect", "shop", "--restore", "1", "--yes"]).await?;

        eventually("another server has the order", || async {
            let (_, url) = server_location(&cluster).await.ok()?;
            (query(&url, "SELECT * FROM orders").await?.trim() == "7").then_some(())
        })
        .await?;
        cluster.mark_passed();
        Ok(())
    }

    #[tokio::test]
    async fn database_survives_power_loss_and_is_restored_after_losing_its_machine() -> Result<()> {
        require(&[need::POSTGRES]);
        let mut cluster = start().await?;
        cluster.deploy(&application("shop", POSTGRES, COUNT_IN_POSTGRES)?).await?;
        let (machine, url) = server_location(&cluster).await?;
        let writer = Writer::start(&url).await?;
        writer.wait_for_writes(5).await?;

        // All machines lose power, and only the database's machine comes back, so no pacemaker leads.
        cluster.lose_power(&[1, 2, 3]).await?;
        cluster.restore_power(machine)?;
        writer.wait_for_writes(5).await?;
        for other in (1..=3).filter(|other| *other != machine) {
            cluster.restore_power(other)?;
        }
        cluster.wait_all_joined().await?;
        writer.finish().await?;

        let (machine, url) = move_server(&cluster, machine, &url).await?;

        cluster.pm(&["service", "backup", "shop"]).await?.success()?;
        let count = "SELECT count(*) FROM writes";
        let written = query(&url, count).await.context("the database answers")?;

        cluster.lose_power(&[machine]).await?;
        let node = cluster.node(machine)?.to_string();
        let refused = cluster.pm(&["node", "remove", &node]).await?.failure()?.stderr;
        assert!(refused.contains("shop") && refused.contains("--lose-data"), "{refused}");
        give_up(&cluster, &node).await?;
        let output = cluster.pm(&["cluster", "status"]).await?.completed()?.stdout;
        assert!(output.contains("`db` of `shop`"), "{output}");

        // The machine comes back after all.
        cluster.pm(&["node", "readmit", &node]).await?.success()?;
        cluster.restore_power(machine)?;
        let url = eventually("the database has what it had", || async {
            let (_, url) = server_location(&cluster).await.ok()?;
            let has_all_writes = query(&url, count).await.as_ref() == Some(&written);
            has_all_writes.then_some(url)
        })
        .await?;

        cluster.lose_power(&[machine]).await?;
        give_up(&cluster, &node).await?;
        cluster.pm(&["service", "restore", "shop", "--yes"]).await?.success()?;
        let (other, url) = eventually("the application gets another server", || async {
            server_location(&cluster).await.ok().filter(|(_, new_url)| *new_url != url)
        })
        .await?;
        assert_ne!(other, machine);
        assert_eq!(query(&url, count).await, Some(written));
        cluster.mark_passed();
        Ok(())
    }

    #[tokio::test]
    async fn database_of_a_lost_machine_is_recovered_to_an_archived_time() -> Result<()> {
        require(&[need::POSTGRES]);
        let mut cluster = start().await?;
        cluster.deploy(&application("shop", POSTGRES, "true")?).await?;
        let (machine, url) = server_location(&cluster).await?;
        cluster.pm(&SCHEDULE).await?.success()?;

        let archived = || async {
            let output: serde_json::Value =
                cluster.pm(&["service", "show", "shop", "--format", "json"]).await.ok()?.json().ok()?;
            output["archive"]["windows"][0]["until"].as_u64()
        };
        eventually("the archive has begun", archived).await?;
        let snapshot = Snapshot::between_writes(&url).await?;
        eventually("the time is archived", || async { (archived().await? >= snapshot.time.0).then_some(()) }).await?;

        cluster.lose_power(&[machine]).await?;
        give_up(&cluster, &cluster.node(machine)?.to_string()).await?;
        let time = snapshot.time.to_string();
        cluster.pm(&["service", "restore", "shop", "--to", &time, "--yes"]).await?.success()?;

        let (other, url) = eventually("the application has another server", || async {
            server_location(&cluster).await.ok().filter(|(_, new_url)| *new_url != url)
        })
        .await?;
        assert_ne!(other, machine);
        assert!(snapshot.is_live(&url).await);
        cluster.mark_passed();
        Ok(())
    }
}
