//! Runs commands for a visitor: `pm` in a sandbox, or a program in an application.
//!
//! Work that reads a user's files, such as deploying an archive or importing a dump, has its rules in `pm`. So a form
//! for it runs `pm` with the visitor's rights, and reads its result as JSON. The work continues if the visitor leaves.
//!
//! ```text
//! the form's fields, a line break, a file ─► POST /v1/commands ─► JSON ─► a page to go to, or a part to show
//! ```

use std::future::ready;
use std::io;

use axum::body::Body;
use axum::response::Response;
use axum::response::sse::Event;
use bytes::Bytes;
use common::api::comparison::Difference;
use common::api::runs::{RUN, RunEnd, RunRequest, SESSION};
use common::frames::{FrameKind, Frames, frame};
use common::id::{ApplicationId, JobId};
use common::manifest::Fault;
use futures_util::stream::BoxStream;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use maud::{Html, Output, ToHtml, html};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::json;
use tokio::sync::mpsc;

use crate::api_calls::{PageResult, Refusal, Visitor};
use crate::fields::invalid;
use crate::output::{cause, tail};
use crate::page::{live, read_fields, sentence};

/// The most bytes in the fields of a form, which may include a compose file.
const FIELDS_MAX_BYTES: usize = 2 << 20;
/// The most output that is read as a whole: a catalog, a folder's list, or a template.
const COLLECTED_MAX_BYTES: usize = 32 << 20;
/// The most standard error that is read: an error of `pm` with the output of its job.
const ERRORS_MAX_BYTES: usize = 256 << 10;
/// The largest frame of input.
const CHUNK_BYTES: usize = 64 << 10;
/// Chunks that wait for a slow reader.
const QUEUED_CHUNKS: usize = 8;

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
        Self { arguments: arguments.iter().map(|word| (*word).to_owned()).collect(), input: stream::empty().boxed() }
    }

    /// Adds an option, unless its value is empty. The value cannot be mistaken for another option.
    pub(crate) fn option(mut self, name: &str, value: &str) -> Self {
        if let Some(value) = crate::labels::non_empty(value) {
            self.arguments.push(format!("--{name}={value}"));
        }
        self
    }

    /// Adds the arguments that are not options, after which no option can follow.
    pub(crate) fn operands(mut self, operands: &[&str]) -> Self {
        self.arguments.extend(["--"].iter().chain(operands).map(|word| (*word).to_owned()));
        self
    }

    /// Makes `pm` print its result and its error as JSON.
    fn with_json(mut self) -> Self {
        let options_end = self.arguments.iter().position(|word| word == "--");
        self.arguments.insert(options_end.unwrap_or(self.arguments.len()), "--format=json".to_owned());
        self
    }

    pub(crate) fn with_input(self, input: ByteStream) -> Self {
        Self { input, ..self }
    }
}

/// Input that is in memory.
pub(crate) fn bytes_of(content: impl Into<Bytes>) -> ByteStream {
    stream::iter([Ok(content.into())]).boxed()
}

/// A form that runs commands. It keeps its input, and shows the outcome of the commands below its fields.
pub(crate) fn command_form(path: &str, content: &Html) -> Html {
    html! {
        form .fields .across method="post" action=(path) data-command {
            (content)
            div .outcome .whole aria-live="polite" {}
            noscript { p .note { "This form needs JavaScript." } }
        }
    }
}

/// Reads the fields of a [`command_form`], and returns the file that follows them.
pub(crate) async fn read_upload<T: DeserializeOwned>(body: Body) -> PageResult<(T, ByteStream)> {
    let mut chunks = body.into_data_stream().map_err(io::Error::other);
    let mut fields = Vec::new();
    let rest = loop {
        let Some(mut chunk) = chunks.try_next().await.map_err(invalid)? else {
            break Bytes::new();
        };
        let end = chunk.iter().position(|byte| *byte == b'\n');
        fields.extend(chunk.split_to(end.unwrap_or(chunk.len())));
        if fields.len() > FIELDS_MAX_BYTES {
            return Err(invalid("the form has more than 2 MiB of text"));
        }
        if end.is_some() {
            break chunk.slice(1..);
        }
    };

    // A browser reads no response before it has sent the whole file, even if nothing wants the rest.
    let (sender, mut receiver) = mpsc::channel(QUEUED_CHUNKS);
    host::spawn(async move {
        let mut chunks = bytes_of(rest).chain(chunks);
        while let Some(chunk) = chunks.next().await {
            let is_last = chunk.is_err();
            // Sending fails if nothing wants the rest of the file, which must still be read.
            drop(sender.send(chunk).await);
            if is_last {
                break;
            }
        }
    });

    let file = stream::poll_fn(move |context| receiver.poll_recv(context));
    Ok((read_fields(&fields)?, file.boxed()))
}

