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
mod probe;
mod state;

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use common::application::HealthSpec;
use common::assignment::AssignedInstance;
use common::instance::{Failure, FailureCode};
use common::time::Span;
use host::Backoff;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::failure::failure;
use crate::machine::directories::WorkDirectory;
use crate::machine::listening::{
    FIRST_LOOKS_EVERY, FIRST_LOOKS_FOR, LATER_LOOKS_EVERY, Listener, is_listened_on, listener,
    ports_of,
};
use crate::machine::processes::ProcessIdentity;
use crate::process::runs::Runs;
use check::HealthCheck;

pub(crate) use state::{HealthState, Verdict};

/// The pause after the first health probe; it doubles each time, up to the manifest's interval …
const FIRST_PROBE_PAUSE: Duration = Duration::from_millis(5);

/// … or up to this, because a deployment waits for it.
const LAST_PROBE_PAUSE: Duration = Duration::from_secs(2);

/// How long an application may listen only on other addresses: one that binds several of them binds them one right
/// after the other.
const ELSEWHERE_FOR: Duration = Duration::from_secs(2);

/// How often to check whether a running instance listens …
pub(crate) const LISTENS_EVERY: Duration = Duration::from_secs(5);
/// … and how many checks in a row may find no listener: servers that reload their code are away for seconds.
const SILENT_LOOKS: u32 = 6;

/// What a process must do before it counts as running.
#[derive(Clone, Debug)]
pub(crate) enum StartCheck {
    /// It must live this long.
    Lives(Span),
    /// It must listen, and answer if it has a health path.
    Listens {
        /// The address that routers and crons use.
        at: SocketAddr,
        /// The time limit.
        within: Span,
        /// The health check, if there is one.
        health: Option<Box<HealthCheck>>,
        /// The usual option to set this program's address, if known.
        bind_option: Option<&'static str>,
        /// The port that the program must listen on, if it has its own network.
        own_port: Option<u16>,
    },
}

impl StartCheck {
    /// The check for an instance, according to its manifest. `address` is where this node's instances must listen.
    pub(crate) fn of(assigned: &AssignedInstance, port: Option<u16>, address: IpAddr) -> Self {
        match port {
            Some(port) if !assigned.standalone => Self::Listens {
                at: SocketAddr::new(address, port),
                within: assigned.start_timeout,
                health: HealthCheck::of(assigned).map(Box::new),
                bind_option: bind_option::of(&assigned.runtime.program),
                own_port: None,
            },
            Some(_) | None => Self::Lives(assigned.standalone_wait),
        }
    }

    /// Adds what follows from the image and the own network of an instance.
    pub(crate) fn add_container(
        &mut self,
        assigned: &AssignedInstance,
        directory: &WorkDirectory,
        runs: &Runs,
    ) {
        if let Self::Listens {
            health, own_port, ..
        } = self
        {
            *own_port = crate::packages::image::own_port(assigned.network.as_ref(), directory);
            *health = health
                .take()
                .or_else(|| HealthCheck::of_image(assigned, directory, runs).map(Box::new));
        }
    }

    /// Waits until the check has passed.
    ///
    /// The caller watches the process, and drops this future when the process ends.
    pub(crate) async fn pass(&self, shim: &ProcessIdentity) -> Result<(), Failure> {
        match self {
            Self::Lives(span) => {
                pause(span.duration()).await;
                Ok(())
            }
            Self::Listens {
                at,
                within,
                health,
                bind_option,
                own_port,
            } => {
                let limit = Limit::of(*within);
                let from_here = listens(
                    InstanceAddress {
                        at: *at,
                        own_port: *own_port,
                    },
                    shim,
                    limit,
                    *bind_option,
                )
                .await?;
                let Some(question) = health else {
                    return Ok(());
                };
                let from_here = SocketAddr::new(from_here, at.port());
                answers(question, from_here, limit).await
            }
        }
    }

