//! Prints the output of instances as they write it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use common::api::ApplicationView;
use common::api::logs::LogLine;
use common::id::InstanceId;
use futures_util::{StreamExt as _, stream};
use pacemaker_client::{Client, LogChunk, LogPosition};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::recent::{CONCURRENT_READS, LogReader, take_oldest};
use super::screen::Screen;
use super::{LINES_SHOWN, LogsArguments, search, sources};
use crate::error::CommandResult;

/// Chunks that wait to be printed. If the terminal is slow, the readers slow down too.
const QUEUED_CHUNKS: usize = 16;
/// The time between two searches for new instances.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The longest wait for a slow node before the past lines of the other nodes are shown. Its lines follow later.
const FIRST_READ_TIMEOUT: Duration = Duration::from_secs(2);

/// The logs that are followed.
struct LogFollower<'screen, 'connection> {
    screen: &'screen mut Screen<'connection>,
    readers: BTreeMap<InstanceId, LogReader>,
    /// The instances that wrote something since the last check for stalled lines.
    active: BTreeSet<InstanceId>,
    /// Text that lines must contain, in lower case.
    required_text: Option<String>,
}

pub(super) async fn run(
    screen: &mut Screen<'_>,
    arguments: &LogsArguments,
    mut view: ApplicationView,
) -> CommandResult {
    if arguments.requests {
        return search::follow_requests(screen, arguments, &view).await;
    }

    let connection = screen.connection;
    let readers = print_history(screen, arguments, &view).await?;
    let mut follower = LogFollower {
        screen,
        readers: readers.into_iter().map(|reader| (reader.source.instance, reader)).collect(),
        active: BTreeSet::new(),
        required_text: arguments.grep.as_deref().map(str::to_lowercase),
    };

    let (sender, mut chunks) = mpsc::channel(QUEUED_CHUNKS);
    let mut tasks = JoinSet::new();
    let mut started = BTreeSet::new();
    let live_instances = watch::Sender::new(BTreeSet::new());
    let mut interval = tokio::time::interval(POLL_INTERVAL);

    // This ends when stdout is closed, as by `pm logs APP --follow | head -1`.
    while !connection.output.is_closed() {
        let sources = sources(&view, arguments);
        let live = sources.iter().filter(|source| !source.is_gone);
        live_instances.send_replace(live.map(|source| source.instance).collect());
        for source in sources.into_iter().filter(|source| started.insert(source.instance)) {
            let instance = source.instance;
            // Logs of instances that start later are read from the beginning.
            let new_reader = || LogReader::new(source, LogPosition::After(0));
            let position = follower.readers.entry(instance).or_insert_with(new_reader).position;
            let client = connection.client.clone();
            let chunks = sender.clone();
            let live_instances = live_instances.subscribe();
            tasks.spawn(async move {
                read(client, instance, position, &chunks, &live_instances).await;
                // The receiver is only dropped when the whole command ends.
                chunks.send((instance, None)).await.unwrap_or_default();
            });
        }
        follower.screen.prefixed |= follower.readers.len() > 1;

        while !connection.output.is_closed() {
            tokio::select! {
                Some((instance, chunk)) = chunks.recv() => follower.print(instance, chunk.as_ref())?,
                _ = interval.tick() => break,
            }
        }

        follower.print_stalled()?;
        while tasks.try_join_next().is_some() {}
        match connection.client.application(view.id).await {
            Ok(newer) => view = newer,
            // Instances keep running without the pacemaker, so their logs are still followed.
            Err(error) if error.is_unreachable() => {}
            Err(error) => return Err(connection.failed("follow the logs")(error)),
        }
    }
    Ok(())
}

