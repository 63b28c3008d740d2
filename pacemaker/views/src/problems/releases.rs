//! The releases that have not stayed live: a failed deployment, and an automatic rollback.

use std::collections::BTreeMap;

use common::api::application_problems::{ApplicationProblem, ProblemKind, ProblemSeverity, RemedyAction};
use common::id::ApplicationId;
use common::job::{Job, JobKind, JobState};
use pacemaker_core::State;

use super::Subject;
use crate::definition::rollbacks::{explain_auto_rollback, held_rollback, rolled_back_release};
use crate::jobs::explain::describe_kind;

/// The newest job of each application that changes its current release.
pub(super) fn last_deployments(state: &State) -> BTreeMap<ApplicationId, &Job> {
    state
        .job_records()
        .values()
        .map(|record| &record.job)
        .filter(|job| matches!(job.kind, JobKind::Deploy | JobKind::Promote | JobKind::Rollback))
        .map(|job| (job.application, job))
        .collect()
}

pub(super) fn problems(subject: Subject<'_>, last_deployment: Option<&Job>) -> Vec<ApplicationProblem> {
    let failure = last_deployment.and_then(|job| failed_deployment(subject, job));
    failure
        .into_iter()
        .chain(automatic_rollback(subject, last_deployment))
        .chain(unconfirmed_rollback(subject))
        .collect()
}

fn failed_deployment(subject: Subject<'_>, job: &Job) -> Option<ApplicationProblem> {
    // A first start may correct itself after one of its parts has failed.
    if job.state != JobState::Failed || subject.application.busy_with().is_some() {
        return None;
    }
    let failure = job.failure.as_ref()?;

    let mut actions = Vec::new();
    if let Some(instance) = failure.instance
        && subject.state.log_node(instance).is_some()
    {
        actions.push(RemedyAction::ShowInstanceLog { instance });
    }
    actions.push(RemedyAction::ShowJob { job: job.id });

    let has_release = subject.application.current.is_some();
    let severity = if has_release { ProblemSeverity::Incident } else { ProblemSeverity::Outage };
    let summary = format!("the {} of release {} failed", describe_kind(job.kind), job.version_number);
    Some(ApplicationProblem {
        detail: failure.message.clone(),
        output: failure.output_tail.clone(),
        at: job.finished,
        remedies: subject.remedies(actions),
        ..subject.problem(ProblemKind::FailedDeployment, severity, summary)
    })
}

/// The last release that was rolled back automatically, until a newer release is current.
fn automatic_rollback(subject: Subject<'_>, last_deployment: Option<&Job>) -> Option<ApplicationProblem> {
    let Subject { state, application, .. } = subject;
    let version = rolled_back_release(application)?;
    let reason = explain_auto_rollback(state, application, version)?;

    let rollback = last_deployment.filter(|job| job.kind == JobKind::Rollback);
    let summary = format!("release {} was rolled back automatically", version.number);
    Some(ApplicationProblem {
        detail: reason,
        at: rollback.map(|job| job.created),
        remedies: subject.remedies(rollback.map(|job| RemedyAction::ShowJob { job: job.id })),
        ..subject.problem(ProblemKind::AutomaticRollback, ProblemSeverity::Incident, summary)
    })
}

/// A failing release that stays current, because its rollback needs consent.
fn unconfirmed_rollback(subject: Subject<'_>) -> Option<ApplicationProblem> {
    let (version, detail) = held_rollback(subject.state, subject.application)?;
    let summary = format!("release {} has failed, and was not rolled back", version.number);
    Some(ApplicationProblem {
        detail,
        ..subject.problem(ProblemKind::AutomaticRollback, ProblemSeverity::Incident, summary)
    })
}
