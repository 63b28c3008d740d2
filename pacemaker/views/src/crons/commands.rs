//! The commands of crons: their variables, and what the reports of their nodes mean.

use common::api::runs::RunEnd;
use common::assignment::{AssignedInstance, CommandEnd, HeartReport};
use common::id::{NodeId, RunId};
use common::time::Timestamp;
use pacemaker_core::State;
use pacemaker_core::crons::assigned::{commands_on, timeout_message};
use pacemaker_core::records::crons::CronRun;
use pacemaker_core::records::crons::decision::{CronReport, CronResult};

/// Passes on in variables what a request has in its headers.
pub(crate) fn add_variables(instance: &mut AssignedInstance, run: RunId, scheduled: Timestamp, attempt: u32) {
    instance.env.insert("PM_CRON_RUN".to_owned(), run.to_string());
    instance.env.insert("PM_CRON_SCHEDULED".to_owned(), scheduled.to_string());
    instance.env.insert("PM_CRON_ATTEMPT".to_owned(), attempt.to_string());
}

/// The reports for the attempts whose command has ended, according to the heart of a node.
pub fn ended_commands(state: &State, node: NodeId, heart: &HeartReport, wall: Timestamp) -> Vec<CronReport> {
    commands_on(state, node).filter_map(|run| report_of(run, heart, wall)).collect()
}

fn report_of(run: &CronRun, heart: &HeartReport, wall: Timestamp) -> Option<CronReport> {
    let instance = run.running_command()?.instance;
    let (result, words) = match heart.commands.get(&instance)? {
        CommandEnd::Ended(end) => classify(end),
        CommandEnd::TimedOut => (CronResult::TimedOut, timeout_message(run.timeout)),
    };

    Some(CronReport {
        run: run.id,
        attempt: run.attempts,
        instance: Some(instance),
        status: None,
        ended: wall,
        duration: wall.since(run.started?),
        result,
        words,
    })
}

/// The result of an attempt whose command has ended like this, and one sentence about it.
fn classify(end: &RunEnd) -> (CronResult, String) {
    match end.code {
        Some(0) => (CronResult::Succeeded, "exit code 0".to_owned()),
        Some(code) => (CronResult::Failed, format!("exit code {code}")),
        None => (CronResult::Failed, end.message.clone().unwrap_or_else(|| "it did not start".to_owned())),
    }
}
