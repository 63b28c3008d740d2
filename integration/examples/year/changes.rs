//! A simulated user who makes changes all the time, and retries each change that is refused.

use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::Result;
use integration::{PmOutput, lasts};
use tokio::task::JoinHandle;
use tokio::time::Instant;

/// Time between two changes, and between two attempts of one.
const INTERVAL: Duration = Duration::from_millis(200);

/// Creates and deletes workspaces with `pm` until it is dropped.
#[derive(Debug)]
pub(crate) struct Changes {
    waits: Arc<Mutex<Waits>>,
    task: JoinHandle<()>,
}

#[derive(Debug, Default)]
struct Waits {
    longest: Duration,
    /// When the change that is under way was tried first.
    started: Option<Instant>,
}

impl Changes {
    /// Starts running `pm` with the logins in this directory.
    pub(crate) fn start(logins: PathBuf) -> Self {
        let waits = Arc::new(Mutex::default());
        let task = tokio::spawn(run(logins, Arc::clone(&waits)));
        Self { waits, task }
    }

    /// The duration of the slowest change since the last call, from its first attempt until it was accepted. A change
    /// in progress counts too.
    pub(crate) fn take_longest(&self) -> Duration {
        let mut waits = locked(&self.waits);
        let current = waits.started.map(|started| started.elapsed()).unwrap_or_default();
        std::mem::take(&mut waits.longest).max(current)
    }
}

impl Waits {
    fn end(&mut self) {
        if let Some(started) = self.started.take() {
            self.longest = self.longest.max(started.elapsed());
        }
    }
}

impl Drop for Changes {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn run(logins: PathBuf, waits: Arc<Mutex<Waits>>) {
    for number in 1..u64::MAX {
        let name = format!("change-{number}");
        for verb in ["create", "delete"] {
            locked(&waits).started = Some(Instant::now());
            while !is_accepted(PmOutput::of(&logins, &["workspace", verb, &name]).await) {
                lasts(INTERVAL).await;
            }
            locked(&waits).end();
            lasts(INTERVAL).await;
        }
    }
}

/// True if the change was accepted, either now or in an earlier attempt whose answer was lost.
fn is_accepted(output: Result<PmOutput>) -> bool {
    output.is_ok_and(|output| {
        let is_done =
            ["belongs to the workspace", "there is no workspace"].iter().any(|word| output.stderr.contains(word));
        output.code == Some(0) || is_done
    })
}

fn locked(waits: &Mutex<Waits>) -> MutexGuard<'_, Waits> {
    waits.lock().unwrap_or_else(PoisonError::into_inner)
}
