//! The duty that watches the servers of each database with a standby, and gives them their roles.
//!
//! It talks to their supervisors directly, so it works while agents are dead. The decisions are in `pacemaker_views`.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use common::id::{ApplicationId, NodeId};
use common::manifest::service::ADMINISTRATOR;
use common::replication::CopyStage;
use common::secret::Secret;
use common::time::Timestamp;
use futures_util::FutureExt as _;
use futures_util::future::join_all;
use host::Backoff;
use host::bugs::contain;
use node::supervisor::call;
use pacemaker_core::State;
use pacemaker_core::command::Command;
use pacemaker_core::data::standbys::postgres::ReplicationStep;
use pacemaker_core::records::services::ServiceReference;
use pacemaker_raft::Proposer;
use pacemaker_views::data::standbys::postgres::decision::{
    self, ServerNodeReports, replicated_servers, replication_step,
};
use pacemaker_views::network::tunnels;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::runner::{AttemptOutcome, Duty, propose_as_platform};
use crate::consensus::membership::Members;
use crate::context::ClusterContext;
use crate::data::BackupRunner;
use crate::data::held_clients::{HeldClients, current_assignments};
use crate::data::repairs::Repair;
use crate::services::password;

/// The time limit for a server's response. A round that waits this long still fits into a lease twice.
const RESPONSE_LIMIT: Duration = Duration::from_secs(1);
/// The pause between two rounds.
const ROUND_DELAY: Duration = Duration::from_millis(250);
/// The pause between two rounds soon after a decision, because clients may be waiting.
const SHORT_DELAY: Duration = Duration::from_millis(30);
/// The longest wait for transactions before a switchover. New connections wait meanwhile, and their visitors too.
const TRANSACTIONS_TIMEOUT: Duration = Duration::from_secs(3);
/// The pauses after the copies of a retired server could not be fetched. Each attempt may transfer all of them.
const GATHER_BACKOFF: Backoff = Backoff::new(Duration::from_secs(30), Duration::from_hours(1));
/// The longest time for which a failover is left to the next leader. A handover takes four seconds.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(10);
/// For how long after a decision the rounds use [`SHORT_DELAY`].
const SHORT_DELAYS_FOR: Duration = Duration::from_secs(1);

/// The longest time for which the archive may delay a standby.
const ARCHIVE_TIMEOUT: Duration = Duration::from_secs(15);

/// The time between two attempts to end unencrypted replication.
const RECONNECT_INTERVAL: Duration = Duration::from_secs(10);

/// A statement that ends the connections of standbys that are older than `$1` seconds. A standby's first copy may
/// finish.
const END_REPLICATION: &str = "SELECT pg_terminate_backend(pid) FROM pg_stat_replication \
    WHERE application_name LIKE 'standby%' AND backend_start < now() - make_interval(secs => $1)";

/// Watches the databases that have a standby.
#[derive(Clone, Debug)]
pub(crate) struct Standbys {
    pub(crate) proposer: Proposer,
    pub(crate) context: ClusterContext,
    pub(crate) members: Members,
    pub(crate) backups: BackupRunner,
}

/// The watch over one database.
#[derive(Debug)]
pub(crate) struct WatchState {
    /// The application that runs the database's servers.
    server: ApplicationId,
    /// The reports of the supervisors.
    reports: ServerNodeReports,
    /// The start of the watch. The times in `reports` count from here.
    started: Instant,
    /// When the last decision was recorded.
    decided_at: Instant,
    archiving: Option<ArchiveRound>,
    /// The move of copies that precedes forgetting a retired server. True if it has succeeded.
    gathering: Option<JoinHandle<bool>>,
    gather_backoff: Backoff,
    /// The copy that the standby needs.
    repair: Option<Repair>,
    /// Since when a failover has been left to the next leader.
    postponed_since: Option<Instant>,
    /// The wait for clients that precedes a planned promotion.
    switchover: Option<JoinHandle<()>>,
    /// Since when the servers have had unencrypted connections although their nodes encrypt.
    plain_since: Option<Instant>,
    /// When to end the unencrypted connections of standbys next.
    next_reconnect: Instant,
}

