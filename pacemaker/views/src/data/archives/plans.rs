//! The next work on each archive, and the problems of archives.

use common::id::{ApplicationId, ServiceName};
use common::time::{Span, Timestamp};
use pacemaker_core::State;
use pacemaker_core::data::archives::plans::is_managed_postgres;
use pacemaker_core::data::archives::{bytes_on_pacemakers, exceeds_limits};
use pacemaker_core::data::backups::nightly;
use pacemaker_core::limits::{ARCHIVE_FILES_MAX, ARCHIVE_MAX_BYTES, RECOVERY_WINDOW};
use pacemaker_core::records::applications::Application;
use pacemaker_core::records::backups::Backup;
use pacemaker_core::records::backups::archives::Archive;

/// The shortest time between two base backups, unless a chain reaches its limits.
const BASE_INTERVAL: Span = Span::seconds(24 * 60 * 60);
/// The number of files that are merged into one. An hour of constant writes produces this many.
const MERGED_FILES: usize = 60;
/// Files are merged earlier when they have this size together, so that the result fits into a package.
const MERGED_BYTES: u64 = 64 << 20;

/// The services that have a managed PostgreSQL server.
pub fn archived_services(state: &State) -> Vec<(ApplicationId, ServiceName)> {
    state
        .applications()
        .values()
        .filter_map(|server| server.serves.as_ref())
        .filter(|served| is_managed_postgres(state, served.application, &served.service))
        .map(|served| (served.application, served.service.clone()))
        .collect()
}

/// The managed server of a service, if it is a PostgreSQL.
pub fn postgres_server(state: &State, application: ApplicationId, service: &ServiceName) -> Option<ApplicationId> {
    let server = state.server_of(application, service)?;
    is_managed_postgres(state, application, service).then_some(server.id)
}

/// The bytes of all archives that pacemakers keep.
pub fn archived_bytes(state: &State) -> u64 {
    bytes_on_pacemakers(nightly::all_backups(state).flat_map(|(_, _, backups)| backups.archive.files()))
}

/// True if a new chain must begin. A base backup is only worth its space once the log is larger.
pub fn needs_base(archive: &Archive, now: Timestamp) -> bool {
    if archive.head.is_none() {
        return true;
    }
    let Some((base, log)) = archive.chains.last().and_then(|chain| chain.files.split_first()) else {
        return true;
    };

    let age = now.since(base.at);
    let has_failed = archive.tested.as_ref().is_some_and(|test| test.failure.is_some() && test.at > base.at);
    // A damaged file makes the rest of its chain useless, so a failed test also calls for a new base.
    let is_worthwhile = age >= BASE_INTERVAL && (has_failed || bytes(log) >= base.content.size);
    // Stay well below the limits, so that the previous chain fits next to the new chain for a while.
    let is_large = log.len() >= ARCHIVE_FILES_MAX / 2 || bytes_on_pacemakers(log.iter()) >= ARCHIVE_MAX_BYTES / 4;

    age >= RECOVERY_WINDOW || is_worthwhile || is_large
}

/// True if the newest chain alone exceeds the limits, which happens if no base backup succeeds.
pub fn is_full(archive: &Archive) -> bool {
    archive.chains.last().map(std::slice::from_ref).is_some_and(exceeds_limits)
}

/// The files that the next file must contain and replace. There are none during a recovery, which may still read
/// them.
pub fn files_to_merge(archive: &Archive) -> &[Backup] {
    if archive.pending_recovery().is_some() {
        return &[];
    }
    let Some(chain) = archive.chains.last() else {
        return &[];
    };

    let first = chain.files.len().saturating_sub(chain.unmerged);
    let unmerged = chain.files.get(first..).unwrap_or_default();
    let is_due = unmerged.len() >= MERGED_FILES || bytes(unmerged) >= MERGED_BYTES;
    if is_due { unmerged } else { &[] }
}

fn bytes(files: &[Backup]) -> u64 {
    files.iter().map(|file| file.content.size).sum()
}

/// One sentence for each archive that fails.
pub(crate) fn problems_of_archives(application: &Application) -> Vec<String> {
    let mut problems = Vec::new();
    for (service, backups) in &application.backups {
        let Archive { failure, tested, .. } = &backups.archive;
        if let Some(reason) = failure {
            let reason = reason.lines().next().unwrap_or_default().trim_end_matches('.');
            problems.push(format!("Could not archive `{service}` for point-in-time recovery: {reason}."));
        }
        if let Some(test) = tested
            && let Some(reason) = &test.failure
        {
            let reason = Vec::from_iter(reason.split_whitespace()).join(" ");
            problems.push(format!("The archive of `{service}` could not be recovered in a test: {reason}."));
        }
    }

    problems
}
