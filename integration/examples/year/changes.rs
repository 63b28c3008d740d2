//! Somebody who changes something all the time, and tries again when it is refused.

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
    /// Types `pm` with the logins in this directory.
    pub(crate) fn start(logins: PathBuf) -> Self {
        let waits = Arc::new(Mutex::default());
        let task = tokio::spawn(run(logins, Arc::clone(&waits)));
        Self { waits, task }
    }

    /// The longest that a change took since this was asked last, from its first attempt until it was
    /// accepted; one that is under way counts.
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
    for number in 1_u64.. {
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

/// True also when an attempt before was accepted whose answer was lost.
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
