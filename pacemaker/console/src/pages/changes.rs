//! The audit log: who changed what.

use std::sync::Arc;

use axum::Router;
use common::api::changes::{ChangeFilter, ChangeView, JobEnding, LIST};
use maud::{Html, html};

use crate::Console;
use crate::api_calls::{PageResult, Visitor};
use crate::labels::{Tone, state, time};
use crate::page::{Page, Section, folded, page};

/// The number of changes on a page.
const CHANGES_SHOWN: u64 = 100;

pub(super) fn routes() -> Router<Arc<Console>> {
    Router::new().route("/changes", page(list))
}

async fn list(visitor: Visitor, (): (), query: ChangeFilter) -> PageResult<Page> {
    let filter = ChangeFilter { limit: Some(CHANGES_SHOWN), ..query };
    let changes = visitor.get(&LIST, (), &filter).await?;
    let search = filter.search.as_deref().unwrap_or_default();

    let is_full = u64::try_from(changes.len()) == Ok(CHANGES_SHOWN);
    let oldest = if is_full { changes.last() } else { None };
    let older = oldest.map(|oldest| ChangeFilter { before: Some(oldest.id), limit: None, ..filter.clone() });

    let head = html! {
        div .head { h1 { "Audit log" } }
        form .search role="search" {
            input type="search" name="search" value=(search) aria-label="Search the audit log"
                placeholder="A user, an application, or words such as failed restore";
            button { "Search" }
        }
    };
    let table = html! {
        @if changes.is_empty() {
            p .empty { @if search.is_empty() { "No changes yet." } @else { "No change has all of these words." } }
        } @else {
            table .rows {
                thead { tr { th { "Change" } th .wide { "Scope" } th { "User" } th .wide { "Time" } } }
                tbody { @for change in &changes { (row(change)) } }
            }
        }
        @if let Some(older) = older {
            p { a .button href={ "?" (serde_urlencoded::to_string(older).unwrap_or_default()) } { "Older changes" } }
        }
    };

    let page = Page::new(Section::Changes, "Audit log").fixed(head);
    // A search reads the whole log, which is too much to repeat after each change.
    Ok(if search.is_empty() { page.live("changes", table) } else { page.part(table) })
}

fn row(change: &ChangeView) -> Html {
    let scope = change.scope().unwrap_or_else(|| "cluster".to_owned());
    html! {
        tr {
            td .value { (describe_change(change)) small .narrow { (scope) } }
            td .wide { (scope) }
            td {
                (change.by) @if let Some(address) = change.address { " " span .hint { (address) } }
                small .narrow { (time(change.at)) }
            }
            td .wide { (time(change.at)) }
        }
    }
}

/// The tone of a change: that of its job's result.
pub(super) fn tone(change: &ChangeView) -> Tone {
    match change.job.map(|job| job.result) {
        Some(JobEnding::Running) => Tone::Busy,
        Some(JobEnding::Failed) => Tone::Bad,
        Some(JobEnding::Succeeded) => Tone::Good,
        Some(JobEnding::Aborted | JobEnding::Inconclusive) | None => Tone::Off,
    }
}

/// The text of a change. The result of its job comes first, because the text only says what was ordered.
pub(super) fn describe_change(change: &ChangeView) -> Html {
    html! {
        @if let Some(job) = change.job {
            a .row href={ "/jobs/" (job.id) } { (state(tone(change), &job.result.to_string())) }
        }
        (folded(&change.text))
    }
}
