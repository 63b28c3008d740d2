//! Streams logs to open pages. Each event carries the position that it reaches, so that a browser that reconnects,
//! perhaps to another pacemaker, misses no line and gets none twice.

pub(crate) mod output;

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::Duration;

use axum::response::Response;
use axum::response::sse::Event;
use common::api::applications::VIEW;
use common::api::{ApplicationView, NoQuery};
use common::id::{ApplicationId, InstanceId};
use host::Backoff;
use http::HeaderMap;
use maud::Html;
use serde::Deserialize;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use crate::api_calls::{LogPart, Visitor};
use crate::instance_lines::{self, InstanceLines, Source};
use crate::page::live;
use crate::tails::{Log, Reader};

/// How often to look for new instances, and check that the visitor may still see them.
const POLL_INTERVAL: Duration = Duration::from_secs(3);
/// The delays between two attempts to read a log that does not exist.
const READ_BACKOFF: Backoff = Backoff::new(POLL_INTERVAL, Duration::from_secs(60));
/// Events that wait for a slow reader, and pieces that wait to become events.
const QUEUE_SIZE: usize = 16;

/// Where an open page continues.
#[derive(Debug, Default, Deserialize)]
pub(crate) struct Resume {
    /// The position in the page's URL.
    #[serde(default)]
    from: String,
}

impl Resume {
    /// The position to continue from: the last event's position if the browser reconnects, otherwise the page's
    /// position.
    pub(crate) fn position<'a>(&'a self, headers: &'a HeaderMap) -> &'a str {
        headers.get("last-event-id").and_then(|id| id.to_str().ok()).unwrap_or(&self.from)
    }
}

/// Selects log lines of an application.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub(crate) struct Filter {
    /// An instance; empty for all.
    pub(crate) instance: String,
    /// An instance type; empty for all.
    #[serde(rename = "type")]
    pub(crate) instance_type: String,
    /// Text that lines must contain, ignoring case.
    pub(crate) q: String,
    /// `requests` for the routers' logs; empty for the output of instances.
    pub(crate) show: String,
    /// The time at which the lines end; empty to follow new lines.
    pub(crate) until: String,
    /// The number of lines at the end of the last millisecond before `until` that a later page has shown.
    pub(crate) shown: usize,
    /// The time of a linked line, to show the lines around it.
    pub(crate) at: String,
    /// The ID of a request, to show the lines around it.
    pub(crate) request: String,
}

/// A selection among the instances of an application.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SourceSelection {
    /// The instances that are [shown](ApplicationView::shows_log_of) by default, the last instances that ended without
    /// a successor, and the recent commands of crons.
    Recent,
    /// All instances whose logs are kept.
    All,
}

/// The instances whose logs to show.
pub(crate) fn sources(view: &ApplicationView, selection: SourceSelection) -> Vec<Source> {
    /// The number of failures of a type after which a deployment is given up.
    const FAILURES_SHOWN: usize = 3;

    let include_all = selection == SourceSelection::All;
    let gone = if include_all { view.gone.iter().collect() } else { view.last_gone(FAILURES_SHOWN) };
    let gone = gone.into_iter().map(|gone| Source { instance: gone.id, instance_type: gone.instance_type.clone() });
    let live = view
        .versions
        .iter()
        .flat_map(|version| version.instance_types.iter().map(move |instance_type| (version, instance_type)))
        .flat_map(|(version, instance_type)| {
            instance_type
                .instances
                .iter()
                .filter(move |instance| include_all || view.shows_log_of(version, instance))
                .map(|instance| Source { instance: instance.id, instance_type: instance_type.name.clone() })
        });
    let cron_commands = view
        .cron_commands
        .iter()
        .filter_map(|run| Some(Source { instance: run.instance?, instance_type: run.instance_type()? }));

    gone.chain(live).chain(cron_commands).collect()
}

impl Filter {
    /// The selected instances.
    pub(crate) fn sources(&self, view: &ApplicationView) -> Vec<Source> {
        let is_named = !self.instance.is_empty();
        let selection = if is_named { SourceSelection::All } else { SourceSelection::Recent };
        sources(view, selection)
            .into_iter()
            .filter(|source| !is_named || source.instance.to_string() == self.instance)
            .filter(|source| self.instance_type.is_empty() || source.instance_type.as_str() == self.instance_type)
            .collect()
    }
}

/// The offset up to which each log has been read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Positions(pub(crate) BTreeMap<InstanceId, u64>);

impl Positions {
    /// Formats the positions as `12.3456-13.99`.
    pub(crate) fn write(&self) -> String {
        let mut text = String::new();
        for (instance, offset) in &self.0 {
            let separator = if text.is_empty() { "" } else { "-" };
            // Writing to a string cannot fail.
            write!(text, "{separator}{instance}.{offset}").unwrap_or_default();
        }
        text
    }

