//! Blocking work and regular checks in asynchronous code.

use std::any::Any;
use std::io;
use std::pin::Pin;
use std::sync::LazyLock;
use std::time::Duration;

use tokio::runtime::{Builder, Runtime};
use tokio::task::{JoinError, JoinHandle};
use tokio::time::{Instant, Interval, MissedTickBehavior};

/// A future without its type. tokio compiles some hundred functions for each type of task, so tasks share this type.
pub type BoxedTask<T = ()> = Pin<Box<dyn Future<Output = T> + Send>>;

/// Turns a future into a [`BoxedTask`].
pub fn boxed<T>(task: impl Future<Output = T> + Send + 'static) -> BoxedTask<T> {
    Box::pin(task)
}

/// [`tokio::spawn`] with a [`BoxedTask`].
pub fn spawn<T: Send + 'static>(task: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    tokio::spawn(boxed(task))
}

/// [`tokio::task::spawn_blocking`], compiled once for all types of work. The work starts immediately.
pub fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> impl Future<Output = Result<T, JoinError>> + Unpin {
    let work: Box<dyn FnOnce() -> Box<dyn Any + Send> + Send> = Box::new(|| Box::new(work()));
    let mut task = tokio::task::spawn_blocking(work);
    std::future::poll_fn(move |context| {
        Pin::new(&mut task).poll(context).map_ok(|value| *value.downcast().expect("the work returns a T"))
    })
}

/// Runs work on a thread that may block.
///
/// # Errors
/// If the work fails, or the runtime shuts down first.
pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> io::Result<T> + Send + 'static) -> io::Result<T> {
    spawn_blocking(work).await.map_err(io::Error::other)?
}

/// Waits between the attempts of a loop that has no event to wait for.
pub fn delay(duration: Duration) -> tokio::time::Sleep {
    tokio::time::sleep_until(Instant::now() + duration)
}

/// An interval that does not catch up after a stall. Its first tick is immediate.
pub fn ticker(period: Duration) -> Interval {
    let mut interval = tokio::time::interval(period);
    interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
    interval
}

/// A [`ticker`] for checks that run all the time. All aligned tickers tick at multiples of their period since the same
/// instant, because waking an idle process costs more than most checks do.
///
/// The second tick, and the tick after a stall, can come sooner than `period`, so this cannot limit a rate.
pub fn aligned_ticker(period: Duration) -> Interval {
    let mut interval = tokio::time::interval_at(next_aligned_tick(period) - period, period);
    interval.set_missed_tick_behavior(MissedTickBehavior::Skip);
    interval
}

/// The next tick of every [`aligned_ticker`] with this period.
pub fn next_aligned_tick(period: Duration) -> Instant {
    static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);
    let origin = *ORIGIN;
    let now = Instant::now();
    let since_last = now.duration_since(origin).as_nanos() % period.as_nanos();
    now + period - Duration::from_nanos(u64::try_from(since_last).unwrap_or(0))
}

/// Builds a runtime with IO and timers that runs its tasks on the calling thread.
///
/// # Errors
/// When the system lacks the resources for it.
pub fn single_threaded_runtime() -> io::Result<Runtime> {
    Builder::new_current_thread().enable_all().build()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn aligned_tickers_tick_immediately_and_then_together() {
        let period = Duration::from_millis(10);
        let mut early = aligned_ticker(period);
        let created = Instant::now();

        let first = early.tick().await;
        let mut late = aligned_ticker(period * 2);
        late.tick().await;
        let distance = late.tick().await - first;

        assert!(first <= created);
        assert_eq!(distance.as_nanos() % period.as_nanos(), 0);
    }
}
