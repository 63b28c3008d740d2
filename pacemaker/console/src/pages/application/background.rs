//! The page of an application's background work: its workers, its crons, and their runs.

mod add_cron;
mod crons;
mod runs;
mod workers;

use std::sync::Arc;

use axum::Router;
use common::api::NoQuery;
use common::api::crons::{LIST, RUNS, RunFilter};
use common::id::ApplicationId;

use super::{ApplicationPage, moved_to};
use crate::Console;
use crate::api_calls::{PageResult, Visitor};
use crate::page::{FormResponse, Page, page, redirect};

/// The page's path, relative to the application's path.
const TAB: &str = "/background";

/// The number of runs to list.
const RUNS_SHOWN: u64 = 50;

pub(super) fn routes() -> Router<Arc<Console>> {
    Router::new()
        .route("/apps/{application}/background", page(show))
        .route("/apps/{application}/crons", moved_to(TAB))
        .merge(add_cron::routes())
        .merge(crons::routes())
        .merge(runs::routes())
}

async fn show(visitor: Visitor, id: ApplicationId, query: RunFilter) -> PageResult<Page> {
    let filter = RunFilter { limit: Some(RUNS_SHOWN), ..query };
    let (app, cron_views, run_views) = tokio::join!(
        ApplicationPage::of(&visitor, id),
        visitor.get(&LIST, id, &NoQuery {}),
        visitor.get(&RUNS, id, &filter),
    );
    let app = app?;

    Ok(app
        .page(TAB)
        .live("workers", workers::section(&app))
        .live("crons", crons::section(&app, &cron_views?))
        .part(add_cron::section(&app))
        .live("runs", runs::section(&app, &run_views?, filter.cron.as_deref())))
}

fn redirect_back(id: ApplicationId) -> PageResult<FormResponse> {
    redirect(format!("/apps/{id}{TAB}"))
}
