//! Simulates a load balancer in front of the routers: sends requests at a constant rate, and records the results.
//!
//! It checks `/healthz` of every router each second, and sends no requests to those that do not answer with 200. If a
//! router refuses the connection, drops it or takes too long, the request goes to the next one, as nginx does with a
//! GET by default. Any answer is passed on.
//!
//! So a request has failed if the answer is not the application's 200, or if no router answered.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior};

use crate::http::{Connection, HttpResponse};

/// The time between two requests: a hundred per second.
const REQUEST_INTERVAL: Duration = Duration::from_millis(10);
/// The interval and the timeout of health checks.
const HEALTH_INTERVAL: Duration = Duration::from_secs(1);
/// How long a router may take to accept a connection.
const CONNECTION_LIMIT: Duration = Duration::from_secs(1);
/// How long a router may take to answer, which includes waiting for the application's machine.
const ANSWER_LIMIT: Duration = Duration::from_secs(5);
/// How many routers a request is sent to at most.
const MAX_ATTEMPTS: usize = 3;
/// How many failures are recorded in full.
const MAX_FAILURES: usize = 5;

/// Sends requests until it is dropped.
#[derive(Debug)]
pub struct Balancer {
    shared: Arc<Shared>,
    /// The tasks for health checks and requests.
    _tasks: JoinSet<()>,
}

/// The results of finished requests.
#[derive(Clone, Debug, Default)]
pub struct Requests {
    /// The number of requests.
    pub sent: u64,
    /// The number of failed requests.
    pub failed: u64,
    /// The duration of the slowest request, including all attempts.
    pub slowest: Duration,
    /// The first failures in full.
    pub failures: Vec<String>,
}

#[derive(Debug)]
struct Shared {
    host: String,
    routers: Mutex<Routers>,
    requests: Mutex<Requests>,
}

#[derive(Debug, Default)]
struct Routers {
    all: Vec<Router>,
    /// Counts requests, so that each request starts with the next router.
    next_index: usize,
}

#[derive(Clone, Copy, Debug)]
struct Router {
    address: SocketAddr,
    is_healthy: bool,
}

impl Balancer {
    /// Sends GET `/` for `host` to these routers.
    pub fn start(routers: &[SocketAddr], host: &str) -> Self {
        Self::start_with_interval(routers, host, REQUEST_INTERVAL)
    }

    /// Starts a balancer that leaves this time between two requests.
    pub fn start_with_interval(routers: &[SocketAddr], host: &str, interval: Duration) -> Self {
        let shared = Arc::new(Shared { host: host.to_owned(), routers: Mutex::default(), requests: Mutex::default() });
        let mut tasks = JoinSet::new();
        tasks.spawn(check_health(shared.clone()));
        tasks.spawn(send_requests(shared.clone(), interval));

        let balancer = Self { shared, _tasks: tasks };
        balancer.use_routers(routers);
        balancer
    }

    /// Replaces the routers, like a change of the balancer's configuration.
    pub fn use_routers(&self, routers: &[SocketAddr]) {
        let mut current = locked(&self.shared.routers);
        let previous = std::mem::take(&mut current.all);
        let was_unhealthy =
            |address: SocketAddr| previous.iter().any(|router| router.address == address && !router.is_healthy);
        let to_router = |address: &SocketAddr| Router { address: *address, is_healthy: !was_unhealthy(*address) };
        current.all = routers.iter().map(to_router).collect();
    }

    /// True if the last check of every router has succeeded.
    pub fn uses_all_routers(&self) -> bool {
        locked(&self.shared.routers).all.iter().all(|router| router.is_healthy)
    }

    /// The results since the last call.
    pub fn take_requests(&self) -> Requests {
        std::mem::take(&mut locked(&self.shared.requests))
    }
}

impl Routers {
    /// The routers for the next request, in order.
    fn next(&mut self) -> Vec<SocketAddr> {
        self.next_index = self.next_index.wrapping_add(1);
        let mut candidates: Vec<_> = self.all.iter().filter(|router| router.is_healthy).collect();
        if candidates.is_empty() {
            candidates = self.all.iter().collect();
        }

        if !candidates.is_empty() {
            let first = self.next_index % candidates.len();
            candidates.rotate_left(first);
        }

        candidates.into_iter().map(|router| router.address).take(MAX_ATTEMPTS).collect()
    }

