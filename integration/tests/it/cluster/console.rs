//! Open pages while machines die.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use integration::{NamespaceCluster, eventually, lasts};
use reqwest::{Certificate, Client};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::task::JoinSet;

/// Enough open files for the connections of the pages, and for everything else that a test has open.
const FILES: u64 = 4096;

/// A page that shows the log of `worker`, whose every line has the next number.
struct Page {
    client: Client,
    url: String,
    cookie: String,
    /// The last number that it has shown.
    last_shown: Arc<AtomicU64>,
    /// The delay before the page is opened, because people do not all open their pages at once.
    open_delay: Duration,
}

/// How long a browser waits before it reconnects, unless the server sets another delay.
const DEFAULT_RETRY: Duration = Duration::from_secs(3);

impl Page {
    /// Shows line after line as a browser does: when the connection ends, it asks for what comes after the last event.
    async fn show(self) -> Result<()> {
        let mut last_event = String::new();
        let mut retry = DEFAULT_RETRY;
        lasts(self.open_delay).await;
        loop {
            let answer = self
                .client
                .get(&self.url)
                .header("cookie", &self.cookie)
                .header("last-event-id", &last_event)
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
                        if let Some(millis) = line.strip_prefix("retry: ") {
                            retry = Duration::from_millis(millis.parse()?);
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
        let digits = number.split(|character: char| !character.is_ascii_digit()).next();
        let number: u64 = digits.context("a round has a number")?.parse()?;
        let before = self.last_shown.swap(number, Ordering::Relaxed);
        ensure!(before == 0 || number == before + 1, "after line {before} came line {number}");
        Ok(())
    }
}

/// Waits until each page has shown this line; fails if a page has ended.
async fn wait_all_shown(pages: &[Arc<AtomicU64>], shows: &mut JoinSet<Result<()>>, line: u64) -> Result<()> {
    eventually("every open page goes on", || async {
        let caught_up = |last_shown: &Arc<AtomicU64>| last_shown.load(Ordering::Relaxed) >= line;
        pages.iter().all(caught_up).then_some(())
    })
    .await?;
    match shows.try_join_next() {
        None => Ok(()),
        Some(ended) => bail!("a page has ended: {ended:?}"),
    }
}

/// Lets this process have up to `FILES` files open.
fn raise_file_limit() -> Result<()> {
    let limit = getrlimit(Resource::Nofile);
    let max = limit.maximum.unwrap_or(FILES);
    let current = Some(limit.current.unwrap_or(FILES).max(FILES).min(max));
    setrlimit(Resource::Nofile, Rlimit { current, ..limit })?;
    Ok(())
}

/// A client of the console through the router of machine 4, with a connection for each page, and its base URL.
async fn https_client(cluster: &NamespaceCluster) -> Result<(Client, String)> {
    cluster.pm(&["cert", "authority", "cluster"]).await?.success()?;
    let root = cluster.pm(&["cert", "root"]).await?.success()?.stdout;
    let hostname = cluster.client()?.cluster().await?.hostname;
    let host = format!("paasmaker.{hostname}");
    let router = cluster.https(4);

    let client = Client::builder()
        .no_proxy()
        .http1_only()
        .resolve(&host, router)
        .tls_certs_only([Certificate::from_pem(root.as_bytes())?])
        .build()?;
    let base = format!("https://{host}:{}", router.port());

    eventually("the console answers by https", || async {
        client.get(format!("{base}/sign-in")).send().await.ok()?.error_for_status().ok()
    })
    .await?;
    Ok((client, base))
}

#[tokio::test]
async fn open_pages_miss_no_line_when_pacemakers_die() -> Result<()> {
    miss_no_line(50).await
}

async fn miss_no_line(count: u64) -> Result<()> {
    let roles = ["pacemaker", "pacemaker", "pacemaker", "heart,router"];
    let mut cluster = NamespaceCluster::start(&roles).await?;
    raise_file_limit()?;

    let worker = concat!(env!("CARGO_MANIFEST_DIR"), "/../manifests/worker");
    cluster.pm(&["env", "set", "worker", "INTERVAL_SECONDS=1"]).await?.success()?;
    cluster.pm(&["deploy", worker]).await?.success()?;

    let id = cluster.application("worker").await?.id;
    let create = ["token", "create", "screen", "--role", "viewer", "--whole-cluster", "--format", "json"];
    let created = cluster.pm(&create).await?.success()?.stdout;
    let created: serde_json::Value = serde_json::from_str(&created)?;
    let token = created["token"].as_str().context("a token is made")?;

    let (client, base) = https_client(&cluster).await?;
    let mut shows = JoinSet::new();
    let mut pages = Vec::new();
    for page in 0..count {
        let last_shown = Arc::new(AtomicU64::new(0));
        pages.push(Arc::clone(&last_shown));
        let page = Page {
            client: client.clone(),
            url: format!("{base}/apps/{id}/output"),
            cookie: format!("__Host-pm_session={token}"),
            last_shown,
            open_delay: Duration::from_millis(page * 10),
        };
        shows.spawn(page.show());
    }
    wait_all_shown(&pages, &mut shows, 1).await?;

    for _ in 0..2 {
        let leader = cluster.leader().await?;
        cluster.kill_agent(leader)?;
        let newest = pages.iter().map(|last_shown| last_shown.load(Ordering::Relaxed)).max();
        wait_all_shown(&pages, &mut shows, newest.unwrap_or_default() + 3).await?;
        // The cluster still accepts changes.
        cluster.pm(&["env", "set", "another", &format!("LEADER={leader}")]).await?.success()?;
        cluster.start_agent(leader)?;
        cluster.wait_for_voters(3).await?;
    }
    cluster.mark_passed();
    Ok(())
}

mod soak {
    use super::*;

    #[tokio::test]
    async fn a_thousand_open_pages_miss_no_line_when_pacemakers_die() -> Result<()> {
        miss_no_line(1000).await
    }
}
