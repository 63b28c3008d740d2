//! Lists the commands that are running: one-off commands, release commands, and the commands of crons.

use common::api::runs::{CommandOrigin, RunningCommand};
use common::id::NodeId;
use common::job::JobKind;
use pacemaker_core::State;
use pacemaker_core::crons::assigned;
use pacemaker_core::nodes::drain::jobs_with_commands;
use pacemaker_core::records::applications::Application;
use pacemaker_core::records::crons::CronRun;
use pacemaker_core::records::jobs::JobRecord;

/// The commands that are running on a node.
pub fn running_on(state: &State, id: NodeId) -> Vec<RunningCommand> {
    let Some(node) = state.node_records().get(&id) else {
        return Vec::new();
    };

    let jobs = jobs_with_commands(state, node).filter_map(|job| command_of_job(state, job));
    let crons = assigned::commands_on(state, id).filter_map(|run| command_of_cron(state, run));
    jobs.chain(crons).collect()
}

/// The running one-off commands of an application, and those of its crons.
pub fn running_in(state: &State, application: &Application) -> Vec<RunningCommand> {
    let jobs = application.runs.iter().filter_map(|job| command_of_job(state, state.job_records().get(job)?));
    let crons = assigned::commands_of(state, application).filter_map(|run| command_of_cron(state, run));
    jobs.chain(crons).collect()
}

fn command_of_job(state: &State, record: &JobRecord) -> Option<RunningCommand> {
    let application = state.applications().get(&record.job.application)?;
    let job = record.job.id;
    let is_one_off = record.job.kind == JobKind::Run;

    Some(RunningCommand {
        application: application.name.clone(),
        workspace: state.workspace_records().get(&application.workspace)?.stub.clone(),
        node: record.builder?,
        started: record.job.created,
        origin: if is_one_off { CommandOrigin::OneOff { job } } else { CommandOrigin::Release { job } },
    })
}

fn command_of_cron(state: &State, run: &CronRun) -> Option<RunningCommand> {
    let application = state.applications().get(&run.application)?;

    Some(RunningCommand {
        application: application.name.clone(),
        workspace: state.workspace_records().get(&application.workspace)?.stub.clone(),
        node: run.running_command()?.node,
        started: run.started?,
        origin: CommandOrigin::Cron { run: run.id, cron: run.cron.to_string() },
    })
}
