//! Assigns the commands of crons to nodes, and records how they ended.
//!
//! An assigned command needs no pacemaker while it runs.
//!
//! **Invariant:** a command is assigned only to a node that has reported after the run was due, and is never assigned
//! again. A node whose report is lost has not got the command yet, so another node can take it. A node that falls
//! silent later may have started the command, so it keeps it.

use std::time::Duration;

use common::id::NodeId;
use common::launch;
use common::time::Timestamp;
use pacemaker_core::State;
use pacemaker_core::command::{AssignCronCommand, Command, Outcome, Rejection, RejectionCode, ReportCronRuns};
use pacemaker_core::crons::assigned::must_wait_for_files;
use pacemaker_core::limits::CRON_REPORTS_MAX;
use pacemaker_core::records::crons::decision::{CronGrant, CronReport};
use pacemaker_raft::Proposer;
use pacemaker_views::crons::calls::CronCall;
use pacemaker_views::crons::commands::ended_commands;
use tokio::time::{Instant, timeout};

use super::RETRY_DELAY;
use crate::leader::Leader;
use crate::nodes::one_off::{OneOffError, OneOffs, PreparedInstance};

/// How long to wait for a heart's report before another node is tried. A new leader has no reports yet, and a busy
/// machine sends them late.
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);
/// The longest wait while all nodes that could run a command are down. It covers the takeover of a standby, and ends
/// before the next minute.
const OUTAGE_TIMEOUT: Duration = Duration::from_secs(45);

/// The dependencies for assigning commands. Clones share them.
#[derive(Clone, Debug)]
pub(super) struct CommandAssigner {
    pub(super) proposer: Proposer,
    pub(super) leader: Leader,
    pub(super) one_offs: OneOffs,
}

impl CommandAssigner {
    /// Assigns the command of an attempt to the first node that can take it. Also succeeds if the attempt has ended
    /// meanwhile. The error is the sentence that the failed run shows.
    pub(super) async fn assign(&self, call: &CronCall, command: &str) -> Result<(), String> {
        let arguments = launch::arguments(command, None).map_err(|error| error.to_string())?;

        let mut tried = Vec::new();
        let mut refusal = None;
        loop {
            let node = match self.choose_node(call, &mut tried).await {
                Ok(node) => node,
                Err(error) => return Err(refusal.unwrap_or_else(|| error.to_string())),
            };
            let grant = CronGrant { run: call.run, attempt: call.attempt };
            let runner = NodeId(self.proposer.local_id());
            let command = AssignCronCommand { grant, runner, node, arguments: arguments.clone() };

            match self.propose(command).await {
                Ok(_) => return Ok(()),
                Err(rejection) if rejection.code == RejectionCode::Stale => return Ok(()),
                // The files have just begun to move, and the next choice waits for that.
                Err(rejection) if rejection.code == RejectionCode::Busy => host::delay(RETRY_DELAY).await,
                Err(rejection) => {
                    tried.push(node);
                    refusal = Some(rejection.message);
                }
            }
        }
    }

    /// The node that a one-off command would get, if its heart is alive.
    async fn choose_node(&self, call: &CronCall, tried: &mut Vec<NodeId>) -> Result<NodeId, OneOffError> {
        let must_wait = |state: &State| state.applications().get(&call.application).is_some_and(must_wait_for_files);
        let replica = &self.one_offs.replica;
        let mut outage_deadline = None;
        let mut silent_node = None;

        loop {
            replica.wait_for(|state| (!must_wait(state)).then_some(())).await;
            let instance_type = Some(&call.cron.instance_type);
            let error = match self.one_offs.prepare(call.application, None, instance_type, tried) {
                Ok(PreparedInstance { node, .. }) => {
                    if timeout(REPORT_TIMEOUT, self.next_report(node)).await.is_ok() {
                        return Ok(node);
                    }
                    silent_node.get_or_insert(node);
                    tried.push(node);
                    continue;
                }
                Err(error) => error,
            };

            if replica.read(|state| is_outage(state, call, tried)) {
                tried.clear();
                // The command needs the other half of its time.
                let limit = OUTAGE_TIMEOUT.min(call.timeout.duration() / 2);
                outage_deadline.get_or_insert_with(|| Instant::now() + limit);
            }
            if outage_deadline.is_none_or(|deadline| Instant::now() >= deadline) {
                // If a node did not report, that is why none is left.
                return Err(silent_node.map_or(error, |node| self.one_offs.no_response(node)));
            }
            host::delay(RETRY_DELAY).await;
        }
    }

    /// Waits for a report that proves that a node is alive now. The first report proves nothing: the node may have died
    /// since, or a follower may have kept the report during an election.
    async fn next_report(&self, node: NodeId) {
        let mut first = None;
        loop {
            if let Some(report) = self.leader.fresh_report(node).await {
                let number = (report.incarnation, report.sequence);
                if *first.get_or_insert(number) != number {
                    return;
                }
            }
            host::delay(RETRY_DELAY).await;
        }
    }

    /// Proposes until a leader answers. That is safe, because only the first proposal takes effect.
    async fn propose(&self, command: AssignCronCommand) -> Result<Outcome, Rejection> {
        loop {
            match self.proposer.propose(Command::AssignCronCommand(command.clone())).await {
                Ok(answer) => return answer,
                Err(error) => tracing::debug!(%error, "could not assign the command of a cron: trying again"),
            }
            host::delay(RETRY_DELAY).await;
        }
    }

    /// Records the ends of commands that hearts have reported, and returns the recorded reports. Hearts repeat theirs
    /// until then, so a failure only delays this.
    pub(super) async fn record_ends(&self, term: u64, wall: Timestamp) -> Vec<CronReport> {
        let replica = &self.one_offs.replica;
        let nodes: Vec<NodeId> = replica.read(|state| state.cron_index().commands.keys().copied().collect());

        let mut reports = Vec::new();
        for node in nodes {
            if let Some(heart) = self.leader.fresh_report(node).await {
                reports.extend(replica.read(|state| ended_commands(state, node, &heart, wall)));
            }
        }
        reports.truncate(CRON_REPORTS_MAX);
        if reports.is_empty() {
            return reports;
        }

        let command = ReportCronRuns { runner: NodeId(self.proposer.local_id()), reports: reports.clone() };
        match self.proposer.propose_as_leader(term, Command::ReportCronRuns(command)).await {
            Ok(Ok(Outcome::CronRunsReported { stale })) => reports.retain(|report| !stale.contains(&report.run)),
            answer => {
                tracing::warn!(?answer, "could not record how the commands of crons ended: trying again");
                reports.clear();
            }
        }
        reports
    }
}

/// True if a command has no node because machines are down: the machine with its files, or all that were `tried`.
fn is_outage(state: &State, call: &CronCall, tried: &[NodeId]) -> bool {
    let data_node = state.applications().get(&call.application).and_then(|application| application.data_node);
    let are_files_down = data_node.is_some_and(|node| state.is_silent(node));
    let are_all_down = !tried.is_empty() && tried.iter().all(|node| state.is_silent(*node));

    are_files_down || are_all_down
}
