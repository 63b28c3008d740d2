//! Records what clients wrote and what was acknowledged, and checks that all of it can be read back.
//!
//! Each write creates a workspace with a unique name. A writer sends it to one pacemaker after the other, always with
//! the same `Idempotency-Key`, until one acknowledges it. At the end, each acknowledged write must exist exactly once,
//! and nothing may exist that was never written. A pacemaker may be busy, but must never refuse a write.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use common::api::CreateWorkspace;
use common::id::WorkspaceStub;
use pacemaker_client::Client;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::waiting::eventually;

/// How long a pacemaker may take to answer before the next one is tried.
const ANSWER_LIMIT: Duration = Duration::from_secs(3);
/// The time between two attempts of a write.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);
/// A cluster keeps 1,000 workspaces, and the test needs some of them.
const MAX_WRITES: usize = 900;
/// Past this number, writers continue only while a test waits for them. A slow test would otherwise run out of writes.
const UNREQUESTED_WRITES_MAX: usize = 700;

/// The parameters of a history.
#[derive(Clone, Debug)]
pub struct HistoryOptions {
    /// The prefix of the names to write, unique among the histories of a cluster.
    pub name: String,
    /// The number of concurrent writers.
    pub writers: usize,
    /// How long each writer waits between two writes.
    pub delay: Duration,
    /// The maximum number of writes; a cluster keeps 1,000 workspaces.
    pub max_writes: usize,
}

impl HistoryOptions {
    /// A few concurrent writes, for half a minute, and then whenever a test waits for more.
    pub fn steady(name: &str) -> Self {
        Self { name: name.to_owned(), writers: 8, delay: Duration::from_millis(400), max_writes: MAX_WRITES }
    }

    /// This many writes, fifty at a time, as fast as they are acknowledged.
    pub fn burst(name: &str, max_writes: usize) -> Self {
        Self { name: name.to_owned(), writers: 50, delay: Duration::ZERO, max_writes }
    }

    fn stub(&self, number: usize) -> String {
        format!("{}-{number}", self.name)
    }
}

/// Writers that run until they are stopped.
#[derive(Debug)]
pub struct History {
    shared: Arc<Shared>,
    writers: JoinSet<()>,
    stop: CancellationToken,
}

#[derive(Debug)]
struct Shared {
    record: Mutex<Record>,
    options: HistoryOptions,
    stop: CancellationToken,
}

/// The results of the writes.
#[derive(Clone, Debug)]
pub struct Record {
    options: HistoryOptions,
    /// The number of writes that were started.
    attempted: usize,
    /// The number of writes that may be started so far.
    allowed: usize,
    /// The start and end of each acknowledged write, and its number.
    acknowledged: Vec<AcknowledgedWrite>,
    /// Answers that no pacemaker may give.
    contradictions: Vec<String>,
}

#[derive(Clone, Copy, Debug)]
struct AcknowledgedWrite {
    number: usize,
    started: Instant,
    ended: Instant,
}

impl History {
    /// Starts the writers. Their first pacemakers are taken from `clients` in turn.
    pub fn start(clients: &[Client], options: &HistoryOptions) -> Self {
        let stop = CancellationToken::new();
        let record = Record {
            options: options.clone(),
            attempted: 0,
            allowed: UNREQUESTED_WRITES_MAX,
            acknowledged: Vec::new(),
            contradictions: Vec::new(),
        };
        let shared = Arc::new(Shared { record: Mutex::new(record), options: options.clone(), stop: stop.clone() });

        let mut tasks = JoinSet::new();
        for writer in 0..options.writers {
            let mut clients = clients.to_vec();
            let count = clients.len().max(1);
            clients.rotate_left(writer % count);
            tasks.spawn(write_loop(clients, shared.clone()));
        }

        Self { shared, writers: tasks, stop }
    }

    /// The number of acknowledged writes.
    pub fn acknowledged(&self) -> usize {
        self.shared.record().acknowledged.len()
    }

    /// Waits until `more` writes that start from now on have been acknowledged.
    ///
    /// # Errors
    /// If the wait times out, a write is refused, or the writers have used up their writes.
    pub async fn wait_for(&self, more: usize) -> Result<()> {
        let from = Instant::now();
        self.shared.allow_more_writes(more);

        eventually("writes are acknowledged", || async {
            let record = self.shared.record();
            if record.acknowledged.iter().filter(|write| write.started >= from).count() >= more {
                return Some(Ok(()));
            }
            if let Some(contradiction) = record.contradictions.first() {
                return Some(Err(anyhow!("a write was refused: {contradiction}")));
            }

            let is_done =
                record.attempted >= record.options.max_writes && record.acknowledged.len() == record.attempted;
            is_done.then(|| Err(anyhow!("all {} writes are done", record.attempted)))
        })
        .await?
    }

    /// Waits until the maximum number of writes has been acknowledged.
    ///
    /// # Errors
    /// If that takes too long.
    pub async fn wait_done(&self) -> Result<()> {
        let max_writes = self.shared.options.max_writes;
        self.shared.allow_more_writes(max_writes);
        eventually("all writes are acknowledged", || async { (self.acknowledged() >= max_writes).then_some(()) })
            .await
            .with_context(|| format!("{} of {max_writes} are", self.acknowledged()))
    }

