//! Writes a backup of one moment as a pack with the blocks that no earlier pack has (`common::file_backups`).
//!
//! The passes of the tracker write changed blocks straight into the `pack`, so the backup needs no copy on the disk.
//! Only SQLite `databases` are copied first, because they are checked. The `index` remembers where each block is
//! stored, and the `catalog` is written from it at the end.

mod catalog;
mod databases;
mod index;
mod pack;

use std::io::{self, BufWriter, Write};
use std::path::Path;

use common::api::backups::FileConsistency;
use common::file_backups::EarlierPack;

use self::databases::Databases;
use self::index::{BackupIndex, StoredBlocks, TrackedFiles};
use self::pack::PackWriter;
use super::tracker::Tracker;
use super::{FREEZES_MAX, FROZEN_BUFFER_BYTES, freeze_too_short, span_of, while_frozen};
use crate::database::print_notice;
use crate::directory::part::{FileFailure, Part};
use crate::directory::sqlite::Writers;

/// The directory to back up.
pub(in crate::directory) struct BackupSource<'a> {
    pub(in crate::directory) live: &'a Path,
    /// The file in which each backup leaves its index for the next backup.
    pub(in crate::directory) index: &'a Path,
    /// The packs that the backup may refer to.
    pub(in crate::directory) earlier: &'a [EarlierPack],
    /// The reason why the application cannot be frozen, worded to follow "because".
    pub(in crate::directory) obstacle: Option<&'a str>,
}

/// The ways in which a backup differs from its directory.
pub(in crate::directory) struct BackupOutcome {
    pub(in crate::directory) consistency: FileConsistency,
    /// The SQLite databases that are stored as they are.
    pub(in crate::directory) damaged: Vec<FileFailure>,
    /// The files that the backup lacks.
    pub(in crate::directory) unreadable: Vec<FileFailure>,
}

/// The state of the passes over all files except the databases.
struct Passes {
    tracker: Tracker,
    blocks: StoredBlocks,
    pack: PackWriter,
}

/// Writes a pack, and saves the index for the next backup.
pub(in crate::directory) fn write_pack(source: &BackupSource<'_>, mut output: impl Write) -> io::Result<BackupOutcome> {
    let mut index = BackupIndex::load(source.index, source.live)?;
    index.keep_only_useful(source.earlier);

    let mut databases = Databases::find(source.live)?;
    let TrackedFiles { tracked, blocks } = std::mem::take(&mut index.files);
    let tracker =
        Tracker::new(vec![Part::all_of(source.live)], tracked).skipping_unreadable().excluding(databases.file_names());
    let mut passes = Passes { tracker, blocks, pack: PackWriter::new()? };

    let consistency = match source.obstacle.or_else(|| databases.obstacle()) {
        None => passes.read_moment(&mut databases, &mut output)?,
        Some(reason) => {
            passes.tracker.run_flushed_pass(&mut passes.pack.writer(&mut passes.blocks, &mut output))?;
            FileConsistency::Live(reason.to_owned())
        }
    };

    let Passes { mut tracker, blocks, mut pack } = passes;
    let mut unreadable = tracker.take_unreadable();
    if tracker.entries().is_empty() && unreadable.is_empty() {
        return Err(io::Error::other("the directory does not exist"));
    }
    index.files = TrackedFiles::new(tracker, blocks);

    let writers = if matches!(consistency, FileConsistency::Frozen(_)) { Writers::Absent } else { Writers::Running };
    let mut checked = databases.check(writers)?;
    let mut earlier_databases = std::mem::take(&mut index.databases);
    for part in std::mem::take(&mut checked.files) {
        let name = part.name.clone().into_os_string();
        let TrackedFiles { tracked, mut blocks } = earlier_databases.remove(&name).unwrap_or_default();
        let mut tracker = Tracker::new(vec![part], tracked).skipping_unreadable();
        tracker.run_pass(&mut pack.writer(&mut blocks, &mut output))?;
        unreadable.extend(tracker.take_unreadable());
        index.databases.insert(name, TrackedFiles::new(tracker, blocks));
    }

    pack.finish(catalog::entries(&index), source.earlier, &mut output)?;
    output.flush()?;
    if let Err(error) = index.save(source.index) {
        print_notice(&format!("The next backup will send more, because its index could not be saved: {error}."));
    }

    unreadable.append(&mut checked.unreadable);
    Ok(BackupOutcome { consistency, damaged: checked.damaged, unreadable })
}

impl Passes {
    /// Catches up while the application runs, and reads the last changes while it is frozen.
    fn read_moment(&mut self, databases: &mut Databases, output: &mut impl Write) -> io::Result<FileConsistency> {
        for _ in 0..FREEZES_MAX {
            self.tracker.catch_up(&mut self.pack.writer(&mut self.blocks, output))?;
            databases.catch_up()?;

            let mut buffer = BufWriter::with_capacity(FROZEN_BUFFER_BYTES, &mut *output);
            let frozen = while_frozen(|| {
                self.tracker.run_pass(&mut self.pack.writer(&mut self.blocks, &mut buffer))?;
                databases.run_pass()
            })?;
            buffer.flush()?;

            if let Some(duration) = frozen {
                return Ok(FileConsistency::Frozen(span_of(duration)));
            }
        }

        Ok(FileConsistency::Live(freeze_too_short().to_string()))
    }
}

#[cfg(test)]
mod tests;
