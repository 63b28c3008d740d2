//! The work of a primary: takes over if it was a standby, then watches its own standby and renews its lease.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use common::replication::{Partner, ServerDuty, ServerStage, SupervisorRequest};
use futures_util::FutureExt as _;
use node::supervisor::call;
use rustix::process::Pid;
use tokio::time::timeout;
use tokio_postgres::Client;
use tokio_postgres::error::SqlState;

use super::collation::rebuild_outdated_indexes;
use super::gate::NO_LEASE;
use super::member::{FOREVER, Member, query_failed, standby_signal};
use super::process::{Mode, Postgres, reconfigure, standby_name};
use crate::machine::clock::BootTime;
use crate::runtimes::server::log;

/// The time between two probes, which is a small part of the shortest lease.
const PROBE_DELAY: Duration = Duration::from_millis(200);
/// The time between two probes while clients are waiting for the end of a start or for the first lease.
const SHORT_DELAY: Duration = Duration::from_millis(20);
/// The time after which PostgreSQL counts as not responding.
const QUERY_LIMIT: Duration = Duration::from_secs(3);
/// The time limit for a renewal. Several fit into a lease.
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(1);

/// A query for the end of the log on this disk and on the standby's, and whether commits wait for the standby.
const PROBE_QUERY: &str = "SELECT (pg_current_wal_flush_lsn() - '0/0')::bigint, (max(flush_lsn) - '0/0')::bigint, \
    coalesce(bool_or(sync_state = 'sync'), false) \
    FROM pg_stat_replication WHERE application_name = $1 AND state = 'streaming'";

/// Serves as the primary. Returns if PostgreSQL ends or cannot start.
pub(super) async fn serve(member: &Arc<Member>, postgres: &mut Postgres, duty: ServerDuty) -> io::Result<!> {
    let process = postgres.start(member, mode(duty, member.is_forced())).await?;
    let work = async {
        if !member.access.borrow().is_ready {
            take_over(member).await;
            member.access.send_modify(|access| access.is_ready = true);
        }
        loop {
            if let Err(error) = watch(member, process, duty).await {
                member.fail(format!("could not check PostgreSQL: {error}"));
                host::delay(PROBE_DELAY).await;
            }
        }
    };

    tokio::select! {
        error = postgres.ended() => Err(error),
        never = work => never,
    }
}

fn mode(duty: ServerDuty, is_forced: bool) -> Mode {
    match duty {
        ServerDuty::Single => Mode::Single,
        ServerDuty::Paired(standby) if !is_forced => Mode::Primary(Some(standby.node)),
        _ => Mode::Primary(None),
    }
}

/// Waits until PostgreSQL accepts writes and its indexes are usable. A standby is promoted.
pub(super) async fn take_over(member: &Member) {
    let is_standby = || standby_signal(&member.live_dir()).exists();
    if is_standby() {
        while BootTime::now() < member.condition.borrow().granted_until {
            host::delay(SHORT_DELAY).await;
        }
        log("taking over as the primary");
    }

    loop {
        // PostgreSQL logs each connection that comes too early.
        if member.accepts_connections() {
            match promote(member).await {
                Ok(client) => return rebuild_outdated_indexes(member, &client).await,
                // The application's own account may still work.
                Err(error) if error.code() == Some(&SqlState::INVALID_PASSWORD) && !is_standby() => {
                    return;
                }
                Err(error) => member.fail(format!("could not take over: {}", query_failed(error))),
            }
        }
        host::delay(SHORT_DELAY).await;
    }
}

/// Returns a session once PostgreSQL has left recovery.
async fn promote(member: &Member) -> Result<Client, tokio_postgres::Error> {
    let client = member.connect().await?;
    client.batch_execute("SELECT pg_promote(false) WHERE pg_is_in_recovery()").await?;
    while client.query_one("SELECT pg_is_in_recovery()", &[]).await?.get(0) {
        host::delay(SHORT_DELAY).await;
    }
    Ok(client)
}

