//! Turns the lines that a search finds into the body of a response.

use std::io;
use std::time::{Duration, Instant};

use bytes::Bytes;
use common::api::logs::{LogEntry, LogLine};
use futures_util::{Stream, stream};
use tokio::sync::Semaphore;

/// The size of the pieces of a response.
const CHUNK_BYTES: usize = 64 << 10;

/// The time after which a search gives way to other searches, and notices whether its reader is gone.
const TIME_SLICE: Duration = Duration::from_millis(50);

/// The threads that search at the same time. The other cores belong to the applications.
static SEARCH_PERMITS: Semaphore = Semaphore::const_new(2);

/// The result of a search, oldest first. Each step blocks only briefly, so it may end without a line.
pub type FoundLines = Box<dyn Iterator<Item = io::Result<Option<LogLine>>> + Send>;

/// Runs a search, and returns one JSON object per line. The search advances only while the response is read, so a slow
/// reader holds neither a thread nor much memory. A failure ends the response with a warning.
pub fn json_lines(
    search: impl FnOnce() -> io::Result<FoundLines> + Send + 'static,
) -> impl Stream<Item = io::Result<Bytes>> + Send + 'static {
    let begin = |search: Box<dyn FnOnce() -> io::Result<FoundLines> + Send>| {
        search().unwrap_or_else(|error| Box::new(std::iter::once(Err(error))))
    };
    let search: Box<dyn FnOnce() -> io::Result<FoundLines> + Send> = Box::new(search);
    let lines: FoundLines = Box::new(std::iter::once(search).flat_map(begin).fuse());

    stream::try_unfold(lines, |lines| async move {
        let permit = SEARCH_PERMITS.acquire().await.map_err(io::Error::other)?;
        let chunk = host::spawn_blocking(move || {
            let _permit = permit;
            next_chunk(lines)
        });
        chunk.await.map_err(io::Error::other)?
    })
}

fn next_chunk(mut lines: FoundLines) -> io::Result<Option<(Bytes, FoundLines)>> {
    let mut chunk = Vec::new();
    let started = Instant::now();

    while chunk.len() < CHUNK_BYTES && started.elapsed() < TIME_SLICE {
        match lines.next() {
            Some(Ok(None)) => continue,
            Some(Ok(Some(line))) => serde_json::to_writer(&mut chunk, &line)?,
            Some(Err(error)) => {
                let warning = format!("could not read a log: {error}");
                serde_json::to_writer(&mut chunk, &LogEntry::Warning { warning })?;
                lines = Box::new(std::iter::empty());
            }
            None if chunk.is_empty() => return Ok(None),
            None => break,
        }
        chunk.push(b'\n');
    }

    Ok(Some((chunk.into(), lines)))
}
