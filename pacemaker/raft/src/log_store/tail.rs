//! What the log store keeps in memory: the newest entries, and a few numbers about the log.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;

use super::{RECORDS_MAX_BYTES, TAIL_MAX_BYTES};
use crate::types::{self, Entry, LogId, Vote};

/// The newest part of the log.
#[derive(Debug, Default)]
pub(super) struct Tail {
    /// The last vote that is on disk.
    pub(super) vote: Option<Vote>,
    /// The last entry known to be committed.
    committed: Commit,
    /// The last entry that was removed from the front.
    pub(super) purged: Option<LogId>,
    /// The entries by index, without gaps, up to the end of the log.
    entries: BTreeMap<u64, RecentEntry>,
    /// The first index of the log, on disk or in memory. If the log is empty, the next index.
    first: u64,
    /// The size of `entries`, as encoded.
    bytes: usize,
    /// The size of the encoded records that are kept with entries.
    record_bytes: usize,
    /// Encoded records are kept only for entries from this index on.
    first_record: u64,
    /// Counts appends.
    write: u64,
    /// The last append that is on disk.
    durable_write: u64,
}

/// The last entry that is known to be committed. The commit is written to the disk a little later.
#[derive(Debug, Default)]
struct Commit {
    entry: Option<LogId>,
    /// The last append when the commit became known. The entry is in this append or an earlier one.
    write: u64,
    /// False once the commit is on the disk.
    is_new: bool,
}

#[derive(Debug)]
struct RecentEntry {
    entry: Entry,
    bytes: usize,
    write: u64,
    has_record: bool,
}

/// The index of an entry, and its bytes for the disk.
pub(super) type EncodedEntry = (u64, Bytes);

/// A range of the log, split by where its entries are.
#[derive(Default)]
pub(super) struct TailRead {
    /// The indexes of the entries that are only on disk.
    pub(super) on_disk: Option<Range<u64>>,
    /// The entries that are in memory.
    pub(super) in_memory: Vec<Entry>,
}

impl Tail {
    /// The last entry known to be committed.
    pub(super) fn committed(&self) -> Option<LogId> {
        self.committed.entry
    }

    /// Records what is committed, for the next write to the disk.
    pub(super) fn commit(&mut self, entry: LogId) {
        self.committed = Commit { entry: Some(entry), write: self.write, is_new: true };
    }

    /// Records what the disk says is committed.
    pub(super) fn load_commit(&mut self, entry: Option<LogId>) {
        self.committed.entry = entry;
    }

    /// True if the disk does not say yet what is committed.
    pub(super) fn is_commit_new(&self) -> bool {
        self.committed.is_new
    }

    /// The commit that is not recorded on disk yet, provided that the appends up to `write` include its entry. A log
    /// must never record the commit of an entry that it lacks.
    pub(super) fn commit_within(&self, write: Option<u64>) -> Option<LogId> {
        let reached = write.unwrap_or(self.durable_write);
        if !self.committed.is_new || self.committed.write > reached {
            return None;
        }
        self.committed.entry
    }

    /// Records that the disk now says that this entry is committed.
    pub(super) fn commit_is_written(&mut self, written: LogId) {
        if self.committed.entry == Some(written) {
            self.committed.is_new = false;
        }
    }

    /// Adds an entry at the end that was read from disk.
    pub(super) fn load(&mut self, entry: Entry, bytes: usize) {
        let index = entry.log_id.index();
        if self.entries.is_empty() {
            self.first = index;
        }
        self.restore(entry, bytes);
        self.evict();
    }

    /// Adds entries at the end. Returns the number of this append, and what to write to the disk.
    pub(super) fn append(&mut self, encoded: Vec<(Bytes, Entry)>) -> (u64, Vec<EncodedEntry>) {
        self.write += 1;
        let write = self.write;

        let mut records = Vec::with_capacity(encoded.len());
        for (bytes, mut entry) in encoded {
            let index = entry.log_id.index();
            if self.entries.is_empty() {
                self.first = index;
            }
            let has_record = types::attach(&mut entry, &bytes);
            self.insert(RecentEntry { bytes: bytes.len(), write, has_record, entry });
            records.push((index, bytes));
        }
        (write, records)
    }

    fn insert(&mut self, recent: RecentEntry) {
        let index = recent.entry.log_id.index();
        self.bytes += recent.bytes;
        if recent.has_record {
            self.record_bytes += recent.bytes;
            self.first_record = self.first_record.min(index);
        }
        if let Some(replaced) = self.entries.insert(index, recent) {
            self.on_removed(&replaced);
        }
    }

    fn on_removed(&mut self, recent: &RecentEntry) {
        self.bytes -= recent.bytes;
        if recent.has_record {
            self.record_bytes -= recent.bytes;
        }
    }

    /// Removes `from` and all after it.
    ///
    /// Returns the index of the new last entry if that is only on disk. The caller must put it back with
    /// [`Tail::restore`] before anything else reads the tail, because the end of the log must always be known here.
    #[must_use]
    pub(super) fn truncate(&mut self, from: u64) -> Option<u64> {
        for (_, recent) in self.entries.split_off(&from) {
            self.on_removed(&recent);
        }
        (self.entries.is_empty() && self.first < from).then(|| from - 1)
    }

    /// Puts back the last entry, which was read from disk.
    pub(super) fn restore(&mut self, entry: Entry, bytes: usize) {
        self.insert(RecentEntry { entry, bytes, write: 0, has_record: false });
    }

