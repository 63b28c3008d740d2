//! Recording the archived write-ahead log of managed PostgreSQL servers.
//!
//! ```text
//! Base ─► a new chain ─► Log, each minute with changes ─► the files of an hour are merged ─► after a week: dropped
//! ```
//! `plans` says which services need an archive, and `recovery` turns a time into a backup. The files are stored like
//! backups, and are deleted like them once they belong to no chain.

pub mod plans;
pub mod recovery;

use common::id::{ApplicationId, ServiceName};
use common::protocol::Feature;
use common::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::data::backups::nightly::plan_or_nightly;
use crate::data::backups::plans::backups_mut;
use crate::data::backups::{self, buckets};
use crate::limits::{ARCHIVE_FILES_MAX, ARCHIVE_MAX_BYTES, RECOVERY_WINDOW};
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::backups::archives::{Archive, Chain, ChainDamage, LogHead};
use crate::records::backups::{Backup, BackupLocation, Backups};
use crate::records::outcome::{Outcome, Rejection};
use crate::state::State;
use crate::text::truncate_message;
use crate::transition::Transition;

/// Records what the leader has archived or found.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordArchive {
    /// The application that owns the service.
    pub application: ApplicationId,
    /// The service.
    pub service: ServiceName,
    /// The event.
    pub event: Box<ArchiveEvent>,
}

/// A change of an archive.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ArchiveEvent {
    /// A base backup begins a new chain.
    Base {
        /// The chain, with the base backup as its only file.
        chain: Chain,
        /// The position at which it continues.
        head: LogHead,
    },
    /// More log continues the newest chain.
    Log {
        /// The head that it continues.
        after: LogHead,
        /// The stored log.
        file: Backup,
        /// True if the new file also contains the chain's unmerged files, and replaces them.
        merges: bool,
        /// The new head.
        head: LogHead,
    },
    /// The server no longer has the log that would continue the newest chain.
    Gap,
    /// The newest chain ends, because the server has other data now, or backups were turned off.
    Ended,
    /// Why archiving fails; none if it works. Like every event, this also drops expired chains.
    Status(Option<String>),
    /// The index is in this object from now on.
    Indexed(BackupLocation),
    /// The index has these chains, which go further than the chains in the state.
    Found(Vec<Chain>),
    /// All chains are dropped, because the service must not have an archive.
    Discarded,
    /// This file is missing or damaged in its bucket.
    Damaged(Backup),
    /// The bucket has that file again.
    Repaired(Backup),
}

impl LogCommand for RecordArchive {
    fn needs(&self) -> Option<Feature> {
        if matches!(*self.event, ArchiveEvent::Damaged(_) | ArchiveEvent::Repaired(_)) {
            return Some(Feature::DamagedArchives);
        }
        (*self.event == ArchiveEvent::Discarded).then_some(Feature::PreviewsWithoutBackups)
    }

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let file = match &*self.event {
            ArchiveEvent::Base { chain, .. } => chain.files.first(),
            ArchiveEvent::Log { file, .. } => Some(file),
            ArchiveEvent::Gap
            | ArchiveEvent::Ended
            | ArchiveEvent::Status(_)
            | ArchiveEvent::Discarded
            | ArchiveEvent::Damaged(_)
            | ArchiveEvent::Repaired(_) => None,
            ArchiveEvent::Indexed(location) => {
                buckets::record_object(change.state, location);
                None
            }
            ArchiveEvent::Found(chains) => {
                // Check all files before recording any, because a refused command must leave no trace.
                let files = chains.iter().flat_map(|chain| &chain.files);
                for file in files.clone() {
                    backups::check_stored(change.state, &file.content, &file.place)?;
                }
                for file in files {
                    record_file(change, Some(file))?;
                }
                None
            }
        };
        record_file(change, file)?;

        if !plans::is_managed_postgres(change.state, self.application, &self.service) {
            return Ok(Outcome::Done);
        }

        let now = change.now();
        if let Some(backups) = backups_mut(change, self.application, &self.service) {
            record_event(&mut backups.archive, &self.event, now);
            let expired = expired_chains(backups, now);
            let Archive { chains, damages, .. } = &mut backups.archive;
            chains.drain(..expired);
            damages.retain(|damage| chains.iter().any(|chain| chain.since() == damage.chain_since));
            if backups.archive.chains.is_empty() {
                backups.archive.tested = None;
            }
        }

        Ok(Outcome::Done)
    }
}

