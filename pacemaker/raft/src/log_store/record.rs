//! The records in frames, for [`journal`](super::journal) and [`disk`](super::disk): one for each change of the log,
//! in order.
//!
//! A record is a byte with its type, followed by numbers (little-endian) and byte strings (each after its length, in
//! 32 bits). Entries, votes and log IDs have their own checksums; see [`types::encode`](crate::types::encode).

use std::io;
use std::ops::Range;

use bytes::{Buf as _, BufMut as _};

use crate::types::damaged;

const SUMMARY_TAG: u8 = 1;
const ENTRY_TAG: u8 = 2;
const VOTE_TAG: u8 = 3;
const TRUNCATE_TAG: u8 = 4;
const PURGE_TAG: u8 = 5;
const COMMITTED_TAG: u8 = 6;

/// The state of the log besides its entries. Each field is encoded, or empty if there is none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Summary {
    /// The last vote.
    pub(super) vote: Vec<u8>,
    /// The last entry that was removed from the front.
    pub(super) purged: Vec<u8>,
    /// The last entry known to be committed.
    pub(super) committed: Vec<u8>,
}

/// A record of a type that came with a later version.
#[derive(Debug, thiserror::Error)]
#[error("this version of pm does not know records of type {0}")]
pub(super) struct UnknownRecord(u8);

/// A decoded record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Record<'a> {
    /// The first record of a segment. It sums up the segments before it, so that they can be removed.
    Summary {
        /// The length of the segment.
        length: u64,
        summary: Summary,
    },
    /// An entry at the end of the log.
    Entry {
        /// The entry's index.
        index: u64,
        /// The entry's position in the payload.
        range: Range<usize>,
    },
    /// A vote.
    Vote(&'a [u8]),
    /// This entry and all after it were removed.
    Truncate(u64),
    /// This entry and all before it were removed.
    Purge {
        /// The index of the last removed entry.
        to: u64,
        /// The encoded log ID of the last removed entry.
        id: &'a [u8],
    },
    /// This entry, and all before it, are committed.
    Committed(&'a [u8]),
}

/// Appends the length of `bytes`, and then `bytes`.
fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    let length = u32::try_from(bytes.len()).expect("a record is far shorter than 4 GiB");
    out.put_u32_le(length);
    out.put_slice(bytes);
}

pub(super) fn put_summary(out: &mut Vec<u8>, length: u64, summary: &Summary) {
    out.put_u8(SUMMARY_TAG);
    out.put_u64_le(length);
    put_bytes(out, &summary.vote);
    put_bytes(out, &summary.purged);
    put_bytes(out, &summary.committed);
}

/// How many bytes [`put_summary`] appends.
pub(super) fn summary_length(summary: &Summary) -> usize {
    1 + 8 + 3 * 4 + summary.vote.len() + summary.purged.len() + summary.committed.len()
}

/// Appends an entry. Returns its position in `out`.
pub(super) fn put_entry(out: &mut Vec<u8>, index: u64, bytes: &[u8]) -> Range<usize> {
    out.put_u8(ENTRY_TAG);
    out.put_u64_le(index);
    put_bytes(out, bytes);
    out.len() - bytes.len()..out.len()
}

pub(super) fn put_vote(out: &mut Vec<u8>, vote: &[u8]) {
    out.put_u8(VOTE_TAG);
    put_bytes(out, vote);
}

pub(super) fn put_truncate(out: &mut Vec<u8>, from: u64) {
    out.put_u8(TRUNCATE_TAG);
    out.put_u64_le(from);
}

pub(super) fn put_purge(out: &mut Vec<u8>, to: u64, id: &[u8]) {
    out.put_u8(PURGE_TAG);
    out.put_u64_le(to);
    put_bytes(out, id);
}

pub(super) fn put_committed(out: &mut Vec<u8>, id: &[u8]) {
    out.put_u8(COMMITTED_TAG);
    put_bytes(out, id);
}

/// Reads the records of a complete payload. If a record cannot be read, another version of `pm` or another
/// program wrote it.
pub(super) fn read(payload: &[u8], mut visit: impl FnMut(Record<'_>) -> io::Result<()>) -> io::Result<()> {
    let mut rest = UnreadBytes(payload);
    while !rest.0.is_empty() {
        let record = match rest.read_number(|rest| rest.try_get_u8())? {
            SUMMARY_TAG => Record::Summary {
                length: rest.read_number(|rest| rest.try_get_u64_le())?,
                summary: Summary {
                    vote: rest.read_bytes()?.to_vec(),
                    purged: rest.read_bytes()?.to_vec(),
                    committed: rest.read_bytes()?.to_vec(),
                },
            },
            ENTRY_TAG => {
                let index = rest.read_number(|rest| rest.try_get_u64_le())?;
                let length = rest.read_bytes()?.len();
                let end = payload.len() - rest.0.len();
                Record::Entry { index, range: end - length..end }
            }
            VOTE_TAG => Record::Vote(rest.read_bytes()?),
            TRUNCATE_TAG => Record::Truncate(rest.read_number(|rest| rest.try_get_u64_le())?),
            PURGE_TAG => Record::Purge { to: rest.read_number(|rest| rest.try_get_u64_le())?, id: rest.read_bytes()? },
            COMMITTED_TAG => Record::Committed(rest.read_bytes()?),
            record_type => return Err(damaged(UnknownRecord(record_type))),
        };
        visit(record)?;
    }
    Ok(())
}

/// The part that has not been read yet.
struct UnreadBytes<'a>(&'a [u8]);

impl<'a> UnreadBytes<'a> {
    fn read_number<T>(&mut self, take: impl FnOnce(&mut &'a [u8]) -> Result<T, bytes::TryGetError>) -> io::Result<T> {
        take(&mut self.0).map_err(damaged)
    }

    fn read_bytes(&mut self) -> io::Result<&'a [u8]> {
        let length = self.read_number(|rest| rest.try_get_u32_le())?;
        let length = usize::try_from(length).map_err(damaged)?;
        let (bytes, rest) = self.0.split_at_checked(length).ok_or_else(|| damaged("a record is cut off"))?;
        self.0 = rest;
        Ok(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_round_trip() {
        let summary = Summary { vote: b"vote".to_vec(), purged: Vec::new(), committed: b"committed".to_vec() };
        let mut payload = Vec::new();
        put_summary(&mut payload, 4_096, &summary);
        assert_eq!(payload.len(), summary_length(&summary));
        let range = put_entry(&mut payload, 7, b"entry");
        put_vote(&mut payload, b"vote");
        put_truncate(&mut payload, 7);
        put_purge(&mut payload, 3, b"id");
        put_committed(&mut payload, b"other");

        let mut count = 0;
        let expected = [
            Record::Summary { length: 4_096, summary },
            Record::Entry { index: 7, range: range.clone() },
            Record::Vote(b"vote"),
            Record::Truncate(7),
            Record::Purge { to: 3, id: b"id" },
            Record::Committed(b"other"),
        ];
        read(&payload, |record| {
            assert_eq!(record, expected[count]);
            count += 1;
            Ok(())
        })
        .unwrap();

        assert_eq!(count, expected.len());
        assert_eq!(&payload[range], b"entry");

        for end in 1..payload.len() {
            // Cut anywhere, the payload gives complete records or an error, but never a panic.
            read(&payload[..end], |_| Ok(())).unwrap_or_default();
        }
        assert!(read(&payload[..20], |_| Ok(())).is_err());
        assert!(read(&[99], |_| Ok(())).is_err());
    }
}
