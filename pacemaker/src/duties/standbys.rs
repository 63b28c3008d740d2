//! The duty that watches the servers of each database with a standby, and gives them their roles.
//!
//! It talks to their supervisors directly, so it works while agents are dead. The decisions are in the core.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use common::id::{ApplicationId, NodeId};
use common::manifest::service::ADMINISTRATOR;
use common::secret::Secret;
use common::time::Timestamp;
use futures_util::future::join_all;
use host::bugs::contain;
use node::supervisor::call;
use pacemaker_core::State;
use pacemaker_core::command::Command;
use pacemaker_core::data::standbys::postgres::{ReplicationStep, ServerNodeReports};
use pacemaker_core::records::services::ServiceReference;
use pacemaker_raft::Proposer;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::runner::{AttemptOutcome, Duty, propose_as_platform};
use crate::context::ClusterContext;
use crate::data::BackupRunner;
use crate::services::password;

/// The time limit for a server's response. A round that waits this long still fits into a lease twice.
const RESPONSE_LIMIT: Duration = Duration::from_secs(1);
/// The pause between two rounds.
const ROUND_DELAY: Duration = Duration::from_millis(250);
/// The same for a short time after a decision, because clients may be waiting.
const SHORT_DELAY: Duration = Duration::from_millis(30);
const SHORT_DELAYS_FOR: Duration = Duration::from_secs(1);

/// The longest time for which the archive may delay a standby.
const ARCHIVE_TIMEOUT: Duration = Duration::from_secs(15);

/// The time between two attempts to end unencrypted replication.
const RECONNECT_INTERVAL: Duration = Duration::from_secs(10);

/// A statement that ends the connections of standbys that are older than some seconds. A first copy may finish.
const END_REPLICATION: &str = "SELECT pg_terminate_backend(pid) FROM pg_stat_replication \
    WHERE application_name LIKE 'standby%' AND backend_start < now() - make_interval(secs => $1)";

/// Watches the databases that have a standby.
#[derive(Clone, Debug)]
pub(crate) struct Standbys {
    pub(crate) proposer: Proposer,
    pub(crate) context: ClusterContext,
    pub(crate) backups: BackupRunner,
}

/// The watch over one database.
#[derive(Debug)]
pub(crate) struct WatchState {
    server: ApplicationId,
    seen: ServerNodeReports,
    started: Instant,
    decided_at: Instant,
    /// The round of the archive that precedes a confirmation, with its epoch.
    archiving: Option<(u64, JoinHandle<()>)>,
    /// Since when the servers have had unencrypted connections although their nodes encrypt.
    plain_since: Option<Instant>,
    /// When to end those of standbys next.
    next_reconnect: Instant,
}

impl Duty for Standbys {
    type Key = ApplicationId;
    type Task = WatchState;

    /// Each look examines all applications.
    const POLL_DELAY: Duration = Duration::from_millis(500);

    fn due(&mut self, state: &State) -> Vec<(ApplicationId, WatchState)> {
        let now = Instant::now();
        let watch = |server| WatchState {
            server,
            seen: ServerNodeReports::default(),
            started: now,
            decided_at: now,
            archiving: None,
            plain_since: None,
            next_reconnect: now,
        };
        state.replicated_servers().into_iter().map(|server| (server, watch(server))).collect()
    }

