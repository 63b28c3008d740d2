//! The problems of services: missing data, managed servers that are down, failed backups, and data without a copy.

use common::api::application_problems::{ApplicationProblem, ProblemKind, ProblemSeverity, RemedyAction};
use common::api::data_copies::DataCopy;
use common::api::losses::LossKind;
use common::api::services::FailingBackup;
use common::id::ServiceName;
use pacemaker_core::State;
use pacemaker_core::lookups::copies::copies_of;
use pacemaker_core::lookups::takeovers;
use pacemaker_core::records::applications::Application;

use super::Subject;
use crate::data::backups::failing::{CORRECT_THE_CAUSE, failing_backups, has_failed_test, short_reason};
use crate::data::backups::limit::{LargeBackup, large_backups};
use crate::data::backups::proofs::missing_scheduled_proof;
use crate::data::lost_writes::{describe_all, unaccepted_losses};
use crate::data::restores::dropped;
use crate::data::risks::risk_of;
use crate::health::condition::dead_databases;

pub(super) fn problems(subject: Subject<'_>) -> Vec<ApplicationProblem> {
    let Subject { state, application, observed } = subject;
    let mut problems = Vec::new();

    // The data of a managed server is shown with the application that uses it.
    if application.serves.is_none() {
        for service in &application.services {
            problems.extend(missing_data(subject, &service.name).or_else(|| only_copy(subject, &service.name)));
        }
    }
    for (service, server) in dead_databases(state, application).filter(|(_, server)| server.lost.is_empty()) {
        problems.push(dead_database(subject, service, server));
    }
    for backup in failing_backups(state, application.id, observed.now) {
        problems.push(failed_backup(subject, &backup));
    }
    for backup in large_backups(state, application) {
        problems.push(large_backup(subject, &backup));
    }
    problems.extend(unproven_recovery(subject));
    problems.extend(lost_data(subject));

    problems
}

fn missing_data(subject: Subject<'_>, service: &ServiceName) -> Option<ApplicationProblem> {
    let detail = dropped::absence_of(subject.state, subject.application, service)?;

    let summary = format!("the data of `{service}` is missing");
    Some(ApplicationProblem {
        detail,
        remedies: subject.remedies([RemedyAction::ShowService { service: service.clone() }]),
        ..subject.problem(ProblemKind::MissingData, ProblemSeverity::Outage, summary)
    })
}

fn only_copy(subject: Subject<'_>, service: &ServiceName) -> Option<ApplicationProblem> {
    let risk = risk_of(subject.state, subject.application, service)?;
    if !risk.loses_everything {
        return None;
    }

    let summary = format!("the data of `{service}` would not survive the loss of its machine");
    Some(ApplicationProblem {
        detail: risk.advice.unwrap_or_default(),
        ..subject.problem(ProblemKind::OnlyCopy, ProblemSeverity::Advice, summary)
    })
}

fn dead_database(subject: Subject<'_>, service: &ServiceName, server: &Application) -> ApplicationProblem {
    let Subject { state, application, .. } = subject;
    let silent_machine =
        server.directory_names().find_map(|directory| takeovers::silent_machine(state, server, directory));
    let show_service = RemedyAction::ShowService { service: service.clone() };

    // Advice about the server names its owner and its backups, and the reader may have no access to that application.
    let (detail, action) = if application.borrowed.contains_key(service) {
        ("it belongs to another application, whose status has the reason and the remedy".to_owned(), show_service)
    } else if let Some((advice, node)) = silent_machine.zip(server.data_node) {
        (advice, RemedyAction::ShowNode { node })
    } else {
        (describe_stopped_server(state, application, service, server), show_service)
    };

    let summary = format!("the database `{service}` is down");
    ApplicationProblem {
        detail,
        at: state.instances_of_application(server).map(|instance| instance.since).max(),
        remedies: subject.remedies([action]),
        ..subject.problem(ProblemKind::DatabaseDown, ProblemSeverity::Outage, summary)
    }
}

fn describe_stopped_server(
    state: &State,
    application: &Application,
    service: &ServiceName,
    server: &Application,
) -> String {
    let best = copies_of(state, application, service).into_iter().find(DataCopy::is_stored);
    let advice = best.map(|copy| {
        let name = state.application_argument(application.id);
        let source = copy.dated_name();
        let flag = copy.backup.map_or_else(|| "--to latest".to_owned(), |number| format!("--backup {number}"));
        format!("; if its files are damaged, `pm service restore {name} {service} {flag}` restores {source}")
    });

    format!(
        "the server of `{service}` is not running: `pm why {}` has the reason{}",
        state.application_argument(server.id),
        advice.unwrap_or_default()
    )
}

fn failed_backup(subject: Subject<'_>, backup: &FailingBackup) -> ApplicationProblem {
    let service = &backup.service;
    let summary = match backup.failure {
        Some(_) => format!("the last backup of `{service}` failed"),
        None => format!("the last backup of `{service}` is old, and the next one is overdue"),
    };

    let reason = short_reason(backup);
    let back_up = RemedyAction::BackUp { service: service.clone() };
    let (detail, actions) = if has_failed_test(subject.application, service) {
        let show_service = RemedyAction::ShowService { service: service.clone() };
        (format!("{reason}. {CORRECT_THE_CAUSE}"), vec![show_service, back_up])
    } else {
        (reason.to_owned(), vec![back_up])
    };

    ApplicationProblem {
        detail,
        at: Some(backup.at),
        remedies: subject.remedies(actions),
        ..subject.problem(ProblemKind::FailedBackup, ProblemSeverity::Incident, summary)
    }
}

fn large_backup(subject: Subject<'_>, backup: &LargeBackup<'_>) -> ApplicationProblem {
    let summary = format!("the backups of `{}` will soon need a bucket", backup.service);
    ApplicationProblem {
        detail: backup.describe(),
        ..subject.problem(ProblemKind::LargeBackup, ProblemSeverity::Advice, summary)
    }
}

fn unproven_recovery(subject: Subject<'_>) -> Option<ApplicationProblem> {
    let missing = missing_scheduled_proof(subject.state, subject.application, subject.observed.now)?;

    Some(ApplicationProblem {
        detail: missing.reason,
        at: Some(missing.at),
        remedies: subject.remedies(missing.job.map(|job| RemedyAction::ShowJob { job })),
        ..subject.problem(ProblemKind::UnprovenRecovery, ProblemSeverity::Incident, missing.summary.to_owned())
    })
}

fn lost_data(subject: Subject<'_>) -> Option<ApplicationProblem> {
    let losses = unaccepted_losses(subject.state, subject.application, subject.observed.now);
    let until = losses.last()?.at;

    let has_takeover = losses.iter().any(|loss| loss.kind == LossKind::Takeover);
    let summary = if has_takeover { "a takeover has lost writes" } else { "some times can no longer be recovered" };
    Some(ApplicationProblem {
        detail: describe_all(&losses),
        at: Some(until),
        remedies: subject.remedies([RemedyAction::ShowLosses, RemedyAction::AcceptLosses { until }]),
        ..subject.problem(ProblemKind::LostData, ProblemSeverity::Incident, summary.to_owned())
    })
}
