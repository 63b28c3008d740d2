//! Settings that change while machines die, and secrets that outlive all pacemakers.

use anyhow::{Result, ensure};
use integration::{NamespaceCluster, PmOutput, TestApp, eventually};

use super::{SPLIT_ROLES, THREE, package_is_on_disk};
use crate::settings::SERVER;

const SECRET: &str = "open-sesame-4711";

/// An application that answers with its settings, on every machine.
async fn deploy(cluster: &NamespaceCluster) -> Result<()> {
    let mut application = TestApp::command("web", "python3 -u server.py %(port)d")?;
    application.file("server.py", SERVER)?;
    application.set("/instances/0/quantity", 3.into())?;
    cluster.deploy(&application).await
}

/// Changes a setting while the agent of a machine is killed, and then starts that agent again.
async fn change_and_kill(cluster: &mut NamespaceCluster, level: usize, victim: u8) -> Result<()> {
    let home = cluster.directory().join("config");
    let setting = format!("LEVEL={level}");
    let change = tokio::spawn(async move { PmOutput::of(&home, &["env", "set", "web", &setting]).await });
    cluster.kill_agent(victim)?;
    let output = change.await??;
    cluster.start_agent(victim)?;
    output.success()?;
    Ok(())
}

#[tokio::test]
async fn settings_change_without_a_lost_request_while_machines_are_killed() -> Result<()> {
    let mut cluster = NamespaceCluster::start(&SPLIT_ROLES).await?;
    deploy(&cluster).await?;
    cluster.answers_through(&[4, 5], "web").await?;

    let loads = [cluster.load(4, "web", 2), cluster.load(5, "web", 2)];
    for (level, victim) in [1, 2, 3, 1, 2, 3].into_iter().enumerate() {
        change_and_kill(&mut cluster, level, victim).await?;
        cluster.wait_all_joined().await?;
    }
    for load in loads {
        load.stop().await.all_answered()?;
    }

    // A heart is killed together with its router, so visitors use the other router.
    for (level, (victim, other_router)) in [(5, 4), (4, 5)].into_iter().enumerate() {
        let load = cluster.load(other_router, "web", 2);
        load.wait_for(50).await?;
        change_and_kill(&mut cluster, level + 10, victim).await?;
        cluster.wait_all_joined().await?;
        load.stop().await.all_answered()?;
    }
    cluster.mark_passed();
    Ok(())
}

#[tokio::test]
async fn many_changes_of_settings_lose_no_request() -> Result<()> {
    let cluster = NamespaceCluster::start(&SPLIT_ROLES).await?;
    deploy(&cluster).await?;
    cluster.answers_through(&[4, 5], "web").await?;
    let loads = [cluster.load(4, "web", 2), cluster.load(5, "web", 2)];

    for level in 1..=testing::rounds::<u16>(5, 10, 50) {
        let setting = format!("LEVEL={level}");
        cluster.pm(&["env", "set", "web", &setting]).await?.success()?;
    }

    for load in loads {
        load.wait_for(50).await?;
        load.stop().await.all_answered()?;
    }
    cluster.mark_passed();
    Ok(())
}

#[tokio::test]
async fn application_has_its_secrets_before_any_pacemaker_is_back() -> Result<()> {
    let mut cluster = NamespaceCluster::start(&THREE).await?;
    let home = cluster.directory().join("config");
    let set = ["env", "set", "web", "API_KEY"];
    PmOutput::with_input(&home, &set, SECRET).await?.success()?;
    deploy(&cluster).await?;
    cluster.answers_through(&[1, 2, 3], "web").await?;

    package_is_on_disk(&cluster, 2).await?;
    cluster.cut_power(&[1, 2, 3])?;
    // Machine 2 alone has no majority, so no pacemaker can send it anything.
    cluster.restore_power(2)?;
    let response = eventually("it answers", || async {
        let response = cluster.get(2, "web", "/").await.ok()?;
        (response.status == 200).then_some(response)
    })
    .await?;

    ensure!(response.text().starts_with(SECRET), "{}", response.text());
    cluster.mark_passed();
    Ok(())
}
