//! Merges the answers of several nodes by time.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};
use std::time::Duration;

use common::api::logs::{LinePosition, LogEntry, LogLine};
use futures_util::StreamExt as _;
use futures_util::future::join_all;
use futures_util::stream::{self, BoxStream};
use host::error_chain;
use logs::LastLines;
use pacemaker_client::LogEntries;
use tokio::time::timeout;

/// The longest that a node may search without finding a line: enough for the largest logs on a slow disk.
const IDLE_TIMEOUT: Duration = Duration::from_secs(300);

/// The answer of one node.
pub(super) struct NodeAnswer {
    node: String,
    entries: LogEntries,
    next: Option<Box<LogLine>>,
}

impl NodeAnswer {
    pub(super) const fn new(node: String, entries: LogEntries) -> Self {
        Self { node, entries, next: None }
    }

    /// Reads the next line. Returns a warning if the answer ends early.
    async fn advance(&mut self) -> Option<String> {
        let reason = match timeout(IDLE_TIMEOUT, self.entries.next()).await {
            Ok(None) => return None,
            Ok(Some(Ok(LogEntry::Line(line)))) => {
                self.next = Some(line);
                return None;
            }
            Ok(Some(Ok(LogEntry::Warning { warning }))) => warning,
            Ok(Some(Err(error))) => error_chain(&error),
            Err(_) => "it stopped answering".to_owned(),
        };
        Some(format!("lines from {} are missing: {reason}", self.node))
    }
}

struct Merge {
    answers: Vec<NodeAnswer>,
    /// The position of each answer's next line.
    queue: BinaryHeap<Reverse<(LinePosition, usize)>>,
    warnings: VecDeque<String>,
    last_position: Option<LinePosition>,
}

impl Merge {
    fn enqueue(&mut self, index: usize) {
        if let Some(next) = &self.answers[index].next {
            self.queue.push(Reverse((next.position(), index)));
        }
    }

    async fn next(&mut self) -> Option<LogEntry> {
        loop {
            if let Some(warning) = self.warnings.pop_front() {
                return Some(LogEntry::Warning { warning });
            }

            let Reverse((position, index)) = self.queue.pop()?;
            let line = self.answers[index].next.take()?;
            self.warnings.extend(self.answers[index].advance().await);
            self.enqueue(index);

            // After a change of pacemakers, two of them may have copies of the same log.
            let is_duplicate = self.last_position.replace(position) == Some(position) && line.request.is_none();
            if !is_duplicate {
                return Some(LogEntry::Line(line));
            }
        }
    }
}

/// All entries, oldest first; with `tail`, only that many of the newest lines.
pub(super) async fn merge(
    mut answers: Vec<NodeAnswer>,
    mut warnings: Vec<String>,
    tail: Option<u32>,
) -> BoxStream<'static, LogEntry> {
    let first_warnings = join_all(answers.iter_mut().map(NodeAnswer::advance)).await;
    warnings.extend(first_warnings.into_iter().flatten());

    let mut merge = Merge { answers, queue: BinaryHeap::new(), warnings: warnings.into(), last_position: None };
    for index in 0..merge.answers.len() {
        merge.enqueue(index);
    }

    let Some(count) = tail else {
        let next = async |mut merge: Merge| Some((merge.next().await?, merge));
        return stream::unfold(merge, next).boxed();
    };

    let mut last_lines = LastLines::new(count);
    let mut entries = Vec::new();
    while let Some(entry) = merge.next().await {
        match entry {
            LogEntry::Line(line) => {
                last_lines.push(*line);
            }
            LogEntry::Warning { .. } => entries.push(entry),
        }
    }

    entries.extend(last_lines.into_lines().map(|line| LogEntry::Line(Box::new(line))));
    stream::iter(entries).boxed()
}
