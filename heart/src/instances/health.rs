//! The start check: from "the process has been executed" to "it is ready for requests".
//!
//! A type with a port is ready when one of its own processes listens on it at the address that routers and crons use,
//! and its health path, if the manifest has one, answers with a status below 400. A standalone type is ready when it
//! has lived long enough. Later, a process is reported if it stops listening for a while, or if the machine's address
//! changes and it still listens only on the old one. Its health path is checked as long as it runs ([`HealthState`]).
//! Nothing here restarts anything: it only reports.

mod bind_option;
mod check;
mod command;
mod debugger;
mod installer;
mod other_port;
pub(crate) mod page;
mod probe;
mod state;

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use common::application::HealthSpec;
use common::application::image::Readiness;
use common::assignment::AssignedInstance;
use common::instance::{Failure, FailureCode};
use common::time::Span;
use host::Backoff;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::failure::failure;
use crate::machine::directories::WorkDirectory;
use crate::machine::listening::{
    FAST_POLL_INTERVAL, FAST_POLL_PERIOD, Listener, SLOW_POLL_INTERVAL, had_listener, listener, ports_of,
};
use crate::machine::processes::ProcessIdentity;
use crate::process::runs::Runs;
use crate::process::shim::Secrets;
use check::HealthCheck;

pub(crate) use state::{HealthState, Verdict};

/// The delay after the first health probe; it doubles each time, up to the manifest's interval …
const FIRST_PROBE_DELAY: Duration = Duration::from_millis(5);

/// … or up to this, because a deployment waits for it.
const LAST_PROBE_DELAY: Duration = Duration::from_secs(2);

/// How long an application may listen only on other addresses. A short time is enough, because an application that
/// binds several addresses binds them in quick succession.
const WRONG_ADDRESS_GRACE: Duration = Duration::from_secs(2);

/// How often to check whether a running instance listens …
pub(crate) const LISTEN_INTERVAL: Duration = Duration::from_secs(5);
/// … and how many checks in a row may find no listener: servers that reload their code are away for seconds.
const MISSED_CHECKS_MAX: u32 = 6;

/// What a process must do before it counts as running.
#[derive(Clone, Debug)]
pub(crate) enum StartCheck {
    /// It must live this long.
    Lives(Span),
    /// The image's health check must pass within this time.
    Passes(Span, Box<HealthCheck>),
    /// It must exit with code 0 within this time.
    Completes(Span),
    /// The process must listen, and must respond if it has a health path.
    Listens {
        /// The address that routers and crons use.
        at: SocketAddr,
        /// The time limit.
        timeout: Span,
        /// The health check, if there is one.
        health: Option<Box<HealthCheck>>,
        /// The usual option to set this program's address, if known.
        bind_option: Option<&'static str>,
        /// The port that the program must listen on, if it has its own network.
        own_port: Option<u16>,
        /// True if the check fails as soon as the process serves HTTP on another port.
        watches_other_ports: bool,
        /// The hostname with which to look for a debugger, if one must not answer.
        debugger_host: Option<String>,
        /// A file that the process removes when it is ready.
        starting_file: Option<PathBuf>,
        /// The secrets to mask in its pages.
        secrets: Arc<Secrets>,
    },
}

impl StartCheck {
    /// The check for an instance, according to its manifest. `address` is where this node's instances must listen.
    pub(crate) fn of(assigned: &AssignedInstance, port: Option<u16>, address: IpAddr) -> Self {
        match port {
            Some(port) if !assigned.standalone => Self::Listens {
                at: SocketAddr::new(address, port),
                timeout: assigned.start_timeout,
                health: HealthCheck::of(assigned).map(Box::new),
                bind_option: bind_option::of(&assigned.runtime.program),
                own_port: None,
                watches_other_ports: other_port::is_watched(assigned),
                debugger_host: if assigned.refuses_debugger { assigned.hostname.clone() } else { None },
                starting_file: None,
                secrets: Arc::new(crate::process::environment::secrets_of(assigned)),
            },
            Some(_) | None => Self::Lives(assigned.standalone_wait),
        }
    }