    /// Skips invalid parts, whose logs are read from the beginning.
    pub(crate) fn read(text: &str) -> Self {
        let offsets = text
            .split('-')
            .filter_map(|part| part.split_once('.'))
            .filter_map(|(instance, offset)| Some((InstanceId(instance.parse().ok()?), offset.parse().ok()?)));
        Self(offsets.collect())
    }
}

/// Tells the browser why the stream is over.
async fn send_last_event(sender: &mpsc::Sender<Event>, name: &'static str) {
    // This fails only if the browser has already disconnected.
    sender.send(Event::default().event(name).data("now")).await.unwrap_or_default();
}

/// Streams the logs of an application from `positions`, including the logs of instances that start later.
pub(crate) fn application(visitor: Visitor, id: ApplicationId, filter: Filter, positions: Positions) -> Response {
    let (sender, receiver) = mpsc::channel(QUEUE_SIZE);
    let visitor = visitor.watching();
    host::spawn(async move {
        let shutdown = visitor.console.shutdown.clone();
        let follower = LogFollower { visitor, filter, positions, lines: BTreeMap::new() };
        tokio::select! {
            () = follower.run(id, &sender) => {}
            () = sender.closed() => {}
            () = shutdown.cancelled() => {}
        }
    });
    live::events(receiver)
}

struct LogFollower {
    visitor: Visitor,
    filter: Filter,
    positions: Positions,
    lines: BTreeMap<InstanceId, InstanceLines>,
}

impl LogFollower {
    async fn run(mut self, id: ApplicationId, sender: &mpsc::Sender<Event>) {
        let (chunk_sender, mut chunk_receiver) = mpsc::channel(QUEUE_SIZE);
        let mut readers = JoinSet::new();
        loop {
            match self.visitor.get(&VIEW, id, &NoQuery {}).await {
                Ok(view) => self.start_readers(&view, &chunk_sender, &mut readers),
                Err(refusal) if refusal.is_final() => {
                    send_last_event(sender, "reload").await;
                    return;
                }
                // Instances keep running without a leader, so keep streaming.
                Err(_) => {}
            }

            let next_poll = Instant::now() + POLL_INTERVAL;
            loop {
                tokio::select! {
                    Some((instance, chunk)) = chunk_receiver.recv() => {
                        if !self.show(instance, &chunk, sender).await {
                            return;
                        }
                    }
                    () = sleep_until(next_poll) => break,
                }
            }
            while readers.try_join_next().is_some() {}
        }
    }

    /// Starts reading the logs that are not being read yet.
    fn start_readers(
        &mut self,
        view: &ApplicationView,
        chunks: &mpsc::Sender<(InstanceId, LogPart)>,
        readers: &mut JoinSet<()>,
    ) {
        for source in self.filter.sources(view) {
            let instance = source.instance;
            if self.lines.contains_key(&instance) {
                continue;
            }

            let lines = InstanceLines::new(source, &self.filter.q);
            self.lines.insert(instance, lines);
            let offset = *self.positions.0.entry(instance).or_default();
            let reader = Reader::new(self.visitor.clone(), Log::Instance(instance), offset);
            readers.spawn(keep_reading(reader, instance, chunks.clone()));
        }
    }

    /// Sends the lines of a piece; false if the browser has disconnected.
    async fn show(&mut self, instance: InstanceId, chunk: &LogPart, sender: &mpsc::Sender<Event>) -> bool {
        let Some(lines) = self.lines.get_mut(&instance) else {
            return true;
        };
        let (lines, until) = lines.push(chunk);
        let rendered: Vec<_> = lines.iter().map(instance_lines::show).collect();
        self.positions.0.insert(instance, until);
        send(sender, &rendered, &self.positions.write()).await
    }
}

/// Reads one log until it ends or the browser disconnects.
async fn keep_reading(mut reader: Reader, instance: InstanceId, chunks: mpsc::Sender<(InstanceId, LogPart)>) {
    let mut backoff = READ_BACKOFF;
    while !chunks.is_closed() {
        match reader.next().await {
            Ok(chunk) => {
                backoff.reset();
                let is_end = chunk.is_end;
                if chunks.send((instance, chunk)).await.is_err() || is_end {
                    return;
                }
            }
            // The instance is not on its node yet, or the node is unreachable.
            Err(_) => {
                host::delay(backoff.next_wait()).await;
            }
        }
    }
}

/// Sends lines; false if the browser has disconnected.
async fn send(sender: &mpsc::Sender<Event>, lines: &[Html], until: &str) -> bool {
    if lines.is_empty() {
        return !sender.is_closed();
    }
    let text = maud::html! { @for line in lines { (line) } }.into_string();
    let event = Event::default().event("lines").id(until).data(text);
    sender.send(event).await.is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_resume_positions_round_trip() {
        let positions = Positions(BTreeMap::from([(InstanceId(12), 3456), (InstanceId(13), 0)]));

        assert_eq!(positions.write(), "12.3456-13.0");
        assert_eq!(Positions::read("12.3456-13.0"), positions);
        assert_eq!(Positions::read("what"), Positions::default());
    }
}