    async fn attempt(&self, watch: &mut WatchState) -> AttemptOutcome {
        let (ClusterContext { replica, sealer, .. }, server) = (&self.context, watch.server);
        let round = replica.read(|state| {
            let known = state.applications().get(&server).filter(|one| one.replication.is_some())?;
            Some((known.serves.clone()?, state.instructions(server, &watch.seen)))
        });
        let Some((served, instructions)) = round else {
            return AttemptOutcome::Done;
        };
        let password = &password(sealer, served.application, &served.service);
        let servers: Vec<_> = instructions.iter().filter_map(|one| Some((one.node, one.address?))).collect();
        self.end_plain_replication(watch, &servers, password);
        let responses = instructions.iter().map(|one| async move {
            let status = async { call(one.address?, password, &one.request, RESPONSE_LIMIT).await.ok() };
            (one.node, status.await)
        });
        let responses = join_all(responses).await;
        let now = u64::try_from(watch.started.elapsed().as_millis()).unwrap_or(u64::MAX);
        watch.seen.record(Timestamp(now), responses);
        let Some(command) = replica.read(|state| state.replication_step(server, &watch.seen)) else {
            let is_recent = watch.decided_at.elapsed() < SHORT_DELAYS_FOR;
            return AttemptOutcome::RetryAfter(if is_recent { SHORT_DELAY } else { ROUND_DELAY });
        };
        let step = command.step.clone();
        if step == ReplicationStep::Confirm && !self.has_archived(watch, served, command.epoch) {
            return AttemptOutcome::RetryAfter(SHORT_DELAY);
        }
        if let Err(reason) = propose_as_platform(&self.proposer, Command::StepReplication(command)).await {
            tracing::debug!(%server, reason, "could not record a decision about a standby");
            return AttemptOutcome::RetryAfter(ROUND_DELAY);
        }
        tracing::info!(%server, ?step, "recorded a decision about the standby of a database");
        if matches!(step, ReplicationStep::Promote(_) | ReplicationStep::Place(_) | ReplicationStep::EndUpdate(_)) {
            watch.seen.restart_clocks();
        }
        watch.decided_at = Instant::now();
        AttemptOutcome::RetryAfter(Duration::ZERO)
    }
}

impl Standbys {
    /// Makes a standby connect again after encryption was turned on. Otherwise, it would keep its connection forever.
    fn end_plain_replication(&self, watch: &mut WatchState, servers: &[(NodeId, SocketAddr)], password: &Secret) {
        let plain: Vec<_> = self.context.replica.read(|state| {
            let is_due = servers.iter().all(|(node, _)| state.is_encrypting(*node));
            servers.iter().filter(|(node, address)| is_due && state.has_plain_connections(*node, *address)).collect()
        });
        let now = Instant::now();
        watch.plain_since.take_if(|_| plain.is_empty());
        if plain.is_empty() || now < watch.next_reconnect {
            return;
        }
        watch.next_reconnect = now + RECONNECT_INTERVAL;
        let age = watch.plain_since.get_or_insert(now).elapsed().as_secs_f64();
        for (_, address) in plain {
            let mut config = tokio_postgres::Config::new();
            config
                .hostaddr(address.ip())
                .port(address.port())
                .user(ADMINISTRATOR)
                .password(password.reveal())
                .dbname("postgres");
            let ended = async move {
                let (client, connection) = config.connect(tokio_postgres::NoTls).await?;
                // The query reports its errors.
                host::spawn(connection);
                client.execute(END_REPLICATION, &[&age]).await
            };
            host::spawn(tokio::time::timeout(RECONNECT_INTERVAL, async move {
                if let Err(error) = ended.await {
                    tracing::warn!(%error, "could not end the unencrypted connection of a standby");
                }
            }));
        }
    }

    /// A new standby lacks the log from before its copy, so that is archived before it may take over. Returns false while
    /// this is in progress.
    fn has_archived(&self, watch: &mut WatchState, served: ServiceReference, epoch: u64) -> bool {
        watch.archiving.take_if(|(begun, _)| *begun != epoch);
        let (_, task) = watch.archiving.get_or_insert_with(|| {
let (backups, now) = (self.backups.clone(), self.context.replica.now());
let key = (served.application, served.service);
(epoch, host::spawn(async move {
let archived = tokio::time::timeout(ARCHIVE_TIMEOUT, contain(backups.archive_until(&key, now))).await;
if let Err(error) = archived.map_err(io::Error::from).flatten().flatten() {
tracing::warn!(application = %key.0, %error, "could not archive the log that a new standby lacks");
}
}))
});
        task.is_finished()
    }
}
