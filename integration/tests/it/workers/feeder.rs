//! Adds numbered tasks to a queue, with the queue's own library.

use std::cell::Cell;
use std::fs::File;
use std::io::{self, PipeWriter, Write as _};
use std::time::Duration;

use anyhow::{Context as _, Result};
use common::id::InstanceId;
use integration::{eventually, lasts};
use tokio::process::{Child, Command};

use super::ledger::Ledger;
use super::queue::Queue;
use super::shop::Shop;

/// The time between two short tasks. Several of them arrive during the quickest operation.
const FEED_INTERVAL: Duration = Duration::from_millis(200);

/// A queue's running feed command.
pub(super) struct Feeder {
    input: PipeWriter,
    next_number: Cell<u32>,
    _process: Child,
}

/// A task that has started a program of its own. It finishes when this value is dropped.
pub(super) struct LongTask {
    pub(super) number: u32,
    pub(super) worker: InstanceId,
    _lock: File,
}

impl Feeder {
    pub(super) fn start(queue: &Queue, shop: &Shop) -> Result<Self> {
        let (reader, input) = io::pipe()?;
        let mut words = queue.feed_command.split(' ');
        let process = Command::new(words.next().context("the command has a program")?)
            .args(words)
            .current_dir(shop.application.path())
            .envs(&shop.variables)
            .stdin(reader)
            .kill_on_drop(true)
            .spawn()
            .with_context(|| format!("starting `{}`", queue.feed_command))?;
        Ok(Self { input, next_number: Cell::new(0), _process: process })
    }

    pub(super) fn next_number(&self) -> u32 {
        self.next_number.get()
    }

    /// Adds a short task, and returns its number.
    pub(super) fn add_task(&self) -> Result<u32> {
        let number = self.next_number();
        self.next_number.set(number + 1);
        writeln!(&self.input, "{number}").context("the feed command has ended")?;
        Ok(number)
    }

    /// Adds a long task, and waits until a worker has started it.
    pub(super) async fn add_long_task(&self, ledger: &Ledger) -> Result<LongTask> {
        let lock = ledger.lock(&self.next_number().to_string())?;
        let number = self.add_task()?;

        let worker = eventually("the long task has started", || async { ledger.starts_of(number).ok()?.pop() }).await?;
        Ok(LongTask { number, worker, _lock: lock })
    }

    /// Adds short tasks at a steady rate until `action` has ended.
    pub(super) async fn feed_during(&self, action: impl Future<Output = Result<()>>) -> Result<()> {
        tokio::select! {
            result = action => result,
            result = self.feed_forever() => result,
        }
    }

    async fn feed_forever(&self) -> Result<()> {
        loop {
            self.add_task()?;
            lasts(FEED_INTERVAL).await;
        }
    }
}
