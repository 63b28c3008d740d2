//! A JSON file that an agent replaces, and that processes which outlive the agent consult for each connection.

use std::fs::{self, File};
use std::io::BufReader;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::Mutex;
use serde::de::DeserializeOwned;

/// A file that is parsed again only after another file was renamed to its path.
#[derive(Debug)]
pub struct CachedFile<T> {
    path: PathBuf,
    last: Mutex<Option<ParsedFile<T>>>,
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
        Self { path, last: Mutex::default() }
    }

    /// The current content, or the previous content while the file is missing or unreadable.
    pub fn get(&self) -> Option<Arc<T>> {
        let inode = fs::metadata(&self.path).ok().map(|file| file.ino());
        let mut last = self.last.lock();
        if inode.is_some() && inode != last.as_ref().map(|last| last.inode) {
            *last = self.read().or_else(|| last.take());
        }
        last.as_ref().map(|last| Arc::clone(&last.content))
    }

    fn read(&self) -> Option<ParsedFile<T>> {
        let file = File::open(&self.path).ok()?;
        Some(ParsedFile {
            inode: file.metadata().ok()?.ino(),
            content: Arc::new(serde_json::from_reader(BufReader::new(&file)).ok()?),
            _file: file,
        })
    }
}
