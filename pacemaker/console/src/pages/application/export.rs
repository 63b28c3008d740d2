//! Downloads the data of a service, as `pm service export` does.

use std::io;

use axum::body::Body;
use axum::extract::Path;
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use common::api::runs::{RUN, RunEnd, RunRequest};
use common::api::services::EXPORT;
use common::frames::{FrameKind, Frames, frame};
use common::id::{ApplicationId, ServiceName};
use common::instance::OUTPUT_TAIL_MAX_BYTES;
use common::manifest::service::{ExportedData, database, exported_data};
use futures_util::stream::BoxStream;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use http::StatusCode;
use http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};

use super::ApplicationPage;
use crate::api_calls::{PageResult, Refusal, Visitor};

/// The program inside an application that runs the clients of services.
const PM: &str = "/run/paasmaker/pm";

type ByteStream = BoxStream<'static, io::Result<Bytes>>;

pub(super) async fn download(
    visitor: Visitor,
    Path((id, service)): Path<(ApplicationId, ServiceName)>,
) -> Response {
    match export(&visitor, id, &service).await {
        Ok((name, chunks)) => {
            let headers = [
                (CONTENT_TYPE, "application/octet-stream".to_owned()),
                (
                    CONTENT_DISPOSITION,
                    format!("attachment; filename=\"{name}\""),
                ),
            ];
            (headers, Body::from_stream(chunks.fuse())).into_response()
        }
        Err(refusal) => refusal.into_response(),
    }
}

/// The name and contents of the file. A pacemaker exports what the service's client cannot read.
async fn export(
    visitor: &Visitor,
    id: ApplicationId,
    service: &ServiceName,
) -> PageResult<(String, ByteStream)> {
    let view = ApplicationPage::of(visitor, id).await?.view;
    let found = view.services.iter().find(|one| one.name == *service);
    let kind = found.and_then(|service| service.kind.as_ref());
    let kind = kind.map_or("", |kind| kind.as_str());
    let mut chunks: ByteStream = stream::empty().boxed();
    if exported_data(kind) != ExportedData::Nothing {
        let names = (id, service.clone());
        let first = visitor.stream(&EXPORT, &names, Body::empty()).await?;
        chunks = first.into_data_stream().map_err(io::Error::other).boxed();
    }
    if exported_data(kind) != ExportedData::All {
        chunks = chunks.chain(run(visitor, id, service).await?).boxed();
    }
    let end = database(kind).map_or("tar.gz", |database| database.extension);
    Ok((
        format!("{}-{service}.{end}", view.name),
        await_first_chunk(chunks).await?,
    ))
}

/// Waits for the first bytes, so that an early failure gets an error page instead of a broken file.
async fn await_first_chunk(mut chunks: ByteStream) -> PageResult<ByteStream> {
    while let Some(chunk) = chunks.next().await {
        match chunk {
            Ok(chunk) if chunk.is_empty() => {}
            Ok(chunk) => return Ok(stream::iter([Ok(chunk)]).chain(chunks).boxed()),
            Err(error) => {
                return Err(Refusal::new(
                    StatusCode::BAD_GATEWAY,
                    "Could not export the service.",
                    error.to_string(),
                ));
            }
        }
    }
    Ok(chunks)
}

/// The output of the service's client.
async fn run(
    visitor: &Visitor,
    id: ApplicationId,
    service: &ServiceName,
) -> PageResult<ByteStream> {
    let command = [PM, "service", "client", "export", service.as_str()];
    let request = RunRequest {
        command: command.map(str::to_owned).to_vec(),
        instance_type: None,
        instance: None,
        keeps_output: true,
        skips_startup: true,
        terminal: None,
    };
    let begin = serde_json::to_vec(&request).unwrap_or_default();
    let input = [
        frame(FrameKind::Begin, &begin),
        frame(FrameKind::InputEnd, &[]),
    ]
    .concat();
    // Ending the request would end the command, so keep it open.
    let input = stream::iter([Ok::<_, io::Error>(Bytes::from(input))]).chain(stream::pending());
    let answer = visitor.stream(&RUN, &id, Body::from_stream(input)).await?;
    let answer = answer.into_data_stream().map_err(io::Error::other);
    let mut frames = Frames::default();
    let mut errors = Vec::new();
    let written = answer.map(move |chunk| {
        frames.push(&chunk?);
        let mut output = Vec::new();
        while let Some((kind, content)) = frames.next_frame().map_err(io::Error::other)? {
            match kind {
                FrameKind::Output => output.extend(content),
                FrameKind::Errors if errors.len() < OUTPUT_TAIL_MAX_BYTES => errors.extend(content),
                FrameKind::End => check(&content, &errors)?,
                FrameKind::Begin
                | FrameKind::Input
                | FrameKind::InputEnd
                | FrameKind::Size
                | FrameKind::Errors => {}
            }
        }
        Ok(Bytes::from(output))
    });
    Ok(written.boxed())
}

/// Fails if the export failed, so that the download breaks off and is not mistaken for a complete file.
fn check(end: &[u8], errors: &[u8]) -> io::Result<()> {
    let end: RunEnd = serde_json::from_slice(end).map_err(io::Error::other)?;
    if end.code == Some(0) {
        return Ok(());
    }
    let stderr = String::from_utf8_lossy(errors);
    Err(io::Error::other(
        end.message.unwrap_or_else(|| stderr.trim().to_owned()),
    ))
}