    fn set(&mut self, address: SocketAddr, is_healthy: bool) {
        for router in &mut self.all {
            if router.address == address {
                router.is_healthy = is_healthy;
            }
        }
    }
}

async fn check_health(shared: Arc<Shared>) {
    let mut interval = tokio::time::interval(HEALTH_INTERVAL);
    loop {
        interval.tick().await;
        let routers = locked(&shared.routers).all.clone();

        let mut checks = JoinSet::new();
        for Router { address, .. } in routers {
            checks.spawn(async move {
                let host = address.to_string();
                let request = send_get(address, &host, "/healthz");
                let answer = tokio::time::timeout(HEALTH_INTERVAL, request).await;
                let is_healthy = matches!(answer, Ok(Ok(answer)) if answer.status == 200);
                (address, is_healthy)
            });
        }

        for (address, is_healthy) in checks.join_all().await {
            locked(&shared.routers).set(address, is_healthy);
        }
    }
}

async fn send_requests(shared: Arc<Shared>, period: Duration) {
    let mut interval = tokio::time::interval(period);
    interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut in_flight = JoinSet::new();

    loop {
        interval.tick().await;
        in_flight.spawn(send(shared.clone()));
        while in_flight.try_join_next().is_some() {}
    }
}

/// Sends a request, and records its result.
async fn send(shared: Arc<Shared>) {
    let started = Instant::now();
    let failure = match try_routers(&shared).await {
        Ok(answer) if answer.status == 200 => None,
        Ok(answer) => Some(format!("{} {}", answer.status, answer.text())),
        Err(error) => Some(format!("{error:#}")),
    };

    let mut requests = locked(&shared.requests);
    requests.sent += 1;
    requests.slowest = requests.slowest.max(started.elapsed());
    if let Some(failure) = failure {
        requests.failed += 1;
        if requests.failures.len() < MAX_FAILURES {
            requests.failures.push(failure);
        }
    }
}

async fn try_routers(shared: &Shared) -> Result<HttpResponse> {
    let routers = locked(&shared.routers).next();
    let mut failures = Vec::new();
    for router in routers {
        match send_get(router, &shared.host, "/").await {
            Ok(answer) => return Ok(answer),
            Err(error) => failures.push(format!("{error:#}")),
        }

        // Assume that the router is down until the next check.
        locked(&shared.routers).set(router, false);
    }

    bail!("no router answers: {}", failures.join("; "))
}

async fn send_get(router: SocketAddr, host: &str, path: &str) -> Result<HttpResponse> {
    let mut connection = tokio::time::timeout(CONNECTION_LIMIT, Connection::open(router))
        .await
        .with_context(|| format!("{router} accepts no connection"))??;
    tokio::time::timeout(ANSWER_LIMIT, connection.get(host, path))
        .await
        .with_context(|| format!("{router} does not answer"))?
        .with_context(|| format!("asking {router}"))
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn routers(are_healthy: &[bool]) -> Routers {
        let all = (1..)
            .zip(are_healthy)
            .map(|(port, is_healthy)| Router { address: ([127, 0, 0, 1], port).into(), is_healthy: *is_healthy });
        Routers { all: all.collect(), next_index: 0 }
    }

    fn ports(addresses: &[SocketAddr]) -> Vec<u16> {
        addresses.iter().map(SocketAddr::port).collect()
    }

    #[test]
    fn round_robin_skips_unhealthy_backends() {
        let mut routers = routers(&[true, false, true]);

        assert_eq!(ports(&routers.next()), [3, 1]);
        assert_eq!(ports(&routers.next()), [1, 3]);
    }

    #[test]
    fn all_are_tried_when_none_is_healthy() {
        assert_eq!(ports(&routers(&[false, false]).next()), [2, 1]);
        assert_eq!(ports(&routers(&[]).next()), [0_u16; 0]);
    }
}