    /// Adds what follows from the image and the own network of an instance.
    pub(crate) fn add_container(&mut self, assigned: &AssignedInstance, directory: &WorkDirectory, runs: &Runs) {
        match assigned.runtime.image().map(|image| image.container.ready) {
            Some(Readiness::Completed) => *self = Self::Completes(assigned.start_timeout),
            Some(Readiness::Healthy) => {
                if let Some(check) = HealthCheck::for_image(assigned, directory, runs) {
                    *self = Self::Passes(assigned.start_timeout, Box::new(check));
                }
            }
            Some(Readiness::Started) | None => {}
        }

        if let Self::Listens { health, own_port, starting_file, .. } = self {
            *starting_file = crate::runtimes::server::direct::starting_file(assigned, directory);
            *own_port = crate::packages::image::own_port(assigned.network.as_ref(), directory);
            *health = health.take().or_else(|| HealthCheck::for_image(assigned, directory, runs).map(Box::new));
        }
    }

    /// Waits until the check has passed.
    ///
    /// The caller watches the process, and drops this future when the process ends.
    pub(crate) async fn wait(&self, shim: &ProcessIdentity) -> Result<(), Failure> {
        match self {
            Self::Lives(span) => {
                host::delay(span.duration()).await;
                Ok(())
            }
            // A command needs no address.
            Self::Passes(timeout, check) => wait_for_health(check, ([0; 4], 0).into(), Limit::of(*timeout)).await,
            Self::Completes(timeout) => {
                host::delay(timeout.duration()).await;
                let text = format!("the process did not complete within {timeout}: increase `start_timeout`");
                Err(failure(FailureCode::StartupFailed, text))
            }
            Self::Listens {
                at,
                timeout,
                health,
                bind_option,
                own_port,
                watches_other_ports,
                debugger_host,
                starting_file,
                secrets: _,
            } => {
                let limit = Limit::of(*timeout);
                let listening =
                    wait_for_listener(InstanceAddress { at: *at, own_port: *own_port }, shim, limit, *bind_option);
                let local_ip = tokio::select! {
                    listening = listening => listening?,
                    failure = other_port::detect(shim, at.port()), if *watches_other_ports => return Err(failure),
                };

                while starting_file.as_ref().is_some_and(|file| file.exists()) && Instant::now() < limit.deadline {
                    host::delay(FIRST_PROBE_DELAY).await;
                }

                let address = SocketAddr::new(local_ip, at.port());
                if let Some(check) = health {
                    wait_for_health(check, address, limit).await?;
                }
                match debugger_host {
                    Some(hostname) => debugger::check(address, hostname).await,
                    None => Ok(()),
                }
            }
        }
    }

    /// Waits until the next health check is due, and carries it out. Never returns if there is no health path.
    ///
    /// `local_ip` caches the address at which this machine reaches the instance, because finding it means looking at
    /// all its processes.
    pub(crate) async fn next_answer(
        &self,
        shim: &ProcessIdentity,
        local_ip: &mut Option<IpAddr>,
    ) -> (&HealthSpec, Result<(), String>) {
        let Self::Listens { at, health: Some(check), .. } = self else {
            return std::future::pending().await;
        };

        let spec = &check.spec;
        host::delay(spec.interval.duration()).await;

        let port = at.port();
        if local_ip.is_none()
            && let Ok(Listener::Instance { local_ip: found_ip }) = listener(port, at.ip(), shim)
        {
            *local_ip = Some(found_ip);
        }
        let Some(address) = *local_ip else {
            return (spec, Err(format!("nothing listens on port {port}")));
        };

        let timeout = spec.timeout.duration();
        let answer = check.run(SocketAddr::new(address, port), timeout).await;
        if answer.is_err() {
            *local_ip = None;
        }
        (spec, answer)
    }

    /// Why a process ended before it passed: another process on its port may be the cause.
    pub(crate) fn port_failure(&self, shim: &ProcessIdentity) -> Option<Failure> {
        match self {
            Self::Lives(_) | Self::Passes(..) | Self::Completes(_) => None,
            Self::Listens { at, .. } => match listener(at.port(), at.ip(), shim) {
                Ok(Listener::OtherProcess) => Some(port_taken(at.port())),
                Ok(Listener::Nobody | Listener::Instance { .. } | Listener::Elsewhere { .. }) | Err(_) => None,
            },
        }
    }
}

