//! Prepares the node for a shutdown or reboot of its machine, while the network is still up.
//!
//! ```text
//! SIGTERM ─► is systemd stopping? ── no ─────────────────────────────────────────────────┐
//!                     └─ yes ─► drain ─► stop applications ─► stop managed servers ─► stop the roles
//! ```
//! The drain ends when the next agent registers the node.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use common::api::nodes::{SHUTDOWN, ShutdownNotice};
use common::node::Role;
use heart::runtimes::is_managed_server;
use host::error_chain;
use tokio::process::Command;
use tokio::time::{Instant, timeout};

use crate::applications;
use crate::error::Error;
use crate::node::RunningNode;

/// The timeout for calls to systemd. It is busy during a shutdown, but normally needs milliseconds.
const SYSTEMD_LIMIT: Duration = Duration::from_secs(10);
/// The longest drain: enough for most applications to start elsewhere and to finish their requests here.
const DRAIN_LIMIT: Duration = Duration::from_secs(120);
/// The timeout for the pacemakers during the drain: enough for an election.
const SILENCE_LIMIT: Duration = Duration::from_secs(5);
/// The longest wait until the heart has logged how the processes ended. It normally needs milliseconds.
const LOGGING_LIMIT: Duration = Duration::from_secs(3);
/// The minimum time that a drained router serves. `packaging/haproxy.cfg` needs two seconds to notice the drain.
const BALANCER_WAIT: Duration = Duration::from_secs(4);
/// The time between two requests for the progress of the drain.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// True if systemd is shutting the machine down. False on a machine without systemd.
pub(crate) async fn is_machine_stopping() -> bool {
    let query = Command::new("systemctl").arg("is-system-running").stdin(Stdio::null()).kill_on_drop(true).output();
    // The exit code is not zero for any state but `running`.
    matches!(timeout(SYSTEMD_LIMIT, query).await, Ok(Ok(output)) if output.stdout.trim_ascii() == b"stopping")
}

/// Moves the node's instances to other machines, as far as that is possible. The shutdown continues in any case.
pub(crate) async fn drain(node: &RunningNode) {
    tracing::info!("the machine is shutting down");
    let id = node.addresses.node;
    tracing::info!(
        "waiting up to {}s for instances to move and for workers to finish; \
         `pm node stop-workers {id}` ends the workers sooner",
        DRAIN_LIMIT.as_secs()
    );

    let result = timeout(DRAIN_LIMIT, wait_for_drain(node))
        .await
        .unwrap_or_else(|_| Err(format!("it took more than {}s", DRAIN_LIMIT.as_secs())));
    if let Err(error) = result {
        tracing::warn!(error, "could not drain this node before its shutdown");
    }
}

async fn wait_for_drain(node: &RunningNode) -> Result<(), String> {
    let notice = ShutdownNotice { node: node.addresses.node };
    let has_router = node.roles.contains(&Role::Router);
    let mut interval = host::ticker(POLL_INTERVAL);
    let mut last_contact = Instant::now();
    let mut drained_since = None;

    loop {
        interval.tick().await;
        let request = node.client.change(&SHUTDOWN, (), &notice, None);
        let progress = match timeout(SILENCE_LIMIT, request).await {
            Ok(Ok(progress)) => progress,
            Ok(Err(error)) if error.is_unreachable() && last_contact.elapsed() < SILENCE_LIMIT => {
                continue;
            }
            Ok(Err(error)) => return Err(error_chain(&error)),
            Err(_) => return Err("no pacemaker responds".to_owned()),
        };

        last_contact = Instant::now();
        let drained_for = drained_since.get_or_insert(last_contact).elapsed();
        let gets_requests = has_router && progress.is_draining && drained_for < BALANCER_WAIT;
        if progress.moving == 0 && !gets_requests {
            return Ok(());
        }
    }
}

/// Stops all processes of a paused heart, each with its signal and grace period. Managed servers come last, because
/// applications may write to them while they stop.
pub(crate) async fn stop_applications(heart: &Path) -> Result<(), Error> {
    let applications = applications::running_where(heart, |run| !is_managed_server(run));
    applications::stop(heart, &applications).await?;

    // This includes processes whose start was in progress when the heart paused.
    let remaining = applications::running(heart);
    applications::stop(heart, &remaining).await?;
    let processes = applications.len() + remaining.len();
    tracing::info!(processes, "stopped the applications for the shutdown");

    if timeout(LOGGING_LIMIT, wait_for_logged_ends(heart)).await.is_err() {
        tracing::warn!("could not add the end of every process to its instance's log before the shutdown");
    }
    Ok(())
}

/// The next heart cannot log these ends, because it discards the records of an earlier boot.
async fn wait_for_logged_ends(heart: &Path) {
    let mut interval = host::ticker(POLL_INTERVAL);
    while heart::has_unlogged_end(heart) {
        interval.tick().await;
    }
}
