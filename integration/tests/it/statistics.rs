//! Every machine shows an application's statistics to those who may see them, even after machines were lost.

use anyhow::{Context as _, Result, ensure};
use common::api::statistics::{APPLICATIONS, NODES, Point, SeriesGrouping, Statistics, StatisticsQuery};
use common::api::tokens::{CREATE, CreateToken};
use common::digest::Digest;
use common::id::{NodeId, WorkspaceStub};
use common::rights::UserRole;
use integration::{ALL_ROLES, NamespaceCluster, TestApp, eventually};
use pacemaker_client::{Client, Error};

const APPLICATION: &str = "shop";
/// The number of requests that are answered with 503.
const ERRORS: u64 = 7;
/// Whole minutes, which nodes keep on disk.
const MINUTES: StatisticsQuery =
    StatisticsQuery { application: None, last: Some(1200), step: Some(60), by: Some(SeriesGrouping::Instance) };

/// The statistics of each instance, as a pacemaker reports them.
async fn fetch(client: &Client) -> Result<Statistics, Error> {
    client.get(&APPLICATIONS, (), &MINUTES).await
}

fn points(statistics: &Statistics) -> impl Iterator<Item = &Point> {
    statistics.series.iter().flat_map(|series| &series.points)
}

/// Waits until a machine's pacemaker reports all errors, and these nodes as silent. A pacemaker reuses its last answer
/// for some seconds.
async fn wait_reported(cluster: &NamespaceCluster, machine: u8, silent: &[NodeId]) -> Result<Statistics> {
    let client = cluster.client_of(machine)?;
    eventually(&format!("machine {machine} tells of the errors"), || async {
        let statistics = fetch(&client).await.ok()?;
        let errors: u64 = points(&statistics).map(|point| point.errors).sum();
        (errors == ERRORS && statistics.silent == silent).then_some(statistics)
    })
    .await
}

/// A client whose token may do everything, but only in another workspace.
async fn outsider_client(cluster: &NamespaceCluster) -> Result<Client> {
    cluster.pm(&["workspace", "create", "other"]).await?.success()?;

    let secret = "a token of somebody else, long enough for any rule";
    let token = CreateToken {
        name: "somebody".to_owned(),
        hash: Digest::of(secret.as_bytes()),
        role: UserRole::Admin,
        workspace: Some(WorkspaceStub::parse("other")?),
        other_workspaces: Vec::new(),
        domains_only: false,
        application: None,
        whole_cluster: false,
        ttl: None,
    };
    cluster.client()?.change(&CREATE, (), &token, None).await?;

    let authority = std::fs::read_to_string(cluster.data(1).join("tls/ca.pem"))?;
    let url = format!("https://{}", cluster.api(1));
    Client::with_authority(&[url], secret, &authority).context("making a client")
}

#[tokio::test]
async fn every_pacemaker_serves_application_statistics_even_when_one_is_down() -> Result<()> {
    let mut cluster = NamespaceCluster::start(&[ALL_ROLES; 3]).await?;
    let mut application = TestApp::server(APPLICATION, "body")?;
    application.file("unhealthy", "")?;
    application.set("/instances/0/quantity", 2.into())?;
    cluster.deploy(&application).await?;
    cluster.answers_through(&[1, 2, 3], APPLICATION).await?;
    let leader = cluster.leader().await?;
    let [entry_node, other_follower] = cluster.pacemakers_except(&[leader])[..] else {
        anyhow::bail!("there are three pacemakers");
    };

    for _ in 0..ERRORS {
        let response = cluster.get(entry_node, APPLICATION, "/up").await?;
        ensure!(response.status == 503, "{response:?}");
    }
    cluster.get(entry_node, APPLICATION, "/slow").await?;

    let statistics = wait_reported(&cluster, other_follower, &[]).await?;
    ensure!(statistics.series.len() == 2, "{statistics:?}");
    let instances = cluster.instances(APPLICATION).await?;
    for series in &statistics.series {
        let instance =
            instances.iter().find(|instance| Some(instance.id) == series.instance).context("it is an instance")?;
        ensure!(series.node == Some(instance.node), "{series:?}");
    }

    let is_busy = |point: &Point| point.requests > 0 && point.bytes_out > 0;
    ensure!(points(&statistics).any(is_busy), "{statistics:?}");
    eventually("latency and memory are told", || async {
        let statistics = fetch(&cluster.client().ok()?).await.ok()?;
        let slowest = points(&statistics).filter_map(|point| point.p99_us).max();
        let uses_memory = |point: &Point| point.memory > 1 << 20;
        let is_reported = statistics.series.iter().all(|series| series.points.iter().any(uses_memory));
        (is_reported && slowest >= Some(450_000)).then_some(())
    })
    .await?;

    access_is_restricted(&cluster).await?;
    pm_top_shows_statistics(&cluster).await?;

    cluster.kill_agent(leader)?;
    for machine in [entry_node, other_follower] {
        wait_reported(&cluster, machine, &[cluster.node(leader)?]).await?;
    }
    cluster.start_agent(leader)?;
    cluster.wait_all_joined().await?;

    cluster.end_agent(entry_node).await?;
    cluster.start_agent(entry_node)?;
    cluster.wait_all_joined().await?;
    wait_reported(&cluster, other_follower, &[]).await?;
    cluster.mark_passed();
    Ok(())
}

async fn access_is_restricted(cluster: &NamespaceCluster) -> Result<()> {
    let outsider = outsider_client(cluster).await?;

    let statistics = fetch(&outsider).await?;
    ensure!(statistics.series.is_empty(), "{statistics:?}");
    let nodes = outsider.get(&NODES, (), &MINUTES).await;
    ensure!(nodes.is_err(), "{nodes:?}");
    Ok(())
}

async fn pm_top_shows_statistics(cluster: &NamespaceCluster) -> Result<()> {
    for (arguments, expected) in [
        (&["top"][..], APPLICATION),
        (&["top", APPLICATION], "web"),
        (&["top", "--nodes"], "DISK FREE"),
        (&["top", "--format", "json"], "\"series\""),
    ] {
        let output = cluster.pm(arguments).await?.success()?;
        ensure!(output.stdout.contains(expected), "{}", output.stdout);
    }
    Ok(())
}
