//! Certificates reach every router, and stay there when nobody is left who could send them.

use anyhow::{Context as _, Result};
use integration::{NamespaceCluster, eventually};
use reqwest::{Certificate, Client};

use super::{package_is_on_disk, servers};

/// The hostname of the application through the router of a machine, by https, with a new connection each time.
async fn body_by_https(cluster: &NamespaceCluster, machine: u8, root: &str) -> Result<String> {
    let (host, router) = (cluster.host("web"), cluster.https(machine));
    let client = Client::builder()
        .no_proxy()
        .resolve(&host, router)
        .tls_certs_only([Certificate::from_pem(root.as_bytes())?])
        .build()?;
    let url = format!("https://{host}:{}/", router.port());
    let answer = client.get(url).send().await?.error_for_status()?;
    Ok(answer.text().await?)
}

async fn answers_by_https(cluster: &NamespaceCluster, machine: u8, root: &str) -> Result<()> {
    let fetch = || async { body_by_https(cluster, machine, root).await.ok() };
    let answered = eventually("the application answers by https", fetch).await;
    // What the last try said is worth more than that there was none in time.
    match answered {
        Ok(_) => Ok(()),
        Err(late) => {
            let output = body_by_https(cluster, machine, root).await;
            output.map(drop).context(late).with_context(|| format!("machine {machine}"))
        }
    }
}

#[tokio::test]
async fn https_is_served_by_a_new_router_and_after_a_power_cut_without_any_pacemaker() -> Result<()> {
    let roles = ["pacemaker", "heart,router"];
    let mut cluster = NamespaceCluster::start_with_spares(&roles, 1).await?;
    cluster.deploy(&servers(1)?).await?;
    cluster.answers_through(&[2], "web").await?;
    let set = cluster.pm(&["cert", "authority", "cluster"]).await?;
    set.success()?;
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
