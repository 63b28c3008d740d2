//! A JSON file that an agent replaces, and that processes which outlive the agent consult for each connection.

use std::fs::{self, File};
use std::io::{self, BufReader};
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use serde::de::DeserializeOwned;

/// A file that is parsed again only after another file was renamed to its path.
#[derive(Debug)]
pub struct CachedFile<T> {
    path: PathBuf,
    last: Mutex<Option<ParsedFile<T>>>,
    /// True from a warning until the next successful read, so that connections do not flood the log.
    has_warned: AtomicBool,
}

#[derive(Debug)]
struct ParsedFile<T> {
    inode: u64,
    content: Arc<T>,
    /// Stays open, so that no later file gets the same inode.
    _file: File,
}

impl<T: DeserializeOwned> CachedFile<T> {
    /// Reads nothing yet.
    pub fn new(path: PathBuf) -> Self {
        Self { path, last: Mutex::default(), has_warned: AtomicBool::new(false) }
    }

    /// The current content, or the previous content while the file is missing or unreadable. Damage is logged.
    pub fn get(&self) -> Option<Arc<T>> {
        let inode = fs::metadata(&self.path).inspect_err(|error| self.report(error)).ok().map(|file| file.ino());
        let mut last = self.last.lock();
        if inode.is_some() && inode != last.as_ref().map(|last| last.inode) {
            match self.read() {
                Ok(parsed) => {
                    *last = Some(parsed);
                    self.has_warned.store(false, Ordering::Relaxed);
                }
                Err(error) => self.report(&error),
            }
        }
        last.as_ref().map(|last| Arc::clone(&last.content))
    }

    fn read(&self) -> io::Result<ParsedFile<T>> {
        let file = File::open(&self.path)?;
        Ok(ParsedFile {
            inode: file.metadata()?.ino(),
            content: Arc::new(serde_json::from_reader(BufReader::new(&file))?),
            _file: file,
        })
    }

    fn report(&self, error: &io::Error) {
        if error.kind() != io::ErrorKind::NotFound && !self.has_warned.swap(true, Ordering::Relaxed) {
            let path = self.path.display();
            tracing::warn!(%path, %error, "could not read a stored record: check the file and the disk");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damage_is_reported_and_the_previous_content_stays_in_use() {
        let root = tempfile::tempdir().unwrap();
        let file = CachedFile::<u32>::new(root.path().join("number.json"));
        assert_eq!(file.get(), None);
        assert!(!file.has_warned.load(Ordering::Relaxed));

        for (text, number, has_warned) in [("1", 1, false), ("{", 1, true), ("2", 2, false)] {
            host::write_private(&file.path, text.as_bytes()).unwrap();

            assert_eq!(file.get(), Some(Arc::new(number)));
            assert_eq!(file.has_warned.load(Ordering::Relaxed), has_warned);
        }
    }
}
