//! Asks whether a managed server is asleep without waking it, and restarts the servers that cannot sleep yet.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use common::id::{ApplicationId, ServiceName};
use common::protocol::Feature;
use pacemaker_core::State;
use pacemaker_core::command::{Command, RestartServer};
use pacemaker_core::records::services::ServiceReference;
use pacemaker_raft::{Proposer, Replica};
use pacemaker_views::managed_servers::sleep::{SleepingDatabase, due_restarts, reported_sleep, sleeper_of};

use crate::duties::runner::{AttemptOutcome, Duty, propose_as_platform};
use crate::leader::Leader;

/// The longest wait for a report, which a new leader does not have yet. Hearts report twice a second.
const REPORT_TIMEOUT: Duration = Duration::from_secs(3);
const REPORT_POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The time between two searches for servers that must restart.
const SEARCH_INTERVAL: Duration = Duration::from_secs(10);

/// The status of a service's server, as far as the leader knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KnownSleep {
    /// It is awake, or never sleeps.
    Awake,
    Asleep(SleepingDatabase),
    /// It can sleep, and its node has not reported lately. An overloaded node reports late, and waking all its servers
    /// would exhaust its memory.
    Unknown,
}

/// Reads the status of a service's server from its node's report, without waking it.
pub(crate) async fn known_sleep(
    leader: &Leader,
    replica: &Replica,
    application: ApplicationId,
    service: &ServiceName,
) -> KnownSleep {
    let Some((_, node)) = replica.read(|state| sleeper_of(state, application, service)) else {
        return KnownSleep::Awake;
    };
    let report = async {
        loop {
            if let Some(report) = leader.last_report(node).await {
                return report;
            }
            host::delay(REPORT_POLL_INTERVAL).await;
        }
    };
    let Ok(report) = tokio::time::timeout(REPORT_TIMEOUT, report).await else {
        return KnownSleep::Unknown;
    };

    let served = ServiceReference { application, service: service.clone() };
    let now = replica.now();
    replica.read(|state| reported_sleep(state, &served, &report, now)).map_or(KnownSleep::Awake, KnownSleep::Asleep)
}

/// True if a connection to a service might wake its server.
pub(crate) async fn may_wake(leader: &Leader, replica: &Replica, id: ApplicationId, service: &ServiceName) -> bool {
    known_sleep(leader, replica, id, service).await != KnownSleep::Awake
}

/// The duty to restart a server once, while its application is asleep, so that it can sleep too.
#[derive(Clone, Debug)]
pub(crate) struct SleepRestarts {
    pub(crate) proposer: Proposer,
    pub(crate) leader: Leader,
    pub(crate) replica: Arc<Replica>,
}

impl Duty for SleepRestarts {
    type Key = ();
    /// The services whose servers this leader has restarted. If that has not helped, it would not help again.
    type Task = BTreeSet<(ApplicationId, ServiceName)>;
    const POLL_DELAY: Duration = SEARCH_INTERVAL;

    fn due(&mut self, state: &State) -> Vec<((), Self::Task)> {
        if state.supports(Feature::SleepingDatabases) { vec![((), BTreeSet::new())] } else { Vec::new() }
    }

    async fn attempt(&self, restarted: &mut Self::Task) -> AttemptOutcome {
        // This fails only if the leadership is lost, which also ends this duty.
        let reports = self.leader.local_reports().await.unwrap_or_default();
        for ServiceReference { application, service } in self.replica.read(|state| due_restarts(state, &reports)) {
            if restarted.contains(&(application, service.clone())) {
                continue;
            }

            let command = Command::RestartServer(RestartServer { application, service: service.clone() });
            match propose_as_platform(&self.proposer, command).await {
                Ok(()) => {
                    tracing::info!(%application, %service, "restarting a database, so that it can sleep");
                    restarted.insert((application, service));
                    // One at a time, because each start needs the processor.
                    break;
                }
                Err(error) => tracing::debug!(%application, %service, error, "could not restart a database yet"),
            }
        }
        AttemptOutcome::RetryAfter(SEARCH_INTERVAL)
    }
}
