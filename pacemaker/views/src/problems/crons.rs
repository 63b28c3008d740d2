//! The crons whose last run has failed.

use common::api::application_problems::{ApplicationProblem, ProblemKind, ProblemSeverity, RemedyAction};
use common::application::CronKey;
use common::id::{ApplicationId, InstanceId};
use common::node::Role;
use pacemaker_core::State;
use pacemaker_core::records::applications::Application;
use pacemaker_core::records::crons::CronRecord;

use super::Subject;
use crate::crons::views::last_failed_run;

pub(super) fn problems(subject: Subject<'_>) -> Vec<ApplicationProblem> {
    failing_crons(subject.application).map(|(key, record)| failed_cron(subject, key, record)).collect()
}

/// The instances whose logs have the output of these applications' failed crons. Nodes that do not report are left
/// out, because they would not answer.
pub fn failed_commands(state: &State, applications: &[ApplicationId]) -> Vec<InstanceId> {
    let is_reporting = |node| state.node_records().get(&node).is_some_and(|record| record.is_reporting(Role::Heart));

    applications
        .iter()
        .filter_map(|id| state.applications().get(id))
        .flat_map(failing_crons)
        .filter_map(|(_, record)| last_failed_run(state, record)?.command.as_ref())
        .filter(|command| is_reporting(command.node))
        .map(|command| command.instance)
        .collect()
}

/// One failure is enough, because the next run may be a month away. A cron that a user has suspended or stopped is
/// left out.
fn failing_crons(application: &Application) -> impl Iterator<Item = (&CronKey, &CronRecord)> {
    application.crons.iter().filter(|(_, record)| {
        let is_active = application.stopped.is_none() && record.policy.is_some() && !record.suspended;
        is_active && record.failures > 0
    })
}

fn failed_cron(subject: Subject<'_>, key: &CronKey, record: &CronRecord) -> ApplicationProblem {
    let summary = match record.failures {
        1 => format!("the cron `{key}` failed"),
        times => format!("the cron `{key}` failed {times} times in a row"),
    };
    let run = last_failed_run(subject.state, record);
    let command = run.and_then(|run| run.command.as_ref());
    let output = command.and_then(|command| subject.observed.cron_outputs.get(&command.instance));

    let mut actions = Vec::from_iter(run.map(|run| RemedyAction::ShowCronRun { run: run.id }));
    actions.push(RemedyAction::RunCron { cron: key.to_string() });

    ApplicationProblem {
        detail: run.map(|run| run.words.clone()).unwrap_or_default(),
        output: output.cloned().unwrap_or_default(),
        at: run.and_then(|run| run.ended),
        remedies: subject.remedies(actions),
        ..subject.problem(ProblemKind::FailedCron, ProblemSeverity::Incident, summary)
    }
}
