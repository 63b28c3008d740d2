//! Keeps a document that a node follows on disk, at the cost of its changes.
//!
//! ```text
//! append ──► NAME.changes, one line each ──(sync)──► flushed; or replaced by NAME.json, which has the whole
//! ```
//! An appended change survives the process at once, and a power cut after the next sync. The whole is written again
//! when the changes have outgrown it, or after any doubt about them. [`common::changes::replay`] puts together what
//! [`ChangeJournal::read`] returns.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::DiskKey;

/// Changes below this size are never a reason to write the whole: reading them at a start takes a few milliseconds.
const CHANGES_MIN_BYTES: usize = 1 << 20;

/// The files of one document. All methods block.
#[derive(Debug)]
pub struct ChangeJournal<T> {
    whole_path: PathBuf,
    changes_path: PathBuf,
    /// The key for a document with secrets.
    key: Option<Arc<DiskKey>>,
    progress: Mutex<JournalProgress<T>>,
}

/// The record of the writes that this process has made.
#[derive(Debug)]
struct JournalProgress<T> {
    /// The newest whole document.
    newest: Option<T>,
    /// False until this process has written the whole, and again after a failure or a whole document.
    are_changes_enough: bool,
    whole_bytes: usize,
    changes_bytes: usize,
}

impl<T: Serialize + DeserializeOwned> ChangeJournal<T> {
    /// The journal whose whole document is at this path.
    pub fn new(whole_path: PathBuf, key: Option<Arc<DiskKey>>) -> Self {
        let progress = JournalProgress { newest: None, are_changes_enough: false, whole_bytes: 0, changes_bytes: 0 };
        Self { changes_path: whole_path.with_extension("changes"), whole_path, key, progress: Mutex::new(progress) }
    }

    /// The files that may exist, in the order in which they are read.
    pub fn paths(&self) -> [PathBuf; 3] {
        // Upgrade from format 7: it kept the newest document in the second file until that was flushed.
        [self.whole_path.clone(), self.whole_path.with_extension("new.json"), self.changes_path.clone()]
    }

    /// The stored documents, oldest first. A damaged one is left out, because a power cut may have interrupted it.
    ///
    /// # Errors
    /// If something is stored, but nothing is readable.
    pub fn read(&self) -> io::Result<Vec<T>> {
        let [whole, unflushed, changes] = self.paths().map(|path| read_if_present(&path));
        let mut stored = Vec::from_iter([whole, unflushed].into_iter().filter_map(Result::transpose));
        match changes {
            Ok(text) => {
                let lines = text.iter().flat_map(|text| text.split(|byte| *byte == b'\n'));
                let lines = lines.filter(|line| !line.is_empty());
                stored.extend(lines.map(|line| STANDARD.decode(line).map_err(|_| damaged())));
            }
            Err(error) => stored.push(Err(error)),
        }

        let mut documents = Vec::new();
        let mut failure = None;
        for bytes in stored {
            match bytes.and_then(|bytes| self.decode(bytes)) {
                Ok(document) => documents.push(document),
                Err(error) => failure = Some(error),
            }
        }

        match failure {
            Some(error) if documents.is_empty() => return Err(error),
            Some(error) => tracing::warn!(path = %self.whole_path.display(), %error, "skipped a part of a stored file"),
            None => {}
        }
        Ok(documents)
    }

    /// Takes a document that the files already have, but that the last process may not have flushed.
    pub fn resume(&self, whole: T) {
        self.progress.lock().newest = Some(whole);
    }

    /// Stores a document where the next process finds it: its `changes` since the last one, or else the whole.
    ///
    /// # Errors
    /// If it could not be written. The next [`sync`](Self::sync) then writes the whole.
    pub fn append(&self, whole: T, changes: Option<&T>) -> io::Result<()> {
        let mut progress = self.progress.lock();
        let appended = self.append_line(changes.unwrap_or(&whole));

        progress.newest = Some(whole);
        progress.are_changes_enough &= changes.is_some() && appended.is_ok();
        progress.changes_bytes += appended?;
        Ok(())
    }

    /// Makes the newest document survive a power cut.
    ///
    /// # Errors
    /// If the disk fails, or is full.
    pub fn sync(&self) -> io::Result<()> {
        let mut progress = self.progress.lock();
        let Some(newest) = &progress.newest else {
            return Ok(());
        };

        if progress.are_changes_enough && progress.changes_bytes <= progress.whole_bytes.max(CHANGES_MIN_BYTES) {
            // Further changes need not wait for the disk.
            drop(progress);
            let synced = File::open(&self.changes_path).and_then(|file| file.sync_data());
            return synced.inspect_err(|_| self.progress.lock().are_changes_enough = false);
        }

        let bytes = self.encode(newest)?;
        progress.are_changes_enough = false;
        host::write_private(&self.whole_path, &bytes)?;
        let [_, unflushed, _] = self.paths();
        host::remove_file_if_present(&unflushed)?;
        host::write_private(&self.changes_path, &[])?;

        progress.are_changes_enough = true;
        progress.whole_bytes = bytes.len();
        progress.changes_bytes = 0;
        Ok(())
    }

