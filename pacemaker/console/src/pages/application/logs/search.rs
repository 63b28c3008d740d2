//! The searches of the Logs page.

use std::collections::VecDeque;

use axum::body::Body;
use axum::extract::{Path, Query};
use axum::response::{IntoResponse as _, Response};
use common::api::logs::{LogEntry, LogLine, LogSearch};
use common::id::{ApplicationId, InstanceId};
use common::time::{Span, Timestamp};
use futures_util::{StreamExt as _, TryStreamExt as _};
use http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use pacemaker_client::LogEntries;

use crate::api_calls::{PageResult, Refusal, Visitor};
use crate::follow::Filter;
use crate::pages::application::ApplicationPage;

/// The most lines of one search on a page.
const RESULTS_MAX: u32 = 1000;
/// The lines that are shown before a linked one.
const LINES_BEFORE: u32 = 100;
/// The most lines in one piece of a download.
const CHUNK_LINES: usize = 256;

/// The lines for a page, oldest first.
#[derive(Debug, Default)]
pub(super) struct FoundLines {
    pub(super) lines: Vec<LogLine>,
    /// If only the last lines of each instance were read, the time from which none are left out.
    pub(super) complete_from: Option<Timestamp>,
    /// True if these are all of the newest lines up to the end of the page, in the order of a search.
    is_newest: bool,
    /// The logs that are missing, and why.
    pub(super) warnings: Vec<String>,
}

/// A time from the page's address. Without the script, the form sends it without a time zone, and it is taken as UTC.
pub(super) fn time(text: &str) -> Option<Timestamp> {
    Timestamp::parse(text).or_else(|| Timestamp::parse(&format!("{text}Z")))
}

/// The request that the page is about. The search field accepts the IDs that routers generate.
fn request_id(filter: &Filter) -> Option<&str> {
    if !filter.request.is_empty() {
        return Some(filter.request.as_str());
    }

    let search_text = filter.q.trim();
    let is_id = search_text.len() == 32 && search_text.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_id.then_some(search_text)
}

/// True if the page shows the newest output, and receives more.
pub(super) fn is_live(filter: &Filter) -> bool {
    let parameters = [&filter.show, &filter.until, &filter.at];
    parameters.iter().all(|text| text.is_empty()) && request_id(filter).is_none()
}

/// Parses a parameter of the page's address; none if it is empty.
fn parse_parameter<T>(name: &str, text: &str, parse: impl FnOnce(&str) -> Option<T>) -> PageResult<Option<T>> {
    if text.is_empty() {
        return Ok(None);
    }

    let Some(value) = parse(text) else {
        let detail = format!("The value of `{name}` in the address is not valid. Correct it or remove it.");
        return Err(Refusal::invalid("The logs could not be searched.", detail));
    };
    Ok(Some(value))
}

fn search_of(filter: &Filter) -> PageResult<LogSearch> {
    Ok(LogSearch {
        until: parse_parameter("until", &filter.until, time)?,
        grep: Some(filter.q.clone()).filter(|text| !text.is_empty()),
        instance_type: parse_parameter("type", &filter.instance_type, |text| text.parse().ok())?,
        instance: parse_parameter("instance", &filter.instance, |text| text.parse().ok().map(InstanceId))?,
        requests: filter.show == "requests",
        ..LogSearch::default()
    })
}

/// Finds the newest matching lines, or the lines around a linked line or a request.
pub(super) async fn find(visitor: &Visitor, id: ApplicationId, filter: &Filter) -> PageResult<FoundLines> {
    let mut found = FoundLines::default();
    let mut search = search_of(filter)?;

    if let Some(entries) = around_request(visitor, id, filter).await? {
        found.add(entries, RESULTS_MAX).await;
        return Ok(found);
    }

    if let Some(at) = time(&filter.at) {
        let before = LogSearch { until: Some(at), tail: Some(LINES_BEFORE), ..search.clone() };
        found.add(visitor.search_logs(id, &before).await?, LINES_BEFORE).await;
        found.warnings.clear();
        search.since = Some(at);
        found.add(visitor.search_logs(id, &search).await?, RESULTS_MAX).await;
        return Ok(found);
    }

    // A millisecond can have more lines than a page, so a time alone cannot say where the page ends.
    let mut last_lines = Vec::new();
    if let Some(until) = search.until
        && filter.shown > 0
    {
        let millisecond = Timestamp(until.0.saturating_sub(1));
        let entries = visitor.search_logs(id, &LogSearch { since: Some(millisecond), ..search.clone() }).await?;
        last_lines = lines_before_last(entries, filter.shown).await;
        search.until = Some(millisecond);
    }

    search.tail = Some(RESULTS_MAX);
    found.add(visitor.search_logs(id, &search).await?, RESULTS_MAX).await;
    found.lines.extend(last_lines);
    found.lines.drain(..found.lines.len().saturating_sub(RESULTS_MAX as usize));
    found.is_newest = true;
    Ok(found)
}