    /// Waits until the next health check is due, and carries it out. Never returns if there is no health path.
    ///
    /// `from_here` caches the address at which this machine reaches the instance, because finding it means looking at
    /// all its processes.
    pub(crate) async fn next_answer(
        &self,
        shim: &ProcessIdentity,
        from_here: &mut Option<IpAddr>,
    ) -> (&HealthSpec, Result<(), String>) {
        let Self::Listens {
            at,
            health: Some(question),
            ..
        } = self
        else {
            return std::future::pending().await;
        };
        let spec = &question.spec;
        pause(spec.interval.duration()).await;
        let port = at.port();
        if from_here.is_none()
            && let Ok(Listener::Instance { from_here: found }) = listener(port, at.ip(), shim)
        {
            *from_here = Some(found);
        }
        let Some(address) = *from_here else {
            return (spec, Err(format!("nothing listens on port {port}")));
        };
        let patience = spec.timeout.duration();
        let answer = question.ask(SocketAddr::new(address, port), patience).await;
        if answer.is_err() {
            *from_here = None;
        }
        (spec, answer)
    }

    /// Why a process ended before it passed: another process on its port may be the cause.
    pub(crate) fn blames_port(&self, shim: &ProcessIdentity) -> Option<Failure> {
        match self {
            Self::Lives(_) => None,
            Self::Listens { at, .. } => match listener(at.port(), at.ip(), shim) {
                Ok(Listener::Stranger) => Some(port_taken(at.port())),
                Ok(Listener::Nobody | Listener::Instance { .. } | Listener::Elsewhere { .. })
                | Err(_) => None,
            },
        }
    }
}

/// Returns when a running process has not listened on its port in several checks in a row, made `every` so often.
///
/// Ignores a process that has never been seen listening: an earlier release may have started it.
pub(crate) async fn falls_silent(port: u16, every: Duration) -> Failure {
    let mut silent_looks = None;
    loop {
        pause(every).await;
        // If the check itself fails, assume that the process still listens.
        silent_looks = if is_listened_on(port).unwrap_or(true) {
            Some(0)
        } else {
            silent_looks.map(|looks| looks + 1)
        };
        if silent_looks == Some(SILENT_LOOKS) {
            let text = format!(
                "the process is running, but has not listened on port {port} for {}s",
                (every * SILENT_LOOKS).as_secs()
            );
            return failure(FailureCode::NotListening, text);
        }
    }
}

/// Returns when the machine's address has changed, and a running process still listens only on the old one.
pub(crate) async fn is_left_behind(
    port: u16,
    mut address: watch::Receiver<IpAddr>,
    shim: &ProcessIdentity,
) -> Failure {
    while address.changed().await.is_ok() {
        let at = SocketAddr::new(*address.borrow_and_update(), port);
        // The process may notice the change itself.
        pause(ELSEWHERE_FOR).await;
        if let Ok(Listener::Elsewhere { addresses }) = listener(port, at.ip(), shim) {
            return elsewhere(at, &addresses, None);
        }
    }
    // The heart is shutting down.
    std::future::pending().await
}

/// The deadline of a check.
#[derive(Clone, Copy)]
struct Limit {
    deadline: Instant,
    within: Span,
}

impl Limit {
    fn of(within: Span) -> Self {
        Self {
            deadline: Instant::now() + within.duration(),
            within,
        }
    }
}

/// The address of an instance, and its port inside of its own network.
#[derive(Clone, Copy)]
struct InstanceAddress {
    at: SocketAddr,
    own_port: Option<u16>,
}

/// Waits until the instance listens at the right address. Returns the address at which this machine reaches it.
async fn listens(
    InstanceAddress { at, own_port }: InstanceAddress,
    shim: &ProcessIdentity,
    limit: Limit,
    bind_option: Option<&str>,
) -> Result<IpAddr, Failure> {
    let begin = Instant::now();
    let port = at.port();
    let mut elsewhere_since = None;
    loop {
        let now = Instant::now();
        let is_over = now >= limit.deadline;
        match listener(port, at.ip(), shim) {
            Ok(Listener::Instance { from_here }) => return Ok(from_here),
            Ok(Listener::Stranger) => return Err(port_taken(port)),
            Ok(Listener::Elsewhere { addresses }) => {
                let since = *elsewhere_since.get_or_insert(now);
                if is_over || now - since >= ELSEWHERE_FOR {
                    return Err(elsewhere(at, &addresses, bind_option));
                }
            }
            Ok(Listener::Nobody) if is_over => {
                let others = ports_of(shim);
                let others: Vec<String> = others.iter().map(ToString::to_string).collect();
                let instead = match others.is_empty() {
                    true => String::new(),
                    false => format!(", but on {}", others.join(" and ")),
                };
                let advice = own_port.map_or(
                    "read the port from the variable PORT (or PM_PORT)",
                    |_| "set `port` in the manifest, or with `pm deploy IMAGE --port`",
                );
                let text = format!(
                    "the process is running, but did not listen on port {} within {}{instead}: {advice}, or increase `start_timeout` in the manifest",
                    own_port.unwrap_or(port),
                    limit.within
                );
                return Err(failure(FailureCode::NotListening, text));
            }
            Ok(Listener::Nobody) => elsewhere_since = None,
            Err(error) => {
                let text = format!("could not read the kernel's table of sockets: {error}");
                return Err(failure(FailureCode::Unsupported, text));
            }
        }
        let is_new = begin.elapsed() < FIRST_LOOKS_FOR;
        pause(if is_new {
            FIRST_LOOKS_EVERY
        } else {
            LATER_LOOKS_EVERY
        })
        .await;
    }
}

