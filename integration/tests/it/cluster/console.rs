//! Open pages while machines die.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use integration::{NamespaceCluster, eventually, lasts};
use reqwest::{Certificate, Client};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::task::JoinSet;

/// Connections of the pages, and what else a test has open.
const FILES: u64 = 4096;

/// A page that shows the log of `worker`, whose every line has the next number.
struct Page {
    client: Client,
    url: String,
    cookie: String,
    /// The last number that it has shown.
    shown: Arc<AtomicU64>,
    /// When it is opened: people do not do that all at once.
    begins: Duration,
}

/// How long a browser waits before it comes back, unless it is told.
const USUAL_RETRY: Duration = Duration::from_secs(3);

impl Page {
    /// Shows line after line as a browser does: when the connection ends, it asks for what comes after the last event.
    async fn show(self) -> Result<()> {
        let mut last_event = String::new();
        let mut retry = USUAL_RETRY;
        lasts(self.begins).await;
        loop {
            let asked = self.client.get(&self.url);
            let asked = asked
                .header("cookie", &self.cookie)
                .header("last-event-id", &last_event);
            let answer = asked
                .send()
                .await
                .and_then(reqwest::Response::error_for_status);
            // No pacemaker answers for a moment.
            let Ok(mut answer) = answer else {
                lasts(retry).await;
                continue;
            };
            let mut partial = String::new();
            while let Ok(Some(bytes)) = answer.chunk().await {
                partial.push_str(std::str::from_utf8(&bytes)?);
                while let Some((event, rest)) = partial.split_once("\n\n") {
                    for line in event.lines() {
                        if let Some(id) = line.strip_prefix("id: ") {
                            id.clone_into(&mut last_event);
                        }
                        if let Some(told) = line.strip_prefix("retry: ") {
                            retry = Duration::from_millis(told.parse()?);
                        }
                        self.read(line)?;
                    }
                    partial = rest.to_owned();
                }
            }
            lasts(retry).await;
        }
    }

    fn read(&self, line: &str) -> Result<()> {
        let Some((_, number)) = line.split_once("round ") else {
            return Ok(());
        };
        let digits = number.split(|one: char| !one.is_ascii_digit()).next();
        let number: u64 = digits.context("a round has a number")?.parse()?;
        let before = self.shown.swap(number, Ordering::Relaxed);
        ensure!(
            before == 0 || number == before + 1,
            "after line {before} came line {number}"
        );
        Ok(())
    }
}

/// Waits until each page has shown this line; fails when one has ended.
async fn all_have_shown(
    pages: &[Arc<AtomicU64>],
    shows: &mut JoinSet<Result<()>>,
    line: u64,
) -> Result<()> {
    eventually("every open page goes on", || async {
        let is_there = |shown: &Arc<AtomicU64>| shown.load(Ordering::Relaxed) >= line;
        pages.iter().all(is_there).then_some(())
    })
    .await?;
    match shows.try_join_next() {
        None => Ok(()),
        Some(ended) => bail!("a page has ended: {ended:?}"),
    }
}

/// Lets this process have so many files open.
fn allow_files() -> Result<()> {
    let limit = getrlimit(Resource::Nofile);
    let most = limit.maximum.unwrap_or(FILES);
    let current = Some(limit.current.unwrap_or(FILES).max(FILES).min(most));
    setrlimit(Resource::Nofile, Rlimit { current, ..limit })?;
    Ok(())
}

/// A client of the console through the router of machine 4, with a connection for each page; and where that is.
async fn by_https(cluster: &NamespaceCluster) -> Result<(Client, String)> {
    let sign = ["cert", "authority", "cluster"];
    cluster.pm(&sign).await?.success()?;
    let root = cluster.pm(&["cert", "root"]).await?.success()?.stdout;
    let hostname = cluster.client()?.cluster().await?.hostname;
    let (host, router) = (format!("paasmaker.{hostname}"), cluster.https(4));
    let client = Client::builder()
        .no_proxy()
        .http1_only()
        .resolve(&host, router)
        .tls_certs_only([Certificate::from_pem(root.as_bytes())?])
        .build()?;
    let base = format!("https://{host}:{}", router.port());
    eventually("the console answers by https", || async {
        let asked = client.get(format!("{base}/sign-in")).send().await;
        asked.ok()?.error_for_status().ok()
    })
    .await?;
    Ok((client, base))
}

#[tokio::test]
async fn open_pages_miss_no_line_when_pacemakers_die() -> Result<()> {
    miss_no_line(50).await
}

#[tokio::test]
async fn soak_a_thousand_open_pages_miss_no_line_when_pacemakers_die() -> Result<()> {
    miss_no_line(1000).await
}

async fn miss_no_line(count: u64) -> Result<()> {
    let roles = ["pacemaker", "pacemaker", "pacemaker", "heart,router"];
    let mut cluster = NamespaceCluster::start(&roles).await?;
    allow_files()?;
    let worker = concat!(env!("CARGO_MANIFEST_DIR"), "/../manifests/worker");
    let often = ["env", "set", "worker", "INTERVAL_SECONDS=1"];
    cluster.pm(&often).await?.success()?;
    cluster.pm(&["deploy", worker]).await?.success()?;
    let id = cluster.application("worker").await?.id;
    let make = [
        "token", "create", "screen", "--role", "viewer", "--format", "json",
    ];
    let made = cluster.pm(&make).await?.success()?.stdout;
    let made: serde_json::Value = serde_json::from_str(&made)?;
    let token = made["token"].as_str().context("a token is made")?;

    let (client, base) = by_https(&cluster).await?;
    let mut shows = JoinSet::new();
    let mut pages = Vec::new();
    for page in 0..count {
        let shown = Arc::new(AtomicU64::new(0));
        pages.push(Arc::clone(&shown));
        let page = Page {
            client: client.clone(),
            url: format!("{base}/apps/{id}/output"),
            cookie: format!("__Host-pm_session={token}"),
            shown,
            begins: Duration::from_millis(page * 10),
        };
        shows.spawn(page.show());
    }
    all_have_shown(&pages, &mut shows, 1).await?;

    for _ in 0..2 {
        let leader = cluster.leader().await?;
        cluster.kill_agent(leader)?;
        let newest = pages
            .iter()
            .map(|shown| shown.load(Ordering::Relaxed))
            .max();
        all_have_shown(&pages, &mut shows, newest.unwrap_or_default() + 3).await?;
        // The cluster changes as before.
        let change = ["env", "set", "another", &format!("LEADER={leader}")];
        cluster.pm(&change).await?.success()?;
        cluster.start_agent(leader)?;
        cluster.all_voters_are(3).await?;
    }
    cluster.passed();
    Ok(())
}
