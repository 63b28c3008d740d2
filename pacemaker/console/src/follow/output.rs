//! The output of a job or of a cron's run: the lines that a page starts with, and the stream of the rest.

use axum::response::Response;
use axum::response::sse::Event;
use common::api::{CronRunView, NoQuery, WatchQuery, crons, jobs};
use maud::Html;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use super::{POLL_INTERVAL, QUEUE_SIZE, send, send_last_event};
use crate::api_calls::{Refusal, Visitor};
use crate::output::Lines;
use crate::page::live;
use crate::tails::{AtEnd, Log, Reader, TAIL};

/// The output that a page starts with, in bytes; the rest follows as events.
const OUTPUT_SHOWN: usize = 1024 * 1024;

/// The output that a page starts with.
#[derive(Debug)]
pub(crate) struct FirstOutput {
    pub(crate) lines: Vec<Html>,
    /// The offset at which the stream continues.
    pub(crate) offset: u64,
    /// Why the reading ended early.
    pub(crate) error: Option<Refusal>,
}

/// Reads the output so far. Updates of an open page leave it out, because the stream has it.
pub(crate) async fn first(visitor: &Visitor, log: Log) -> FirstOutput {
    let mut lines = Lines::default();
    let mut rendered = Vec::new();
    let mut offset = 0;
    let mut size = 0;
    let mut error = None;

    while !visitor.is_watching() && size < OUTPUT_SHOWN {
        let piece = match log.read(visitor, offset, AtEnd::Return).await {
            Ok(piece) => piece,
            Err(refusal) => {
                error = Some(refusal);
                break;
            }
        };

        rendered.extend(lines.push(&piece.bytes));
        size += piece.bytes.len();
        offset = piece.next;
        if piece.is_end || piece.bytes.is_empty() {
            break;
        }
    }

    // An incomplete line is sent again once it is complete.
    FirstOutput { lines: rendered, offset: offset.saturating_sub(lines.partial_line_bytes()), error }
}

/// The attempt whose output the API returns for a run. A run that is waiting will return that of its first attempt.
pub(crate) fn shown_attempt(run: &CronRunView) -> u32 {
    run.attempts.max(1)
}

/// Streams the output from an offset.
pub(crate) fn stream(visitor: Visitor, log: Log, offset: u64) -> Response {
    let (sender, receiver) = mpsc::channel(QUEUE_SIZE);
    let visitor = visitor.watching();
    host::spawn(async move {
        let shutdown = visitor.console.shutdown.clone();
        tokio::select! {
            () = follow(visitor, log, offset, &sender) => {}
            () = sender.closed() => {}
            () = shutdown.cancelled() => {}
        }
    });
    live::events(receiver)
}

async fn follow(visitor: Visitor, log: Log, offset: u64, sender: &mpsc::Sender<Event>) {
    let mut reader = Reader::new(visitor.clone(), log, offset);
    let mut lines = Lines::default();
    let mut next_check = Instant::now() + POLL_INTERVAL;

    loop {
        let result = tokio::select! {
            result = reader.next() => result,
            () = sleep_until(next_check) => {
                next_check = Instant::now() + POLL_INTERVAL;
                if is_outdated(&visitor, log).await {
                    send_last_event(sender, "reload").await;
                    return;
                }
                continue;
            }
        };
        let chunk = match result {
            Ok(chunk) => chunk,
            // A request that got no response leaves no log.
            Err(refusal) if refusal.is_missing() && matches!(log, Log::CronRun { .. }) => break,
            Err(_) => {
                host::delay(POLL_INTERVAL).await;
                continue;
            }
        };

        let mut rendered = lines.push(&chunk.bytes);
        if chunk.is_end {
            rendered.extend(lines.finish());
        }
        let until = chunk.next.saturating_sub(lines.partial_line_bytes());
        if !send(sender, &rendered, &until.to_string()).await {
            return;
        }
        if chunk.is_end {
            break;
        }
    }

    // Without a last event, the browser would reconnect.
    let last_event = if is_outdated(&visitor, log).await { "reload" } else { "end" };
    send_last_event(sender, last_event).await;
    sender.closed().await;
}

/// True if the page must be loaded again: the visitor has lost access, or a cron has begun another attempt. The log may
/// be read with the rights of another visitor, so this checks this visitor's own rights.
async fn is_outdated(visitor: &Visitor, log: Log) -> bool {
    let has_changed = match log {
        Log::Instance(_) => log.read(visitor, TAIL, AtEnd::Return).await.map(|_| false),
        Log::Job(id) => visitor.watch(&jobs::VIEW, id, WatchQuery::at_once()).await.map(|_| false),
        Log::CronRun { run, attempt } => {
            visitor.get(&crons::RUN, run, &NoQuery {}).await.map(|view| shown_attempt(&view) > attempt)
        }
    };
    has_changed.unwrap_or_else(|refusal| refusal.is_final())
}
