//! The access log: one JSON object per request, written by its own thread.
//!
//! Each worker buffers the lines of its requests and sends them in batches, at the latest after a second: waking a
//! thread for each line would cost as much as the request. When the queue is full, lines are dropped and counted, so
//! that a slow disk never slows down a request.

mod file;
mod line;
mod search;

use std::cell::RefCell;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::{Duration, Instant};

use self::file::LogFile;
pub(crate) use self::line::{Line, RouteFields};
pub(crate) use self::search::search;

const FILE_NAME: &str = "access.log";
/// Batches that wait for the writer: a second at full speed, about 16 MB.
const QUEUE_CHUNKS: usize = 256;
/// A batch is sent when it reaches this size.
const CHUNK_BYTES: usize = 64 * 1024;
/// A line is sent immediately if the previous batch is older than this.
const FLUSH_INTERVAL: Duration = Duration::from_millis(100);

/// The handle that workers log through.
#[derive(Clone, Debug)]
pub(crate) struct AccessLog {
    entries: SyncSender<Entry>,
    dropped: Arc<AtomicU64>,
}

/// A message to the writer.
#[derive(Debug)]
enum Entry {
    /// The lines of requests that have ended.
    Lines(Vec<u8>),
    /// The last message.
    End,
}

/// The access log could not be opened.
#[derive(Debug, thiserror::Error)]
#[error("could not open the access log {path}")]
pub struct OpenError {
    path: PathBuf,
    #[source]
    source: std::io::Error,
}

impl AccessLog {
    /// Opens the log in `directory` and starts its writer, which runs until [`end`](Self::end).
    pub(crate) fn open(directory: &Path) -> Result<(Self, std::thread::JoinHandle<()>), OpenError> {
        let path = directory.join(FILE_NAME);
        let open_error = |source| OpenError { path: path.clone(), source };
        let file = LogFile::open(path.clone()).map_err(open_error)?;

        let (entries, queue) = sync_channel(QUEUE_CHUNKS);
        let writer = std::thread::Builder::new()
            .name("access-log".to_owned())
            .spawn(move || write_all(file, &queue))
            .map_err(open_error)?;
        let dropped = Arc::new(AtomicU64::new(0));
        Ok((Self { entries, dropped }, writer))
    }

    /// Tells the writer to finish what is queued and stop; blocks while the queue is full.
    pub(crate) fn end(&self) {
        if self.entries.send(Entry::End).is_err() {
            tracing::debug!("the access log's writer had already stopped");
        }
    }

    /// The number of dropped lines.
    pub(crate) fn dropped(&self) -> u64 {
        self.dropped.load(Ordering::Relaxed)
    }
}

fn write_all(mut file: LogFile, queue: &Receiver<Entry>) {
    while let Ok(Entry::Lines(lines)) = queue.recv() {
        file.append(&lines);
    }
}

/// The buffered lines of one worker.
#[derive(Debug)]
pub(crate) struct Lines {
    log: AccessLog,
    buffer: RefCell<LineBuffer>,
}

#[derive(Debug)]
struct LineBuffer {
    bytes: Vec<u8>,
    count: u64,
    clock: line::Clock,
    /// When the last batch was sent.
    flushed_at: Option<Instant>,
}

impl Lines {
    pub(crate) fn new(log: AccessLog) -> Self {
        let buffer = LineBuffer { bytes: Vec::new(), count: 0, clock: line::Clock::default(), flushed_at: None };
        Self { log, buffer: RefCell::new(buffer) }
    }

    /// Adds a line; `now` decides whether the batch is due.
    pub(crate) fn add(&self, line: &Line<'_>, now: Instant) {
        let mut buffer = self.buffer.borrow_mut();
        let LineBuffer { bytes, clock, .. } = &mut *buffer;
        line.write(clock, bytes);
        buffer.count += 1;

        let is_due = buffer.flushed_at.is_none_or(|last| now.saturating_duration_since(last) >= FLUSH_INTERVAL);
        if is_due || buffer.bytes.len() >= CHUNK_BYTES {
            self.send_chunk(&mut buffer, now);
        }
    }

    /// Sends the buffered lines.
    pub(crate) fn flush(&self, now: Instant) {
        let mut buffer = self.buffer.borrow_mut();
        if !buffer.bytes.is_empty() {
            self.send_chunk(&mut buffer, now);
        }
    }

    fn send_chunk(&self, buffer: &mut LineBuffer, now: Instant) {
        buffer.flushed_at = Some(now);
        // The next batch may be a little longer, and growing would copy it.
        let empty = Vec::with_capacity(buffer.bytes.len() * 9 / 8);
        let lines = std::mem::replace(&mut buffer.bytes, empty);
        let count = std::mem::take(&mut buffer.count);
        if self.log.entries.try_send(Entry::Lines(lines)).is_err() {
            self.log.dropped.fetch_add(count, Ordering::Relaxed);
        }
    }
}

impl Drop for Lines {
    fn drop(&mut self) {
        self.flush(Instant::now());
    }
}
