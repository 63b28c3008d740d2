//! Sends the changes since the copy that another machine has, as MessagePack. The bytes of a block follow its message.
//!
//! The receiver first prints which copy it has, and the leader passes that line to the sender. If the sender has no
//! index of that copy, it sends everything. Whenever that may be too much, it first says how much it is.
//!
//! In a move, the receiver prints another line when it has the first passes on its disk. The leader then stops the
//! application, and ends the sender's input, which starts the last pass.

use std::collections::{HashMap, HashSet};
use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, BufWriter, Read, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use common::freeze::{FREEZE_LIMIT, SOCKET_VARIABLE};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::tracker::{Index, Tracker};
use super::{Block, Entry, FROZEN_BUFFER_BYTES, Freeze, freeze_too_short, while_frozen};
use crate::directory::part::Part;

/// The files that a copy of some directories leaves out.
#[derive(Default)]
pub(in crate::directory) struct LeftOut {
    /// Their names in the copy.
    pub(in crate::directory) names: HashSet<PathBuf>,
    /// The disk space that they use.
    pub(in crate::directory) bytes: u64,
}

/// The disk space that a file of this length uses on most file systems.
pub(in crate::directory) const fn disk_bytes(length: u64) -> u64 {
    length.next_multiple_of(4096)
}

/// Identifies a copy.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct CopyHead {
    pub(super) id: u64,
    /// The number of the next new file. All files of the copy have lower numbers.
    pub(super) next: usize,
}

/// The receiver's first line.
#[derive(Serialize, Deserialize)]
pub(super) struct Greeting {
    #[serde(flatten)]
    pub(super) base: CopyHead,
    /// True if its disk was too full for the last changes. None from a receiver that does not know `Size`.
    #[serde(default)]
    pub(super) was_full: Option<bool>,
}

/// The files to send.
pub(in crate::directory) struct Selection {
    pub(in crate::directory) parts: Vec<Part>,
    pub(in crate::directory) left_out: LeftOut,
}

#[derive(Serialize, Deserialize)]
pub(super) enum Message {
    /// The sender does not know the copy, so none of its names count.
    Reset,
    /// Changed bytes, and their length.
    Block(Block, u64),
    CaughtUp,
    /// A new or changed name.
    Entry(Entry),
    Removed(OsString),
    /// The copy is complete.
    End(CopyHead),
    /// The copy is still current.
    Unchanged,
    /// The copy will grow by about this many bytes.
    Size(u64),
}

/// The state of a sender.
struct Sender<W> {
    /// None if this machine has no index of the receiver's copy.
    base: Option<BaseCopy>,
    tracker: Tracker,
    output: W,
}

/// The copy that the receiver has already.
struct BaseCopy {
    id: u64,
    entries: Vec<Entry>,
}

/// Sends the files for a move. `indexes` is the directory with the indexes of a standby on the receiving machine.
pub(in crate::directory) fn send_move(
    selection: Selection,
    indexes: &Path,
    mut input: impl BufRead,
    output: impl Write,
) -> io::Result<()> {
    let mut sender = Sender::begin(selection, indexes, &mut input, output)?;
    sender.catch_up()?;
    write(&mut sender.output, &Message::CaughtUp)?;
    sender.output.flush()?;

    // Waits for the end of the input, by which the leader starts the last pass.
    io::copy(&mut input, &mut io::sink())?;

    // The instances have stopped, so the freeze only concerns one-off commands. A move does not fail because of them,
    // so the result of the freeze is ignored.
    let freeze = Freeze::begin();
    let output = &mut sender.output;
    let mut write_last = |block, bytes: &[u8]| write_block(output, block, bytes);
    sender.tracker.run_pass(&mut write_last)?;
    drop(freeze.and_then(Freeze::end));

    sender.send_names()?;
    let next = sender.tracker.into_index().next;
    write(&mut sender.output, &Message::End(CopyHead { id: new_id(), next }))?;
    sender.output.flush()
}

/// Sends the changes up to one moment, and returns for how long the application was frozen.
pub(in crate::directory) fn send_round(
    parts: Vec<Part>,
    indexes: &Path,
    mut input: impl BufRead,
    output: impl Write,
) -> io::Result<Duration> {
    let selection = Selection { parts, left_out: LeftOut::default() };
    let mut sender = Sender::begin(selection, indexes, &mut input, output)?;
    let last_pass = sender.catch_up()?;
    let has_settled = last_pass.is_none();

    // A kept file whose link was replaced changes elsewhere, and only a freeze saves it as of one moment.
    let can_freeze = std::env::var_os(SOCKET_VARIABLE).is_some();
    let frozen = if can_freeze && sender.tracker.has_changed() {
        sender.send_frozen_pass(last_pass.unwrap_or_default())?
    } else if has_settled {
        Duration::ZERO
    } else {
        let reason = "they keep changing, and only a node with sandboxes can freeze them";
        return Err(io::Error::other(reason));
    };

    sender.send_names()?;
    let has_changed = sender.tracker.has_changed();
    let base_id = sender.base.map(|base| base.id);
    let has_read = sender.tracker.has_read();
    let index = sender.tracker.into_index();

    let id = match base_id {
        Some(base_id) if !has_changed => base_id,
        _ => new_id(),
    };
    let end = if base_id == Some(id) { Message::Unchanged } else { Message::End(CopyHead { id, next: index.next }) };
    if has_read || has_changed {
        save_index(&index, indexes, id, base_id)
            .map_err(|error| io::Error::other(format!("their machine could not save their index: {error}")))?;
    }

    write(&mut sender.output, &end)?;
    sender.output.flush()?;
    Ok(frozen)
}