/// The lines around the request that a filter names. None if it names none.
async fn around_request(visitor: &Visitor, id: ApplicationId, filter: &Filter) -> PageResult<Option<LogEntries>> {
    let Some(request) = request_id(filter) else {
        return Ok(None);
    };

    match visitor.search_logs(id, &LogSearch { request: Some(request.to_owned()), ..LogSearch::default() }).await {
        // The typed text only looked like the ID of a request.
        Err(refusal) if refusal.is_missing() && filter.request.is_empty() => Ok(None),
        entries => entries.map(Some),
    }
}

/// A page of the lines that come before the last `skipped` ones. Warnings come again with the search that follows.
async fn lines_before_last(mut entries: LogEntries, skipped: usize) -> Vec<LogLine> {
    let mut lines = VecDeque::new();
    while let Some(entry) = entries.next().await {
        if let Ok(LogEntry::Line(line)) = entry {
            lines.push_back(*line);
        }
        if lines.len() > skipped.saturating_add(RESULTS_MAX as usize) {
            lines.pop_front();
        }
    }

    lines.truncate(lines.len().saturating_sub(skipped));
    lines.into()
}

impl FoundLines {
    /// Adds the first lines of a search.
    async fn add(&mut self, mut entries: LogEntries, count: u32) {
        let max = self.lines.len() + count as usize;
        while self.lines.len() < max {
            match entries.next().await {
                Some(Ok(LogEntry::Line(line))) => self.lines.push(*line),
                Some(Ok(LogEntry::Warning { warning })) => self.warnings.push(warning),
                Some(Err(error)) => self.warnings.push(format!("the search broke off: {error}")),
                None => break,
            }
        }
    }

    /// The values of `until` and `shown` for the page before these lines. It may repeat lines, but never skips one.
    pub(super) fn earlier_page(&self, filter: &Filter) -> Option<(Timestamp, usize)> {
        let first = self.lines.first()?.time;
        let until = self.complete_from.unwrap_or(first).after(Span(1));
        if !self.is_newest {
            return Some((until, 0));
        }

        let shown_before = if time(&filter.until) == Some(until) { filter.shown } else { 0 };
        Some((until, shown_before.saturating_add(self.lines.iter().take_while(|line| line.time == first).count())))
    }
}

/// Sends all lines that match as a text file.
pub(super) async fn download(
    visitor: Visitor,
    Path(id): Path<ApplicationId>,
    Query(filter): Query<Filter>,
) -> PageResult<Response> {
    let name = ApplicationPage::of(&visitor, id).await?.view.name;
    let search = search_of(&filter)?;
    let entries = match around_request(&visitor, id, &filter).await? {
        Some(entries) => entries,
        None => visitor.search_logs(id, &search).await?,
    };

    let lines = entries.map_ok(|entry| match entry {
        LogEntry::Line(line) => format!("{} {} | {}\n", line.time, line.source(), line.line),
        LogEntry::Warning { warning } => format!("warning: {warning}\n"),
    });
    let chunks = lines.ready_chunks(CHUNK_LINES).map(|lines| lines.into_iter().collect::<std::io::Result<String>>());

    let headers = [
        (CONTENT_TYPE, "text/plain; charset=utf-8".to_owned()),
        (CONTENT_DISPOSITION, format!("attachment; filename=\"{name}.log\"")),
    ];
    Ok((headers, Body::from_stream(chunks)).into_response())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn empty_parameters_do_not_filter() {
        assert_eq!(search_of(&Filter::default()).unwrap(), LogSearch::default());
    }

    #[test]
    fn invalid_parameters_are_refused() {
        let filters = [
            Filter { instance: "first".to_owned(), ..Filter::default() },
            Filter { until: "yesterday".to_owned(), ..Filter::default() },
        ];

        for filter in filters {
            assert!(search_of(&filter).is_err(), "{filter:?}");
        }
    }
}
