//! A queue for the bytes of one body, which keeps a slow visitor from occupying a worker of the application.
//!
//! ```text
//!  append ──> newest part ──> one block in memory ──> blocks in an unnamed file ──> pop
//! ```
//! A buffer takes what its [`Budget`] allows. If that is nothing, it still holds the newest part, and is
//! [full](Buffer::is_full) until the part is popped, which is the same as streaming. Only other threads touch the disk,
//! so a slow disk delays no request without a file.
//!
//! To read how buffers are used, read `http::read_ahead` for responses, and `http::proxy::collection` for uploads.

pub(crate) mod budget;
mod file;

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use common::id::ApplicationId;

use self::budget::{Budget, Claim};
use self::file::BlockFile;

/// The memory of one buffer, and the unit in which its file is written. Most pages and forms fit into it.
pub(crate) const BLOCK_BYTES: usize = 64 * 1024;

/// The bytes of one body that its receiver has not taken yet.
#[derive(Debug)]
pub(crate) struct Buffer {
    budget: Arc<Budget>,
    application: ApplicationId,
    /// The oldest bytes. The file is closed when its last block is read.
    file: Option<BlockFile>,
    block: Vec<u8>,
    /// The claim to the memory of `block`.
    memory: Option<Claim>,
    /// The bytes for which no room has been made yet.
    newest: Bytes,
    has_reached_limit: bool,
}

impl Buffer {
    /// An empty buffer, which takes nothing from the budget.
    pub(crate) fn new(budget: Arc<Budget>, application: ApplicationId) -> Self {
        Self {
            budget,
            application,
            file: None,
            block: Vec::new(),
            memory: None,
            newest: Bytes::new(),
            has_reached_limit: false,
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.file.is_none() && self.block.is_empty() && self.newest.is_empty()
    }

    /// True from [`append`](Self::append) until there is room for another part.
    pub(crate) fn is_full(&self) -> bool {
        !self.newest.is_empty()
    }

    /// Adds a part without copying it. The buffer must not be full.
    pub(crate) fn append(&mut self, part: Bytes) {
        assert!(!self.is_full(), "a part was appended to a full buffer");
        self.newest = part;
    }

    /// Stores the newest part, as far as the limits and the disk allow.
    ///
    /// # Errors
    /// If the worker is ending. The buffer is then unusable, as it is if this future is dropped early.
    pub(crate) async fn make_room(&mut self) -> io::Result<()> {
        while self.is_full() {
            let has_room =
                if self.block.len() < BLOCK_BYTES { self.claim_memory() } else { self.write_block().await? };
            if !has_room {
                self.count_limit();
                break;
            }

            let room = BLOCK_BYTES - self.block.len();
            self.block.reserve_exact(room);
            self.block.extend_from_slice(&self.newest.split_to(room.min(self.newest.len())));
        }
        Ok(())
    }

    /// Takes the oldest bytes.
    ///
    /// # Errors
    /// If the file cannot be read. The buffer is then unusable, as it is if this future is dropped early.
    pub(crate) async fn pop(&mut self) -> io::Result<Bytes> {
        if let Some(mut file) = self.file.take() {
            let read = move || {
                let block = file.read()?;
                Ok((block, file.has_blocks().then_some(file)))
            };
            let (block, file) = host::blocking(read).await?;
            self.file = file;
            return Ok(block.into());
        }

        self.memory = None;
        if self.block.is_empty() {
            return Ok(std::mem::take(&mut self.newest));
        }
        Ok(std::mem::take(&mut self.block).into())
    }

    fn claim_memory(&mut self) -> bool {
        if self.memory.is_none() {
            self.memory = self.budget.memory.claim(self.application, BLOCK_BYTES as u64);
        }
        self.memory.is_some()
    }

    /// Moves the full block from memory to the file. Returns false if there is no room for it.
    async fn write_block(&mut self) -> io::Result<bool> {
        let budget = Arc::clone(&self.budget);
        let application = self.application;
        let file = self.file.take();
        let mut block = std::mem::take(&mut self.block);

        let write = move || {
            let mut file = file.or_else(|| BlockFile::create(budget, application));
            if file.as_mut().is_some_and(|file| file.write(&block)) {
                block.clear();
            }
            Ok((block, file.filter(BlockFile::has_blocks)))
        };
        (self.block, self.file) = host::blocking(write).await?;
        Ok(self.block.is_empty())
    }

    fn count_limit(&mut self) {
        if !self.has_reached_limit {
            self.has_reached_limit = true;
            self.budget.count_limit_reached();
        }
    }
}

impl Drop for Buffer {
    fn drop(&mut self) {
        // Closing a large file takes long, because the kernel then frees its blocks.
        if let Some(file) = self.file.take()
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            runtime.spawn_blocking(move || drop(file));
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::config::BufferLimits;

    const BLOCK: u64 = BLOCK_BYTES as u64;

    /// Appends a part for each length if there is room, and pops for each `None`. Returns what went in and came out.
    async fn exercise(buffer: &mut Buffer, steps: Vec<Option<usize>>) -> (Vec<u8>, Vec<u8>) {
        let mut appended = Vec::new();
        let mut popped = Vec::new();
        for (number, step) in (0_u8..).zip(steps) {
            match step {
                Some(length) if !buffer.is_full() => {
                    let part = vec![number; length];
                    appended.extend_from_slice(&part);
                    buffer.append(part.into());
                }
                _ => popped.extend_from_slice(&buffer.pop().await.unwrap()),
            }
            buffer.make_room().await.unwrap();
            assert!(buffer.budget.disk.used() <= buffer.budget.request_bytes);
        }

        while !buffer.is_empty() {
            popped.extend_from_slice(&buffer.pop().await.unwrap());
        }
        (appended, popped)
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(48))]

        #[test]
        fn bytes_come_out_in_order_whatever_the_limits_are(
            steps in proptest::collection::vec(proptest::option::weighted(0.6, 0..2 * BLOCK_BYTES), 0..40),
            memory_bytes in prop_oneof![1 => Just(0), 5 => Just(4 * BLOCK)],
            files in prop_oneof![1 => Just(0_u64), 5 => Just(4_u64)],
            request_blocks in 0..6_u64,
        ) {
            let directory = tempfile::tempdir().unwrap();
            let limits =
                BufferLimits { memory_bytes, files, request_bytes: request_blocks * BLOCK, ..BufferLimits::default() };
            let budget = Arc::new(Budget::new(directory.path().to_owned(), limits));
            let mut buffer = Buffer::new(Arc::clone(&budget), ApplicationId(1));

            let (appended, popped) = host::single_threaded_runtime().unwrap().block_on(exercise(&mut buffer, steps));

            prop_assert!(appended == popped);
            prop_assert_eq!([budget.memory.used(), budget.disk.used(), budget.files.used()], [0, 0, 0]);
        }
    }
}
