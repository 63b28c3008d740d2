//! Delegated tasks: `pm` does something for the cluster in a sandbox on a heart, with the rights of the user who wants
//! it.
//!
//! No pacemaker ever reads what strangers have written, nor does any process that could do harm: a repository may have
//! links to any file.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use common::api::runs::{HeartRun, RunEnd, SANDBOX_PM, Terminal};
use common::api::ssh_keys::{SESSION_COMMAND, SESSION_VERB};
use common::assignment::AssignedInstance;
use common::frames::{FrameKind, Frames, frame};
use common::id::{ApplicationId, ApplicationName, NodeId, WorkspaceStub};
use common::secret::Secret;
use common::toolchain::ToolSpec;
use futures_util::{Stream, StreamExt as _, stream};
use pacemaker_core::users::rights::Rights;
use pacemaker_views::instances::one_off::ClientPurpose;
use pacemaker_views::instances::task;
use pacemaker_views::users::ssh_keys;
use parking_lot::Mutex;
use reqwest::Body;
use tokio::sync::oneshot;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::one_off::{CommandOutput, OneOffError, OneOffs, PreparedInstance, start_frame};
use crate::auth::random::random_key;

/// How much of the end of a task's output is kept.
const TAIL_MAX_BYTES: usize = 2_000;

/// The user for whom a session runs `pm`.
pub(crate) struct SessionUser<'a> {
    pub(crate) rights: &'a Rights,
    pub(crate) token: Secret,
}

/// The command line of a session, and its terminal if it has one.
pub(crate) struct SessionRequest {
    pub(crate) line: String,
    pub(crate) terminal: Option<Terminal>,
}

/// A task for `pm`.
#[derive(Debug)]
pub(crate) struct DelegatedTask {
    pub(crate) workspace: WorkspaceStub,
    pub(crate) application: ApplicationName,
    /// The arguments of `pm`.
    pub(crate) arguments: Vec<String>,
    /// Secret variables for the process.
    pub(crate) secrets: BTreeMap<&'static str, Secret>,
    /// The toolchains that the task needs.
    pub(crate) tools: Vec<ToolSpec>,
}

/// An event that a running task reports.
pub(crate) enum TaskEvent {
    /// Standard output.
    Output(Vec<u8>),
    /// Standard error.
    Errors(Vec<u8>),
    /// The task has ended.
    End(RunEnd),
}

/// How a task ended, and the last part of what it wrote.
pub(crate) struct TaskResult {
    pub(crate) end: RunEnd,
    pub(crate) output: Vec<u8>,
    pub(crate) errors: Vec<u8>,
}

/// A running task, which is stopped when this is dropped.
pub(crate) struct RunningTask {
    chunks: CommandOutput,
    frames: Frames,
    _cancel_guard: DropGuard,
}

/// The application whose services a client uses, and its purpose.
#[derive(Clone, Copy)]
pub(crate) struct ClientRequest {
    pub(crate) application: ApplicationId,
    pub(crate) purpose: ClientPurpose,
}

impl OneOffs {
    /// Starts a task, which reads `input`, on the first node that answers.
    pub(crate) async fn run_task(
        &self,
        task: DelegatedTask,
        input: impl Stream<Item = Bytes> + Send + 'static,
    ) -> Result<RunningTask, OneOffError> {
        self.run_task_except(Vec::new(), task, input).await
    }

    /// Starts a task on a node that is not among `tried`.
    pub(crate) async fn run_task_except(
        &self,
        tried: Vec<NodeId>,
        task: DelegatedTask,
        input: impl Stream<Item = Bytes> + Send + 'static,
    ) -> Result<RunningTask, OneOffError> {
        let chunks = input.map(|piece| frame(FrameKind::Input, &piece));
        let end = stream::once(async { frame(FrameKind::InputEnd, &[]) });
        self.run_adjusted(tried, task, |_| {}, chunks.chain(end)).await
    }

