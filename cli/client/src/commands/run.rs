//! `pm run` and `pm app exec`: run a command in an application, with the user's terminal.

use std::io::{self, IsTerminal as _, Read, Write as _};
use std::os::fd::AsFd as _;
use std::pin::pin;

use bytes::Bytes;
use clap::Args;
use common::api::ApplicationView;
use common::api::runs::{RUN, RunEnd, RunRequest, START, StartRun, Terminal, TerminalSize};
use common::frames::{FrameKind, Frames, frame};
use common::id::{ApplicationId, ApplicationName, InstanceId, InstanceTypeName, VersionNumber};
use common::instance::{InstanceGoal, InstanceState};
use futures_util::stream::BoxStream;
use futures_util::{StreamExt as _, stream};
use nix::sys::termios::{SetArg, Termios, cfmakeraw, tcgetattr, tcsetattr};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;

use super::job::finish;
use super::keep::warn_that_commands_lack_files;
use crate::connection::Connection;
use crate::error::{CommandError, CommandResult};
use crate::terminal::data;

/// Arguments of `pm run`.
#[derive(Debug, Args)]
#[command(after_long_help = "\
The command uses the terminal, or the input and output, of `pm`, and `pm` ends with its exit code. The command ends
when `pm` does, unless you use --detach: then it continues as a job, whose log has the output. On a terminal and in
logs, secrets are replaced by •••.")]
pub(crate) struct RunArguments {
    /// The application.
    application: ApplicationName,
    /// Use the runtime and variables of this instance type [default: the first one].
    #[arg(long = "type", value_name = "TYPE")]
    instance_type: Option<InstanceTypeName>,
    /// Use this failed release [default: the current one, or else the newest one].
    #[arg(long, value_parser = crate::terminal::value::release)]
    release: Option<VersionNumber>,
    /// Skip the `startup` commands.
    #[arg(long, conflicts_with = "detach")]
    no_startup: bool,
    /// Return immediately instead of waiting.
    #[arg(long)]
    detach: bool,
    /// The program and its arguments, which no shell interprets.
    #[arg(required = true, last = true, value_name = "COMMAND")]
    command: Vec<String>,
}

/// Arguments of `pm app exec`.
#[derive(Debug, Args)]
#[command(after_long_help = "\
  pm app exec shop --type worker -- ps aux
  pm app exec 12 -- sh
`pm status APP` shows the numbers. The command shares the instance's limits, and ends with it at the latest.")]
pub(crate) struct ExecArguments {
    /// An application, or the number of an instance.
    #[arg(value_name = "APP|INSTANCE")]
    target: ApplicationName,
    /// Use a running instance of this type [default: the first type].
    #[arg(long = "type", value_name = "TYPE")]
    instance_type: Option<InstanceTypeName>,
    /// The program and its arguments, which no shell interprets.
    #[arg(required = true, last = true, value_name = "COMMAND")]
    command: Vec<String>,
}

/// The most that is read from standard input at once.
const CHUNK_BYTES: usize = 64 * 1024;
/// Pieces of input that wait to be sent. When there are more, reading pauses.
const QUEUED_CHUNKS: usize = 16;

/// Runs a command in a new instance.
pub(crate) async fn run(connection: &Connection, arguments: &RunArguments) -> CommandResult {
    let name = &arguments.application;
    let application = connection.application(name).await?;
    let RunArguments { instance_type, command, .. } = arguments;
    let action = format!("run `{}` in `{name}`", command[0]);
    if matches!(&command[..], [line] if line.contains(' ')) {
        connection.inform("notice: no shell reads this command; for pipes and variables, write `-- sh -c '…'`");
    }
    warn_that_commands_lack_files(connection, &application);

    if arguments.detach {
        let request =
            StartRun { command: command.clone(), instance_type: instance_type.clone(), release: arguments.release };
        let started = connection.change(&START, application.id, &request, &action).await?;
        return finish(connection, &started, &action, true).await;
    }

    let request = RunRequest {
        command: command.clone(),
        instance_type: instance_type.clone(),
        release: arguments.release,
        instance: None,
        keeps_output: !io::stdout().is_terminal(),
        skips_startup: arguments.no_startup,
        read_only: None,
        terminal: terminal(),
    };
    run_attached(connection, application.id, request, action).await
}

/// Runs a command inside a running instance.
pub(crate) async fn exec(connection: &Connection, arguments: &ExecArguments) -> CommandResult {
    let target = &arguments.target;
    let program = &arguments.command[0];

    // With `--type`, a number is the name of an application.
    let (application, instance) = match (target.as_str().parse(), &arguments.instance_type) {
        (Ok(instance), None) => (application_of(connection, instance).await?, instance),
        (_, instance_type) => {
            let application = connection.application(target).await?;
            let action = format!("run `{program}` in `{target}`");
            let instance = running_instance(&application, instance_type.as_ref())
                .map_err(|reason| CommandError::failed(action, reason))?;
            (application.id, instance)
        }
    };

    let action = format!("run `{program}` in instance {instance}");
    let request = RunRequest {
        command: arguments.command.clone(),
        instance: Some(instance),
        keeps_output: !io::stdout().is_terminal(),
        terminal: terminal(),
        ..RunRequest::default()
    };
    run_attached(connection, application, request, action).await
}

