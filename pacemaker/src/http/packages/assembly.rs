//! Assembles packages from parts of another source of the same application, and from new bytes.
//!
//! The base must be a source of the application in the path: with another application's source, callers could guess
//! its content and see whether they are right.

use std::collections::VecDeque;
use std::fs::File;
use std::io;
use std::sync::Arc;

use axum::extract::{Request, State};
use axum::response::{IntoResponse as _, Response};
use bytes::{Bytes, BytesMut};
use common::api::packages::{RECIPE_MAX_BYTES, Recipe, RecipeChunk, SourceView};
use common::assignment::SOURCE_MAX_BYTES;
use common::digest::Digest;
use common::id::ApplicationId;
use futures_util::{Stream, StreamExt as _, stream};
use http::StatusCode;
use pacemaker_client::parts_of;
use tokio::io::{AsyncReadExt as _, AsyncSeekExt as _};

use super::{commit, incoming, not_found, refusal};
use crate::http::Api;
use crate::http::authentication::Caller;
use crate::http::endpoint::Call;
use crate::http::error::{ApiResult, Failure};
use crate::http::extract::Path;

/// How much of the base is read at once.
const READ_BYTES: usize = 128 * 1024;

/// Lists the parts of an application's newest source.
pub(super) async fn source(api: Arc<Api>, call: Call<ApplicationId>) -> ApiResult<SourceView> {
    let newest = api.read(|state| {
        let versions = &state.applications().get(&call.path)?.versions;
        Some(versions.values().next_back()?.source.digest.clone())
    });
    let Some(package) = newest else {
        return Err(Failure::not_found("package_not_found", "The application has no source yet."));
    };

    // A list has no bytes that a recipe could copy.
    if package.is_list() {
        return Ok(SourceView { package, parts: Vec::new() });
    }

    let file = open(&api, &package).await?;
    let parts = pacemaker_raft::thread::spawn_blocking(move || parts_of(file))
        .await
        .unwrap_or_else(|error| Err(error.into()))
        .map_err(|error| Failure::internal("reading a package", &error))?;
    Ok(SourceView { package, parts })
}

async fn open(api: &Api, package: &Digest) -> ApiResult<File> {
    let file = api
        .packages
        .store
        .open_complete(package)
        .await
        .map_err(|error| Failure::internal("opening a package", &error))?;
    // Other pacemakers may have the package, but fetching it is not worth it just to save an upload.
    file.ok_or_else(|| not_found(package, 0))
}

/// Stores a package that is described by a recipe.
pub(super) async fn assemble(
    State(api): State<Arc<Api>>,
    caller: Caller,
    Path((application, digest)): Path<(ApplicationId, Digest)>,
    request: Request,
) -> ApiResult<Response> {
    let mut body = request.into_body().into_data_stream();
    let (recipe, buffered) = read_recipe(&mut body).await?;
    let total = recipe.length();
    if total > SOURCE_MAX_BYTES {
        return Err(invalid("the package would be too large"));
    }
    let is_own_source =
        api.read(|state| state.versions_of(application).any(|version| version.source.digest == recipe.base));
    if !is_own_source {
        return Err(not_found(&recipe.base, 0));
    }

    let sent_bytes = recipe.sent();
    let assembly =
        Assembly { base: open(&api, &recipe.base).await?.into(), chunks: recipe.pieces.into(), body, buffered };
    // The garbage collector must not delete the package between its last byte and the log entry.
    let gc_guard = api.packages.store.pin(&digest);
    let assembled = Box::pin(stream::try_unfold(assembly, async |mut assembly| {
        let next = assembly.next().await?;
        Ok::<_, io::Error>(next.map(|chunk| (chunk, assembly)))
    }));

    let file = incoming(&api, &caller, &digest).await;
    let uploader = if file.is_shared() { None } else { caller.author() };
    let received =
        api.packages.store.receive(file, 0, total, assembled).await.map_err(|error| refusal(error, total))?;
    api.metrics.package_bytes_received.inc_by(sent_bytes);

    commit(&api, digest, received, uploader).await?;
    drop(gc_guard);
    Ok(StatusCode::CREATED.into_response())
}

fn invalid(reason: &str) -> Failure {
    Failure::bad_request("recipe_invalid", format!("The recipe is not valid: {reason}."))
}

/// The first line of a body, and the bytes that arrived after it.
async fn read_recipe<E>(body: &mut (impl Stream<Item = Result<Bytes, E>> + Unpin)) -> ApiResult<(Recipe, Bytes)> {
    let mut buffered = BytesMut::new();
    loop {
        if let Some(end) = buffered.iter().position(|byte| *byte == b'\n') {
            let line = buffered.split_to(end + 1);
            let recipe = serde_json::from_slice(&line)
                .map_err(|_| invalid("it does not match its schema in /v1/openapi.json"))?;
            return Ok((recipe, buffered.freeze()));
        }

        if buffered.len() > RECIPE_MAX_BYTES {
            return Err(invalid("it is too long"));
        }
        match body.next().await {
            Some(Ok(chunk)) => buffered.extend_from_slice(&chunk),
            Some(Err(_)) | None => return Err(invalid("its line does not end")),
        }
    }
}

/// A package that is being assembled.
struct Assembly<Body> {
    base: tokio::fs::File,
    chunks: VecDeque<RecipeChunk>,
    body: Body,
    /// New bytes that have arrived, but are not in the package yet.
    buffered: Bytes,
}

impl<E, Body: Stream<Item = Result<Bytes, E>> + Unpin> Assembly<Body> {
    /// The next bytes; none at the end.
    async fn next(&mut self) -> io::Result<Option<Bytes>> {
        while self.chunks.front().is_some_and(|chunk| chunk.length == 0) {
            self.chunks.pop_front();
        }
        let Some(chunk) = self.chunks.front_mut() else {
            return Ok(None);
        };

        let remaining = usize::try_from(chunk.length).unwrap_or(usize::MAX);
        let bytes = match &mut chunk.at {
            Some(offset) => {
                self.base.seek(io::SeekFrom::Start(*offset)).await?;
                let mut bytes = BytesMut::zeroed(remaining.min(READ_BYTES));
                self.base.read_exact(&mut bytes).await?;
                *offset += bytes.len() as u64;
                bytes.freeze()
            }
            None => {
                while self.buffered.is_empty() {
                    self.buffered = match self.body.next().await {
                        Some(Ok(bytes)) => bytes,
                        Some(Err(_)) | None => {
                            return Err(io::ErrorKind::UnexpectedEof.into());
                        }
                    };
                }
                self.buffered.split_to(remaining.min(self.buffered.len()))
            }
        };

        chunk.length -= bytes.len() as u64;
        Ok(Some(bytes))
    }
}