    /// Starts a task whose input already consists of frames, after `adjust` has changed what the heart is told.
    async fn run_adjusted(
        &self,
        mut tried: Vec<NodeId>,
        task: DelegatedTask,
        adjust: impl Fn(&mut HeartRun),
        input: impl Stream<Item = Vec<u8>> + Send + 'static,
    ) -> Result<RunningTask, OneOffError> {
        // The input is only taken once a node has accepted the task.
        let input = Arc::new(Mutex::new(Some(input)));
        let mut first_error = None;
        loop {
            let id = Self::number()?;
            let workspace = &task.workspace;
            let name = &task.application;
            let prepared = self.replica.read(|state| task::task(state, workspace, name, id, &tried));
            let (node, assigned) = match prepared {
                Ok(prepared) => prepared,
                Err(rejection) => return Err(first_error.unwrap_or(OneOffError::Refused(rejection))),
            };

            let mut run = self.heart_run(&task, assigned);
            adjust(&mut run);
            let begin = start_frame(&run)?;

            let cancel = CancellationToken::new();
            let cancel_guard = cancel.clone().drop_guard();
            let (accept, accepted) = oneshot::channel();
            let input_slot = Arc::clone(&input);
            let chunks = stream::once(async move {
                accepted.await.ok()?;
                take(&input_slot)
            })
            .filter_map(std::future::ready)
            .flatten();
            let frames = until_cancelled(stream::once(async { begin }).chain(chunks), cancel).map(Ok::<_, io::Error>);

            match self.start(node, Body::wrap_stream(frames)).await {
                Ok(output) => {
                    // If the receiver is gone, the node has closed the connection, which the task's reader notices.
                    accept.send(()).unwrap_or_default();
                    return Ok(RunningTask::new(output, cancel_guard));
                }
                Err(error) => {
                    first_error.get_or_insert(error);
                    tried.push(node);
                }
            }
        }
    }

    /// Starts `pm` with a user's command line and token. `input` consists of frames.
    pub(crate) async fn run_session(
        &self,
        SessionUser { rights, token }: SessionUser<'_>,
        SessionRequest { line, terminal }: SessionRequest,
        input: impl Stream<Item = Vec<u8>> + Send + 'static,
    ) -> Result<RunningTask, String> {
        let workspace = self.replica.read(|state| ssh_keys::session_workspace(state, rights));
        // No application has this name, so the sandbox gets nothing from any application. The random name also spreads
        // sessions over the hearts.
        let name = random_key().and_then(|key| ApplicationName::parse(&format!("ssh-{key}")).ok());
        let task = DelegatedTask {
            workspace: workspace.ok_or("the cluster has no workspace")?,
            application: name.ok_or("could not generate a name for the session")?,
            arguments: vec![SESSION_VERB.to_owned()],
            secrets: BTreeMap::from([("PM_TOKEN", token)]),
            tools: Vec::new(),
        };

        let adjust = |run: &mut HeartRun| {
            run.terminal.clone_from(&terminal);
            run.assigned.env.insert(SESSION_COMMAND.to_owned(), line.clone());
        };
        self.run_adjusted(Vec::new(), task, adjust, input).await.map_err(|error| error.to_string())
    }

    /// Runs `pm` in a sandbox with the application's services, but without its package. The command is stopped if its
    /// input fails. It runs on a node that was not tried, if there is one.
    pub(crate) async fn run_client(
        &self,
        client: ClientRequest,
        tried: &mut Vec<NodeId>,
        arguments: Vec<String>,
        input: impl Stream<Item = io::Result<Bytes>> + Send + 'static,
    ) -> Result<RunningTask, OneOffError> {
        let instance = self
            .prepare_client(client.application, client.purpose, tried)
            // All nodes have been tried, and may have recovered.
            .or_else(|_| self.prepare_client(client.application, client.purpose, &[]))?;
        tried.push(instance.node);
        self.run_prepared(instance, arguments, input).await
    }

