//! The logs of an application, live and with a search.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{Path, Query};
use axum::response::Response;
use axum::routing::get;
use common::api::{InstanceLogQuery, instances};
use common::id::ApplicationId;
use futures_util::future::join_all;
use http::HeaderMap;
use maud::{Markup, html};
use tokio::time::timeout;

use super::ApplicationPage;
use crate::Console;
use crate::api_calls::{PageResult, SOON, Visitor};
use crate::follow::{self, Filter, Positions, Resume, Source};
use crate::output::{Lines, viewer};
use crate::page::{Page, page, sentence};
use crate::tails::TAIL;

/// The maximum number of lines per instance that the page starts with …
const LINES_SHOWN: u32 = 200;
/// … and of all instances together, unless that leaves too few for each.
const LINES_OF_ALL: u32 = 2000;
const LINES_MIN: u32 = 10;
/// The maximum number of lines that a search returns.
const FOUND_MAX: usize = 1000;
/// How long a search waits for each piece of a log.
const SEARCH_PATIENCE: Duration = Duration::from_secs(5);
/// How much of each instance's log a search reads, in bytes.
const SEARCH_MAX_BYTES: u64 = 64 * 1024 * 1024;

pub(super) fn routes() -> Router<Arc<Console>> {
    Router::new()
        .route("/apps/{application}/logs", page(show))
        .route("/apps/{application}/output", get(output))
}

async fn show(visitor: Visitor, id: ApplicationId, filter: Filter) -> PageResult<Page> {
    let shown = ApplicationPage::of(&visitor, id).await?;
    let page = shown.page("/logs");
    if visitor.is_watching() {
        // New lines come through another stream.
        return Ok(page);
    }
    let sources = filter.sources(&shown.view);
    let count = u32::try_from(sources.len().max(1)).unwrap_or(u32::MAX);
    let tail = (LINES_OF_ALL / count).clamp(LINES_MIN, LINES_SHOWN);
    let read = sources
        .iter()
        .map(|source| first_lines(&visitor, source, &filter, tail));
    let mut positions = Positions::default();
    let mut lines = Vec::new();
    let mut unread = Vec::new();
    for (source, first) in sources.iter().zip(join_all(read).await) {
        lines.extend(first.lines);
        positions.0.insert(source.instance, first.offset);
        if let Some(why) = first.unread {
            unread.push(html! { (source.label()) ": " (why) });
        }
    }
    let query = [
        ("instance", filter.instance.as_str()),
        ("type", filter.instance_type.as_str()),
        ("q", filter.q.as_str()),
        ("from", &positions.write()),
    ];
    let query = serde_urlencoded::to_string(query).unwrap_or_default();
    let url = format!("{}?{query}", shown.path("/output"));
    let empty = match (sources.is_empty(), filter.q.is_empty()) {
        (true, _) => "No instances.",
        (false, _) if !unread.is_empty() => "",
        (false, true) => "No output yet.",
        (false, false) => "No matching lines yet. New ones will appear here.",
    };
    Ok(page
        .still(fields(&shown, &filter))
        .still(html! {
            @if !unread.is_empty() {
                div .note { "Some logs cannot be read right now. They will appear here later."
                    ul { @for one in &unread { li { (one) } } } }
            }
        })
        .still(viewer(&lines, Some(&url), empty)))
}

fn fields(shown: &ApplicationPage, filter: &Filter) -> Markup {
    let all = follow::sources(&shown.view, true);
    let mut types: Vec<&str> = all.iter().map(|one| one.instance_type.as_str()).collect();
    types.sort_unstable();
    types.dedup();
    html! {
        form .search method="get" action=(shown.path("/logs")) {
            input type="search" name="q" value=(filter.q) placeholder="Search logs" aria-label="Search logs";
            select name="type" aria-label="Instance type" data-submit {
                option value="" { "All types" }
                @for name in types { option value=(name) selected[name == filter.instance_type] { (name) } }
            }
            select name="instance" aria-label="Instance" data-submit {
                option value="" { "All instances" }
                @for one in &all {
                    option value=(one.instance) selected[one.instance.to_string() == filter.instance] { (one.label()) }
                }
                @if !filter.instance.is_empty() && !all.iter().any(|one| one.instance.to_string() == filter.instance) {
                    option value=(filter.instance) selected { (filter.instance) }
                }
            }
            button { "Search" }
        }
    }
}

/// The lines of one log that the page starts with.
struct InitialLines {
    lines: Vec<Markup>,
    /// The offset of the next line.
    offset: u64,
    /// Why part of the log could not be read.
    unread: Option<Markup>,
}

/// The last lines, or all that match the search. A slow node does not delay the page: its lines follow later.
async fn first_lines(
    visitor: &Visitor,
    source: &Source,
    filter: &Filter,
    tail: u32,
) -> InitialLines {
    let wanted = Some(filter.q.as_str()).filter(|wanted| !wanted.is_empty());
    let mut lines = Lines::new(Some(source.label()), wanted);
    let mut found = Vec::new();
    let mut query = InstanceLogQuery {
        after: wanted.map(|_| 0),
        tail: wanted.is_none().then_some(tail),
        follow: false,
    };
    let (patience, mut offset) = match wanted {
        Some(_) => (SEARCH_PATIENCE, 0),
        None => (SOON, TAIL),
    };
    let mut size = 0;
    let mut unread = None;
    while size < SEARCH_MAX_BYTES {
        let asked = visitor.log(&instances::LOG, source.instance, &query);
        let piece = match timeout(patience, asked).await {
            Ok(Ok(piece)) => piece,
            // The instance has written nothing, or its log was deleted.
            Ok(Err(refusal)) if refusal.is_missing() => break,
            Ok(Err(refusal)) => {
                unread = Some(sentence(refusal.0.words()));
                break;
            }
            Err(_) => {
                unread = Some(sentence("its node is slow to respond"));
                break;
            }
        };
        found.extend(lines.push(&piece.bytes));
        found.drain(..found.len().saturating_sub(FOUND_MAX));
        offset = piece.next.saturating_sub(lines.waiting());
        size += u64::try_from(piece.bytes.len()).unwrap_or(u64::MAX);
        if piece.bytes.is_empty() || piece.is_end {
            break;
        }
        query = InstanceLogQuery {
            after: Some(piece.next),
            tail: None,
            follow: false,
        };
    }
    InitialLines {
        lines: found,
        offset,
        unread,
    }
}

async fn output(
    visitor: Visitor,
    headers: HeaderMap,
    Path(id): Path<ApplicationId>,
    Query(filter): Query<Filter>,
    Query(resume): Query<Resume>,
) -> Response {
    let positions = Positions::read(resume.or_last(&headers));
    follow::application(visitor, id, filter, positions)
}