/// Finds the application of an instance, in any workspace.
async fn application_of(connection: &Connection, instance: InstanceId) -> CommandResult<ApplicationId> {
    let action = format!("find instance {instance}");
    let applications = connection.client.applications(None, None).await.map_err(connection.failed(action.clone()))?;

    let has_instance = |view: &&ApplicationView| {
        view.versions
            .iter()
            .flat_map(|version| &version.instance_types)
            .flat_map(|instance_type| &instance_type.instances)
            .any(|candidate| candidate.id == instance)
    };
    let Some(application) = applications.iter().find(has_instance) else {
        let reason = "there is no such instance, or you may not see it; `pm status APP` lists the instances";
        return Err(CommandError::failed(action, reason));
    };
    Ok(application.id)
}

/// Chooses an instance of the current release that has a process, preferably one that has passed its start check.
fn running_instance(application: &ApplicationView, wanted: Option<&InstanceTypeName>) -> Result<InstanceId, String> {
    let name = &application.name;
    let Some(current) = application.versions.iter().find(|version| version.is_current) else {
        return Err(format!("it has no current release; `pm why {name}` explains why"));
    };

    let types = &current.instance_types;
    let Some(instance_type) =
        types.iter().find(|instance_type| wanted.is_none_or(|wanted| instance_type.name == *wanted))
    else {
        let names: Vec<&str> = types.iter().map(|instance_type| instance_type.name.as_str()).collect();
        return Err(format!("it has no such instance type, only `{}`", names.join("`, `")));
    };

    let type_name = &instance_type.name;
    instance_type
        .instances
        .iter()
        .filter(|instance| instance.goal == InstanceGoal::Running && instance.pid.is_some())
        .min_by_key(|instance| instance.state != InstanceState::Running)
        .map(|instance| instance.id)
        .ok_or_else(|| {
            format!(
                "no instance of `{type_name}` is running and awake; `pm run {name} --type {type_name} -- COMMAND` \
                 starts a new one"
            )
        })
}

/// The user's terminal, unless input or output is redirected.
pub(crate) fn terminal() -> Option<Terminal> {
    let has_terminal = io::stdin().is_terminal() && io::stdout().is_terminal();
    has_terminal.then(|| Terminal { kind: std::env::var("TERM").unwrap_or_else(|_| "dumb".to_owned()), size: size() })
}

/// Runs a command with the input and output of this process, and returns its outcome.
pub(crate) async fn run_attached(
    connection: &Connection,
    application: ApplicationId,
    request: RunRequest,
    action: String,
) -> CommandResult {
    run_with_input(connection, application, AttachedRun { request, input: Box::new(io::stdin()) }, action).await
}

/// A command, and the input that it reads.
pub(crate) struct AttachedRun {
    pub(crate) request: RunRequest,
    pub(crate) input: Box<dyn Read + Send>,
}

/// Runs a command with the output of this process, and returns its outcome.
pub(crate) async fn run_with_input(
    connection: &Connection,
    application: ApplicationId,
    run: AttachedRun,
    action: String,
) -> CommandResult {
    let AttachedRun { request, input } = run;
    let has_terminal = request.terminal.is_some();
    let (sender, output) = begin(connection, application, &request, &action).await?;

    let raw_mode = has_terminal.then(RawMode::enable).flatten();
    forward_input(input, sender, has_terminal);
    let result = show_to_end(output, connection, action).await;
    drop(raw_mode);
    result
}

/// Runs a command that asks for a `step` with its first output, and gets its input only once that step has succeeded.
pub(crate) async fn run_with_step(
    connection: &Connection,
    (application, run): (ApplicationId, AttachedRun),
    action: String,
    step: impl Future<Output = CommandResult>,
) -> CommandResult {
    let (sender, mut output) = begin(connection, application, &run.request, &action).await?;

    let mut frames = Frames::default();
    let mut unshown = Vec::new();
    let has_asked = loop {
        match frames.next_frame().map_err(|error| CommandError::failed(&action, error.to_string()))? {
            Some((FrameKind::Output, _)) => break true,
            Some((kind, content)) => {
                unshown.extend(frame(kind, &content));
                if kind == FrameKind::End {
                    break false;
                }
            }
            None => match output.next().await {
                Some(chunk) => frames.push(&chunk.map_err(connection.failed(&action))?),
                None => break false,
            },
        }
    };
    unshown.extend(frames.into_rest());

    if has_asked {
        step.await?;
        forward_input(run.input, sender, false);
    }
    show_to_end(stream::iter([Ok(unshown.into())]).chain(output), connection, action).await
}