/// Returns when a running process has not listened on its port in several checks in a row, `interval` apart.
///
/// Ignores a process that has never been seen listening: an earlier version of the heart may have started it.
pub(crate) async fn stops_listening(port: u16, interval: Duration) -> Failure {
    let mut missed_checks = None;
    loop {
        // The checks of all instances are due together, and share one list.
        tokio::time::sleep_until(host::next_aligned_tick(interval)).await;
        // If the check itself fails, assume that the process still listens.
        missed_checks = if had_listener(port, interval / 2).unwrap_or(true) {
            Some(0)
        } else {
            missed_checks.map(|count| count + 1)
        };

        if missed_checks == Some(MISSED_CHECKS_MAX) {
            let text = format!(
                "the process is running, but has not listened on port {port} for {}s",
                (interval * MISSED_CHECKS_MAX).as_secs()
            );
            return failure(FailureCode::NotListening, text);
        }
    }
}

/// Returns when the machine's address has changed, and a running process still listens only on the old one.
pub(crate) async fn detect_stale_bind(
    port: u16,
    mut address: watch::Receiver<IpAddr>,
    shim: &ProcessIdentity,
) -> Failure {
    while address.changed().await.is_ok() {
        let at = SocketAddr::new(*address.borrow_and_update(), port);
        // The process may notice the change itself.
        host::delay(WRONG_ADDRESS_GRACE).await;
        if let Ok(Listener::Elsewhere { addresses }) = listener(port, at.ip(), shim) {
            return wrong_address(at, &addresses, None);
        }
    }
    // The heart is shutting down.
    std::future::pending().await
}

/// The deadline of a check.
#[derive(Clone, Copy)]
struct Limit {
    deadline: Instant,
    timeout: Span,
}

impl Limit {
    fn of(timeout: Span) -> Self {
        Self { deadline: Instant::now() + timeout.duration(), timeout }
    }
}

/// The address of an instance, and its port inside of its own network.
#[derive(Clone, Copy)]
struct InstanceAddress {
    at: SocketAddr,
    own_port: Option<u16>,
}

/// Waits until the instance listens at the right address. Returns the address at which this machine reaches it.
async fn wait_for_listener(
    address: InstanceAddress,
    shim: &ProcessIdentity,
    limit: Limit,
    bind_option: Option<&str>,
) -> Result<IpAddr, Failure> {
    let at = address.at;
    let started = Instant::now();
    let port = at.port();
    let mut misbound_since = None;

    loop {
        let now = Instant::now();
        let timed_out = now >= limit.deadline;
        match listener(port, at.ip(), shim) {
            Ok(Listener::Instance { local_ip }) => return Ok(local_ip),
            Ok(Listener::OtherProcess) => return Err(port_taken(port)),
            Ok(Listener::Elsewhere { addresses }) => {
                let since = *misbound_since.get_or_insert(now);
                if timed_out || now - since >= WRONG_ADDRESS_GRACE {
                    return Err(wrong_address(at, &addresses, bind_option));
                }
            }
            Ok(Listener::Nobody) if timed_out => return Err(never_listened(address, shim, limit.timeout)),
            Ok(Listener::Nobody) => misbound_since = None,
            Err(error) => {
                let text = format!("could not read the kernel's table of sockets: {error}");
                return Err(failure(FailureCode::Unsupported, text));
            }
        }

        let is_new = started.elapsed() < FAST_POLL_PERIOD;
        host::delay(if is_new { FAST_POLL_INTERVAL } else { SLOW_POLL_INTERVAL }).await;
    }
}

/// The failure of a process that has not listened on its port within `timeout`.
fn never_listened(address: InstanceAddress, shim: &ProcessIdentity, timeout: Span) -> Failure {
    let open_ports: Vec<String> = ports_of(shim).iter().map(ToString::to_string).collect();
    let other_ports =
        if open_ports.is_empty() { String::new() } else { format!(", but on {}", open_ports.join(" and ")) };

    let advice = if address.own_port.is_some() {
        "set `port` in the manifest, or with `pm deploy IMAGE --port`"
    } else if open_ports.is_empty() {
        "read the port from the variable PORT (or PM_PORT)"
    } else {
        "read the port from the variable PORT, or set `port` to the application's port, in the manifest or \
         with `pm set`"
    };

    let port = address.own_port.unwrap_or_else(|| address.at.port());
    let text = format!(
        "the process is running, but did not listen on port {port} within {timeout}{other_ports}: \
         {advice}, or increase `start_timeout` in the manifest"
    );
    failure(FailureCode::NotListening, text)
}

