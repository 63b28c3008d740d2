//! The audit log: who changed what.

use std::sync::Arc;

use axum::Router;
use common::api::changes::{ChangeFilter, LIST};
use maud::html;

use crate::Console;
use crate::api_calls::{PageResult, Visitor};
use crate::labels::time;
use crate::page::{Page, Section, folded, page};

/// The number of changes on a page.
const CHANGES_SHOWN: u64 = 100;

pub(super) fn routes() -> Router<Arc<Console>> {
    Router::new().route("/changes", page(list))
}

async fn list(visitor: Visitor, (): (), query: ChangeFilter) -> PageResult<Page> {
    let filter = ChangeFilter { limit: Some(CHANGES_SHOWN), ..query };
    let changes = visitor.get(&LIST, (), &filter).await?;
    let is_full = u64::try_from(changes.len()) == Ok(CHANGES_SHOWN);
    let oldest = if is_full { changes.last() } else { None };

    let head = html! {
        div .head {
            h1 { "Audit log" }
            input type="search" placeholder="Filter" aria-label="Filter changes" data-filter="#changes";
        }
    };
    let table = html! {
        @if changes.is_empty() {
            p .empty { "No changes yet." }
        } @else {
            table .rows {
                thead { tr { th { "Change" } th .wide { "Scope" } th { "User" } th .wide { "Time" } } }
                tbody { @for change in &changes {
                    @let workspace = change.workspace.as_ref().map(|stub| stub.as_str());
                    @let scope = change.application.as_deref().or(workspace);
                    tr data-text={ (change.text) " " (scope.unwrap_or_default()) " " (change.by) } {
                        td .value { (folded(&change.text)) small .narrow { (scope.unwrap_or("cluster")) } }
                        td .wide { (scope.unwrap_or("cluster")) }
                        td {
                            (change.by) @if let Some(address) = change.address { " " span .hint { (address) } }
                            small .narrow { (time(change.at)) }
                        }
                        td .wide { (time(change.at)) }
                    }
                } }
            }
            @if let Some(oldest) = oldest { p { a .button href={ "?before=" (oldest.id) } { "Older changes" } } }
        }
    };

    Ok(Page::new(Section::Changes, "Audit log").fixed(head).live("changes", table))
}
