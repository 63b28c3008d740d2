//! The routes at which pacemakers ask what an application has written on this node, and what its kept paths hide.

use std::collections::BTreeSet;
use std::io;

use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::post;
use axum::{Json, Router};
use common::application::keep::{DATA_PATHS, FILE_VERSIONS, FileVersion, HIDDEN_FILES, KeptPath};
use common::application::written::{WRITTEN_DATA, WrittenData};
use common::id::{ApplicationId, InstanceId};

use crate::instances::keep::recover::FileWriter;
use crate::instances::keep::retained::{search, search_written};
use crate::instances::keep::versions::{hidden_files, written_versions};
use crate::machine::directories::Directories;

pub(super) fn routes(directories: Directories) -> Router {
    Router::new()
        .route(FILE_VERSIONS, post(list_versions))
        .route(HIDDEN_FILES, post(list_hidden))
        .route(DATA_PATHS, post(list_data))
        .route(WRITTEN_DATA, post(list_written))
        .with_state(directories)
}

async fn list_versions(
    State(directories): State<Directories>,
    Json((application, paths)): Json<(ApplicationId, Vec<KeptPath>)>,
) -> Result<Json<Vec<FileVersion>>, StatusCode> {
    let list = move || {
        let mut versions = Vec::new();
        for writer in &FileWriter::list(&directories, application, &[])? {
            versions.extend(paths.iter().flat_map(|path| written_versions(writer, path)));
        }
        Ok(Json(versions))
    };
    host::blocking(list).await.map_err(|error| unavailable(&error))
}

async fn list_hidden(
    State(directories): State<Directories>,
    Json(releases): Json<[Vec<InstanceId>; 2]>,
) -> Result<Json<BTreeSet<String>>, StatusCode> {
    let directory = |id| directories.instance(id);
    let [old, new] = releases.map(|ids| Vec::from_iter(ids.into_iter().map(directory)));
    let list = move || {
        let mut hidden = BTreeSet::new();
        for instance in &new {
            hidden.extend(hidden_files(&old, instance)?);
        }
        Ok(hidden)
    };
    host::blocking(list).await.map(Json).map_err(|error| unavailable(&error))
}

async fn list_data(
    State(directories): State<Directories>,
    Json(id): Json<InstanceId>,
) -> Result<Json<Vec<KeptPath>>, StatusCode> {
    host::blocking(move || Ok(search(&directories, id))).await.map(Json).map_err(|error| unavailable(&error))
}

async fn list_written(
    State(directories): State<Directories>,
    Json(id): Json<InstanceId>,
) -> Result<Json<WrittenData>, StatusCode> {
    host::blocking(move || Ok(search_written(&directories, id))).await.map(Json).map_err(|error| unavailable(&error))
}

fn unavailable(error: &io::Error) -> StatusCode {
    tracing::warn!(%error, "could not examine the files of instances");
    StatusCode::SERVICE_UNAVAILABLE
}