    /// Stops the writers, and drops writes in progress.
    pub async fn stop(mut self) -> Record {
        self.stop.cancel();
        while self.writers.join_next().await.is_some() {}
        self.shared.record().clone()
    }
}

impl Shared {
    fn record(&self) -> std::sync::MutexGuard<'_, Record> {
        self.record.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Lets the writers start this many more writes, up to the maximum.
    fn allow_more_writes(&self, more: usize) {
        let mut record = self.record();
        record.allowed = record.allowed.max(record.attempted + more);
    }

    fn has_writes_left(&self) -> bool {
        self.record().attempted < self.options.max_writes
    }

    /// The number of the next write, if it may start now.
    fn next_number(&self) -> Option<usize> {
        let mut record = self.record();
        let number = record.attempted;
        if number >= record.allowed.min(self.options.max_writes) {
            return None;
        }

        record.attempted += 1;
        Some(number)
    }
}

async fn write_loop(clients: Vec<Client>, shared: Arc<Shared>) {
    let writing = async {
        let mut interval = tokio::time::interval(shared.options.delay.max(Duration::from_millis(1)));
        while shared.has_writes_left() {
            let Some(number) = shared.next_number() else {
                interval.tick().await;
                continue;
            };

            let started = Instant::now();
            if let Err(contradiction) = write(&clients, shared.options.stub(number)).await {
                shared.record().contradictions.push(format!("{contradiction:#}"));
                continue;
            }
            shared.record().acknowledged.push(AcknowledgedWrite { number, started, ended: Instant::now() });
            interval.tick().await;
        }
    };

    shared.stop.run_until_cancelled(writing).await;
}

/// Repeats a write until it is acknowledged.
async fn write(clients: &[Client], name: String) -> Result<()> {
    let body = CreateWorkspace {
        stub: WorkspaceStub::parse(&name).context("naming a workspace")?,
        name: name.clone(),
        tags: [].into(),
    };

    let mut interval = tokio::time::interval(RETRY_INTERVAL);
    for client in clients.iter().cycle() {
        let answer = client.create_workspace(&body, &name);
        match tokio::time::timeout(ANSWER_LIMIT, answer).await {
            Ok(Ok(_)) => return Ok(()),
            Ok(Err(error)) if error.is_unreachable() => {}
            Ok(Err(error)) => return Err(error).with_context(|| format!("writing {name}")),
            Err(_) => {}
        }
        interval.tick().await;
    }

    bail!("there is no pacemaker to write {name} to")
}

impl Record {
    /// The number of acknowledged writes.
    pub fn count(&self) -> usize {
        self.acknowledged.len()
    }

    /// The time from `from` to the first acknowledgment of a write that started after it.
    pub fn first_after(&self, from: Instant) -> Option<Duration> {
        self.acknowledged
            .iter()
            .filter(|write| write.started >= from)
            .map(|write| write.ended.duration_since(from))
            .min()
    }

    /// The duration of the slowest write that started between the two times.
    pub fn slowest(&self, from: Instant, to: Instant) -> Option<Duration> {
        self.acknowledged
            .iter()
            .filter(|write| (from..to).contains(&write.started))
            .map(|write| write.ended.duration_since(write.started))
            .max()
    }

    /// The median duration of the writes that started between the two times.
    pub fn median(&self, from: Instant, to: Instant) -> Option<Duration> {
        self.quantile(from, to, 50)
    }

    /// The given percentile of the duration of the writes that started between the two times.
    pub fn quantile(&self, from: Instant, to: Instant, percentile: usize) -> Option<Duration> {
        let mut latencies: Vec<Duration> = self
            .acknowledged
            .iter()
            .filter(|write| (from..to).contains(&write.started))
            .map(|write| write.ended.duration_since(write.started))
            .collect();
        latencies.sort_unstable();
        latencies.get(latencies.len() * percentile / 100).copied()
    }

    /// Reads all writes back through each of these pacemakers.
    ///
    /// # Errors
    /// If an acknowledged write is missing or exists twice, if a workspace exists that was never written, or if a
    /// pacemaker refused a write.
    pub async fn check(&self, pacemakers: &[Client]) -> Result<()> {
        ensure!(self.contradictions.is_empty(), "writes were refused: {:#?}", self.contradictions);

        for pacemaker in pacemakers {
            let workspaces =
                eventually("the workspaces are read", || async { pacemaker.workspaces().await.ok() }).await?;
            let stubs: Vec<String> = workspaces
                .iter()
                .map(|workspace| workspace.stub.to_string())
                .filter(|stub| stub.starts_with(&format!("{}-", self.options.name)))
                .collect();
            let unique: BTreeSet<&str> = stubs.iter().map(String::as_str).collect();
            ensure!(unique.len() == stubs.len(), "a write is there twice: {stubs:?}");

            let lost: Vec<String> = self
                .acknowledged
                .iter()
                .map(|write| self.options.stub(write.number))
                .filter(|name| !unique.contains(name.as_str()))
                .collect();
            ensure!(lost.is_empty(), "{} of {} acknowledged writes are lost: {lost:?}", lost.len(), self.count());

            let written: BTreeSet<String> = (0..self.attempted).map(|number| self.options.stub(number)).collect();
            let invented: Vec<&&str> = unique.iter().filter(|name| !written.contains(**name)).collect();
            ensure!(invented.is_empty(), "nobody wrote {invented:?}");
        }

        Ok(())
    }
}
