//! Point-in-time recovery: a heart replays the archive of a server up to a time, and its dump is stored as a backup.
//!
//! ```text
//! base backup and log ─► pm server replay, in an empty sandbox ─► the dump ─► RecordRecovery
//! ```
//! Restores use this only for other versions and for offered servers: `server_copies` keeps the replayed server.

use std::collections::BTreeMap;
use std::io;

use common::id::{ApplicationId, NodeId, ServiceName};
use common::time::Timestamp;
use futures_util::StreamExt as _;
use host::bugs::contain;
use pacemaker_core::State;
use pacemaker_core::command::{Command, OrderRecovery, RecordRecovery};
use pacemaker_core::records::backups::Backup;
use pacemaker_core::records::backups::archives::Chain;
use pacemaker_core::records::services::ServiceReference;
use pacemaker_views::data::archives::recovery;
use pacemaker_views::toolchains::servers;

use crate::data::client::{InputFailure, not_started, output};
use crate::data::waiting::with_permit;
use crate::data::{BackupRunner, DELAY, TRIES};
use crate::duties::runner::{AttemptOutcome, Duty};
use crate::nodes::task::DelegatedTask;
use crate::services::Content;

/// The duty to carry out recoveries.
#[derive(Clone, Debug)]
pub(crate) struct Recoveries(pub(crate) BackupRunner);

/// Identifies a recovery.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RecoveryKey {
    application: ApplicationId,
    service: ServiceName,
    /// The time up to which the archive is replayed.
    to: Timestamp,
}

/// A recovery, and how often it has failed.
#[derive(Debug)]
pub(crate) struct PendingRecovery {
    order: OrderRecovery,
    failure_count: u32,
}

impl Duty for Recoveries {
    type Key = RecoveryKey;
    type Task = PendingRecovery;

    fn due(&mut self, state: &State) -> Vec<(RecoveryKey, PendingRecovery)> {
        let recoveries = recovery::pending_recoveries(state).into_iter().map(|order| {
            let key = RecoveryKey { application: order.application, service: order.service.clone(), to: order.to };
            (key, PendingRecovery { order, failure_count: 0 })
        });
        recoveries.collect()
    }

    async fn attempt(&self, pending: &mut PendingRecovery) -> AttemptOutcome {
        let PendingRecovery { order, failure_count } = pending;
        let is_aborted = |state: &State| (!recovery::pending_recoveries(state).contains(order)).then_some(());
        let outcome = tokio::select! {
            biased;
            () = self.0.context.replica.wait_for(is_aborted) => return AttemptOutcome::Done,
            outcome = with_permit(&self.0.permits.restores, contain(self.recover(order, *failure_count))) => {
                outcome.flatten()
            }
        };

        *failure_count += 1;
        if let Err(error) = &outcome
            && *failure_count < TRIES
        {
            tracing::info!(
                application = %order.application,
                service = %order.service,
                %error,
                "could not recover a database: trying again"
            );
            return AttemptOutcome::RetryAfter(DELAY);
        }

        let command = Command::RecordRecovery(RecordRecovery {
            order: order.clone(),
            outcome: outcome.map(Box::new).map_err(|error| error.to_string()),
        });
        self.0.propose_or_log(command).await;
        AttemptOutcome::Done
    }
}

impl Recoveries {
    async fn recover(&self, order: &OrderRecovery, failure_count: u32) -> io::Result<Backup> {
        let runner = &self.0;
        let key = (order.application, order.service.clone());
        let dump = runner.replay(order, failure_count as usize).await?;
        runner.store_file(&key, dump, order.to).await
    }
}

impl BackupRunner {
    /// A dump of the database as it was at some time. Each retry runs on the next eligible node.
    pub(crate) async fn replay(&self, order: &OrderRecovery, failure_count: usize) -> io::Result<Content> {
        let service = ServiceReference { application: order.application, service: order.service.clone() };
        let chain = self.chain_to(&service, order.to).await?;

        let (excluded_nodes, task) = self.context.read(|state| plan(state, order, &chain, failure_count))?;

        let input_failure = InputFailure::default();
        let input =
            input_failure.watch(self.read_files(chain.files)).scan((), |(), piece| std::future::ready(piece.ok()));
        let task = self.one_offs.run_task_except(excluded_nodes, task, input).await;
        let dump = output(task.map_err(not_started)?, |_| ());
        Ok(dump.map(move |piece| input_failure.explain("the archive", piece)).boxed())
    }
}

/// The nodes that must not run the task, and the task. Each attempt takes the next node that can.
fn plan(
    state: &State,
    order: &OrderRecovery,
    chain: &Chain,
    failure_count: usize,
) -> io::Result<(Vec<NodeId>, DelegatedTask)> {
    let (tools, capable_nodes) =
        match servers::postgres_toolchain(state, order.application, &order.service, chain.major) {
            Some((tool, nodes)) => (vec![tool], nodes),
            None => (Vec::new(), recovery::replay_nodes(state, order, chain.major)),
        };
    let chosen_node = capable_nodes.iter().cycle().nth(failure_count).ok_or_else(|| {
        io::Error::other(format!(
            "no available node has PostgreSQL {}, which the database used at that time: install it on one",
            chain.major
        ))
    })?;

    let deleted = || io::Error::other("the application was deleted");
    let application = state.applications().get(&order.application).ok_or_else(deleted)?;
    let workspace = state.workspaces().into_iter().find(|workspace| workspace.id == application.workspace);

    let major = chain.major.to_string();
    let time = order.to.to_string();
    let arguments = ["server", "replay", &major, &chain.database, &time];
    let task = DelegatedTask {
        workspace: workspace.ok_or_else(deleted)?.stub,
        application: application.name.clone(),
        arguments: arguments.map(str::to_owned).into(),
        secrets: BTreeMap::new(),
        tools,
    };

    let excluded_nodes = state.nodes().into_iter().map(|node| node.id).filter(|node| node != chosen_node).collect();
    Ok((excluded_nodes, task))
}
