//! Runs commands for a visitor: `pm` in a sandbox, or a program in an application.
//!
//! Work that reads a user's files, such as deploying an archive or importing a dump, has its rules in `pm`. So a form
//! for it runs `pm` with the visitor's rights, and shows the output while it runs.
//!
//! ```text
//! the form's fields, a line break, a file ─► steps ─► POST /v1/commands ─► output ─► events
//! ```

use std::future::ready;
use std::io;

use axum::body::Body;
use axum::response::Response;
use axum::response::sse::Event;
use bytes::Bytes;
use common::api::runs::{RUN, RunEnd, RunRequest, SESSION};
use common::frames::{FrameKind, Frames, frame};
use common::id::ApplicationId;
use common::instance::OUTPUT_TAIL_MAX_BYTES;
use futures_util::stream::BoxStream;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use maud::{Markup, html};
use serde::de::DeserializeOwned;
use serde_json::json;
use tokio::sync::mpsc;

use crate::api_calls::{PageResult, Refusal, Visitor};
use crate::fields::invalid;
use crate::labels::capitalized;
use crate::page::{live, read_fields};

/// The most bytes in the fields of a form, which may include a compose file.
const FIELDS_MAX_BYTES: usize = 2 << 20;
/// The most output that is read as a whole: a catalog, a folder's list, or a template.
const COLLECTED_MAX_BYTES: usize = 32 << 20;
/// The largest frame of input.
const CHUNK_BYTES: usize = 64 << 10;
/// Chunks and events that wait for a slow reader.
const QUEUED: usize = 8;

pub(crate) type ByteStream = BoxStream<'static, io::Result<Bytes>>;
/// The frames of a command's output.
pub(crate) type FrameStream = BoxStream<'static, io::Result<(FrameKind, Vec<u8>)>>;

/// A command of `pm` with its standard input.
pub(crate) struct Step {
    pub(crate) arguments: Vec<String>,
    pub(crate) input: ByteStream,
}

impl Step {
    pub(crate) fn new(arguments: &[&str]) -> Self {
        Self {
            arguments: arguments.iter().map(|word| (*word).to_owned()).collect(),
            input: stream::empty().boxed(),
        }
    }

    /// Adds an option, unless its value is empty. The value cannot be mistaken for another option.
    pub(crate) fn option(mut self, name: &str, value: &str) -> Self {
        let value = crate::labels::non_empty(value);
        self.arguments
            .extend(value.map(|value| format!("--{name}={value}")));
        self
    }

    /// Adds the arguments that are not options, after which none can follow.
    pub(crate) fn operands(mut self, operands: &[&str]) -> Self {
        self.arguments
            .extend(["--"].iter().chain(operands).map(|word| (*word).to_owned()));
        self
    }

    pub(crate) fn reading(self, input: ByteStream) -> Self {
        Self { input, ..self }
    }
}

/// Input that is in memory.
pub(crate) fn bytes_of(content: impl Into<Bytes>) -> ByteStream {
    stream::iter([Ok(content.into())]).boxed()
}

/// A form whose commands show their output below it. It keeps its input, so that a failure can be corrected.
pub(crate) fn command_form(path: &str, content: &Markup) -> Markup {
    html! {
        form .fields .across method="post" action=(path) data-command { (content) }
        noscript { p .note { "This form needs JavaScript." } }
    }
}

/// Reads the fields of such a form, and returns the file that follows them.
pub(crate) async fn read_upload<T: DeserializeOwned>(body: Body) -> PageResult<(T, ByteStream)> {
    let (mut chunks, mut fields) = (
        body.into_data_stream().map_err(io::Error::other),
        Vec::new(),
    );
    let rest = loop {
        let Some(mut chunk) = chunks.try_next().await.map_err(invalid)? else {
            break Bytes::new();
        };
        let end = chunk.iter().position(|byte| *byte == b'\n');
        fields.extend(chunk.split_to(end.unwrap_or(chunk.len())));
        if fields.len() > FIELDS_MAX_BYTES {
            return Err(invalid("the form has more than 2 MiB of text"));
        } else if end.is_some() {
            break chunk.slice(1..);
        }
    };
    // A browser reads no response before it has sent the whole file, even if nothing wants the rest.
    let (sender, mut receiver) = mpsc::channel(QUEUED);
    tokio::spawn(async move {
        let mut chunks = bytes_of(rest).chain(chunks);
        while let Some(chunk) = chunks.next().await {
            let is_last = chunk.is_err();
            drop(sender.send(chunk).await);
            if is_last {
                break;
            }
        }
    });
    let file = stream::poll_fn(move |context| receiver.poll_recv(context));
    Ok((read_fields(&fields)?, file.boxed()))
}

/// The output below a form, while its work runs.
pub(crate) struct Transcript {
    pub(crate) visitor: Visitor,
    events: mpsc::Sender<Event>,
}

impl Transcript {
    /// Shows a line.
    pub(crate) async fn print(&self, line: &str) {
        let message = json!({ "text": format!("{line}\n") });
        drop(
            self.events
                .send(Event::default().data(message.to_string()))
                .await,
        );
    }

    /// Runs commands until one fails, and shows their output.
    pub(crate) async fn run(&self, steps: Vec<Step>) -> PageResult<()> {
        for step in steps {
            let frames = self.visitor.run_pm(step).await?;
            let shown = show(frames, &self.events).await;
            shown.map_err(|error| Refusal::command_failed(&error))?;
        }
        Ok(())
    }
}

