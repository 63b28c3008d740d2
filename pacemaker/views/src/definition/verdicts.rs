//! The warnings that rehearsals add to a change: a release that has failed, and a rollback across a harmful migration.

use common::api::backups::BackupReason;
use common::api::comparison::Risk;
use common::id::ServiceName;
use pacemaker_core::State;
use pacemaker_core::definition::compare::Effect;
use pacemaker_core::lookups::verdicts::{self, HarmfulMigration};
use pacemaker_core::records::applications::{Application, Version};
use pacemaker_core::records::backups::Backup;

use crate::definition::release_effects::ReleaseChange;

/// The warning if the next release has failed its rehearsal.
pub(super) fn failed_release(change: &ReleaseChange<'_>) -> Option<Effect> {
    let rehearsal = verdicts::failed_rehearsal(change.application, change.next)?;
    let text = format!(
        "this code has failed its rehearsal: {}. `pm release rehearsals {} {}` shows all results",
        rehearsal.problems.first()?.message,
        change.state.application_argument(change.application.id),
        rehearsal.job
    );
    Some(Effect::note(text, Some(Risk::LosesData)))
}

/// The warning if the next release is older than a migration that it may not survive.
pub(super) fn unsafe_rollback(change: &ReleaseChange<'_>) -> Option<Effect> {
    let text = describe_harm(change.state, change.application, change.next)?;
    Some(Effect::note(text, Some(Risk::LosesData)))
}

/// The reason why an older release may fail on today's data, and the way back to the data that suits it.
pub(super) fn describe_harm(state: &State, application: &Application, older: &Version) -> Option<String> {
    let migration = verdicts::harmful_migration(application, older)?;
    let HarmfulMigration { rehearsal, release } = migration;
    let number = release.number;

    let harm = if let Some(problem) = rehearsal.break_of_current_release() {
        format!(
            "the migration of release {number} breaks the older code, as its rehearsal has shown: {}",
            problem.message
        )
    } else {
        let name = rehearsal.narrowed_names().next()?;
        format!(
            "the migration of release {number} has changed `{name}`, and its rehearsal has only shown that release {} \
             does not need it",
            rehearsal.current
        )
    };

    let services = rehearsal.changed_services();
    let commands: Option<Vec<String>> =
        services.iter().map(|service| restore_command(state, application, service, &migration)).collect();
    Some(match commands.filter(|commands| !commands.is_empty()) {
        Some(commands) => format!(
            "{harm}. To go back to the data from before the migration, without what was written since, first run {}",
            commands.join(" and ")
        ),
        None => format!("{harm}. No backup has the data from before the migration"),
    })
}

/// The command that restores the newest backup from before a migration.
fn restore_command(
    state: &State,
    application: &Application,
    service: &ServiceName,
    migration: &HarmfulMigration<'_>,
) -> Option<String> {
    let kept = &application.backups.get(service)?.kept;
    let older = || kept.iter().filter(|backup| backup.is_stored() && backup.data_time() < migration.time());

    // A later backup may have been made while the migration was running.
    let is_for_release =
        |backup: &&Backup| backup.occasion == Some(BackupReason::Release) && backup.at >= migration.release.created;
    let backup = older().find(is_for_release).or_else(|| older().next_back())?;
    Some(format!(
        "`pm service restore {} {service} --backup {}`",
        state.application_argument(application.id),
        backup.number
    ))
}