/// Applies the settings of a duty, and probes the standby. Returns when an administrator forces the server.
async fn watch(member: &Arc<Member>, process: Pid, duty: ServerDuty) -> io::Result<()> {
    let is_forced = member.is_forced();
    if is_forced {
        member.set_lease(FOREVER);
    }
    reconfigure(member, process, mode(duty, is_forced))?;

    let (standby, is_paired) = match duty {
        ServerDuty::Alone(standby) if !is_forced => (standby, false),
        ServerDuty::Paired(standby) if !is_forced => (Some(standby), true),
        _ => {
            if is_forced {
                log("serving without a lease, because an administrator has forced it");
            }
            member.set_stage(if is_forced { ServerStage::Forced } else { ServerStage::Serving });
            return std::future::pending().await;
        }
    };

    let client = with_timeout(member.connect()).await?;
    let lease = member.role().lease;
    let started = BootTime::now();
    let mut progress = Progress::new(probe(&client, standby).await?);
    let mut settling = None;
    let mut settled_at = None;
    let mut was_stopped = false;
    while !member.is_forced() {
        let probed_at = BootTime::now();
        let observed = probe(&client, standby).await?;
        let StandbyPace { keeps_up, has_caught_up } = progress.record(observed);
        let is_granted = keeps_up && renew(member, standby).await;
        if is_paired && is_granted {
            member.set_lease(probed_at.after(lease));
        }

        if is_paired && observed.is_synchronous && settled_at.is_none() {
            let task = settling.get_or_insert_with(|| host::spawn(sync_barrier(Arc::clone(member))));
            settled_at = task.now_or_never().transpose()?.transpose()?;
        }

        let is_open = member.access.borrow().is_open();
        let is_stopped = !is_open && BootTime::now() > started.after(lease);
        if is_stopped != was_stopped {
            log(if is_stopped { NO_LEASE } else { "serving again" });
        }
        was_stopped = is_stopped;

        member.set_stage(match settled_at {
            _ if is_paired && is_stopped => ServerStage::Fenced,
            Some(position) if is_granted && observed.standby >= Some(position) => ServerStage::InSync,
            _ if !is_paired && is_granted && has_caught_up => ServerStage::Joinable,
            _ => ServerStage::Serving,
        });
        host::delay(if is_open || is_stopped { PROBE_DELAY } else { SHORT_DELAY }).await;
    }
    Ok(())
}

/// Returns a position after which every acknowledged commit has waited for the standby. Sessions learn of the setting
/// from the checkpointer, which may be busy: the end of a new checkpoint proves that it has read the setting.
async fn sync_barrier(member: Arc<Member>) -> io::Result<i64> {
    let client = member.connect().await.map_err(query_failed)?;
    client.batch_execute("CHECKPOINT").await.map_err(query_failed)?;
    Ok(probe(&client, None).await?.primary)
}

async fn renew(member: &Member, standby: Option<Partner>) -> bool {
    let Some(standby) = standby else {
        return false;
    };

    let role = member.role();
    let request = SupervisorRequest::Renew { primary: role.node, lease: role.lease };
    call(standby.address, &member.settings.password, &request, RENEWAL_TIMEOUT).await.unwrap_or(false)
}

async fn probe(client: &Client, standby: Option<Partner>) -> io::Result<Probe> {
    let name = standby.map(|standby| standby_name(standby.node));
    let row = with_timeout(client.query_one(PROBE_QUERY, &[&name])).await?;
    Ok(Probe { primary: row.get(0), standby: row.get(1), is_synchronous: row.get(2) })
}

pub(super) async fn with_timeout<T>(query: impl Future<Output = Result<T, tokio_postgres::Error>>) -> io::Result<T> {
    timeout(QUERY_LIMIT, query).await?.map_err(query_failed)
}

/// The ends of the log on both disks at one moment.
#[derive(Clone, Copy, Debug)]
struct Probe {
    primary: i64,
    /// None unless the standby is streaming.
    standby: Option<i64>,
    is_synchronous: bool,
}

/// Judges the progress of a standby from successive probes.
#[derive(Debug)]
struct Progress {
    /// The end of the log at the first probe. Commits before it are visible, even if they never reached the standby.
    start: i64,
    last: Probe,
}

/// How well a standby follows its primary.
struct StandbyPace {
    /// True if the standby is writing what it is sent.
    keeps_up: bool,
    /// True if the standby has everything up to the previous probe.
    has_caught_up: bool,
}

impl Progress {
    const fn new(first: Probe) -> Self {
        Self { start: first.primary, last: first }
    }

    /// Compares a probe with the previous probe.
    fn record(&mut self, probe: Probe) -> StandbyPace {
        let last = std::mem::replace(&mut self.last, probe);
        let has_caught_up = probe.standby >= Some(last.primary);
        let advances = probe.standby > last.standby && probe.standby >= Some(self.start);
        StandbyPace { keeps_up: has_caught_up || advances, has_caught_up }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn standby_earns_a_lease_only_while_it_writes_what_it_is_sent() {
        let probe = |primary, standby| Probe { primary, standby, is_synchronous: true };
        let mut progress = Progress::new(probe(100, None));
        let mut record = |primary, standby| {
            let pace = progress.record(probe(primary, standby));
            (pace.keeps_up, pace.has_caught_up)
        };

        assert_eq!(record(100, Some(90)), (false, false), "it lacks commits from before the start");
        assert_eq!(record(100, Some(100)), (true, true));
        assert_eq!(record(900, Some(100)), (true, true), "it has had no time yet");
        assert_eq!(record(999, Some(200)), (true, false), "it lags behind a bulk write");
        assert_eq!(record(999, Some(200)), (false, false), "its disk hangs");
        assert_eq!(record(999, None), (false, false));
    }
}
