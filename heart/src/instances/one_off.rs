//! One-off commands, each in its own instance, connected to the caller's terminal or pipes.
//!
//! ```text
//! frames in ──► input ──► process in its sandbox ──► output ──► masker ──► frames out
//! ```
//! The instance is in no assignment and no journal. It ends with the command, or when its caller disconnects. If the
//! heart is killed, the next one removes what is left, like any instance that is not in the journal.

use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use common::api::runs::{HeartRun, RunEnd, Terminal, TerminalSize};
use common::assignment::AssignedInstance;
use common::frames::{FrameKind, Frames, frame};
use common::id::InstanceId;
use common::instance::{Failure, FailureCode};
use futures_util::{Stream, StreamExt as _};
use host::remove_if_present;
use nix::pty::{Winsize, openpty};
use rustix::pipe::{PipeFlags, pipe_with};
use rustix::termios::tcsetwinsize;
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio::task::JoinHandle;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::execute::{Executor, Launch, OneOff};
use crate::machine::disk_reserve;
use crate::process::kind::ProcessKind;
use crate::process::shim::log::{Masker, Masks};
use crate::process::shim::{Ending, ExitRecord, ProcessRecord, Streams};
use crate::process::{environment, runs};
use crate::records;

/// The limit of one-off commands per node; each costs as much as an instance.
pub(crate) const RUNS_MAX: usize = 32;
/// How long a command may run.
const MAX_DURATION: Duration = Duration::from_secs(24 * 3600);
/// How much to read at once: the capacity of a pipe.
const CHUNK_BYTES: usize = 64 * 1024;
/// How many pieces may wait for a slow reader, in each direction. Then the program has to wait.
const QUEUED_CHUNKS: usize = 16;
/// How long to hold back terminal output that might be the beginning of a secret. It is short, because users must see
/// what they type.
const FLUSH_DELAY: Duration = Duration::from_millis(50);

/// The response to the caller. When it is dropped, the command ends.
pub(crate) struct OutputFrames {
    frames: mpsc::Receiver<Bytes>,
    _until_read: DropGuard,
}

impl OutputFrames {
    /// The frames in order.
    pub(crate) fn into_stream(self) -> impl Stream<Item = io::Result<Bytes>> {
        futures_util::stream::unfold(self, |mut output| async move {
            let bytes = output.frames.recv().await?;
            Some((Ok(bytes), output))
        })
    }
}

/// Starts a command whose input arrives as frames.
pub(crate) fn begin(
    executor: &Executor,
    run: HeartRun,
    input: impl Stream<Item = Bytes> + Send + Unpin + 'static,
    permit: OwnedSemaphorePermit,
) -> OutputFrames {
    let (sender, frames) = mpsc::channel(QUEUED_CHUNKS);
    let cancelled = executor.shutdown.child_token();
    let output = OutputFrames { frames, _until_read: cancelled.clone().drop_guard() };
    let job = run.job;
    if let Some(job) = job {
        executor.attended.begin(job, cancelled.clone());
    }

    let heart = executor.clone();
    executor.spawn(async move {
        let _permit = permit;
        let id = run.assigned.id;
        make_room(&heart).await;

        let end = run_command(&heart, run, input, &sender, &cancelled)
            .await
            .unwrap_or_else(|failure| RunEnd::failed(failure.message));

        remove_files(&heart, id).await;

        if let Some(job) = job {
            heart.attended.end(job, &end);
        }
        let text = serde_json::to_vec(&end).unwrap_or_default();
        // This fails if the caller has disconnected.
        sender.send(frame(FrameKind::End, &text).into()).await.ok();
    });

    output
}

/// Frees the disk space that is set aside for commands, if the disk is full.
pub(super) async fn make_room(executor: &Executor) {
    let root = executor.directories.root().to_owned();
    if let Ok(Err(error)) = host::spawn_blocking(move || disk_reserve::release_if_full(&root)).await {
        tracing::warn!(%error, "could not make room for a one-off command");
    }
}

/// Saves the kept files that a command has replaced, and removes its instance.
pub(super) async fn remove_files(executor: &Executor, id: InstanceId) {
    let directory = executor.directories.instance(id);
    let remove = move || {
        super::keep::save_replaced(&directory)?;
        remove_if_present(directory.root())
    };

    let removed = host::spawn_blocking(remove).await;
    if !matches!(removed, Ok(Ok(()))) {
        tracing::warn!(%id, "could not remove the files of a command: the next start of the agent removes them");
    }
}

