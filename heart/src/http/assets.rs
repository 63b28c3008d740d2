//! The route at which routers ask for the hashed files of earlier releases. Every node of the cluster may use it.

use std::io;

use axum::extract::{Path, Query, Request, State};
use axum::http::StatusCode;
use axum::response::{AppendHeaders, IntoResponse as _, Response};
use axum::routing::get;
use axum::{Json, Router};
use common::assets::ASSETS_PATH;
use common::digest::Digest;
use common::id::{ApplicationId, InstanceTypeName};
use node::Gate;
use node::tls::PeerIdentity;
use serde::Deserialize;

use crate::assets::store::{Asset, AssetStore};
use crate::machine::directories::Directories;

#[derive(Deserialize)]
struct AssetQuery {
    /// The URL path of a file; none for the list of all paths.
    path: Option<String>,
}

pub(super) fn routes(gate: Gate, directories: Directories) -> Router {
    Router::new().route(ASSETS_PATH, get(respond)).with_state((gate, directories))
}

async fn respond(
    State((gate, directories)): State<(Gate, Directories)>,
    Path((application, package, instance_type)): Path<(ApplicationId, Digest, InstanceTypeName)>,
    Query(query): Query<AssetQuery>,
    request: Request,
) -> Result<Response, StatusCode> {
    if request.extensions().get::<PeerIdentity>().is_none() && !gate.admits(None, request.headers()) {
        return Err(StatusCode::UNAUTHORIZED);
    }

    let store = AssetStore::of(&directories, application, &package, &instance_type);
    let read = move || match query.path {
        Some(path) => {
            let Asset { headers, content } = store.read(&path)?;
            Ok((AppendHeaders(headers), axum::body::Body::from(content)).into_response())
        }
        None => Ok(Json(store.paths()?).into_response()),
    };
    host::blocking(read).await.map_err(|error| {
        if error.kind() == io::ErrorKind::NotFound {
            return StatusCode::NOT_FOUND;
        }
        tracing::warn!(%application, %error, "could not read the hashed files of a release");
        StatusCode::SERVICE_UNAVAILABLE
    })
}