/// Starts a command. Returns the sender of its further frames, and its output.
async fn begin(
    connection: &Connection,
    application: ApplicationId,
    request: &RunRequest,
    action: &str,
) -> CommandResult<(mpsc::Sender<Bytes>, BoxStream<'static, Result<Bytes, pacemaker_client::Error>>)> {
    let request = serde_json::to_vec(request).map_err(|error| CommandError::failed(action, error.to_string()))?;

    let (sender, frames) = mpsc::channel(QUEUED_CHUNKS);
    let begin = frame(FrameKind::Begin, &request).into();
    // This cannot fail, because the receiver still exists.
    sender.send(begin).await.unwrap_or_default();
    let frames = stream::unfold(frames, |mut frames| async move { Some((Ok(frames.recv().await?), frames)) });
    let output =
        connection.client.stream(&RUN, application, Some(frames.boxed())).await.map_err(connection.failed(action))?;
    Ok((sender, output.boxed()))
}

/// Prints the output in the frames of a command, and fails if the command does.
pub(crate) async fn show_to_end(
    output: impl futures_util::Stream<Item = Result<Bytes, pacemaker_client::Error>>,
    connection: &Connection,
    action: String,
) -> CommandResult {
    match show(output, connection, &action).await? {
        RunEnd { code: Some(0), message: None } => Ok(()),
        RunEnd { code: Some(exit_code), message: None } => Err(CommandError::silent_exit(exit_code)),
        RunEnd { message, .. } => {
            let reason = message.unwrap_or_else(|| "the command did not start".to_owned());
            Err(CommandError::failed(action, reason))
        }
    }
}

/// Sends the user's input, and the terminal's size whenever that changes.
fn forward_input(mut input: Box<dyn Read + Send>, sender: mpsc::Sender<Bytes>, has_terminal: bool) {
    let input_sender = sender.clone();
    // This is not a blocking task of the runtime, because the runtime would wait for a key press when it shuts down.
    std::thread::spawn(move || {
        let mut buffer = vec![0; CHUNK_BYTES];
        loop {
            let chunk = match input.read(&mut buffer) {
                Ok(0) | Err(_) => frame(FrameKind::InputEnd, &[]),
                Ok(count) => frame(FrameKind::Input, &buffer[..count]),
            };
            let is_eof = chunk.len() == frame(FrameKind::InputEnd, &[]).len();
            if input_sender.blocking_send(chunk.into()).is_err() || is_eof {
                break;
            }
        }
    });

    host::spawn(async move {
        let mut changes = signal(SignalKind::window_change()).ok();
        // Keeps the sender until the command ends: closing the stream would end the request.
        loop {
            match &mut changes {
                Some(changes) if has_terminal => changes.recv().await,
                Some(_) | None => std::future::pending().await,
            };
            let size = serde_json::to_vec(&size()).unwrap_or_default();
            if sender.send(frame(FrameKind::Size, &size).into()).await.is_err() {
                break;
            }
        }
    });
}

async fn show(
    output: impl futures_util::Stream<Item = Result<Bytes, pacemaker_client::Error>>,
    connection: &Connection,
    action: &str,
) -> CommandResult<RunEnd> {
    let mut output = pin!(output);
    let mut frames = Frames::default();
    let stream_error = |reason: &str| CommandError::failed(action, reason);

    while let Some(chunk) = output.next().await {
        frames.push(&chunk.map_err(connection.failed(action))?);
        while let Some((kind, content)) = frames.next_frame().map_err(|error| stream_error(&error.to_string()))? {
            let written = match kind {
                FrameKind::Output => data::write(&content),
                FrameKind::Errors => io::stderr().lock().write_all(&content),
                FrameKind::End => {
                    return serde_json::from_slice(&content).map_err(|error| stream_error(&error.to_string()));
                }
                FrameKind::Begin | FrameKind::Input | FrameKind::InputEnd | FrameKind::Size => Ok(()),
            };
            if let Err(error) = written {
                // The reader closed stdout, as `head -1` does, so the command ends too.
                let is_closed = error.kind() == io::ErrorKind::BrokenPipe;
                return if is_closed {
                    Ok(RunEnd { code: Some(141), message: None })
                } else {
                    Err(CommandError::file(action, &error))
                };
            }
        }
    }
    Err(stream_error("the transfer broke off: the connection to the node was lost, which ended the command"))
}

fn size() -> TerminalSize {
    match rustix::termios::tcgetwinsize(io::stdout()) {
        Ok(size) => TerminalSize { rows: size.ws_row, columns: size.ws_col },
        Err(_) => TerminalSize::default(),
    }
}

/// The terminal in raw mode, which passes on every key. Dropping this value restores the previous mode.
pub(crate) struct RawMode(Termios);

impl RawMode {
    /// Returns `None` if standard input is not a terminal.
    pub(crate) fn enable() -> Option<Self> {
        let before = tcgetattr(io::stdin().as_fd()).ok()?;
        let mut raw = before.clone();
        cfmakeraw(&mut raw);
        tcsetattr(io::stdin().as_fd(), SetArg::TCSANOW, &raw).ok()?;
        Some(Self(before))
    }
}

impl Drop for RawMode {
    fn drop(&mut self) {
        // A destructor cannot report that the terminal is gone.
        tcsetattr(io::stdin().as_fd(), SetArg::TCSANOW, &self.0).unwrap_or_default();
    }
}
