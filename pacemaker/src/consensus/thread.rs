//! A separate runtime for what must not wait for the node's other tasks, which all share one.
//!
//! The `raft` thread runs Raft and the links between pacemakers. So no heartbeat waits for anything else that keeps
//! the node busy (long answers, packages, handshakes, reading or copying a large state). And an entry gets from the
//! socket into the log, and its answer back, without waking another thread, which would take longer than the work
//! itself: a single write is a tenth faster than on the shared runtime.
//!
//! Nothing on `raft` may take long. Such work goes to `spawn_blocking`, or stays on the API's runtime.

use std::sync::mpsc;
use std::{io, thread};

use tokio::runtime::{Builder, Handle};
use tokio_util::sync::{CancellationToken, DropGuard};

/// Starts a thread with this name, and returns a handle that spawns tasks there. Dropping the guard ends the thread
/// and drops its tasks.
pub(crate) fn start(name: &str) -> io::Result<(Handle, DropGuard)> {
    let stop = CancellationToken::new();
    let stopped = stop.clone();
    let (sender, started) = mpsc::sync_channel(1);
    thread::Builder::new()
        .name(name.to_owned())
        .spawn(move || {
            // Created here, because a caller that is itself a task could not drop it.
            let runtime = match Builder::new_current_thread().enable_all().build() {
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

/// Runs the blocking part of a request or a duty on another thread. If it panics, only this task fails.
pub(crate) fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> tokio::task::JoinHandle<T> {
    tokio::task::spawn_blocking(|| {
        // This bypasses the panic hook.
        host::bugs::contain_blocking(work)
            .unwrap_or_else(|error| std::panic::resume_unwind(Box::new(error.to_string())))
    })
}
