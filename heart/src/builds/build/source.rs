//! Gives a build its source, without copying the files that the previous build has left untouched.
//!
//! After a build, its directory goes into the application's cache, where no command can reach it. The next build takes
//! it out, and [`package::update`] undoes what the commands have changed. So unchanged files keep their stamps, and
//! packing the result does not read them either.
//!
//! ```text
//! sources/<application>/last/{tree,record}     between two builds
//! builds/<job>/source/record                   during a build, while the tree is its `code`
//! ```

use std::path::PathBuf;
use std::time::SystemTime;
use std::{fs, io};

use common::assignment::AssignedBuild;
use common::instance::Failure;
use host::remove_if_present;
use package::{TreeRecord, UpdatedTree, UsedTree};

use crate::failure::disk_failure;
use crate::machine::directories::{Directories, WorkDirectory};
use crate::machine::processes::boot_id;
use crate::machine::removal::discard;
use crate::packages::fetch::ReleaseFiles;

const TREE: &str = "tree";
/// The entries of the source. Nothing is flushed to the disk, so this file begins with the ID of the machine's boot.
const RECORD: &str = "record";

/// The source of one build. All methods block.
#[derive(Debug)]
pub(super) struct BuildSource {
    /// The directory with the tree and its record between two builds.
    stored: PathBuf,
    /// The place of `stored` during the build.
    taken: PathBuf,
    code: PathBuf,
    /// Not in the build's directory, whose removal would otherwise compete with that of the trash.
    trash: PathBuf,
    is_clean: bool,
}

impl BuildSource {
    pub(super) fn of(assigned: &AssignedBuild, directories: &Directories, directory: &WorkDirectory) -> Self {
        Self {
            stored: directories.last_source(assigned.subject.application_id).join("last"),
            taken: directory.root().join("source"),
            code: directory.code(),
            trash: directory.root().with_extension("trash"),
            is_clean: assigned.is_clean,
        }
    }

    /// Makes the build's `code` a copy of a source that has parts. Returns the time from which commands may run.
    pub(super) fn lay_out(&self, files: &ReleaseFiles) -> Result<SystemTime, Failure> {
        let disk = disk_failure("create the directory of a build");

        let reused = self.reuse_last(files).unwrap_or_else(|failure| {
            tracing::debug!(reason = %failure.message, "could not reuse the directory of the last build");
            None
        });
        let updated = if let Some(updated) = reused {
            updated
        } else {
            self.begin_empty().map_err(disk)?;
            self.with_tree(&TreeRecord::default(), |tree| files.update(tree)).map_err(disk)??
        };

        tracing::debug!(kept_files = updated.kept_count, "laid out the source of a build");
        self.write_record(&updated.record).map_err(disk)?;
        Ok(updated.usable_from)
    }

    /// Moves the build's `code` into the cache without its results, after it has been packed or the build has failed.
    pub(super) fn keep(&self) -> io::Result<()> {
        discard(&self.stored)?;
        let Some(record) = self.read_record()? else {
            return Ok(());
        };

        self.with_tree(&record, package::trim)??;
        fs::rename(&self.code, self.taken.join(TREE))?;
        fs::create_dir_all(self.stored.with_file_name(""))?;
        fs::rename(&self.taken, &self.stored)
    }

    /// Makes the tree of the previous build the `code`, and updates it. Returns none if there is no usable tree.
    fn reuse_last(&self, files: &ReleaseFiles) -> Result<Option<UpdatedTree>, Failure> {
        let disk = disk_failure("take the directory of the last build");
        if fs::rename(&self.stored, &self.taken).is_err() || self.is_clean {
            return Ok(None);
        }
        // Otherwise, making room could cost files that matter more than this tree.
        if !files.has_room_for_copy(&self.taken)? {
            return Ok(None);
        }
        let Some(record) = self.read_record().map_err(disk)? else {
            return Ok(None);
        };

        fs::rename(self.taken.join(TREE), &self.code).map_err(disk)?;
        self.with_tree(&record, |tree| files.update(tree)).map_err(disk)?.map(Some)
    }

    /// Removes the old files at once, because the new copy may need their space.
    fn begin_empty(&self) -> io::Result<()> {
        for directory in [&self.code, &self.taken] {
            remove_if_present(directory)?;
            fs::create_dir(directory)?;
        }
        Ok(())
    }

    /// Lets `change` work on the `code`, and then removes its trash in the background.
    fn with_tree<T>(&self, record: &TreeRecord, change: impl FnOnce(&UsedTree<'_>) -> T) -> io::Result<T> {
        remove_if_present(&self.trash)?;
        fs::create_dir(&self.trash)?;

        let outcome = change(&UsedTree { path: &self.code, record, trash: &self.trash });
        discard(&self.trash)?;
        Ok(outcome)
    }

    /// None if there is no record, or if the machine has restarted since it was written.
    fn read_record(&self) -> io::Result<Option<TreeRecord>> {
        let bytes = match fs::read(self.taken.join(RECORD)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            read => read?,
        };
        Ok(bytes.strip_prefix(boot_id()?.as_bytes()).map(TreeRecord::from_bytes))
    }

    fn write_record(&self, record: &TreeRecord) -> io::Result<()> {
        fs::write(self.taken.join(RECORD), [boot_id()?.as_bytes(), &record.to_bytes()].concat())
    }
}
