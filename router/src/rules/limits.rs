//! The counters for the limits of one instance type. All workers and all routes to the type share them.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use common::rules::RequestLimits;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::password::{ADDRESS_GUESS_RATE, GUESS_RATE};
use super::rate::{RateKey, RateLimit};
use crate::http::refusal::Refusal;

/// The requests to one instance type.
#[derive(Debug)]
pub(crate) struct Limiter {
    requests: Option<Mutex<RateLimit>>,
    guesses: Mutex<RateLimit>,
    address_guesses: Mutex<RateLimit>,
    running: Option<Arc<Semaphore>>,
    waiting: Semaphore,
}

impl Limiter {
    pub(crate) fn new(limits: RequestLimits) -> Self {
        Self {
            requests: limits.rate.map(|rate| Mutex::new(RateLimit::new(rate))),
            guesses: Mutex::new(RateLimit::new(GUESS_RATE)),
            address_guesses: Mutex::new(RateLimit::new(ADDRESS_GUESS_RATE)),
            running: limits.concurrent.map(|count| Arc::new(Semaphore::new(count as usize))),
            waiting: Semaphore::new(limits.queue as usize),
        }
    }

    /// Counts a request against the rate of its address.
    pub(crate) fn count(&self, address: IpAddr, now: Instant) -> Result<(), Refusal> {
        let is_allowed = self.requests.as_ref().is_none_or(|rate| rate.lock().take(RateKey::of(address), now));
        if is_allowed { Ok(()) } else { Err(Refusal::RateLimited) }
    }

    /// Counts a wrong password.
    pub(crate) fn count_guess(&self, address: IpAddr, name: &str, now: Instant) {
        let key = RateKey::of(address);
        self.guesses.lock().take(key.with_name(name), now);
        self.address_guesses.lock().take(key, now);
    }

    /// The time until an address may try another password for a name.
    pub(crate) fn guess_wait(&self, address: IpAddr, name: &str, now: Instant) -> Duration {
        let key = RateKey::of(address);
        let wait = self.guesses.lock().wait(key.with_name(name), now);
        wait.max(self.address_guesses.lock().wait(key, now))
    }

    /// The time until an address is within all rates again.
    pub(crate) fn wait(&self, address: IpAddr, name: &str, now: Instant) -> Duration {
        let wait = self.requests.as_ref().map(|rate| rate.lock().wait(RateKey::of(address), now));
        self.guess_wait(address, name, now).max(wait.unwrap_or_default())
    }

    /// Waits for a turn, first come, first served. The request counts as in progress until the permit is dropped.
    pub(crate) async fn acquire_slot(&self, timeout: Duration) -> Result<Option<OwnedSemaphorePermit>, Refusal> {
        let Some(running) = &self.running else {
            return Ok(None);
        };
        if let Ok(permit) = Arc::clone(running).try_acquire_owned() {
            return Ok(Some(permit));
        }

        let _in_queue = self.waiting.try_acquire().map_err(|_| Refusal::QueueFull)?;
        let permit = tokio::time::timeout(timeout, Arc::clone(running).acquire_owned());
        permit.await.map(Result::ok).map_err(|_| Refusal::QueueFull)
    }
}
