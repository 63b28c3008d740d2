//! Limits a panic to the piece of work in which it happens, such as a request, and remembers it for the status.
//!
//! The agent's panic hook asks [`record`] whether the process may continue. Any other panic ends the process, which
//! must not run on with a dead part.

use std::cell::Cell;
use std::panic::{AssertUnwindSafe, PanicHookInfo, catch_unwind};
use std::sync::{Mutex, PoisonError};
use std::task::Poll;
use std::time::{Duration, Instant};
use std::{future, io};

/// The time for which a bug is reported: long enough for someone to see it after a night.
const REPORTED_FOR: Duration = Duration::from_secs(24 * 3_600);

thread_local! {
    static IS_CONTAINED: Cell<bool> = const { Cell::new(false) };
}

/// A panic that did not end the process. Its message may have secrets, so it is not kept.
#[derive(Clone)]
struct ContainedPanic {
    at: Instant,
    source_line: String,
}

static LAST_PANIC: Mutex<Option<ContainedPanic>> = Mutex::new(None);

/// Runs a function whose panic does not end the process.
///
/// # Errors
/// If it panics.
pub fn contain_blocking<T>(work: impl FnOnce() -> T) -> io::Result<T> {
    let was_contained = IS_CONTAINED.replace(true);
    let outcome = catch_unwind(AssertUnwindSafe(work));
    IS_CONTAINED.set(was_contained);
    outcome.map_err(|_| io::Error::other("it hit a bug in Paasmaker: the agent's log says where"))
}

/// Runs a future whose panic does not end the process. The tasks that it spawns are not covered.
///
/// # Errors
/// If it panics.
pub fn contain<F: Future>(work: F) -> impl Future<Output = io::Result<F::Output>> {
    // An `async fn` would keep the future twice, and routers have such a future for each connection.
    let mut work = Box::pin(work);
    future::poll_fn(move |context| match contain_blocking(|| work.as_mut().poll(context)) {
        Ok(progress) => progress.map(Ok),
        Err(error) => Poll::Ready(Err(error)),
    })
}

/// Remembers a contained panic. Returns false if the panic is not contained.
pub fn record(panic: &PanicHookInfo<'_>) -> bool {
    if !IS_CONTAINED.get() {
        return false;
    }

    let source_line = panic.location().map(ToString::to_string).unwrap_or_default();
    *LAST_PANIC.lock().unwrap_or_else(PoisonError::into_inner) =
        Some(ContainedPanic { at: Instant::now(), source_line });
    true
}

/// The source line of the last contained panic, if that was recent.
pub fn recent() -> Option<String> {
    let ContainedPanic { at, source_line } = LAST_PANIC.lock().unwrap_or_else(PoisonError::into_inner).clone()?;
    (at.elapsed() < REPORTED_FOR).then_some(source_line)
}