    /// Removes `to` and all before it.
    pub(super) fn purge(&mut self, to: LogId) {
        let rest = self.entries.split_off(&(to.index() + 1));
        for recent in std::mem::replace(&mut self.entries, rest).values() {
            self.on_removed(recent);
        }
        self.purged = self.purged.max(Some(to));
        self.first = self.first.max(to.index() + 1);
    }

    /// Records that all appends up to `write` are on disk, and evicts the oldest entries if there are too many.
    pub(super) fn mark_durable(&mut self, write: u64) {
        self.durable_write = self.durable_write.max(write);
        self.drop_records();
        self.evict();
    }

    /// Drops the oldest records. If a peer still lacks one of these entries, the entry is encoded again.
    fn drop_records(&mut self) {
        while self.record_bytes > RECORDS_MAX_BYTES {
            let Some((index, recent)) = self.entries.range_mut(self.first_record..).next() else {
                return;
            };
            self.first_record = index + 1;
            if std::mem::take(&mut recent.has_record) {
                self.record_bytes -= recent.bytes;
                types::detach(&mut recent.entry);
            }
        }
    }

    /// Drops the oldest durable entries while the tail is too large. Always keeps the last entry, so that the end of
    /// the log is known.
    fn evict(&mut self) {
        while self.bytes > TAIL_MAX_BYTES && self.entries.len() > 1 {
            let Some(oldest) = self.entries.first_entry() else {
                return;
            };
            if oldest.get().write > self.durable_write {
                return;
            }
            let oldest = oldest.remove();
            self.on_removed(&oldest);
        }
    }

    /// The last entry, or the last that was removed from the front.
    pub(super) fn last(&self) -> Option<LogId> {
        self.entries.last_key_value().map(|(_, recent)| recent.entry.log_id).or(self.purged)
    }

    /// The index of the first entry in memory.
    pub(super) fn oldest(&self) -> Option<u64> {
        self.entries.first_key_value().map(|(index, _)| *index)
    }

    /// The entries of a range that are in memory, each with its encoded size.
    pub(super) fn lengths(&self, range: Range<u64>) -> impl Iterator<Item = (u64, usize)> {
        self.entries.range(range).map(|(index, recent)| (*index, recent.bytes))
    }

    /// The part of `start..end` that is only on disk, and the entries that are in memory.
    pub(super) fn read(&self, start: u64, end: u64) -> TailRead {
        let Some((&oldest, _)) = self.entries.first_key_value() else {
            return TailRead::default();
        };

        let disk_start = start.max(self.first);
        let disk_end = end.min(oldest);
        let evicted = (disk_start < disk_end).then_some(disk_start..disk_end);
        if start >= end {
            return TailRead::default();
        }
        let in_memory = self.entries.range(start..end).map(|(_, recent)| recent.entry.clone()).collect();
        TailRead { on_disk: evicted, in_memory }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use common::time::Timestamp;
    use openraft::EntryPayload;
    use openraft::entry::RaftEntry as _;
    use pacemaker_core::command::{Command, DrainNode};

    use super::*;
    use crate::types::{LeaderId, Proposal, encode_entry};

    fn log_id(index: u64) -> LogId {
        LogId::new(LeaderId { term: 1 }, index)
    }

    fn entry(index: u64, bytes: usize) -> (Bytes, Entry) {
        let command = Command::DrainNode(DrainNode { node: common::id::NodeId(index) });
        let proposal = Proposal::new(Timestamp(1), Arc::new(command));
        let entry = Entry::new(log_id(index), EntryPayload::Normal(proposal));
        (vec![7; bytes].into(), entry)
    }

    #[test]
    fn entry_is_not_marked_committed_on_disk_before_it_is_written() {
        let mut tail = Tail::default();
        let (first, _) = tail.append(vec![entry(1, 10)]);
        let (second, _) = tail.append(vec![entry(2, 10)]);
        tail.commit(log_id(2));

        assert_eq!(tail.commit_within(None), None);
        assert_eq!(tail.commit_within(Some(first)), None);
        assert_eq!(tail.commit_within(Some(second)), Some(log_id(2)));
        tail.commit_is_written(log_id(2));
        assert_eq!(tail.commit_within(Some(second)), None, "it is there");
        assert_eq!(tail.committed(), Some(log_id(2)));
    }

    #[test]
    fn only_the_records_of_the_newest_entries_are_kept() {
        let quarter = RECORDS_MAX_BYTES / 4;
        let mut tail = Tail::default();
        for index in 1..=10 {
            let (write, _) = tail.append(vec![entry(index, quarter)]);
            tail.mark_durable(write);
        }

        let lengths = |tail: &Tail| -> Vec<usize> {
            let entries = tail.read(1, 11).in_memory;
            entries.iter().map(|entry| encode_entry(entry).unwrap().len()).collect()
        };
        let indexes_with_record = |tail: &Tail| {
            let lengths = lengths(tail);
            (1..).zip(lengths).filter(|(_, length)| *length == quarter).map(|(index, _)| index).collect::<Vec<u64>>()
        };
        assert_eq!(indexes_with_record(&tail), [7, 8, 9, 10]);

        assert_eq!(tail.truncate(9), None);
        tail.purge(log_id(7));
        assert_eq!(tail.record_bytes, quarter);
        let (write, _) = tail.append((9..=12).map(|index| entry(index, quarter)).collect());
        tail.mark_durable(write);
        assert_eq!(tail.record_bytes, RECORDS_MAX_BYTES);
    }
}