    /// Runs `pm` in an instance, but without its package. The command is stopped if its input fails.
    pub(crate) async fn run_prepared(
        &self,
        PreparedInstance { node, mut assigned }: PreparedInstance,
        arguments: Vec<String>,
        input: impl Stream<Item = io::Result<Bytes>> + Send + 'static,
    ) -> Result<RunningTask, OneOffError> {
        assigned.startup.clear();
        self.run_with_input(node, &delegated_run(assigned, arguments), input).await
    }

    /// Runs `pm` in an instance, with its package. The command is stopped if its input fails.
    pub(crate) async fn run_in_package(
        &self,
        PreparedInstance { node, assigned }: PreparedInstance,
        arguments: Vec<String>,
        input: impl Stream<Item = io::Result<Bytes>> + Send + 'static,
    ) -> Result<RunningTask, OneOffError> {
        let command = [vec![SANDBOX_PM.to_owned()], arguments].concat();
        self.run_with_input(node, &HeartRun { is_delegated: false, ..delegated_run(assigned, command) }, input).await
    }

    async fn run_with_input(
        &self,
        node: NodeId,
        run: &HeartRun,
        input: impl Stream<Item = io::Result<Bytes>> + Send + 'static,
    ) -> Result<RunningTask, OneOffError> {
        let begin = start_frame(run)?;
        let cancel = CancellationToken::new();
        let cancel_guard = cancel.clone().drop_guard();
        let chunks = input.map(|piece| Ok(frame(FrameKind::Input, &piece?)));
        let end = stream::once(async { Ok(frame(FrameKind::InputEnd, &[])) });
        let frames = stream::once(async { Ok::<_, io::Error>(begin) }).chain(chunks).chain(end);

        let output = self.start(node, Body::wrap_stream(until_cancelled(frames, cancel))).await?;
        Ok(RunningTask::new(output, cancel_guard))
    }

    fn heart_run(&self, task: &DelegatedTask, mut assigned: AssignedInstance) -> HeartRun {
        if let Some(tls) = &self.tls {
            let authority = tls.identity().authority.clone();
            assigned.env.insert("PM_CA".to_owned(), authority);
        }
        assigned.runtime.tools.clone_from(&task.tools);
        for (name, value) in &task.secrets {
            let name = (*name).to_owned();
            assigned.secrets.insert(name.clone());
            assigned.env.insert(name, value.reveal().to_owned());
        }
        delegated_run(assigned, task.arguments.clone())
    }
}

/// Keeps a task's input open for exactly as long as the task is wanted, because the task is stopped when it ends.
///
/// The input may come from a machine that has died. A task that waited for the rest would keep its locks.
fn until_cancelled<Input: Stream>(frames: Input, cancel: CancellationToken) -> impl Stream<Item = Input::Item> {
    frames.chain(stream::pending()).take_until(cancel.cancelled_owned())
}

/// A run of `pm` itself with these arguments.
fn delegated_run(assigned: AssignedInstance, arguments: Vec<String>) -> HeartRun {
    HeartRun {
        assigned,
        command: arguments,
        terminal: None,
        keeps_output: true,
        beside: None,
        job: None,
        is_delegated: true,
    }
}

fn take<T>(shared: &Mutex<Option<T>>) -> Option<T> {
    shared.lock().take()
}

impl RunningTask {
    fn new(chunks: CommandOutput, cancel_guard: DropGuard) -> Self {
        Self { chunks, frames: Frames::default(), _cancel_guard: cancel_guard }
    }