/// The end of a form's work.
pub(crate) enum Outcome {
    /// The path of the next page.
    Redirect(String),
    /// The part to show in the form.
    Show(Html),
}

/// An error of `pm`.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct CommandFailure {
    pub(crate) code: String,
    pub(crate) why: String,
    pub(crate) next: Option<String>,
    pub(crate) output: String,
    pub(crate) faults: Vec<Fault>,
    pub(crate) job: Option<JobId>,
    pub(crate) comparison: Vec<Difference>,
}

impl From<Refusal> for CommandFailure {
    fn from(Refusal(problem): Refusal) -> Self {
        Self {
            why: problem.detail,
            faults: problem.faults,
            comparison: problem.dry_run.map(|dry_run| dry_run.comparison).unwrap_or_default(),
            ..Self::default()
        }
    }
}

impl ToHtml for CommandFailure {
    fn append_html_to(&self, output: &mut Output) {
        output.push(html! {
            section .trouble role="alert" {
                h2 { (sentence(&self.why)) }
                (cause(&self.output))
                @if !self.faults.is_empty() {
                    ul {
                        @for fault in &self.faults {
                            li { "Line " (fault.line) ": " (sentence(&fault.message)) }
                        }
                    }
                }
                @if let Some(next) = &self.next { p { (sentence(next)) } }
                (tail(&self.output))
            }
        });
    }
}

/// The result of work that runs `pm`.
pub(crate) type CommandResult<T> = Result<T, Box<CommandFailure>>;

impl From<Refusal> for Box<CommandFailure> {
    fn from(refusal: Refusal) -> Self {
        Self::new(refusal.into())
    }
}

/// Does the work of a form, and responds with one event. Until then, the stream keeps proxies from giving up.
pub(crate) fn respond(
    visitor: &Visitor,
    work: impl Future<Output = CommandResult<Outcome>> + Send + 'static,
) -> Response {
    let (sender, receiver) = mpsc::channel(1);
    let shutdown = visitor.console.shutdown.clone();

    host::spawn(async move {
        let message = match shutdown.run_until_cancelled(work).await {
            Some(Ok(Outcome::Redirect(path))) => json!({ "go": path }),
            Some(Ok(Outcome::Show(part))) => json!({ "show": part.into_string() }),
            Some(Err(failure)) => json!({ "show": failure.to_html().into_string() }),
            None => return,
        };
        // This fails if the browser has left.
        drop(sender.send(Event::default().data(message.to_string())).await);
    });

    live::events(receiver)
}

impl Visitor {
    /// Starts `pm` with the visitor's rights.
    pub(crate) async fn run_pm(&self, mut step: Step) -> PageResult<FrameStream> {
        // With `--confirms`, `pm` refuses a warning that the visitor has not confirmed.
        if step.arguments.first().is_some_and(|verb| verb == "deploy" || verb == "install") {
            step.arguments.insert(1, format!("--confirms={}", self.consent.confirms));
        }

        let body = request_body(&json!(step.arguments), input_frames(step.input));
        self.stream(&SESSION, &(), body).await.map(frames_of)
    }

    /// Runs `pm` to its end, and reads its result or its error.
    pub(crate) async fn ask_pm<T: DeserializeOwned + Default>(&self, step: Step) -> CommandResult<T> {
        Ok(self.ask_pm_with_notes(step).await?.0)
    }