async fn answers(question: &HealthCheck, at: SocketAddr, limit: Limit) -> Result<(), Failure> {
    let longest = question
        .spec
        .interval
        .duration()
        .clamp(FIRST_PROBE_PAUSE, LAST_PROBE_PAUSE);
    let mut backoff = Backoff::new(FIRST_PROBE_PAUSE, longest);
    loop {
        let left = limit.deadline.saturating_duration_since(Instant::now());
        let patience = left.min(question.spec.timeout.duration());
        let Err(seen) = question.ask(at, patience).await else {
            return Ok(());
        };
        let wait = backoff.next_wait();
        if Instant::now() + wait >= limit.deadline {
            let text = format!("{seen}, after {}", limit.within);
            return Err(failure(FailureCode::Unhealthy, text));
        }
        pause(wait).await;
    }
}

/// The failure of an application that listens only on addresses where no requests arrive.
fn elsewhere(at: SocketAddr, addresses: &[IpAddr], bind_option: Option<&str>) -> Failure {
    let port = at.port();
    let bound: Vec<String> = addresses
        .iter()
        .map(|address| SocketAddr::new(*address, port).to_string())
        .collect();
    let all = if at.is_ipv4() { "0.0.0.0" } else { "::" };
    let option = bind_option.map_or_else(String::new, |option| {
        format!(", usually with `{}`", option.replace("ADDRESS", all))
    });
    let text = format!(
        "the application listens only on {}, but requests arrive at {at}: let it bind {all}{option}",
        bound.join(" and ")
    );
    failure(FailureCode::NotListening, text)
}

fn port_taken(port: u16) -> Failure {
    failure(
        FailureCode::PortTaken,
        format!("another process listens on port {port}"),
    )
}

#[expect(
    clippy::disallowed_methods,
    reason = "the kernel does not report when a socket starts listening, so this polls"
)]
async fn pause(duration: Duration) {
    tokio::time::sleep(duration).await;
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, TcpListener};

    use super::*;

    #[tokio::test]
    async fn a_server_that_stops_listening_is_told_of() {
        let every = Duration::from_millis(5);
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let address = listener.local_addr().unwrap();
        let mut silence = std::pin::pin!(falls_silent(address.port(), every));
        let is_quiet = tokio::time::timeout(every * 4 * SILENT_LOOKS, &mut silence).await;
        assert!(is_quiet.is_err());

        drop(listener);
        let failure = tokio::time::timeout(Duration::from_secs(20), silence).await;

        let failure = failure.unwrap();
        assert_eq!(failure.code, FailureCode::NotListening);
        assert!(failure.message.contains(&address.port().to_string()));
    }

    #[tokio::test]
    async fn who_was_never_seen_to_listen_is_left_alone() {
        let every = Duration::from_millis(5);
        let free = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let port = free.local_addr().unwrap().port();
        drop(free);

        let silence = falls_silent(port, every);

        let looked = tokio::time::timeout(every * 4 * SILENT_LOOKS, silence).await;
        assert!(looked.is_err());
    }

    #[test]
    fn the_message_says_where_it_listens_and_what_to_bind() {
        let at = "10.0.0.5:20001".parse().unwrap();

        let failure = elsewhere(at, &["::1".parse().unwrap()], Some("--host ADDRESS"));

        assert_eq!(
            failure.message,
            "the application listens only on [::1]:20001, but requests arrive at 10.0.0.5:20001: let it bind 0.0.0.0, usually with `--host 0.0.0.0`"
        );
    }
}
