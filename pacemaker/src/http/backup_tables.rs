//! Single tables of a backup. A service's client takes them out of the dump, so no database loads the backup.

use std::io;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::State;
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use common::api::backups::{EXPORT_TABLES, TablesQuery};
use common::id::{ApplicationId, ServiceName};
use futures_util::StreamExt as _;
use pacemaker_views::instances::one_off::ClientPurpose;

use crate::http::Api;
use crate::http::authentication::Caller;
use crate::http::endpoint::{Route, raw_route};
use crate::http::error::{ApiResult, Failure};
use crate::http::extract::{Path, Query};
use crate::http::services::open_backup;
use crate::nodes::task::ClientRequest;

pub(crate) fn endpoints() -> Vec<Route> {
    vec![raw_route(&EXPORT_TABLES, get(export_tables))]
}

async fn export_tables(
    State(api): State<Arc<Api>>,
    caller: Caller,
    Path((application, service, number)): Path<(ApplicationId, ServiceName, u64)>,
    Query(query): Query<TablesQuery>,
) -> ApiResult<Response> {
    if query.tables.is_empty() || query.tables.contains('\0') {
        return Err(Failure::bad_request("run_invalid", "`tables` must have the name of a table in each line."));
    }

    let backup = open_backup(&api, &caller, (application, service.clone(), number)).await?;
    let mut arguments = ["service", "client", "export", service.as_str(), "--from-input"].map(str::to_owned).to_vec();
    arguments.extend(query.tables.lines().map(|table| format!("--table={table}")));
    let client = ClientRequest { application, purpose: ClientPurpose::Database };
    let task = api.one_offs.run_client(client, &mut Vec::new(), arguments, backup).await?;

    Ok(Body::from_stream(task.into_frames().map(Ok::<_, io::Error>)).into_response())
}
