//! The commands of crons that are assigned to nodes.
//!
//! ```text
//! Running ──AssignCronCommand──► in the node's assignment ──the node reports its end──► Succeeded, Failed, TimedOut
//!                                   ├──an abort, `pm stop`──► Aborted
//!                                   ├──the next run replaces it──► Replaced
//!                                   └──its node is removed, or is silent after the timeout──► Lost
//! ```
//! A node that is only silent keeps its commands, because its agent may be restarting. Giving up earlier would gain
//! nothing: a lost run blocks the next runs until its timeout too.

use common::id::{ApplicationId, InstanceId, NodeId, RunId};
use common::node::Role;
use common::time::{Span, Timestamp};
use serde::{Deserialize, Serialize};

use crate::crons::runs::{AttemptEnd, abort_run, change_run, end_attempt};
use crate::crons::specs::cron_spec;
use crate::limits::CRON_COMMANDS_PER_NODE;
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::applications::Application;
use crate::records::crons::decision::{CronGrant, CronResult};
use crate::records::crons::{CronCommand, CronRun, RunPhase};
use crate::records::outcome::{Outcome, Rejection, RejectionCode, stale};
use crate::replay::ReplayRule;
use crate::state::State;
use crate::transition::Transition;

/// Assigns the command of an attempt to a node, instead of running it over a connection from the pacemaker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AssignCronCommand {
    /// The attempt.
    pub grant: CronGrant,
    /// The pacemaker to which the attempt was granted.
    pub runner: NodeId,
    /// The node that runs the command.
    pub node: NodeId,
    /// The program and its arguments.
    pub arguments: Vec<String>,
}

impl LogCommand for AssignCronCommand {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    /// The attempt then has no runner, so repeating this is stale.
    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let application = self.check(change.state)?;

        let counter = &mut change.state.counters.instance;
        *counter = counter.saturating_add(1);
        let command =
            CronCommand { node: self.node, instance: InstanceId(*counter), arguments: self.arguments.clone() };

        change.assign_log_drains(application, self.node);
        change_run(change, self.grant.run, |run| {
            run.runner = None;
            run.command = Some(command);
        });
        Ok(Outcome::Done)
    }
}

impl AssignCronCommand {
    /// Checks that the node can run the command now. Returns the application.
    fn check(&self, state: &State) -> Result<ApplicationId, Rejection> {
        let CronGrant { run: id, attempt } = self.grant;
        let is_granted = |run: &&CronRun| run.is_running(attempt) && run.runner == Some(self.runner);
        let Some(run) = state.cron_runs.get(&id).filter(is_granted) else {
            return Err(stale(format!("attempt {attempt} of run {id} has ended, or was already assigned")));
        };

        let application = state.find_application(run.application)?;
        if must_wait_for_files(application) {
            let reason = format!("the files of `{}` are being replaced or moved", application.name);
            return Err(RejectionCode::Busy.with(reason));
        }

        let node = self.node;
        if !state.nodes.get(&node).is_some_and(|record| record.takes_commands()) {
            return Err(RejectionCode::NotOffered.with(format!("node {node} cannot run commands now")));
        }
        if commands_on(state, node).count() >= CRON_COMMANDS_PER_NODE {
            return Err(RejectionCode::LimitExceeded.with(format!(
                "node {node} is already running {CRON_COMMANDS_PER_NODE} commands of crons, which is the limit"
            )));
        }
        Ok(application.id)
    }
}

/// True while no command may start, because it would write to files that are being replaced or moved.
pub fn must_wait_for_files(application: &Application) -> bool {
    application.has_holding_order()
}

/// The runs whose command is running on a node, oldest first.
pub fn commands_on(state: &State, node: NodeId) -> impl Iterator<Item = &CronRun> {
    state.cron_index.commands.get(&node).into_iter().flatten().filter_map(|run| state.cron_runs.get(run))
}

/// The runs of an application whose command is running on a node.
pub fn commands_of<'a>(state: &'a State, application: &'a Application) -> impl Iterator<Item = &'a CronRun> {
    application.crons.values().flat_map(|record| record.commands.keys()).filter_map(|run| state.cron_runs.get(run))
}

/// True if the node of a command does not report.
pub fn is_node_silent(state: &State, command: &CronCommand) -> bool {
    !state.nodes.get(&command.node).is_some_and(|node| node.is_reporting(Role::Heart))
}

/// The outcome of a command that took too long.
pub fn timeout_message(timeout: Span) -> String {
    format!("it was stopped because it had not ended after {timeout}")
}

/// Aborts an application's running commands, including those that are not assigned. Requests may finish.
pub(crate) fn abort_commands(change: &mut Transition<'_>, id: ApplicationId, reason: &str) {
    let state = &*change.state;
    let Some(application) = state.applications.get(&id) else {
        return;
    };
    if !state.follows(ReplayRule::CronCommands) {
        return;
    }

    let runs: Vec<RunId> = application
        .crons
        .values()
        .flat_map(|record| &record.live)
        .filter_map(|run| state.cron_runs.get(run))
        .filter(|run| run.phase == RunPhase::Running && is_command(application, run))
        .map(|run| run.id)
        .collect();
    for run in runs {
        abort_run(change, run, &format!("aborted: {reason}"));
    }
}

fn is_command(application: &Application, run: &CronRun) -> bool {
    let spec = application.versions.get(&run.version).and_then(|version| cron_spec(application, version, &run.cron));
    run.command.is_some() || spec.is_some_and(|spec| spec.command.is_some())
}

/// Fails the commands that would continue to work on an application's data after it was replaced, and report success.
pub(crate) fn interrupt_commands(change: &mut Transition<'_>, id: ApplicationId) {
    let Some(application) = change.state.applications.get(&id) else {
        return;
    };

    let runs: Vec<RunId> = commands_of(change.state, application).map(|run| run.id).collect();
    let message = "it was stopped because the application's data was being replaced";
    for run in runs {
        stop_command(change, run, &AttemptEnd::without_answer(CronResult::Failed, change.now(), message));
        change.touch_crons(id);
    }
}

/// Ends an attempt whose command has not ended long after its timeout.
pub(super) fn give_up_command(change: &mut Transition<'_>, id: RunId, at: Timestamp) {
    let Some(run) = change.state.cron_runs.get(&id) else {
        return;
    };

    let message = timeout_message(run.timeout);
    stop_command(change, id, &AttemptEnd::without_answer(CronResult::TimedOut, at, &message));
}

/// Ends an attempt, so that its node stops the command. A silent node may not learn of that, so the attempt is lost.
fn stop_command(change: &mut Transition<'_>, id: RunId, end: &AttemptEnd<'_>) {
    let Some(command) = change.state.cron_runs.get(&id).and_then(CronRun::running_command) else {
        return;
    };
    if !is_node_silent(change.state, command) {
        end_attempt(change, id, end);
        return;
    }

    let message = format!("the result is unknown: node {}, which ran it, stopped answering", command.node);
    end_attempt(change, id, &AttemptEnd::without_answer(CronResult::Lost, end.at, &message));
}

/// Records the commands of a node as lost, because of an event such as "node 2 was removed".
pub(crate) fn lose_commands_on(change: &mut Transition<'_>, node: NodeId, event: &str) {
    let runs: Vec<(RunId, ApplicationId)> =
        commands_on(change.state, node).map(|run| (run.id, run.application)).collect();

    let message = format!("the result is unknown: {event}");
    let end = AttemptEnd::without_answer(CronResult::Lost, change.now(), &message);
    for (run, application) in runs {
        end_attempt(change, run, &end);
        change.touch_crons(application);
    }
}
