//! A separate runtime for work that must not wait for the node's other tasks, which all share one runtime.
//!
//! The `raft` thread runs Raft and the links between pacemakers. So no heartbeat waits for anything else that keeps
//! the node busy (long answers, packages, handshakes, reading or copying a large state). And an entry gets from the
//! socket into the log, and its answer back, without waking another thread, which would take longer than the work
//! itself: a single write is a tenth faster than on the shared runtime.
//!
//! If the agent is allowed to, it raises the thread's priority. Otherwise, a machine whose processors are all busy
//! would delay heartbeats, and cause elections.
//!
//! Nothing on `raft` may take long. Such work goes to `spawn_blocking`, or stays on the API's runtime.

use std::sync::mpsc;
use std::{io, thread};

use rustix::process::{getpriority_process, setpriority_process};
use tokio::runtime::{Builder, Handle};
use tokio_util::sync::{CancellationToken, DropGuard};

/// Gives the thread nine times the share of an ordinary thread. It mostly sleeps, so other threads hardly notice.
const PRIORITY_GAIN: i32 = 10;

/// Starts a thread with this name, and returns a handle that spawns tasks there. Dropping the guard ends the thread
/// and drops its tasks.
pub fn start(name: &str) -> io::Result<(Handle, DropGuard)> {
    let stop = CancellationToken::new();
    let stopped = stop.clone();
    let ordinary_priority = getpriority_process(None)?;
    let (sender, started) = mpsc::sync_channel(1);

    thread::Builder::new().name(name.to_owned()).spawn(move || {
        set_priority(ordinary_priority - PRIORITY_GAIN);
        let mut builder = Builder::new_current_thread();
        // The threads for blocking work would inherit the priority.
        builder.on_thread_start(move || set_priority(ordinary_priority));
        // The runtime is created here, because a caller that is itself a task could not drop it.
        let runtime = match builder.enable_all().build() {
            Ok(runtime) => runtime,
            Err(error) => return sender.send(Err(error)),
        };

        let sent = sender.send(Ok(runtime.handle().clone()));
        runtime.block_on(stopped.cancelled());
        // Does not wait for a snapshot that is still being written.
        runtime.shutdown_background();
        sent
    })?;

    let handle = started.recv().map_err(io::Error::other)??;
    Ok((handle, stop.drop_guard()))
}

/// Sets the nice value of the calling thread. Only a privileged process can lower it.
fn set_priority(nice: i32) {
    if let Err(error) = setpriority_process(None, nice) {
        tracing::debug!(%error, nice, "could not change the priority of a thread");
    }
}

/// Runs the blocking part of a request or a duty on another thread. If it panics, only this task fails.
pub fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> impl Future<Output = Result<T, tokio::task::JoinError>> + Unpin {
    host::spawn_blocking(|| {
        // This bypasses the panic hook.
        host::bugs::contain_blocking(work)
            .unwrap_or_else(|error| std::panic::resume_unwind(Box::new(error.to_string())))
    })
}

#[cfg(test)]
mod tests {
    use testing::{need, require};

    use super::*;

    #[tokio::test]
    async fn thread_has_priority_but_its_blocking_work_does_not() {
        require(&[need::ROOT]);
        let priority = || getpriority_process(None).unwrap();
        let (thread, _running) = start("urgent").unwrap();

        let priorities = thread.spawn(async move { (priority(), spawn_blocking(priority).await.unwrap()) });

        assert_eq!(priorities.await.unwrap(), (priority() - PRIORITY_GAIN, priority()));
    }
}