/// Does the work of a form, and responds with its output. `link` finds the page to visit afterwards.
pub(crate) fn respond<W: Future<Output = PageResult<()>> + Send + 'static>(
    visitor: Visitor,
    work: impl FnOnce(Transcript) -> W,
    link: impl Future<Output = Option<(String, &'static str)>> + Send + 'static,
) -> Response {
    let (sender, receiver) = mpsc::channel(QUEUED);
    let shutdown = visitor.console.shutdown.clone();
    let work = work(Transcript {
        visitor,
        events: sender.clone(),
    });
    tokio::spawn(async move {
        let work = async {
            let failure = work
                .await
                .err()
                .map(|refusal| capitalized(&refusal.0.detail));
            let end = json!({ "failure": failure, "link": link.await });
            drop(sender.send(Event::default().data(end.to_string())).await);
        };
        tokio::select! {
            () = work => {}
            () = sender.closed() => {}
            () = shutdown.cancelled() => {}
        }
    });
    live::events(receiver)
}

/// Sends the output of a command line by line.
async fn show(mut frames: FrameStream, events: &mpsc::Sender<Event>) -> io::Result<()> {
    let mut pending = Vec::new();
    while let Some((kind, content)) = frames.try_next().await? {
        let is_end = kind == FrameKind::End;
        pending.extend(content.iter().filter(|_| !is_end));
        let complete = pending
            .iter()
            .rposition(|byte| *byte == b'\n')
            .map_or(0, |end| end + 1);
        let is_forced = is_end || pending.len() > CHUNK_BYTES;
        let lines: Vec<u8> = pending
            .drain(..if is_forced { pending.len() } else { complete })
            .collect();
        let text = anstream::adapter::strip_str(&String::from_utf8_lossy(&lines)).to_string();
        drop(
            events
                .send(Event::default().data(json!({ "text": text }).to_string()))
                .await,
        );
        if is_end {
            return check(&content, b"");
        }
    }
    Err(io::Error::other("the connection to the node was lost"))
}

impl Visitor {
    /// Starts `pm` with the visitor's rights.
    pub(crate) async fn run_pm(&self, step: Step) -> PageResult<FrameStream> {
        let body = request_body(&json!(step.arguments), input_frames(step.input));
        self.stream(&SESSION, &(), body).await.map(frames_of)
    }

    /// Starts a command in an application. `input` consists of frames.
    pub(crate) async fn run_in(
        &self,
        id: ApplicationId,
        request: &RunRequest,
        input: ByteStream,
    ) -> PageResult<FrameStream> {
        self.stream(&RUN, &id, request_body(&json!(request), input))
            .await
            .map(frames_of)
    }
}

/// All of a command's standard input as frames. An error must not look like its end, so it ends the request instead.
pub(crate) fn input_frames(input: ByteStream) -> ByteStream {
    let frames = input.map_ok(|bytes| {
        bytes
            .chunks(CHUNK_BYTES)
            .flat_map(|chunk| frame(FrameKind::Input, chunk))
            .collect()
    });
    // Ending the request would end the command, so keep it open.
    frames
        .chain(bytes_of(frame(FrameKind::InputEnd, &[])))
        .chain(stream::pending())
        .boxed()
}

fn request_body(request: &serde_json::Value, frames: ByteStream) -> Body {
    Body::from_stream(
        bytes_of(frame(FrameKind::Begin, request.to_string().as_bytes())).chain(frames),
    )
}

fn frames_of(body: Body) -> FrameStream {
    let mut frames = Frames::default();
    let batches = body
        .into_data_stream()
        .map_err(io::Error::other)
        .map_ok(move |chunk| {
            frames.push(&chunk);
            let mut batch = Vec::new();
            while let Some(next) = frames.next_frame().transpose() {
                batch.push(next.map_err(io::Error::other));
                if batch.last().is_some_and(Result::is_err) {
                    break;
                }
            }
            stream::iter(batch)
        });
    batches.try_flatten().boxed()
}

/// The standard output of a command. It ends with an error unless the command succeeds, so that a part is not mistaken
/// for the whole.
pub(crate) fn output_of(frames: FrameStream) -> ByteStream {
    let chunks = stream::try_unfold((frames, Vec::new()), async |(mut frames, mut errors)| {
        loop {
            match frames.try_next().await? {
                Some((FrameKind::Output, content)) => {
                    return Ok(Some((content.into(), (frames, errors))));
                }
                Some((FrameKind::End, content)) => return check(&content, &errors).map(|()| None),
                Some((_, content)) if errors.len() < OUTPUT_TAIL_MAX_BYTES => {
                    errors.extend(content);
                }
                Some(_) => {}
                None => return Err(io::Error::other("the connection to the node was lost")),
            }
        }
    });
    chunks.boxed()
}

/// The whole standard output of a command.
pub(crate) async fn collect(frames: FrameStream) -> PageResult<Vec<u8>> {
    let all = output_of(frames).try_fold(Vec::new(), |mut all, chunk| {
        all.extend(chunk);
        ready(if all.len() > COLLECTED_MAX_BYTES {
            Err(io::Error::other("the output is too large"))
        } else {
            Ok(all)
        })
    });
    all.await.map_err(|error| Refusal::command_failed(&error))
}

/// Fails if the last frame of a command says that it failed.
pub(crate) fn check(end: &[u8], errors: &[u8]) -> io::Result<()> {
    let end: RunEnd = serde_json::from_slice(end).map_err(io::Error::other)?;
    if end.code == Some(0) {
        return Ok(());
    }
    let stderr = || String::from_utf8_lossy(errors).trim().to_owned();
    Err(io::Error::other(end.message.unwrap_or_else(stderr)))
}
