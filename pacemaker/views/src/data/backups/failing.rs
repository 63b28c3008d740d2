//! Failed, overdue and unproven backups.

use common::api::backups::FileConsistency;
use common::api::services::{BackupPlan, FailingBackup};
use common::application::image::VOLUMES;
use common::id::{ApplicationId, ServiceName};
use common::time::{Span, Timestamp};
use pacemaker_core::State;
use pacemaker_core::data::backups::nightly;
use pacemaker_core::lookups::data_owners::workspace_flag;
use pacemaker_core::records::applications::Application;
use pacemaker_core::records::backups::Backups;

use crate::data::archives::plans::problems_of_archives;
use crate::data::backups::cluster::{problem_of_cluster_backups, problem_of_pause};
use crate::data::backups::limit::large_backups;
use crate::data::backups::nightly::age_of;
use crate::data::backups::unsaved::problems_of_unsaved_services;

/// The time in which a new service gets a proven backup by itself. The test of a large backup waits up to a day.
const PROVEN_WITHIN: Span = Span::seconds(2 * 24 * 3_600);

/// The remedy for a failed test restore. A new backup of the same data would fail its test in the same way.
pub(crate) const CORRECT_THE_CAUSE: &str =
    "First correct the cause, such as the data or the statement that the error names. Then back up again";

/// The services of an application whose last backup failed or is overdue.
pub fn failing_backups(state: &State, application: ApplicationId, now: Timestamp) -> Vec<FailingBackup> {
    let Some(application) = state.applications().get(&application) else {
        return Vec::new();
    };

    application
        .backups
        .iter()
        .filter_map(|(service, backups)| {
            let (at, failure) = problem_of_backups(backups, nightly::schedule_of(state, application, service), now)?;
            Some(FailingBackup { service: service.clone(), at, failure })
        })
        .collect()
}

/// True if the last backup of a service was made, but could not be restored in a test.
pub(crate) fn has_failed_test(application: &Application, service: &ServiceName) -> bool {
    application.backups.get(service).is_some_and(|backups| backups.failure.is_none() && backups.failed_test().is_some())
}

/// The reason why a backup failed, without a period. `pm service show` has the complete message.
pub(crate) fn short_reason(backup: &FailingBackup) -> &str {
    let first_line = backup.failure.as_deref().and_then(|reason| reason.lines().next());
    first_line.unwrap_or_default().trim_end_matches('.')
}

/// The warning about a failed or overdue backup, with its remedy.
pub(crate) fn describe_failing_backup(
    state: &State,
    application: &Application,
    backup: &FailingBackup,
    now: Timestamp,
) -> String {
    let argument = state.application_argument(application.id);
    let service = &backup.service;
    if !has_failed_test(application, service) {
        return backup.describe(&argument, now);
    }

    format!(
        "The last backup of `{service}` failed {} ago: {}. {CORRECT_THE_CAUSE} with \
         `pm service backup {argument} {service}`.",
        now.since(backup.at).rounded(),
        short_reason(backup),
    )
}

/// The problems of all backups and archives, one sentence each.
pub fn problems_of_backups(state: &State, now: Timestamp) -> Vec<String> {
    let of_applications = state.applications().values().flat_map(|application| {
        failing_backups(state, application.id, now)
            .into_iter()
            .map(move |failing| describe_failing_backup(state, application, &failing, now))
            .chain(problems_of_archives(application))
            .chain(unproven_backups(state, application, now))
            .chain(inconsistent_volumes(application))
            .chain(bad_files(application))
            .chain(large_backups(state, application).into_iter().map(|backup| format!("{}.", backup.describe())))
            .map(|problem| format!("`{}`: {problem}", application.name))
    });

    of_applications
        .chain(problem_of_cluster_backups(state, now))
        .chain(problem_of_pause(state, now))
        .chain(problems_of_unsaved_services(state, now))
        .collect()
}

/// The services that should have backups, but none that a test has restored. Failures are reported on their own.
fn unproven_backups(state: &State, application: &Application, now: Timestamp) -> Vec<String> {
    if application.current.is_none() {
        return Vec::new();
    }

    let mut problems = Vec::new();
    for service in &application.services {
        let name = &service.name;
        let Some(plan) = nightly::schedule_of(state, application, name) else {
            continue;
        };
        let is_proven_or_failing = application
            .backups
            .get(name)
            .is_some_and(|backups| backups.proven.is_some() || problem_of_backups(backups, Some(plan), now).is_some());
        if is_proven_or_failing || age_of(application, name, now) < PROVEN_WITHIN {
            continue;
        }

        let flag = state
            .workspace_records()
            .get(&application.workspace)
            .map(|workspace| workspace_flag(&workspace.stub))
            .unwrap_or_default();
        problems.push(format!(
            "`{name}` has no proven backup yet: `pm service backup {} {name}{flag}` makes one, which is then \
             restored in a test.",
            application.name
        ));
    }

    problems
}

/// Warns if the last backup of the volumes was read while they changed. Volumes often contain a database server,
/// whose files only work if they are all from the same moment. A test restore does not notice the difference.
fn inconsistent_volumes(application: &Application) -> Option<String> {
    let (service, backups) = application.backups.iter().find(|(service, _)| service.as_str() == VOLUMES)?;
    let last = backups.ordinary_backups().next_back()?;
    let live = last.consistency().filter(|consistency| matches!(consistency, FileConsistency::Live(_)))?;
    Some(format!("Backup {} of `{service}` may be unusable. {}", last.number, live.describe()))
}

/// The files that are damaged or missing in the last backup of each service.
fn bad_files(application: &Application) -> Vec<String> {
    let mut problems = Vec::new();
    for (service, backups) in &application.backups {
        let Some(last) = backups.ordinary_backups().next_back() else { continue };
        for warning in last.warnings() {
            let Some(file) = &warning.file else { continue };
            let mut problem = format!("Backup {} of `{service}` has a warning. {}", last.number, warning.message);
            if let Some(sound) = backups.last_sound(file) {
                problem += &format!(" Backup {} is from before that, and is kept.", sound.number);
            }
            problems.push(problem);
        }
    }
    problems
}

/// When and why the last backup or its test failed; or, if a backup is overdue, when the last backup was made.
fn problem_of_backups(
    backups: &Backups,
    plan: Option<BackupPlan>,
    now: Timestamp,
) -> Option<(Timestamp, Option<String>)> {
    if let Some((at, reason)) = &backups.failure {
        return Some((*at, Some(reason.clone())));
    }
    if let Some(test) = backups.failed_test() {
        let reason = test.failure.as_deref().unwrap_or_default();
        return Some((test.at, Some(format!("it could not be restored in a test: {reason}"))));
    }

    let plan = plan?;
    let last = backups.ordinary_backups().next_back()?;
    // Backups of large services take hours.
    let overdue_after = last.at.after(BackupPlan::span(plan.hours.saturating_mul(2)));
    (now > overdue_after).then_some((last.at, None))
}