/// The round of the archive that precedes the confirmation of a standby.
#[derive(Debug)]
struct ArchiveRound {
    /// The epoch of the confirmation that waits for this round.
    epoch: u64,
    task: JoinHandle<()>,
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
            reports: ServerNodeReports::default(),
            started: now,
            decided_at: now,
            archiving: None,
            gathering: None,
            gather_backoff: GATHER_BACKOFF,
            repair: None,
            postponed_since: None,
            switchover: None,
            plain_since: None,
            next_reconnect: now,
        };
        replicated_servers(state).into_iter().map(|server| (server, watch(server))).collect()
    }

    async fn attempt(&self, watch: &mut WatchState) -> AttemptOutcome {
        let ClusterContext { replica, sealer, .. } = &self.context;
        let server = watch.server;
        let round = replica.read(|state| {
            let application =
                state.applications().get(&server).filter(|application| application.replication.is_some())?;
            Some((application.serves.clone()?, decision::instructions(state, server, &watch.reports)))
        });
        let Some((served, instructions)) = round else {
            return AttemptOutcome::Done;
        };

        let password = &password(sealer, served.application, &served.service);
        let servers: Vec<_> =
            instructions.iter().filter_map(|instruction| Some((instruction.node, instruction.address?))).collect();
        self.end_plain_replication(watch, &servers, password);

        // A server that has no address or does not answer gets no status, which `pacemaker_views` takes into account.
        let requests = instructions.iter().map(|instruction| async move {
            let status =
                async { call(instruction.address?, password, &instruction.request, RESPONSE_LIMIT).await.ok() };
            (instruction.node, status.await)
        });
        let responses = join_all(requests).await;
        let elapsed_ms = u64::try_from(watch.started.elapsed().as_millis()).unwrap_or(u64::MAX);
        watch.reports.record(Timestamp(elapsed_ms), responses);
        watch.reports.conditions = self.backups.leader.conditions();
        self.budget_copy(watch);

        let Some(command) = replica.read(|state| replication_step(state, server, &watch.reports)) else {
            watch.postponed_since = None;
            let is_recent = watch.decided_at.elapsed() < SHORT_DELAYS_FOR;
            return AttemptOutcome::RetryAfter(if is_recent { SHORT_DELAY } else { ROUND_DELAY });
        };
        let step = command.step.clone();
        if matches!(step, ReplicationStep::Forget(_)) && !self.has_gathered_copies(watch, &served) {
            return AttemptOutcome::RetryAfter(ROUND_DELAY);
        }
        if step == ReplicationStep::Confirm && !self.has_archived(watch, served, command.epoch) {
            return AttemptOutcome::RetryAfter(SHORT_DELAY);
        }
        if matches!(step, ReplicationStep::Promote(_) | ReplicationStep::Unpair) && self.awaits_handover(watch).await {
            return AttemptOutcome::RetryAfter(ROUND_DELAY);
        }
        if matches!(step, ReplicationStep::Promote(_)) && self.waits_for_clients(watch, &servers, password) {
            return AttemptOutcome::RetryAfter(SHORT_DELAY);
        }

        if let Err(reason) = propose_as_platform(&self.proposer, Command::StepReplication(command)).await {
            tracing::debug!(%server, reason, "could not record a decision about a standby");
            return AttemptOutcome::RetryAfter(ROUND_DELAY);
        }

        tracing::info!(%server, ?step, "recorded a decision about the standby of a database");
        let is_promotion = matches!(step, ReplicationStep::Promote(_) | ReplicationStep::Follow);
        if is_promotion || matches!(step, ReplicationStep::Place(_) | ReplicationStep::EndUpdate(_)) {
            watch.reports.restart_clocks();
        }
        watch.decided_at = Instant::now();
        watch.switchover = None;
        watch.postponed_since = None;
        AttemptOutcome::RetryAfter(Duration::ZERO)
    }
}

impl Standbys {
    /// Gives the standby its turn to copy the primary's data, if it needs one and the budget allows it.
    fn budget_copy(&self, watch: &mut WatchState) {
        let nodes = self.context.replica.read(|state| {
            let server = state.applications().get(&watch.server)?;
            Some([server.data_node?, server.replication.as_ref()?.standby?])
        });
        let stage = nodes.and_then(|[_, standby]| watch.reports.copy_stage(standby));
        watch.repair.take_if(|repair| stage.is_none() || Some(repair.nodes) != nodes);

        if let Some((nodes, stage)) = nodes.zip(stage) {
            let repair = watch.repair.get_or_insert_with(|| self.backups.permits.repairs.request(nodes));
            match stage {
                CopyStage::Wanted => repair.try_begin(&watch.reports.conditions),
                CopyStage::Running => repair.adopt(),
            }
        }
        watch.reports.may_copy = watch.repair.as_ref().is_some_and(Repair::has_begun);
    }

    /// True while a failover is left to a pacemaker that reaches both servers. This leader would choose the server that
    /// it reaches, which the application may not.
    async fn awaits_handover(&self, watch: &mut WatchState) -> bool {
        let since = *watch.postponed_since.get_or_insert_with(Instant::now);
        since.elapsed() < HANDOVER_TIMEOUT && self.members.expects_handover().await
    }

