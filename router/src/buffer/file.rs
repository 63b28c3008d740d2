//! The file of one buffer: a queue of blocks. Everything here blocks.
//!
//! The file has no name, so nothing is left of it after a crash. The place of a block that was read is used again, so a
//! body of any size can pass through a file that has reached its limit.
//!
//! A node whose disk is nearly full deletes old releases and caches, and finally restarts an instance. So files use
//! only the space below that level. If others fill the disk, no file takes another block, and each is closed once it is
//! read.

use std::collections::VecDeque;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::Arc;

use common::api::disks::{DiskFill, NEARLY_FULL_PERCENT};
use common::id::ApplicationId;
use rustix::fs::{Mode, OFlags};

use super::BLOCK_BYTES;
use super::budget::{Budget, Claim};

/// A queue of blocks of [`BLOCK_BYTES`] each.
#[derive(Debug)]
pub(super) struct BlockFile {
    file: File,
    budget: Arc<Budget>,
    /// The offsets of the unread blocks, oldest first.
    unread: VecDeque<u64>,
    /// The offsets that can be written again.
    free: Vec<u64>,
    length: u64,
    space: Claim,
    _descriptor: Claim,
}

impl BlockFile {
    /// Creates an empty file; `None` if a limit or the system does not allow it.
    pub(super) fn create(budget: Arc<Budget>, application: ApplicationId) -> Option<Self> {
        let descriptor = budget.files.claim(application, 1)?;
        let flags = OFlags::TMPFILE | OFlags::RDWR | OFlags::CLOEXEC;
        let file = rustix::fs::open(&budget.directory, flags, Mode::RUSR | Mode::WUSR)
            .inspect_err(|error| tracing::debug!(%error, "could not create a file for a buffer: streaming instead"))
            .ok()?;

        Some(Self {
            file: file.into(),
            unread: VecDeque::new(),
            free: Vec::new(),
            length: 0,
            space: budget.disk.empty_claim(application),
            _descriptor: descriptor,
            budget,
        })
    }

    pub(super) fn has_blocks(&self) -> bool {
        !self.unread.is_empty()
    }

    /// Adds a block. Returns false if a limit or the disk does not allow it.
    pub(super) fn write(&mut self, block: &[u8]) -> bool {
        let available = available_bytes(&self.budget.directory).unwrap_or(0);
        if available == 0 {
            return false;
        }
        let Some(offset) = self.free.pop().or_else(|| self.grow(available)) else {
            return false;
        };

        if let Err(error) = self.file.write_all_at(block, offset) {
            tracing::debug!(%error, "could not write to the file of a buffer: streaming instead");
            self.free.push(offset);
            return false;
        }
        self.unread.push_back(offset);
        true
    }

    /// Takes the oldest block.
    pub(super) fn read(&mut self) -> io::Result<Vec<u8>> {
        let offset = self.unread.pop_front().ok_or(io::ErrorKind::UnexpectedEof)?;
        let mut block = vec![0; BLOCK_BYTES];
        self.file.read_exact_at(&mut block, offset)?;
        self.free.push(offset);
        Ok(block)
    }

    /// Claims the space for one more block, and returns its offset.
    fn grow(&mut self, available: u64) -> Option<u64> {
        let offset = self.length;
        let new_length = offset + BLOCK_BYTES as u64;
        if new_length > self.budget.request_bytes || !self.space.grow(BLOCK_BYTES as u64, available) {
            return None;
        }

        self.length = new_length;
        Some(offset)
    }
}

/// The bytes that can be written to the disk of a directory before the node starts to delete anything.
fn available_bytes(directory: &Path) -> Option<u64> {
    let disk = host::disk_space(directory)?;
    let fill = DiskFill { used: disk.used, free: disk.free };
    let nearly_full = fill.used.saturating_add(fill.free) / 100 * NEARLY_FULL_PERCENT;
    Some(nearly_full.saturating_sub(fill.used).min(fill.spare()))
}
