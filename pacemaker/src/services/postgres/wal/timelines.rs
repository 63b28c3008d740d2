//! Continues an archive on a standby that has become the primary.
//!
//! The standby's log continues at the same position, in a new timeline. That timeline has its own copy of the segment
//! in which it began, and a history file without which a recovery would not follow it.

use common::wal_archive::{FilePart, position};
use futures_util::{StreamExt as _, stream};

use super::{WalReader, encode};
use crate::services::Content;

impl WalReader {
    /// The position at which this server left another lineage; none if it does not descend from that lineage.
    pub(crate) fn fork_from(&self, lineage: &str) -> Option<u64> {
        let (system, _) = self.lineage.split_once('/')?;
        self.forks().find_map(|(timeline, end)| (lineage == format!("{system}/{timeline}")).then_some(end))
    }

    /// The content that lets an archive continue in this timeline, if the archive ends at `position` in an earlier
    /// timeline.
    pub(crate) fn timeline_switch(&self, position: u64) -> Content {
        let history = FilePart {
            path: format!("pg_wal/{}.history", self.timeline),
            size: self.history.len() as u64,
            offset: 0,
            length: 0,
        };
        let log = self.log(position - position % self.segment_bytes..position);
        stream::iter([encode(history, self.history.as_bytes())]).chain(log).boxed()
    }

    /// The timeline whose file a recovery reads for a position: the newest that had begun by the end of its segment.
    pub(super) fn timeline_at(&self, position: u64) -> String {
        let earlier_fork = self.forks().find(|(_, end)| position / self.segment_bytes < end / self.segment_bytes);
        earlier_fork.map_or_else(|| self.timeline.clone(), |(timeline, _)| timeline)
    }

    /// The earlier timelines with their ends, oldest first.
    fn forks(&self) -> impl Iterator<Item = (String, u64)> {
        self.history.lines().filter_map(|line| {
            let mut fields = line.split_whitespace();
            let timeline: u32 = fields.next()?.parse().ok()?;
            Some((format!("{timeline:08X}"), position(fields.next()?)?))
        })
    }
}