/// Prints the past lines, merged by time, and returns the readers that continue after them.
async fn print_history(
    screen: &mut Screen<'_>,
    arguments: &LogsArguments,
    view: &ApplicationView,
) -> CommandResult<Vec<LogReader>> {
    let client = &screen.connection.client;
    // A search prints the past itself, up to where each log ends now.
    let lines = arguments.lines.unwrap_or(LINES_SHOWN);
    let position = LogPosition::LastLines(if arguments.is_search() { 0 } else { lines });
    let begin = async |source| {
        let mut reader = LogReader::new(source, position);
        let first_chunk = client.instance_log(reader.source.instance, position, false);
        // If this fails, following the log tries again.
        if let Ok(Ok(chunk)) = timeout(FIRST_READ_TIMEOUT, first_chunk).await {
            reader.push(&chunk);
        }
        reader
    };
    let mut readers: Vec<_> =
        stream::iter(sources(view, arguments)).map(begin).buffered(CONCURRENT_READS).collect().await;
    screen.prefixed = readers.len() > 1;

    if arguments.is_search() {
        let ends: BTreeMap<_, _> =
            readers.iter().map(|reader| (Some(reader.source.instance), reader.position)).collect();
        let is_past = |line: &LogLine| match ends.get(&line.instance) {
            Some(LogPosition::After(end)) => line.offset < Some(*end),
            Some(LogPosition::LastLines(_)) | None => true,
        };
        search::print(screen, view, &search::build_search(arguments)?, is_past).await?;
        for reader in &mut readers {
            reader.ready.clear();
        }
    }

    while let Some((reader, line)) = take_oldest(&mut readers) {
        screen.print(&reader.source, &line)?;
    }
    screen.flush()?;
    Ok(readers)
}

impl LogFollower<'_, '_> {
    /// Prints the complete lines of a chunk; without a chunk, the log has ended, and the rest is printed.
    fn print(&mut self, instance: InstanceId, chunk: Option<&LogChunk>) -> CommandResult {
        let Some(reader) = self.readers.get_mut(&instance) else {
            return Ok(());
        };
        self.active.insert(instance);
        match chunk {
            Some(chunk) => reader.push(chunk),
            None => reader.ready.extend(reader.splitter.take_partial()),
        }

        for line in reader.ready.drain(..) {
            let text = || String::from_utf8_lossy(&line.bytes).to_lowercase();
            if self.required_text.as_ref().is_none_or(|required| text().contains(required)) {
                self.screen.print(&reader.source, &line)?;
            }
        }

        if chunk.is_none() {
            self.screen.close(instance);
        }
        self.screen.flush()
    }

    /// Shows a person the incomplete lines that do not continue, such as a question or a row of dots. Programs and
    /// filters only get complete lines.
    fn print_stalled(&mut self) -> CommandResult {
        let active = std::mem::take(&mut self.active);
        if self.required_text.is_some() || self.screen.connection.output.is_json() {
            return Ok(());
        }

        for (instance, reader) in &mut self.readers {
            if !active.contains(instance)
                && let Some(line) = reader.splitter.take_partial()
            {
                self.screen.print(&reader.source, &line)?;
            }
        }
        self.screen.flush()
    }
}

/// Reads the log of one instance until the instance is gone.
async fn read(
    client: Client,
    instance: InstanceId,
    mut position: LogPosition,
    chunks: &mpsc::Sender<(InstanceId, Option<LogChunk>)>,
    live_instances: &watch::Receiver<BTreeSet<InstanceId>>,
) {
    loop {
        match client.instance_log(instance, position, true).await {
            Ok(chunk) => {
                position = LogPosition::After(chunk.next_offset);
                let is_end = chunk.is_end;
                if !chunk.bytes.is_empty() && chunks.send((instance, Some(chunk))).await.is_err() {
                    return;
                }
                if is_end {
                    return;
                }
            }
            Err(error) if error.is_unreachable() => host::delay(POLL_INTERVAL).await,
            // The instance is still being prepared, or its node is unreachable. The log will follow.
            Err(_) if live_instances.borrow().contains(&instance) => host::delay(POLL_INTERVAL).await,
            Err(_) => return,
        }
    }
}
