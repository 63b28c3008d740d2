//! The SQLite databases of a backup. They are copied to the disk at the same moment as the other files, so that SQLite
//! can apply their logs and check them without making the application wait.

use std::collections::HashSet;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use tempfile::TempDir;

use crate::directory::moment::assembly::{Assembly, check_room};
use crate::directory::moment::tracker::{Index, Tracker};
use crate::directory::part::{FileFailure, Part};
use crate::directory::sqlite::{Copies, Writers, databases_of, files_of_database};

/// The databases of a directory, and their copy of one moment.
pub(super) struct Databases {
    live: PathBuf,
    names: Vec<PathBuf>,
    scratch: TempDir,
    assembly: Assembly,
    tracker: Tracker,
}

/// Databases that are ready to be stored. Their copies are deleted with this value.
pub(super) struct CheckedDatabases {
    /// The files to store. Some may not exist.
    pub(super) files: Vec<Part>,
    pub(super) damaged: Vec<FileFailure>,
    pub(super) unreadable: Vec<FileFailure>,
    _copies: Copies,
    _scratch: TempDir,
}

impl Databases {
    /// Finds the databases. If one is created later, it is stored like any other file, together with its log.
    pub(super) fn find(live: &Path) -> io::Result<Self> {
        let names = databases_of(&Part::all_of(live));
        let files = names.iter().flat_map(|name| files_of_database(name));
        let parts = files.map(|name| Part { directory: live.to_owned(), name }).collect();

        let scratch = tempfile::tempdir()?;
        Ok(Self {
            live: live.to_owned(),
            names,
            assembly: Assembly::new(scratch.path().join("numbered"))?,
            scratch,
            tracker: Tracker::new(parts, Index::default()).skipping_unreadable(),
        })
    }

    /// The names of the databases, and of the files that can belong to them.
    pub(super) fn file_names(&self) -> HashSet<PathBuf> {
        self.names.iter().flat_map(|name| files_of_database(name)).collect()
    }

    /// The reason why there can be no copy of one moment, worded to follow "because".
    pub(super) fn obstacle(&self) -> Option<&'static str> {
        let sizes = self.file_names().into_iter().filter_map(|name| fs::metadata(self.live.join(name)).ok());
        // Applying a log makes a second copy.
        let needed = sizes.map(|metadata| metadata.len()).sum::<u64>().saturating_mul(2);
        let has_room = needed == 0 || check_room(self.scratch.path(), needed).is_ok();
        (!has_room).then_some("their machine does not have twice the size of their SQLite databases free")
    }

    pub(super) fn catch_up(&mut self) -> io::Result<()> {
        self.tracker.catch_up(&mut |block, bytes| self.assembly.write_if_room(block, bytes)).map(drop)
    }

    pub(super) fn run_pass(&mut self) -> io::Result<()> {
        self.tracker.run_pass(&mut |block, bytes| self.assembly.write_if_room(block, bytes)).map(drop)
    }

    /// Checks the copy of the last pass, or lets SQLite copy the live databases if there was no freeze.
    pub(super) fn check(mut self, writers: Writers) -> io::Result<CheckedDatabases> {
        let (root, unreadable) = match writers {
            Writers::Absent => (self.link_copy()?, self.tracker.take_unreadable()),
            Writers::Running => (self.live.clone(), Vec::new()),
        };
        self.assembly.remove()?;

        let mut copies = Copies::new()?;
        let damaged = copies.add_databases(&root, &self.names, writers);

        let mut files = Vec::new();
        for name in self.names {
            if copies.directory().join(&name).exists() {
                files.push(Part { directory: copies.directory(), name });
            } else {
                files.extend(files_of_database(&name).map(|name| Part { directory: root.clone(), name }));
            }
        }
        Ok(CheckedDatabases { files, damaged, unreadable, _copies: copies, _scratch: self.scratch })
    }

    /// Gives the copied files their names, and returns their directory.
    fn link_copy(&self) -> io::Result<PathBuf> {
        let root = self.scratch.path().join("files");
        for folder in self.names.iter().filter_map(|name| name.parent()) {
            fs::create_dir_all(root.join(folder.strip_prefix(".").unwrap_or(folder)))?;
        }

        self.assembly.set_sizes(self.tracker.entries())?;
        self.assembly.link(&root, self.tracker.entries())?;
        Ok(root)
    }
}