    /// Deletes the document, so that no later start uses it.
    ///
    /// # Errors
    /// If a file could not be deleted.
    pub fn discard(&self) -> io::Result<()> {
        let mut progress = self.progress.lock();
        progress.newest = None;
        progress.are_changes_enough = false;
        self.paths().iter().try_for_each(|path| host::remove_file_if_present(path))
    }

    /// Returns the number of bytes.
    fn append_line(&self, document: &T) -> io::Result<usize> {
        // The line break comes first, because the last line may have been cut off.
        let mut line = "\n".to_owned();
        STANDARD.encode_string(self.encode(document)?, &mut line);

        let mut file = File::options().append(true).create(true).mode(0o600).open(&self.changes_path)?;
        file.write_all(line.as_bytes())?;
        Ok(line.len())
    }

    fn encode(&self, document: &T) -> io::Result<Vec<u8>> {
        let json = serde_json::to_vec(document)?;
        match &self.key {
            Some(key) => key.seal(&json),
            None => Ok(json),
        }
    }

    fn decode(&self, bytes: Vec<u8>) -> io::Result<T> {
        let json = match &self.key {
            Some(key) => key.open(bytes)?,
            None => bytes,
        };
        // The parser's error may quote the text, which can contain secrets.
        serde_json::from_slice(&json).map_err(|_| damaged())
    }
}

fn read_if_present(path: &Path) -> io::Result<Option<Vec<u8>>> {
    match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        bytes => bytes.map(Some),
    }
}

fn damaged() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "the file is damaged")
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    fn journal(directory: &Path) -> ChangeJournal<String> {
        let key = DiskKey::load(&directory.join("key")).unwrap();
        ChangeJournal::new(directory.join("notes.json"), Some(Arc::new(key)))
    }

    fn append(journal: &ChangeJournal<String>, whole: &str, changes: Option<&str>) -> io::Result<()> {
        journal.append(whole.to_owned(), changes.map(str::to_owned).as_ref())
    }

    #[test]
    fn changes_are_added_to_the_whole_until_they_outgrow_it() {
        let directory = tempfile::tempdir().unwrap();
        let journal = journal(directory.path());
        append(&journal, "a", None).unwrap();
        assert_eq!(journal.read().unwrap(), ["a"]);
        journal.sync().unwrap();

        append(&journal, "ab", Some("b")).unwrap();
        journal.sync().unwrap();
        assert_eq!(journal.read().unwrap(), ["a", "b"]);

        append(&journal, "abc", Some(&"c".repeat(CHANGES_MIN_BYTES))).unwrap();
        journal.sync().unwrap();
        assert_eq!(journal.read().unwrap(), ["abc"]);
        for path in [&journal.whole_path, &journal.changes_path] {
            assert_eq!(fs::metadata(path).unwrap().permissions().mode() & 0o777, 0o600);
        }
    }

    #[test]
    fn line_that_a_power_cut_has_cut_off_hides_no_later_change() {
        let directory = tempfile::tempdir().unwrap();
        let first = journal(directory.path());
        append(&first, "a", None).unwrap();
        append(&first, "ab", Some("b")).unwrap();
        let text = fs::read(&first.changes_path).unwrap();
        fs::write(&first.changes_path, &text[..text.len() - 8]).unwrap();

        let next = journal(directory.path());
        append(&next, "ac", Some("c")).unwrap();

        assert_eq!(next.read().unwrap(), ["a", "c"]);
    }

    #[test]
    fn whole_is_written_after_a_change_could_not_be() {
        let directory = tempfile::tempdir().unwrap();
        let journal = journal(directory.path());
        append(&journal, "a", None).unwrap();
        journal.sync().unwrap();
        fs::remove_file(&journal.changes_path).unwrap();
        fs::create_dir(&journal.changes_path).unwrap();

        assert!(append(&journal, "ab", Some("b")).is_err());
        fs::remove_dir(&journal.changes_path).unwrap();
        append(&journal, "abc", Some("c")).unwrap();
        journal.sync().unwrap();

        assert_eq!(journal.read().unwrap(), ["abc"]);
    }

    #[test]
    fn unflushed_file_of_format_7_is_read_and_then_replaced() {
        let directory = tempfile::tempdir().unwrap();
        let journal = journal(directory.path());
        fs::write(directory.path().join("notes.json"), "\"old\"").unwrap();
        fs::write(directory.path().join("notes.new.json"), "\"new\"").unwrap();
        assert_eq!(journal.read().unwrap(), ["old", "new"]);

        journal.resume("new".to_owned());
        journal.sync().unwrap();

        assert_eq!(journal.read().unwrap(), ["new"]);
    }
}
