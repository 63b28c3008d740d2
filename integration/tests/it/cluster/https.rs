//! Certificates reach every router, and stay there when no pacemaker is left to send them.

use anyhow::{Context as _, Result};
use integration::{NamespaceCluster, eventually};
use reqwest::{Certificate, Client};

use super::{package_is_on_disk, servers};

/// Fetches the application's page by HTTPS through the router of a machine, with a new connection each time.
async fn body_by_https(cluster: &NamespaceCluster, machine: u8, root: &str) -> Result<String> {
    let host = cluster.host("web");
    let router = cluster.https(machine);
    let client = Client::builder()
        .no_proxy()
        .resolve(&host, router)
        .tls_certs_only([Certificate::from_pem(root.as_bytes())?])
        .build()?;

    let url = format!("https://{host}:{}/", router.port());
    let response = client.get(url).send().await?.error_for_status()?;
    Ok(response.text().await?)
}

async fn answers_by_https(cluster: &NamespaceCluster, machine: u8, root: &str) -> Result<()> {
    let fetch = || async { body_by_https(cluster, machine, root).await.ok() };
    let Err(timed_out) = eventually("the application answers by https", fetch).await else { return Ok(()) };

    // The error of one more attempt explains more than the timeout alone.
    let last_attempt = body_by_https(cluster, machine, root).await;
    last_attempt.map(drop).context(timed_out).with_context(|| format!("machine {machine}"))
}

#[tokio::test]
async fn https_is_served_by_a_new_router_and_after_a_power_cut_without_any_pacemaker() -> Result<()> {
    let roles = ["pacemaker", "heart,router"];
    let mut cluster = NamespaceCluster::start_with_spares(&roles, 1).await?;
    cluster.deploy(&servers(1)?).await?;
    cluster.answers_through(&[2], "web").await?;
    cluster.pm(&["cert", "authority", "cluster"]).await?.success()?;
    let root = cluster.pm(&["cert", "root"]).await?.success()?.stdout;
    answers_by_https(&cluster, 2, &root).await?;

    let token = cluster.make_token("router").await?;
    cluster.join(3, "router", &token)?;
    answers_by_https(&cluster, 3, &root).await?;

    package_is_on_disk(&cluster, 2).await?;
    cluster.cut_power(&[1, 2, 3])?;
    cluster.restore_power(2)?;
    cluster.restore_power(3)?;
    for router in [2, 3] {
        answers_by_https(&cluster, router, &root).await?;
    }
    cluster.mark_passed();
    Ok(())
}