impl<W: Write> Sender<W> {
    /// Reads which copy the receiver has, and sends `Reset` if this machine has no index of that copy.
    fn begin(selection: Selection, indexes: &Path, input: &mut impl BufRead, mut output: W) -> io::Result<Self> {
        let mut line = String::new();
        input.read_line(&mut line)?;
        let Greeting { base: head, was_full } = serde_json::from_str(&line)?;

        // An index that is missing, or that a power cut has truncated, only costs a complete copy.
        let index = File::open(indexes.join(head.id.to_string()))
            .and_then(|file| read::<Index>(&mut BufReader::new(file)))
            .ok();
        let is_known = index.is_some();
        if !is_known {
            write(&mut output, &Message::Reset)?;
        }

        let mut index = index.unwrap_or_default();
        index.next = head.next;
        let Selection { parts, left_out } = selection;
        // Measuring visits every file once more, so ordinary rounds do without it.
        if was_full.is_some_and(|was_full| was_full || !is_known) {
            let total: u64 = parts.iter().map(|part| host::directory_size(&part.path())).sum();
            let present: u64 = index.file_sizes().values().map(|size| disk_bytes(*size)).sum();
            write(&mut output, &Message::Size(total.saturating_sub(left_out.bytes).saturating_sub(present)))?;
            output.flush()?;
        }

        let tracker = Tracker::new(parts, index).excluding(left_out.names);
        let base = is_known.then(|| BaseCopy { id: head.id, entries: tracker.entries().to_vec() });
        Ok(Self { base, tracker, output })
    }

    /// Sends passes while the application runs. Returns the duration of the last pass, or none if it found no change.
    fn catch_up(&mut self) -> io::Result<Option<Duration>> {
        self.tracker.catch_up(&mut |block, bytes| write_block(&mut self.output, block, bytes))
    }

    /// Makes the last pass of a round, unless the previous pass shows that it would only pause the application in vain.
    fn send_frozen_pass(&mut self, last_pass: Duration) -> io::Result<Duration> {
        if last_pass > FREEZE_LIMIT {
            return Err(freeze_too_short());
        }
        let mut buffer = BufWriter::with_capacity(FROZEN_BUFFER_BYTES, &mut self.output);
        let frozen =
            while_frozen(|| self.tracker.run_pass(&mut |block, bytes| write_block(&mut buffer, block, bytes)))?;
        buffer.flush()?;
        frozen.ok_or_else(freeze_too_short)
    }

    /// Sends the names that differ from the receiver's.
    fn send_names(&mut self) -> io::Result<()> {
        let base_entries = self.base.iter().flat_map(|base| &base.entries);
        let mut unmatched: HashMap<&OsString, &Entry> = base_entries.map(|entry| (&entry.path, entry)).collect();
        for entry in self.tracker.entries() {
            let base_entry = unmatched.remove(&entry.path);
            if base_entry != Some(entry) {
                write(&mut self.output, &Message::Entry(entry.clone()))?;
            }
        }

        // The remaining names exist only in the receiver's copy.
        for path in unmatched.keys() {
            write(&mut self.output, &Message::Removed((*path).clone()))?;
        }
        Ok(())
    }
}

/// Saves the index of a copy. The index of the receiver's present copy stays, because the new copy may never arrive.
fn save_index(index: &Index, indexes: &Path, id: u64, base_id: Option<u64>) -> io::Result<()> {
    fs::create_dir_all(indexes)?;
    for file in fs::read_dir(indexes)? {
        let file = file?;
        let is_of_base = base_id.is_some_and(|base_id| file.file_name() == *base_id.to_string());
        if !is_of_base {
            host::remove_if_present(&file.path())?;
        }
    }
    replace_file(&indexes.join(id.to_string()), |file| write(file, index))
}

/// Writes a file that is complete or unchanged, also after a power cut.
pub(super) fn replace_file(path: &Path, fill: impl FnOnce(&mut File) -> io::Result<()>) -> io::Result<()> {
    let partial = path.with_extension("new");
    let mut file = File::create(&partial)?;
    fill(&mut file)?;
    file.sync_all()?;
    fs::rename(partial, path)
}

/// An ID that no other copy has: the time in microseconds, which has 51 bits.
pub(super) fn new_id() -> u64 {
    let now = UNIX_EPOCH.elapsed().unwrap_or_default();
    u64::try_from(now.as_micros()).unwrap_or_default()
}

pub(super) fn write_block(output: &mut impl Write, block: Block, bytes: &[u8]) -> io::Result<()> {
    write(output, &Message::Block(block, bytes.len() as u64))?;
    output.write_all(bytes)
}

pub(in crate::directory) fn write(output: &mut impl Write, content: &impl Serialize) -> io::Result<()> {
    // Encodes into memory first, because the library's own error would hide the error of the disk.
    output.write_all(&rmp_serde::to_vec(content).map_err(io::Error::other)?)
}

pub(in crate::directory) fn read<T: DeserializeOwned>(input: &mut impl Read) -> io::Result<T> {
    rmp_serde::from_read(input).map_err(|error| io::Error::other(format!("the copy is incomplete or damaged: {error}")))
}