async fn wait_for_health(check: &HealthCheck, at: SocketAddr, limit: Limit) -> Result<(), Failure> {
    let max_delay = check.spec.interval.duration().clamp(FIRST_PROBE_DELAY, LAST_PROBE_DELAY);
    let mut backoff = Backoff::new(FIRST_PROBE_DELAY, max_delay);
    let mut previous_problem = None;

    loop {
        let remaining = limit.deadline.saturating_duration_since(Instant::now());
        let timeout = remaining.min(check.spec.timeout.duration());
        let Err(problem) = check.run(at, timeout).await else {
            return Ok(());
        };

        let wait = backoff.next_wait();
        if Instant::now() + wait >= limit.deadline {
            // A probe that the deadline interrupted says nothing about the application.
            let was_interrupted = Instant::now() >= limit.deadline;
            let problem = if was_interrupted { previous_problem.unwrap_or(problem) } else { problem };
            let text = format!("{problem}, after {}", limit.timeout);
            return Err(failure(FailureCode::Unhealthy, text));
        }

        previous_problem = Some(problem);
        host::delay(wait).await;
    }
}

/// The failure of an application that listens only on addresses where no requests arrive.
fn wrong_address(at: SocketAddr, addresses: &[IpAddr], bind_option: Option<&str>) -> Failure {
    let port = at.port();
    let bound: Vec<String> = addresses.iter().map(|address| SocketAddr::new(*address, port).to_string()).collect();
    let wildcard = if at.is_ipv4() { "0.0.0.0" } else { "::" };
    let option = bind_option
        .map_or_else(String::new, |option| format!(", usually with `{}`", option.replace("ADDRESS", wildcard)));
    let text = format!(
        "the application listens only on {}, but requests arrive at {at}: let it bind {wildcard}{option}",
        bound.join(" and ")
    );

    let mut failure = failure(FailureCode::NotListening, text);
    failure.fields.is_on_loopback = addresses.iter().all(IpAddr::is_loopback);
    failure
}

fn port_taken(port: u16) -> Failure {
    failure(FailureCode::PortTaken, format!("another process listens on port {port}"))
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, TcpListener};

    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    #[tokio::test]
    async fn server_that_stops_listening_is_reported() {
        let interval = Duration::from_millis(5);
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let address = listener.local_addr().unwrap();
        let mut watcher = std::pin::pin!(stops_listening(address.port(), interval));
        let early_report = tokio::time::timeout(interval * 4 * MISSED_CHECKS_MAX, &mut watcher).await;
        assert!(early_report.is_err());

        drop(listener);
        let failure = tokio::time::timeout(Duration::from_secs(20), watcher).await.unwrap();

        assert_eq!(failure.code, FailureCode::NotListening);
        assert!(failure.message.contains(&address.port().to_string()));
    }

    #[tokio::test]
    async fn process_that_never_listened_is_not_reported_as_having_stopped() {
        let interval = Duration::from_millis(5);
        let free = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let port = free.local_addr().unwrap().port();
        drop(free);

        let watcher = stops_listening(port, interval);

        let result = tokio::time::timeout(interval * 4 * MISSED_CHECKS_MAX, watcher).await;
        assert!(result.is_err());
    }

    #[tokio::test]
    async fn probe_that_the_deadline_interrupts_does_not_hide_the_last_answer() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let at = listener.local_addr().unwrap();
        let mut assigned = crate::tests::samples::instance(1);
        assigned.health = Some(HealthSpec {
            path: "/up".to_owned(),
            interval: Span(50),
            timeout: Span::seconds(60),
            unhealthy_after: 3,
            restart_after: 0,
        });
        let check = HealthCheck::of(&assigned).unwrap();
        let answer_once = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            stream.read_u8().await.unwrap();
            let response = b"HTTP/1.1 400 Bad Request\r\nContent-Length: 0\r\n\r\n";
            stream.write_all(response).await.unwrap();
            stream
        };

        let waiting = wait_for_health(&check, at, Limit::of(Span::seconds(5)));
        let (result, _stream) = tokio::join!(waiting, answer_once);

        assert_eq!(result.unwrap_err().message, "the health path /up answered with status 400, after 5s");
    }

    #[test]
    fn the_message_says_where_it_listens_and_what_to_bind() {
        let at = "10.0.0.5:20001".parse().unwrap();

        let failure = wrong_address(at, &["::1".parse().unwrap()], Some("--host ADDRESS"));

        assert_eq!(
            failure.message,
            "the application listens only on [::1]:20001, but requests arrive at 10.0.0.5:20001: \
             let it bind 0.0.0.0, usually with `--host 0.0.0.0`"
        );
    }
}
