//! Downloads: the data of a service, as `pm service export` writes it, and its backups.

use std::io;

use axum::body::Body;
use axum::extract::Path;
use axum::response::{IntoResponse as _, Response};
use common::api::runs::{RunRequest, SANDBOX_PM};
use common::api::services::{DOWNLOAD, EXPORT};
use common::id::{ApplicationId, ServiceName};
use common::manifest::service::{ExportedData, database, exported_data};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};

use super::ApplicationPage;
use crate::api_calls::{PageResult, Refusal, Visitor};
use crate::commands::{ByteStream, FrameStream, bytes_of, input_frames, output_of};

pub(super) async fn download(
    visitor: Visitor,
    Path((id, service)): Path<(ApplicationId, ServiceName)>,
) -> PageResult<Response> {
    let (name, chunks) = export(&visitor, id, &service).await?;
    attachment(&name, chunks).await
}

pub(super) async fn download_backup(
    visitor: Visitor,
    Path(names): Path<(ApplicationId, ServiceName, u64)>,
) -> PageResult<Response> {
    let body = visitor.stream(&DOWNLOAD, &names, Body::empty()).await?;
    let chunks = body.into_data_stream().map_err(io::Error::other).boxed();

    let (id, service_name, number) = names;
    let view = ApplicationPage::of(&visitor, id).await?.view;
    let service = view.services.iter().find(|service| service.name == service_name);
    let backup = service.and_then(|service| service.backups.iter().find(|backup| backup.number == number));
    let day = backup.map(|backup| common::recipe::day(backup.data_time())).unwrap_or_default();

    let engine = service.and_then(|service| database(service.kind.as_ref()?.as_str()));
    let extension = engine.map_or("tar", |database| database.extension.trim_end_matches(".gz"));
    attachment(&format!("{}-{service_name}-{day}.{extension}.gz", view.name), chunks).await
}

/// A response that browsers save, and never render.
pub(super) async fn attachment(name: &str, chunks: ByteStream) -> PageResult<Response> {
    let encoded: String = name
        .bytes()
        .map(|byte| match byte {
            b'.' | b'-' | b'_' | b'0'..=b'9' | b'a'..=b'z' | b'A'..=b'Z' => char::from(byte).to_string(),
            _ => format!("%{byte:02X}"),
        })
        .collect();

    let headers = [
        (CONTENT_TYPE, "application/octet-stream".to_owned()),
        (CONTENT_DISPOSITION, format!("attachment; filename*=UTF-8''{encoded}")),
    ];
    Ok((headers, Body::from_stream(await_first_chunk(chunks).await?.fuse())).into_response())
}

/// The name and contents of the file. A pacemaker exports what the service's client cannot read.
async fn export(visitor: &Visitor, id: ApplicationId, service: &ServiceName) -> PageResult<(String, ByteStream)> {
    let view = ApplicationPage::of(visitor, id).await?.view;
    let service_view = view.services.iter().find(|candidate| candidate.name == *service);
    let kind = service_view.and_then(|service| service.kind.as_ref()).map_or("", |kind| kind.as_str());

    let mut chunks: ByteStream = stream::empty().boxed();
    if exported_data(kind) != ExportedData::Nothing {
        let names = (id, service.clone());
        let body = visitor.stream(&EXPORT, &names, Body::empty()).await?;
        chunks = body.into_data_stream().map_err(io::Error::other).boxed();
    }
    if exported_data(kind) != ExportedData::All {
        let client = run_client(visitor, &(id, service.clone()), "export", "").await?;
        chunks = chunks.chain(output_of(client)).boxed();
    }

    let extension = database(kind).map_or("tar.gz", |database| database.extension);
    Ok((format!("{}-{service}.{extension}", view.name), chunks))
}

/// Waits for the first bytes, so that an early failure gets an error page instead of a broken file.
async fn await_first_chunk(mut chunks: ByteStream) -> PageResult<ByteStream> {
    while let Some(chunk) = chunks.next().await {
        match chunk {
            Ok(chunk) if chunk.is_empty() => {}
            Ok(chunk) => return Ok(bytes_of(chunk).chain(chunks).boxed()),
            Err(error) => return Err(Refusal::command_failed(&error)),
        }
    }
    Ok(stream::empty().boxed())
}

/// The request for a task of a service's client.
pub(super) fn client_request(task: &str, service: &str) -> RunRequest {
    RunRequest {
        command: [SANDBOX_PM, "service", "client", task, service].map(str::to_owned).to_vec(),
        instance_type: None,
        release: None,
        instance: None,
        keeps_output: true,
        skips_startup: true,
        read_only: None,
        terminal: None,
    }
}

/// Runs a task of a service's client, which reads this text.
pub(super) async fn run_client(
    visitor: &Visitor,
    (id, service): &(ApplicationId, ServiceName),
    task: &str,
    input: &str,
) -> PageResult<FrameStream> {
    let request = client_request(task, service.as_str());
    visitor.run_in(*id, &request, input_frames(bytes_of(input.to_owned()))).await
}