async fn run_command(
    executor: &Executor,
    run: HeartRun,
    input: impl Stream<Item = Bytes> + Send + Unpin + 'static,
    sender: &mpsc::Sender<Bytes>,
    cancelled: &CancellationToken,
) -> Result<RunEnd, Failure> {
    let kind = ProcessKind::of_request(&run);
    let mut assigned = run.assigned;
    let terminal = run.terminal;
    let beside = run.beside;

    let _toolchains = executor.hold_toolchains(Some(&assigned.runtime), cancelled).await?;
    if kind.is_task() {
        executor.make_empty_directory(&assigned).await?;
    } else if beside.is_none() {
        executor.make_directory(&assigned, cancelled).await?;
    }
    let _freezer = if kind.is_task() {
        super::freeze::serve(executor, &mut assigned).map_err(not_started("create its socket"))?
    } else {
        None
    };

    let (theirs, ours) =
        terminal.as_ref().map_or_else(open_pipes, open_terminal).map_err(not_started("create pipes or a terminal"))?;
    let flush_delay = if terminal.is_some() { FLUSH_DELAY } else { MAX_DURATION };
    if let Some(terminal) = terminal {
        assigned.env.insert("TERM".to_owned(), terminal.kind);
    }

    let directory = executor.directories.instance(assigned.id);
    let secrets = environment::secrets_of(&assigned);
    let masks = host::spawn_blocking(move || Masks::of(secrets.masked()).map(Arc::new))
        .await
        .map_err(not_started("prepare the masking of secrets"))?;

    let one_off = OneOff { command: run.command, streams: Some(theirs), kind };
    let process = match beside {
        Some(id) => executor.start_in_instance(id, &assigned, one_off).await?,
        None => executor.start(standalone_launch(assigned, one_off, cancelled)).await?,
    };

    let ParentStreams { input: writer, outputs, size } = ours;
    let disconnected = cancelled.clone();
    let input_task = host::spawn(async move {
        let writer = forward_input(input, writer, size).await;
        // The request stays open as long as the caller waits for the response.
        disconnected.cancel();
        writer
    });
    let output_tasks = outputs.into_iter().map(|(kind, file)| {
        let is_unmasked = run.keeps_output && kind == FrameKind::Output;
        let masker = if is_unmasked { None } else { masks.clone().map(Masker::new) };
        host::spawn(print(kind, file, Masking { masker, flush_delay }, sender.clone()))
    });

    follow(&process, output_tasks.collect(), cancelled).await;
    // Keep the command's input open until here: otherwise, a program could mistake half of a dump for a complete one.
    drop(input_task);
    Ok(end_of(&directory.run()))
}

fn not_started<E: std::fmt::Display>(action: &str) -> impl FnOnce(E) -> Failure {
    move |error| crate::failure::failure(FailureCode::LaunchFailed, format!("could not {action}: {error}"))
}

/// Waits until a process has ended and all of its output has been sent.
async fn follow(process: &ProcessRecord, output_tasks: Vec<JoinHandle<()>>, cancelled: &CancellationToken) {
    let ended = runs::wait(&process.shim);
    tokio::pin!(ended);
    tokio::select! {
        () = &mut ended => {}
        _ = tokio::time::timeout(MAX_DURATION, cancelled.cancelled()) => {
            runs::request_stop(process);
            ended.await;
        }
    }

    for task in output_tasks {
        // Do not wait for a caller that has stopped reading.
        tokio::select! {
            _ = task => {}
            () = cancelled.cancelled() => {}
        }
    }
}

/// The launch of a command in its own instance.
pub(super) fn standalone_launch(assigned: AssignedInstance, one_off: OneOff, cancelled: &CancellationToken) -> Launch {
    Launch {
        needs_startup: !assigned.startup.is_empty(),
        assigned,
        port: None,
        run: 1,
        has_served: false,
        journaled: None,
        cancelled: cancelled.clone(),
        one_off: Some(one_off),
    }
}

/// How the process in a run directory ended.
pub(super) fn end_of(run_directory: &std::path::Path) -> RunEnd {
    let record = match records::read_with(run_directory, ExitRecord::read) {
        Ok(record) => record,
        Err(error) => return RunEnd::failed(format!("its exit code is unknown: {error}")),
    };
    match record.map(|record| record.ending) {
        Some(Ending::Exited { code }) => RunEnd { code: u8::try_from(code).ok(), message: None },
        Some(Ending::Signalled { signal }) => {
            RunEnd { code: u8::try_from(signal.saturating_add(128)).ok(), message: None }
        }
        Some(Ending::LaunchFailed { message }) => RunEnd::failed(message),
        None => RunEnd::failed("it was killed, together with its supervisor"),
    }
}

/// Our ends of a process's streams.
struct ParentStreams {
    input: Option<File>,
    outputs: Vec<(FrameKind, File)>,
    /// The terminal whose size the caller may change; none for pipes.
    size: Option<OwnedFd>,
}

