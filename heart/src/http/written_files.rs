//! The route at which pacemakers ask how much an application has written on this node, to choose where it is kept.

use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::post;
use axum::{Json, Router};
use common::application::keep::{KeptPath, WRITTEN_BYTES};
use common::id::ApplicationId;

use crate::instances::keep::recover::FileWriter;
use crate::machine::directories::Directories;

pub(super) fn routes(directories: Directories) -> Router {
    Router::new()
        .route(WRITTEN_BYTES, post(measure))
        .with_state(directories)
}

async fn measure(
    State(directories): State<Directories>,
    Json((application, paths)): Json<(ApplicationId, Vec<KeptPath>)>,
) -> Result<Json<u64>, StatusCode> {
    let measured = host::blocking(move || {
        let mut bytes = 0_u64;
        for writer in FileWriter::list(&directories, application, &[])? {
            for (_, metadata) in paths.iter().flat_map(|path| writer.changes_at(path)) {
                if metadata.is_file() {
                    bytes = bytes.saturating_add(metadata.len());
                }
            }
        }
        Ok(Json(bytes))
    });
    measured.await.map_err(|error| {
        tracing::warn!(%application, %error, "could not measure the files that instances have written");
        StatusCode::SERVICE_UNAVAILABLE
    })
}