    /// Makes a standby connect again after encryption was turned on. Otherwise, it would keep its connection forever.
    fn end_plain_replication(&self, watch: &mut WatchState, servers: &[(NodeId, SocketAddr)], password: &Secret) {
        let plain_servers: Vec<_> = self.context.replica.read(|state| {
            let all_encrypt = servers.iter().all(|(node, _)| tunnels::is_encrypting(state, *node));
            servers
                .iter()
                .filter(|(node, address)| all_encrypt && tunnels::has_plain_connections(state, *node, *address))
                .collect()
        });

        let now = Instant::now();
        if plain_servers.is_empty() {
            watch.plain_since = None;
            return;
        }
        if now < watch.next_reconnect {
            return;
        }

        watch.next_reconnect = now + RECONNECT_INTERVAL;
        let age = watch.plain_since.get_or_insert(now).elapsed().as_secs_f64();
        for (_, address) in plain_servers {
            let config = administrator_at(*address, password);
            let ending = async move {
                let (client, connection) = config.connect(tokio_postgres::NoTls).await?;
                // The connection's result is not needed, because the query reports its errors.
                host::spawn(connection);
                client.execute(END_REPLICATION, &[&age]).await
            };
            host::spawn(tokio::time::timeout(RECONNECT_INTERVAL, async move {
                if let Err(error) = ending.await {
                    tracing::warn!(%error, "could not end the unencrypted connection of a standby");
                }
            }));
        }
    }

    /// True while a planned promotion waits for the clients of the old primary. Starts that wait once for each hold.
    fn waits_for_clients(&self, watch: &mut WatchState, servers: &[(NodeId, SocketAddr)], password: &Secret) -> bool {
        let replica = &self.context.replica;
        let held_primary = replica.read(|state| {
            let server = state.applications().get(&watch.server)?;
            if server.replication.as_ref()?.holds_clients { server.data_node } else { None }
        });
        let Some((_, address)) = servers.iter().find(|(node, _)| Some(*node) == held_primary) else {
            return false;
        };

        let task = watch.switchover.get_or_insert_with(|| {
            let clients =
                HeldClients { leader: self.backups.leader.clone(), assignments: replica.read(current_assignments) };
            let primary = administrator_at(*address, password);
            let connect = async move {
                let (client, connection) = primary.connect(tokio_postgres::NoTls).await?;
                // The connection's result is not needed, because queries report its errors.
                host::spawn(connection);
                Ok(client)
            };
            host::spawn(clients.wait(connect, TRANSACTIONS_TIMEOUT))
        });
        !task.is_finished()
    }

    /// A retired server may have copies and replaced data from its time as the primary. Returns false until the
    /// present primary has them.
    fn has_gathered_copies(&self, watch: &mut WatchState, served: &ServiceReference) -> bool {
        let task = watch.gathering.get_or_insert_with(|| {
            let backups = self.backups.clone();
            let served = served.clone();
            let delay = watch.gather_backoff.next_wait();
            host::spawn(async move {
                let Err(error) = Box::pin(backups.server_copies().gather_copies(&served)).await else {
                    return true;
                };
                tracing::warn!(application = %served.application, %error, "could not fetch copies from a retired server");
                host::delay(delay).await;
                false
            })
        });

        let Some(outcome) = task.now_or_never() else {
            return false;
        };
        watch.gathering = None;
        outcome.unwrap_or(false)
    }

    /// A new standby lacks the log from before its copy, so that log is archived before the standby may take over.
    /// Starts the archiving once for each epoch, and returns false while it is in progress.
    fn has_archived(&self, watch: &mut WatchState, served: ServiceReference, epoch: u64) -> bool {
        watch.archiving.take_if(|round| round.epoch != epoch);
        let round = watch.archiving.get_or_insert_with(|| ArchiveRound { epoch, task: self.start_archiving(served) });
        round.task.is_finished()
    }

    /// Archives the log of a database up to now, in a task that ends after [`ARCHIVE_TIMEOUT`] at the latest.
    fn start_archiving(&self, served: ServiceReference) -> JoinHandle<()> {
        let backups = self.backups.clone();
        let now = self.context.replica.now();
        let key = (served.application, served.service);

        host::spawn(async move {
            let archived = tokio::time::timeout(ARCHIVE_TIMEOUT, contain(backups.archive_until(&key, now))).await;
            if let Err(error) = archived.map_err(io::Error::from).flatten().flatten() {
                tracing::warn!(application = %key.0, %error, "could not archive the log that a new standby lacks");
            }
        })
    }
}

/// The settings for a session of the administrator on a server.
fn administrator_at(address: SocketAddr, password: &Secret) -> tokio_postgres::Config {
    let mut config = tokio_postgres::Config::new();
    config.hostaddr(address.ip()).port(address.port());
    config.user(ADMINISTRATOR).password(password.reveal()).dbname("postgres");
    config
}
