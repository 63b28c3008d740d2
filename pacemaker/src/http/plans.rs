//! The plan that an application runs with, and the source that it was made for.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::State;
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use common::api::plans::{RUNNING, RunningPlan, SOURCE};
use common::id::ApplicationId;
use futures_util::{StreamExt as _, stream};
use http::header::CONTENT_TYPE;
use pacemaker_views::releases::plan::{running_plan, source_archives};

use crate::http::Api;
use crate::http::endpoint::{Call, Route, raw_route, typed_route};
use crate::http::error::{ApiResult, Failure};
use crate::http::extract::Path;
use crate::http::scopes::find_application;

pub(crate) fn endpoints() -> Vec<Route> {
    vec![typed_route(&RUNNING, running), raw_route(&SOURCE, get(source))]
}

async fn running(api: Arc<Api>, call: Call<ApplicationId>) -> ApiResult<RunningPlan> {
    api.read(|state| {
        let (application, _) = find_application(state, call.path)?;
        Ok(running_plan(state, application))
    })
}

/// Sends the archives one after the other, each from this pacemaker or from another one that has it.
async fn source(State(api): State<Arc<Api>>, Path(id): Path<ApplicationId>) -> ApiResult<Response> {
    api.catch_up().await;
    let archives = api
        .read(|state| source_archives(state, state.applications().get(&id)?))
        .ok_or_else(|| Failure::not_found("package_not_found", "The application has no source yet."))?;

    let bytes = stream::iter(archives).then(move |archive| {
        let api = Arc::clone(&api);
        async move {
            match api.packages.store.read(&archive.digest, archive.size, 0).await {
                Ok(Some(bytes)) => bytes.boxed(),
                Ok(None) => api.packages.fetches.stream(&archive, 0).boxed(),
                Err(error) => stream::iter([Err(error)]).boxed(),
            }
        }
    });
    Ok(([(CONTENT_TYPE, "application/octet-stream")], Body::from_stream(bytes.flatten())).into_response())
}
