//! The monthly usage of each application.

use std::sync::Arc;

use axum::Router;
use maud::html;

use super::frame;
use crate::Console;
use crate::api_calls::{PageResult, Visitor};
use crate::fields::table;
use crate::labels::milli;
use crate::page::{Page, page};
use common::api::usage::{USAGE, UsageQuery};

const PATH: &str = "/admin/usage";

pub(super) fn routes() -> Router<Arc<Console>> {
    Router::new().route(PATH, page(show))
}

async fn show(visitor: Visitor, (): (), query: UsageQuery) -> PageResult<Page> {
    let (rights, usage) = tokio::join!(visitor.rights(), visitor.get(&USAGE, (), &query));
    let usage = usage?;

    let gibibyte_hours = |kibibyte_minutes: u64| milli(kibibyte_minutes.saturating_mul(1000) / (60 << 20));
    let rows = usage.applications.iter().map(|application| {
        html! {
            th scope="row" { (application.name) small { (application.workspace) } }
            td { (milli(application.used.cpu_ms / 3600)) }
            td { (gibibyte_hours(application.used.memory_kib_minutes)) }
            td { (gibibyte_hours(application.used.disk_kib_minutes)) }
            td { (application.used.requests) }
        }
    });
    let headings = ["Application", "CPU hours", "Memory, GiB hours", "Disk, GiB hours", "Requests"];

    Ok(frame(&rights?, PATH).part(html! {
        form .inline {
            label { "Month (UTC)" input type="month" name="month" value=(usage.month) required; }
            button { "Show" }
        }
        (table(&headings, &rows.collect::<Vec<_>>(), "Nothing was recorded for this month yet."))
    }))
}
