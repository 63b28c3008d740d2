//! The logs of an application: live, with a search, and as a download.

mod search;

use std::sync::Arc;

use axum::Router;
use axum::extract::{Path, Query};
use axum::response::Response;
use axum::routing::get;
use common::api::logs::LogLine;
use common::api::{InstanceLogQuery, instances};
use common::id::ApplicationId;
use futures_util::future::join_all;
use http::HeaderMap;
use maud::{Html, html};
use tokio::time::timeout;

use self::search::{FoundLines, time};
use super::ApplicationPage;
use crate::Console;
use crate::api_calls::{OPTIONAL_TIMEOUT, PageResult, Visitor};
use crate::follow::{self, Filter, Positions, Resume, SourceSelection};
use crate::instance_lines::{self, InstanceLines, Source};
use crate::output::viewer;
use crate::page::{Page, page, sentence};
use crate::tails::TAIL;

/// The maximum number of lines per instance that the page starts with.
const LINES_SHOWN: u32 = 200;
/// The maximum number of lines of all instances together, unless that leaves too few for each instance.
const LINES_OF_ALL: u32 = 2000;
/// The fewest lines that are requested from each instance.
const LINES_MIN: u32 = 10;

pub(super) fn routes() -> Router<Arc<Console>> {
    Router::new()
        .route("/apps/{application}/logs", page(show))
        .route("/apps/{application}/logs/download", get(search::download))
        .route("/apps/{application}/output", get(stream_logs))
}

async fn show(visitor: Visitor, id: ApplicationId, filter: Filter) -> PageResult<Page> {
    let app = ApplicationPage::of(&visitor, id).await?;
    let page = app.page("/logs");
    if visitor.is_watching() {
        // New lines come through another stream.
        return Ok(page);
    }

    let is_live = search::is_live(&filter);
    let sources = if is_live { filter.sources(&app.view) } else { Vec::new() };
    let is_search = !is_live || !filter.q.is_empty();
    let source_count = u32::try_from(sources.len().max(1)).unwrap_or(u32::MAX);
    // A search finds the past lines itself, up to where each log ends now.
    let tail = if is_search { 0 } else { (LINES_OF_ALL / source_count).clamp(LINES_MIN, LINES_SHOWN) };

    let reads = sources.iter().map(|source| last_lines(&visitor, source, tail));
    let mut found = FoundLines::default();
    let mut positions = Positions::default();
    for (source, result) in sources.iter().zip(join_all(reads).await) {
        let (lines, offset) = result.unwrap_or_else(|reason| {
            found.warnings.push(format!("{}: {reason}", source.label()));
            (Vec::new(), TAIL)
        });
        if let Some(first) = lines.first()
            && lines.len() >= tail as usize
        {
            found.complete_from = found.complete_from.max(Some(first.time));
        }
        found.lines.extend(lines);
        positions.0.insert(source.instance, offset);
    }

    if is_search {
        found = search::find(&visitor, id, &filter).await?;
        found.lines.retain(|line| {
            let end = line.instance.and_then(|instance| positions.0.get(&instance));
            end.is_none_or(|end| line.offset < Some(*end))
        });
    } else {
        found.lines.sort_by_key(LogLine::position);
    }

    let url = link(&app.path("/output"), &filter, &[("from", &positions.write())]);
    let empty = match (is_search, is_live) {
        _ if !found.warnings.is_empty() => "",
        (false, _) if sources.is_empty() => "No instances.",
        (false, _) => "No output yet.",
        (true, true) => "No matching lines yet. New ones will appear here.",
        (true, false) => "No matching lines.",
    };
    let lines: Vec<_> = found.lines.iter().map(instance_lines::show).collect();
    let header = html! {
        @if !found.warnings.is_empty() {
            div .note {
                "Some logs cannot be read right now."
                ul { @for warning in &found.warnings { li { (sentence(warning)) } } }
            }
        }
        (toolbar(&app, &filter, &found))
    };

    Ok(page.fixed(fields(&app, &filter)).fixed(header).fixed(viewer(&lines, is_live.then_some(&url), empty)))
}