    /// The task's output as frames, up to the frame that says how the task ended.
    pub(crate) fn into_frames(self) -> impl Stream<Item = Vec<u8>> + Send {
        stream::unfold(Some(self), async |task| {
            let mut task = task?;
            Some(match task.next().await {
                TaskEvent::Output(bytes) => (frame(FrameKind::Output, &bytes), Some(task)),
                TaskEvent::Errors(bytes) => (frame(FrameKind::Errors, &bytes), Some(task)),
                TaskEvent::End(end) => (frame(FrameKind::End, &serde_json::to_vec(&end).ok()?), None),
            })
        })
    }

    /// Waits for the end of the task.
    pub(crate) async fn finish(self) -> TaskResult {
        self.finish_with_tail(TAIL_MAX_BYTES).await
    }

    /// Waits for the end of the task, and keeps this many of the last bytes of its output and of its errors.
    pub(crate) async fn finish_with_tail(mut self, max_bytes: usize) -> TaskResult {
        let mut output = Vec::new();
        let mut errors = Vec::new();
        loop {
            match self.next().await {
                TaskEvent::Output(bytes) => append_up_to(&mut output, &bytes, max_bytes),
                TaskEvent::Errors(bytes) => append_up_to(&mut errors, &bytes, max_bytes),
                TaskEvent::End(end) => {
                    return TaskResult { end, output, errors };
                }
            }
        }
    }

    /// The next report. If the node is lost, the task ends without an exit code.
    pub(crate) async fn next(&mut self) -> TaskEvent {
        loop {
            match self.frames.next_frame() {
                Ok(Some((FrameKind::Output, content))) => return TaskEvent::Output(content),
                Ok(Some((FrameKind::Errors, content))) => return TaskEvent::Errors(content),
                Ok(Some((FrameKind::End, content))) => {
                    return serde_json::from_slice(&content).map_or_else(|_| lost(), TaskEvent::End);
                }
                Ok(Some((FrameKind::Begin | FrameKind::Input | FrameKind::InputEnd | FrameKind::Size, _))) => {}
                Ok(None) => match self.chunks.next().await {
                    Some(Ok(piece)) => self.frames.push(&piece),
                    Some(Err(_)) | None => return lost(),
                },
                Err(_) => return lost(),
            }
        }
    }
}

/// Adds to a task's output, of which only the last part is kept.
pub(crate) fn append_tail(tail: &mut Vec<u8>, bytes: &[u8]) {
    append_up_to(tail, bytes, TAIL_MAX_BYTES);
}

fn append_up_to(tail: &mut Vec<u8>, bytes: &[u8], max_bytes: usize) {
    tail.extend_from_slice(bytes);
    let surplus = tail.len().saturating_sub(max_bytes);
    tail.drain(..surplus);
}

/// Why a task ended if its node was lost.
const NODE_LOST_REASON: &str = "the node that ran it stopped answering";

/// Why a task has failed.
#[derive(Clone, Copy, Debug)]
pub(crate) enum TaskFailure {
    /// Its node was lost, so its result is unknown.
    NodeLost,
    /// Its node has reported the failure.
    Reported,
}

impl TaskFailure {
    /// Reads the reason of a failure. `RunEnd` is a wire format, which only has the reason as text.
    pub(crate) fn from_reason(reason: &str) -> Self {
        if reason == NODE_LOST_REASON { Self::NodeLost } else { Self::Reported }
    }
}

fn lost() -> TaskEvent {
    TaskEvent::End(RunEnd::failed(NODE_LOST_REASON))
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[test]
    fn dropped_task_is_stopped_although_its_input_waits_for_a_dead_machine() {
        let cancel = CancellationToken::new();
        let mut input = until_cancelled(stream::iter([1]).chain(stream::pending()), cancel.clone()).boxed();
        assert_eq!(input.next().now_or_never(), Some(Some(1)));

        cancel.cancel();

        assert_eq!(input.next().now_or_never(), Some(None));
    }

    #[test]
    fn task_continues_after_its_last_input() {
        let mut input = until_cancelled(stream::empty::<u8>(), CancellationToken::new()).boxed();

        assert_eq!(input.next().now_or_never(), None);
    }
}
