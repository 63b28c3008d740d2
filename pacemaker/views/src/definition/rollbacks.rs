//! The risks of going back to an earlier release: its secrets may return, and its code meets newer data.

use common::api::comparison::{Difference, Risk};
use common::error_line::error_line;
use common::job::{Job, JobKind};
use pacemaker_core::definition::compare::{self, Effect};
use pacemaker_core::lookups::definitions::{self, definition_of};
use pacemaker_core::records::applications::{Application, Version};
use pacemaker_core::records::backups::{Backup, Backups};
use pacemaker_core::records::users::PLATFORM;
use pacemaker_core::{State, managed_servers};

use crate::definition::release_effects::ReleaseChange;
use crate::definition::risks::{revived_keys, revived_secret};
use crate::definition::verdicts::describe_harm;

pub(super) fn revived_secrets(change: &ReleaseChange<'_>) -> Vec<Effect> {
    let advice = if change.next.is_untried { "" } else { ": `pm rollback --code-only` keeps today's settings" };
    let keys = revived_keys(change.application, change.current, change.next);
    keys.iter().map(|key| revived_secret(key, advice)).collect()
}

/// The warning if the next release has code that last ran before a safe update, unless the data has been restored since.
pub(super) fn migrated_data(change: &ReleaseChange<'_>) -> Option<Effect> {
    let ReleaseChange { state, application, current, next } = *change;
    let last_use = application
        .versions
        .values()
        .filter(|version| !version.is_untried)
        .filter(|version| version.has_same_code(next))
        .map(|version| version.number)
        .max()?;
    let (update, set) =
        application.update_sets.iter().find(|(update, _)| last_use < **update && **update <= current.number)?;

    let is_in_set = |backup: &Backup| backup.set.is_some_and(|backup_set| backup_set.number == *set);
    let services = Vec::from_iter(application.backups.values().filter(|backups| backups.kept.iter().any(is_in_set)));
    let has_backup = !services.is_empty();

    let updated_at = application.versions.get(update).map(|version| version.created);
    let is_restored = |backups: &&Backups| updated_at.is_some() && backups.replaced_at > updated_at;
    if has_backup && services.iter().all(is_restored) {
        return None;
    }

    let remedy = if has_backup {
        let name = state.application_argument(application.id);
        format!(
            "`pm service restore {name} --all={set}` also goes back to the data from before it, without what was \
             written since"
        )
    } else {
        "the backup from before it has been deleted".to_owned()
    };

    let text = format!("the older code gets the data as the update to release {update} has left it: {remedy}");
    Some(Effect::note(text, Some(Risk::LosesData)))
}

/// The last release that was rolled back automatically, until a user makes a newer release current.
pub(crate) fn rolled_back_release(application: &Application) -> Option<&Version> {
    application
        .versions
        .values()
        .rfind(|version| version.auto_rollback_reason.is_some() && is_rolled_back_from(application, version))
}

/// True if the current release has code from before `version`.
fn is_rolled_back_from(application: &Application, version: &Version) -> bool {
    let Some(current) = application.current_version() else { return true };

    // A rollback that keeps replaced secrets creates a release.
    let is_created_by_rollback = current.repeats.is_some() && current.deployed_by.as_deref() == Some(PLATFORM);
    current.number < version.number || (is_created_by_rollback && application.previous == Some(version.number))
}

/// The current release and what to do about it, if it fails but its automatic rollback needs consent.
pub(crate) fn held_rollback<'a>(state: &State, application: &'a Application) -> Option<(&'a Version, String)> {
    let current = application.current_version()?;
    let reason = current.held_rollback_reason.as_ref()?;
    let argument = state.application_argument(application.id);
    let previous = application.previous.and_then(|number| application.versions.get(&number));
    let text = match previous.and_then(|previous| describe_harm(state, application, previous)) {
        Some(harm) => format!("{reason}. A rollback needs your consent, because {harm}"),
        None => format!(
            "{reason}. A rollback would bring back an earlier secret or open access, so it needs your consent: \
             `pm rollback {argument}` shows the warning, and asks"
        ),
    };
    Some((current, text))
}

/// The reason why the platform has rolled a release back, and the secrets that this has revived.
pub(crate) fn describe_auto_rollback(state: &State, application: &Application, version: &Version) -> Option<String> {
    let reason = version.auto_rollback_reason.as_ref()?;
    if !is_rolled_back_from(application, version) {
        return Some(reason.clone());
    }

    let restored = application.current_version();
    let keys = restored.map_or_else(Vec::new, |restored| revived_keys(application, version, restored));
    if keys.is_empty() {
        return Some(reason.clone());
    }

    Some(format!(
        "{reason}. These secrets have their earlier values again: `{}`. Replace them with `pm env set {} NAME`",
        keys.join("`, `"),
        state.application_argument(application.id)
    ))
}

/// Like [`describe_auto_rollback`], with the error that the crashing release has printed.
pub(crate) fn explain_auto_rollback(state: &State, application: &Application, version: &Version) -> Option<String> {
    let description = describe_auto_rollback(state, application, version)?;
    let output = version.crash_output.as_deref().unwrap_or_default();
    let last_line = || output.lines().rfind(|line| !line.trim().is_empty()).map(str::to_owned);

    Some(match error_line(output).or_else(last_line) {
        Some(line) => format!("{description}. It printed: {line}"),
        None => description,
    })
}

/// The comparison of an automatic rollback, which no request has asked for. None for other jobs.
pub(crate) fn automatic_comparison(state: &State, job: &Job) -> Option<Vec<Difference>> {
    if job.kind != JobKind::Rollback || job.by.as_deref() != Some(PLATFORM) {
        return None;
    }

    let application = state.applications().get(&job.application)?;
    let restored = application.versions.get(&job.version_number)?;
    let failed = application
        .versions
        .values()
        .rfind(|version| version.created <= job.created && version.auto_rollback_reason.is_some())?;

    let definition_with = |release| definitions::rolled_back(definition_of(state, application), release);
    let mut effects = compare::differences(&definition_with(failed), &definition_with(restored));
    let keys = revived_keys(application, failed, restored);
    effects.extend(keys.iter().map(|key| revived_secret(key, "")));

    let workspace = managed_servers::stub_of(state, application.workspace).ok()?;
    Some(effects.into_iter().map(|effect| effect.on(&workspace, &application.name)).collect())
}