/// A link that keeps the filter, with more parameters.
fn link(path: &str, filter: &Filter, parameters: &[(&str, &str)]) -> String {
    let query = [
        ("instance", filter.instance.as_str()),
        ("type", filter.instance_type.as_str()),
        ("q", filter.q.as_str()),
        ("show", filter.show.as_str()),
    ];
    let query: Vec<_> = query.iter().chain(parameters).filter(|(_, value)| !value.is_empty()).collect();
    format!("{path}?{}", serde_urlencoded::to_string(query).unwrap_or_default())
}

fn toolbar(app: &ApplicationPage, filter: &Filter, found: &FoundLines) -> Html {
    let page = app.path("/logs");
    let download = [("until", filter.until.as_str()), ("request", &filter.request)];

    html! {
        div .inline {
            @if search::is_live(filter) {
                button .quiet type="button" data-pause hidden { "Pause" }
            } @else {
                a .button .quiet href=(link(&page, filter, &[])) { "Newest lines" }
            }
            @if let Some((until, shown)) = found.earlier_page(filter) {
                @let end = [("until", &*until.to_string()), ("shown", &shown.to_string())];
                a .button .quiet href=(link(&page, filter, &end)) { "Earlier lines" }
            }
            a .button .quiet download href=(link(&app.path("/logs/download"), filter, &download)) {
                "Download"
            }
        }
    }
}

fn fields(app: &ApplicationPage, filter: &Filter) -> Html {
    let sources = follow::sources(&app.view, SourceSelection::All);
    let mut types: Vec<&str> = sources.iter().map(|source| source.instance_type.as_str()).collect();
    types.sort_unstable();
    types.dedup();
    let is_selected = |source: &Source| source.instance.to_string() == filter.instance;

    html! {
        form .search method="get" action=(app.path("/logs")) {
            input type="search" name="q" value=(filter.q) placeholder="Text or request ID" aria-label="Search logs";
            div .filters {
                select name="show" aria-label="Log" data-submit {
                    option value="" { "Output" }
                    option value="requests" selected[filter.show == "requests"] { "Requests" }
                }
                select name="type" aria-label="Process" data-submit {
                    option value="" { "All processes" }
                    @for name in types { option value=(name) selected[name == filter.instance_type] { (name) } }
                }
                select name="instance" aria-label="Instance" data-submit {
                    option value="" { "All instances" }
                    @for source in &sources {
                        option value=(source.instance) selected[is_selected(source)] { (source.label()) }
                    }
                    @if !filter.instance.is_empty() && !sources.iter().any(is_selected) {
                        option value=(filter.instance) selected { (filter.instance) }
                    }
                }
                label {
                    "Until "
                    input type="datetime-local" name="until" step="1"
                        data-until=[time(&filter.until).map(|time| time.0)];
                }
            }
            button { "Search" }
        }
    }
}

/// The last lines of a log and the offset after them, or why they are missing. A slow node does not delay the page: its
/// lines follow later.
async fn last_lines(visitor: &Visitor, source: &Source, tail: u32) -> Result<(Vec<LogLine>, u64), String> {
    let query = InstanceLogQuery { after: None, tail: Some(tail), follow: false };
    match timeout(OPTIONAL_TIMEOUT, visitor.log(&instances::LOG, source.instance, &query)).await {
        Ok(Ok(piece)) => Ok(InstanceLines::new(source.clone(), "").push(&piece)),
        // The instance has written nothing, or its log was deleted.
        Ok(Err(refusal)) if refusal.is_missing() => Ok((Vec::new(), TAIL)),
        Ok(Err(refusal)) => Err(refusal.0.message().to_owned()),
        Err(_) => Err("its node is slow to respond; its lines will appear here later".to_owned()),
    }
}

async fn stream_logs(
    visitor: Visitor,
    headers: HeaderMap,
    Path(id): Path<ApplicationId>,
    Query(filter): Query<Filter>,
    Query(resume): Query<Resume>,
) -> Response {
    let positions = Positions::read(resume.position(&headers));
    follow::application(visitor, id, filter, positions)
}
