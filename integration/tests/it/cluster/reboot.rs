//! Machines that shut down and boot again. `crate::systemd` does the same with the real service.

use anyhow::{Result, ensure};
use integration::{ALL_ROLES, NamespaceCluster, TestApp};
use serde_json::json;
use testing::{need, require};

use super::{THREE, servers};

#[tokio::test]
async fn rebooting_machine_drains_and_returns_and_no_request_fails() -> Result<()> {
    let mut cluster = NamespaceCluster::start(&THREE).await?;
    cluster.deploy(&servers(3)?).await?;
    cluster.answers_through(&[1, 2, 3], "web").await?;
    let rebooted = cluster.leader().await?;
    let others = cluster.pacemakers_except(&[rebooted]);
    let load = cluster.load(others[0], "web", 4);
    load.wait_for(50).await?;

    cluster.shut_down(rebooted).await?;
    assert_eq!(cluster.servers_alive(&[rebooted])?, 0);
    assert_eq!(cluster.servers_alive(&others)?, 3);
    cluster.restore_power(rebooted)?;
    cluster.wait_nodes_active().await?;

    load.wait_for(50).await?;
    load.stop().await.all_answered()?;

    // Without a majority, nothing can be drained, and the shutdown continues.
    cluster.cut_power(&[rebooted, others[1]])?;
    assert!(cluster.servers_alive(&[others[0]])? > 0);
    cluster.shut_down(others[0]).await?;
    assert_eq!(cluster.servers_alive(&[others[0]])?, 0);
    cluster.mark_passed();
    Ok(())
}

/// Takes longer to stop than the lease of an exclusive instance lasts, and then needs its database.
const WORKER: &str = r#"
trap 'sleep 5; redis-cli --no-auth-warning -u "$REDIS_URL" set last words; exit 0' USR1
while :; do sleep 0.1; done
"#;

#[tokio::test]
async fn applications_get_their_grace_period_before_their_databases_stop() -> Result<()> {
    require(&[need::REDIS]);
    let mut cluster = NamespaceCluster::start(&[ALL_ROLES]).await?;
    let mut worker = TestApp::command("worker", "sh worker.sh")?;
    worker.file("worker.sh", WORKER)?;
    worker
        .set("/services", json!([{"name": "cache", "plugin": "paasmaker.service.redis"}]))?
        .set("/instances/0/standalone", true.into())?
        .set("/instances/0/exclusive", true.into())?
        .set("/instances/0/stop", json!({"signal": "USR1", "grace": "30s"}))?;
    cluster.deploy(&worker).await?;

    cluster.shut_down(1).await?;
    cluster.restore_power(1)?;
    cluster.wait_nodes_active().await?;

    let logs = cluster.pm(&["logs", "worker"]).await?.success()?.stdout;
    ensure!(logs.contains("OK\n"), "{logs}");
    ensure!(logs.contains("exited with code 0"), "{logs}");
    cluster.wait_for_exactly("worker", 1, &[]).await?;
    let instances = cluster.instances("worker").await?;
    ensure!(instances.iter().all(|instance| instance.restarts == 0), "{instances:?}");
    cluster.mark_passed();
    Ok(())
}