    /// Like [`Self::ask_pm`], but also returns the notes that a successful command has printed for its user.
    pub(crate) async fn ask_pm_with_notes<T: DeserializeOwned + Default>(
        &self,
        step: Step,
    ) -> CommandResult<(T, Vec<String>)> {
        let (sender, printed) = std::sync::mpsc::channel();
        let mut printed_bytes = 0;
        let frames = self.run_pm(step.with_json()).await?.inspect_ok(move |(kind, content)| {
            if matches!(kind, FrameKind::Errors) && printed_bytes < ERRORS_MAX_BYTES {
                printed_bytes += content.len();
                // This cannot fail, because the receiver outlives the frames.
                sender.send(content.clone()).unwrap_or_default();
            }
        });

        let output = collect(frames.boxed()).await.map_err(printed_failure)?;

        // Some verbs have no result.
        let result = serde_json::Deserializer::from_slice(&output).into_iter().next().transpose();
        let result: Option<T> = result.map_err(|error| Refusal::command_failed(&error.into()))?;

        let printed: Vec<u8> = printed.try_iter().flatten().collect();
        let printed = String::from_utf8_lossy(&printed);
        let notes = printed.lines().filter_map(|line| line.strip_prefix("note: ")).map(str::to_owned).collect();
        Ok((result.unwrap_or_default(), notes))
    }

    /// Runs `pm` to its end, and returns the file that it prints.
    pub(crate) async fn read_from_pm(&self, step: Step) -> CommandResult<Vec<u8>> {
        collect(self.run_pm(step.with_json()).await?).await.map_err(printed_failure)
    }

    /// Starts a command in an application. `input` consists of frames.
    pub(crate) async fn run_in(
        &self,
        id: ApplicationId,
        request: &RunRequest,
        input: ByteStream,
    ) -> PageResult<FrameStream> {
        self.stream(&RUN, &id, request_body(&json!(request), input)).await.map(frames_of)
    }
}

/// The error that `pm` has printed as its last line. The lines before it are from the programs that `pm` has run.
fn printed_failure(refusal: Refusal) -> Box<CommandFailure> {
    #[derive(Deserialize)]
    struct PrintedError {
        error: CommandFailure,
    }

    let printed = &refusal.0.detail;
    let (earlier_lines, last_line) = printed.rsplit_once('\n').unwrap_or(("", printed));
    let Ok(PrintedError { mut error }) = serde_json::from_str(last_line) else {
        return refusal.into();
    };

    if error.output.is_empty() && error.job.is_none() {
        earlier_lines.clone_into(&mut error.output);
    }
    Box::new(error)
}

/// All of a command's standard input as frames. An error must not look like the end of the input, so it ends the
/// request instead.
pub(crate) fn input_frames(input: ByteStream) -> ByteStream {
    let frames =
        input.map_ok(|bytes| bytes.chunks(CHUNK_BYTES).flat_map(|chunk| frame(FrameKind::Input, chunk)).collect());
    // Ending the request would end the command, so keep it open.
    frames.chain(bytes_of(frame(FrameKind::InputEnd, &[]))).chain(stream::pending()).boxed()
}

fn request_body(request: &serde_json::Value, frames: ByteStream) -> Body {
    Body::from_stream(bytes_of(frame(FrameKind::Begin, request.to_string().as_bytes())).chain(frames))
}

fn frames_of(body: Body) -> FrameStream {
    let mut frames = Frames::default();
    let batches = body.into_data_stream().map_err(io::Error::other).map_ok(move |chunk| {
        frames.push(&chunk);
        let mut batch = Vec::new();
        while let Some(parsed) = frames.next_frame().transpose() {
            batch.push(parsed.map_err(io::Error::other));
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
                Some((_, content)) if errors.len() < ERRORS_MAX_BYTES => {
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
    let collecting = output_of(frames).try_fold(Vec::new(), |mut output, chunk| {
        output.extend(chunk);
        let is_too_large = output.len() > COLLECTED_MAX_BYTES;
        ready(if is_too_large { Err(io::Error::other("the output is too large")) } else { Ok(output) })
    });
    collecting.await.map_err(|error| Refusal::command_failed(&error))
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