fn open_pipes() -> io::Result<(Streams, ParentStreams)> {
    let pipe = || pipe_with(PipeFlags::CLOEXEC);
    let (read_input, input) = pipe()?;
    let (output, write_output) = pipe()?;
    let (errors, write_errors) = pipe()?;

    let theirs = Streams::new([read_input, write_output, write_errors], false);
    let ours = ParentStreams {
        input: Some(input.into()),
        outputs: vec![(FrameKind::Output, output.into()), (FrameKind::Errors, errors.into())],
        size: None,
    };
    Ok((theirs, ours))
}

fn open_terminal(terminal: &Terminal) -> io::Result<(Streams, ParentStreams)> {
    let size = Winsize { ws_row: terminal.size.rows, ws_col: terminal.size.columns, ws_xpixel: 0, ws_ypixel: 0 };
    let pair = openpty(Some(&size), None)?;
    for end in [&pair.master, &pair.slave] {
        rustix::io::fcntl_setfd(end, rustix::io::FdFlags::CLOEXEC)?;
    }

    let second = pair.slave.try_clone()?;
    let third = pair.slave.try_clone()?;
    let theirs = Streams::new([pair.slave, second, third], true);
    let ours = ParentStreams {
        input: Some(pair.master.try_clone()?.into()),
        outputs: vec![(FrameKind::Output, pair.master.try_clone()?.into())],
        size: Some(pair.master),
    };
    Ok((theirs, ours))
}

/// Passes the caller's input to a process until the caller disconnects. Returns the input's file if it is still open.
async fn forward_input(
    mut stream: impl Stream<Item = Bytes> + Unpin,
    mut writer: Option<File>,
    size: Option<OwnedFd>,
) -> Option<File> {
    let mut frames = Frames::default();
    while let Some(bytes) = stream.next().await {
        frames.push(&bytes);
        while let Ok(Some((kind, content))) = frames.next_frame() {
            match kind {
                FrameKind::Input => {
                    let Some(mut file) = writer.take() else {
                        continue;
                    };
                    // If the program does not read, this blocks a thread until it ends.
                    let write = move || file.write_all(&content).map(|()| file);
                    writer = host::spawn_blocking(write).await.ok().and_then(Result::ok);
                }
                // A terminal signals the end of input by a character.
                FrameKind::InputEnd if size.is_none() => writer = None,
                FrameKind::Size => {
                    if let Some(terminal) = &size
                        && let Ok(wanted) = serde_json::from_slice::<TerminalSize>(&content)
                    {
                        let size = rustix::termios::Winsize {
                            ws_row: wanted.rows,
                            ws_col: wanted.columns,
                            ws_xpixel: 0,
                            ws_ypixel: 0,
                        };
                        // If this fails, the command continues with the old size.
                        tcsetwinsize(terminal, size).unwrap_or_default();
                    }
                }
                FrameKind::InputEnd | FrameKind::Begin | FrameKind::Output | FrameKind::Errors | FrameKind::End => {}
            }
        }
    }
    writer
}

/// The masker of secrets, and how long it may hold back output that could be the beginning of a secret.
struct Masking {
    masker: Option<Masker>,
    flush_delay: Duration,
}

/// Forwards the output of a process, with secrets masked.
async fn print(
    kind: FrameKind,
    mut file: File,
    Masking { mut masker, flush_delay }: Masking,
    sender: mpsc::Sender<Bytes>,
) {
    let (chunks, mut receiver) = mpsc::channel::<Vec<u8>>(QUEUED_CHUNKS);
    tokio::task::spawn_blocking(move || {
        let mut buffer = vec![0; CHUNK_BYTES];
        // When the program has ended, reading from its terminal fails.
        while let Ok(count @ 1..) = file.read(&mut buffer) {
            if chunks.blocking_send(buffer[..count].to_vec()).is_err() {
                break;
            }
        }
    });

    loop {
        let chunk = tokio::time::timeout(flush_delay, receiver.recv()).await;
        let mut output = Vec::new();
        let is_eof = matches!(chunk, Ok(None));
        match (&mut masker, chunk) {
            (None, Ok(Some(chunk))) => output = chunk,
            (Some(masker), Ok(Some(chunk))) => masker.push(&chunk, &mut output),
            (Some(masker), Ok(None) | Err(_)) => masker.finish(&mut output),
            (None, Ok(None) | Err(_)) => {}
        }

        let is_disconnected = !output.is_empty() && sender.send(frame(kind, &output).into()).await.is_err();
        if is_disconnected || is_eof {
            return;
        }
    }
}

/// The permits for one-off commands.
pub(crate) fn permits() -> Arc<tokio::sync::Semaphore> {
    Arc::new(tokio::sync::Semaphore::new(RUNS_MAX))
}
