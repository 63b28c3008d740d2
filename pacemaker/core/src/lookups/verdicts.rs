//! Finds the rehearsals that warn against promoting a release, or against rolling back across its migration.
//!
//! A verdict belongs to the code, so it also counts for a later release with the same source, such as a restart.

use common::api::rehearsals::{ProblemKind, Rehearsal, Verdict};
use common::id::{JobId, ServiceName, VersionNumber};
use common::time::Timestamp;

use crate::records::applications::{Application, Version};

/// A rehearsed migration that an older release may not survive.
#[derive(Clone, Copy, Debug)]
pub struct HarmfulMigration<'a> {
    /// The rehearsal that has seen it.
    pub rehearsal: &'a Rehearsal,
    /// The release that has brought it to production.
    pub release: &'a Version,
}

impl HarmfulMigration<'_> {
    /// The time at which it reached production's data. For code that migrates when it starts, this is a little early.
    pub fn time(&self) -> Timestamp {
        self.release.migrated_at.unwrap_or_else(|| self.rehearsal.started.max(self.release.created))
    }
}

/// The failed rehearsal of a release that has never been current, unless a later rehearsal has passed.
pub fn failed_rehearsal<'a>(application: &'a Application, release: &Version) -> Option<&'a Rehearsal> {
    if last_use(application, release).is_some() {
        return None;
    }
    decisive_result(application, release).filter(|result| result.verdict == Some(Verdict::Failed))
}

/// The first rehearsed migration that has run since the code of `older` was last current, and is not known to suit it.
pub fn harmful_migration<'a>(application: &'a Application, older: &Version) -> Option<HarmfulMigration<'a>> {
    if application.current_version()?.has_same_code(older) {
        return None;
    }

    let last_use = last_use(application, older)?;
    let has_run = |version: &&Version| !version.is_untried || version.migrated_at.is_some();
    let mut others = application.versions.values().filter(has_run).filter(|version| !version.has_same_code(older));

    others.find_map(|release| {
        let rehearsal = decisive_result(application, release)?;
        let migration = HarmfulMigration { rehearsal, release };

        // A restart can give the older code a higher number than the release that later replaces it.
        let was_judged = application.versions.get(&rehearsal.current).is_some_and(|then| then.has_same_code(older));
        let is_later = was_judged || release.number > last_use;

        // The rehearsal has only judged the release that was current then. An older one may use what is now gone.
        let is_unjudged = !was_judged && rehearsal.narrowed_names().next().is_some();
        let is_harmful = rehearsal.break_of_current_release().is_some() || is_unjudged;

        (is_later && is_harmful && !is_undone(application, &migration)).then_some(migration)
    })
}

/// The jobs whose results a promotion or a rollback may still need.
pub(crate) fn results_with_warnings(application: &Application) -> Vec<JobId> {
    let results = application.versions.values().filter_map(|release| decisive_result(application, release));
    let has_warning =
        |result: &&Rehearsal| result.verdict == Some(Verdict::Failed) || result.narrowed_names().next().is_some();
    results.filter(has_warning).map(|result| result.job).collect()
}

/// The newest release with the same code that has been current.
fn last_use(application: &Application, release: &Version) -> Option<VersionNumber> {
    let is_used = |version: &&Version| !version.is_untried && version.has_same_code(release);
    application.versions.values().rfind(is_used).map(|version| version.number)
}

/// The rehearsal that counts for the code of a release: the last one that has passed or failed, if there is one.
///
/// Once the migration has run in production, a rehearsal no longer sees its changes. For code that migrates when it
/// starts, that time is unknown, so the rehearsals that have seen changes come first.
fn decisive_result<'a>(application: &'a Application, release: &Version) -> Option<&'a Rehearsal> {
    let same_code = || application.versions.values().filter(|version| version.has_same_code(release));
    let migrated_at = same_code().filter_map(|version| version.migrated_at).min();

    let results = application.rehearsals.iter().filter(|result| {
        let is_about_release = same_code().any(|version| Some(version.number) == result.release);
        let is_before_migration = migrated_at.is_none_or(|migrated_at| result.started < migrated_at);
        // A build that fails again stops its deployment anyway.
        let was_built = result.problems.iter().all(|problem| problem.kind != ProblemKind::BuildFailed);
        is_about_release && is_before_migration && was_built
    });

    let has_run = last_use(application, release).is_some();
    results.max_by_key(|result| {
        let has_seen_changes = result.narrowed_names().next().is_some();
        let is_conclusive = result.verdict != Some(Verdict::Inconclusive);
        (has_run && has_seen_changes, is_conclusive, result.job)
    })
}

/// True if a restore has brought back data from before the migration, and no release has run it again since.
fn is_undone(application: &Application, migration: &HarmfulMigration<'_>) -> bool {
    let with_migration = application.versions.range(migration.release.number..).map(|(_, version)| version);
    let runs = with_migration
        .filter(|version| !version.is_untried || version.migrated_at.is_some())
        .map(|version| version.migrated_at.max(Some(version.created)));
    let last_run = runs.max().flatten();

    let is_restored = |service: &&ServiceName| {
        let restore = application.backups.get(*service).and_then(|backups| backups.last_restore);
        restore.is_some_and(|restore| Some(restore.at) > last_run && restore.data_time < migration.time())
    };
    let changed = migration.rehearsal.changed_services();
    !changed.is_empty() && changed.iter().all(is_restored)
}