/// Checks that a new file is still stored. If it is in a bucket, it is recorded, so that it is deleted even if it
/// came too late to be used.
fn record_file(change: &mut Transition<'_>, file: Option<&Backup>) -> Result<(), Rejection> {
    if let Some(file) = file {
        backups::check_stored(change.state, &file.content, &file.place)?;
        buckets::record_object(change.state, &file.place);
    }
    Ok(())
}

/// True if these chains reach a later time than the archive's own chains.
pub fn is_behind(archive: &Archive, chains: &[Chain]) -> bool {
    archive.chains.last().map(Chain::until) < chains.last().map(Chain::until)
}

/// Applies an event. Ignores files that do not continue the head, because another task was faster.
fn record_event(archive: &mut Archive, event: &ArchiveEvent, now: Timestamp) {
    match event {
        ArchiveEvent::Base { chain, head } => {
            archive.chains.push(chain.clone());
            archive.head = Some(head.clone());
        }
        ArchiveEvent::Log { after, file, merges, head } => {
            let continues_head = archive.head.as_ref() == Some(after);
            if continues_head && let Some(chain) = archive.chains.last_mut() {
                chain.unmerged = chain.unmerged.saturating_add(1);
                if *merges {
                    let merged = std::mem::take(&mut chain.unmerged).saturating_sub(1);
                    chain.files.truncate(chain.files.len().saturating_sub(merged));
                }
                chain.files.push(file.clone());
                archive.head = Some(head.clone());
            }
        }
        ArchiveEvent::Gap => {
            archive.head = None;
            archive.gap = Some(now);
        }
        ArchiveEvent::Ended => archive.head = None,
        ArchiveEvent::Indexed(location) => archive.index = Some(location.clone()),
        ArchiveEvent::Found(chains) if is_behind(archive, chains) => {
            archive.chains = chains.clone();
            archive.head = None;
            archive.damages.clear();
        }
        ArchiveEvent::Found(_) => {}
        ArchiveEvent::Discarded => {
            archive.chains.clear();
            archive.head = None;
            archive.gap = None;
            archive.failure = None;
            archive.damages.clear();
        }
        ArchiveEvent::Damaged(file) => record_damage(archive, file, now),
        ArchiveEvent::Repaired(file) => {
            let repaired = archive.chains.iter().find(|chain| chain.files.contains(file)).map(Chain::since);
            archive.damages.retain(|damage| Some(damage.chain_since) != repaired);
        }
        ArchiveEvent::Status(failure) => {
            archive.failure = failure.as_deref().map(truncate_message);
        }
    }
}

/// Ends a chain before a lost file.
fn record_damage(archive: &mut Archive, file: &Backup, now: Timestamp) {
    let found = archive
        .chains
        .iter()
        .find_map(|chain| Some((chain.since(), archive.intact_files(chain).iter().position(|listed| listed == file)?)));
    let Some((chain_since, intact_files)) = found else { return };

    archive.damages.retain(|damage| damage.chain_since != chain_since);
    archive.damages.push(ChainDamage { chain_since, intact_files, at: now, is_accepted: false });
    if archive.chains.last().map(Chain::since) == Some(chain_since) {
        archive.head = None;
    }
}

/// Counts the oldest chains that are too old, or exceed the limits. The newest chain only expires if backups are
/// turned off, and no chain expires during a recovery.
pub fn expired_chains(backups: &Backups, now: Timestamp) -> usize {
    let chains = &backups.archive.chains;
    if backups.archive.pending_recovery().is_some() {
        return 0;
    }

    let is_old = |time: Timestamp| now.since(time) > RECOVERY_WINDOW;
    let is_expired = |first: &usize| match chains.get(*first..) {
        Some(rest @ [_, next, ..]) => {
            let is_surplus = !backups.is_protected && exceeds_limits(rest);
            // A chain without changes ends early, but its data was current until the next chain began.
            is_old(next.since()) || is_surplus
        }
        Some([last]) => plan_or_nightly(backups).is_none() && is_old(last.until()),
        Some([]) | None => false,
    };

    (0..chains.len()).take_while(is_expired).count()
}

/// True if these chains are more than one service may have.
pub fn exceeds_limits(chains: &[Chain]) -> bool {
    let files = chains.iter().flat_map(|chain| &chain.files);
    files.clone().count() > ARCHIVE_FILES_MAX || bytes_on_pacemakers(files) > ARCHIVE_MAX_BYTES
}

/// The total size of the files that pacemakers store themselves.
pub fn bytes_on_pacemakers<'a>(files: impl Iterator<Item = &'a Backup>) -> u64 {
    files.filter(|file| file.place == BackupLocation::Pacemakers).map(|file| file.content.size).sum()
}
