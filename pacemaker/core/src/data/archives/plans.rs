//! The next work on each archive, and the problems of archives.

use common::id::{ApplicationId, ServiceName};
use common::manifest::service::POSTGRES;
use common::protocol::Feature;
use common::time::{Span, Timestamp};

use super::{bytes_on_pacemakers, exceeds_limits};
use crate::limits::{ARCHIVE_FILES_MAX, ARCHIVE_MAX_BYTES, RECOVERY_WINDOW};
use crate::records::applications::Application;
use crate::records::backups::Backup;
use crate::records::backups::archives::Archive;
use crate::services::servers::ServerState;
use crate::state::State;

/// The age of a server at which its archive begins. A younger server is usually busy with migrations or an import.
const FIRST_BASE_AFTER: Span = Span::seconds(5 * 60);
/// The shortest time between two base backups, unless a chain reaches its limits.
const BASE_INTERVAL: Span = Span::seconds(24 * 60 * 60);
/// The number of files that are merged into one. An hour of constant writes produces this many.
const MERGED_FILES: usize = 60;
/// Files are merged earlier when they have this size together, so that the result fits into a package.
const MERGED_BYTES: u64 = 64 << 20;
/// The time for which a gap is reported: long enough for someone to see it after a night.
const GAP_REPORTED: Span = Span::seconds(24 * 60 * 60);

/// The goal for the log of a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ArchiveGoal {
    /// Archive it.
    Archive,
    /// Let the server delete it, because backups are turned off.
    Release,
    /// Nothing for now: the server is new, or is not running with its data.
    Wait,
}

impl State {
    /// The services that have a managed PostgreSQL server.
    pub fn archived_services(&self) -> Vec<(ApplicationId, ServiceName)> {
        self.applications
            .values()
            .filter_map(|server| server.serves.as_ref())
            .filter(|served| self.is_managed_postgres(served.application, &served.service))
            .map(|served| (served.application, served.service.clone()))
            .collect()
    }

    /// The managed server of a service, if it is a PostgreSQL.
    pub fn postgres_server(&self, application: ApplicationId, service: &ServiceName) -> Option<ApplicationId> {
        let server = self.server_of(application, service)?;
        self.is_managed_postgres(application, service).then_some(server.id)
    }

    /// True for a service that has a managed PostgreSQL server. Always false until all pacemakers support archives.
    pub(crate) fn is_managed_postgres(&self, application: ApplicationId, service: &ServiceName) -> bool {
        let Some(owner) = self.applications.get(&application) else {
            return false;
        };
        let kind =
            owner.services.iter().find(|spec| spec.name == *service).and_then(|spec| self.kind_of(application, spec));

        self.supports(Feature::Archives)
            && self.server_of(application, service).is_some()
            && kind.is_some_and(|kind| kind.as_str() == POSTGRES)
    }

    /// The goal for the log of a service; none if it has no archive.
    pub fn archive_goal(
        &self,
        application: ApplicationId,
        service: &ServiceName,
        now: Timestamp,
    ) -> Option<ArchiveGoal> {
        if !self.is_managed_postgres(application, service) {
            return None;
        }
        let owner = self.applications.get(&application)?;
        let server = self.server_of(application, service)?;
        let backups = owner.backups.get(service);

        let is_settled = server.versions.values().any(|version| now.since(version.created) >= FIRST_BASE_AFTER)
            || backups.is_some_and(|backups| backups.plan.is_some() || !backups.archive.is_blank());
        let is_running = matches!(self.server_state(application, service), ServerState::Running { .. })
            && server.data_node.is_some_and(|node| !self.is_silent(node))
            && !owner.is_held && !server.is_held
            // The empty server that replaces a lost one must not displace the archive.
            && self.loss_of(owner, service).is_none();

        Some(if !is_running || !is_settled {
            ArchiveGoal::Wait
        } else if self.schedule_of(owner, service).is_some() {
            ArchiveGoal::Archive
        } else {
            ArchiveGoal::Release
        })
    }

    /// The bytes of all archives that pacemakers keep.
    pub fn archived_bytes(&self) -> u64 {
        bytes_on_pacemakers(self.all_backups().flat_map(|(_, _, backups)| backups.archive.files()))
    }
}

impl Archive {
    /// True if a new chain must begin. A base backup is only worth its space once the log is larger.
    pub fn needs_base(&self, now: Timestamp) -> bool {
        if self.head.is_none() {
            return true;
        }
        let Some((base, log)) = self.chains.last().and_then(|chain| chain.files.split_first()) else {
            return true;
        };

        let age = now.since(base.at);
        let has_failed = self.tested.as_ref().is_some_and(|test| test.failure.is_some() && test.at > base.at);
        // A damaged file makes the rest of its chain useless, so a failed test also calls for a new base.
        let is_worthwhile = age >= BASE_INTERVAL && (has_failed || bytes(log) >= base.content.size);
        // Stay well below the limits, so that the previous chain fits next to the new chain for a while.
        let is_large = log.len() >= ARCHIVE_FILES_MAX / 2 || bytes_on_pacemakers(log.iter()) >= ARCHIVE_MAX_BYTES / 4;

        age >= RECOVERY_WINDOW || is_worthwhile || is_large
    }

    /// True if the newest chain alone exceeds the limits, which happens if no base backup succeeds.
    pub fn is_full(&self) -> bool {
        self.chains.last().map(std::slice::from_ref).is_some_and(exceeds_limits)
    }

    /// The files that the next file must contain and replace. There are none during a recovery, which may still read
    /// them.
    pub fn files_to_merge(&self) -> &[Backup] {
        if self.pending_recovery().is_some() {
            return &[];
        }
        let Some(chain) = self.chains.last() else {
            return &[];
        };

        let first = chain.files.len().saturating_sub(chain.unmerged);
        let unmerged = chain.files.get(first..).unwrap_or_default();
        let is_due = unmerged.len() >= MERGED_FILES || bytes(unmerged) >= MERGED_BYTES;
        if is_due { unmerged } else { &[] }
    }
}

fn bytes(files: &[Backup]) -> u64 {
    files.iter().map(|file| file.content.size).sum()
}

impl Application {
    /// One sentence for each archive that fails, and for each recent gap.
    pub(crate) fn problems_of_archives(&self, now: Timestamp) -> Vec<String> {
        let mut problems = Vec::new();
        for (service, backups) in &self.backups {
            let Archive { failure, tested, gap, .. } = &backups.archive;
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
            if let Some(at) = *gap
                && now.since(at) < GAP_REPORTED
            {
                problems.push(format!(
                    "The server of `{service}` deleted log that was not archived yet, which was noticed {} ago. \
                     `pm service show` lists the times that can still be recovered.",
                    now.since(at).rounded()
                ));
            }
        }

        problems
    }
}
