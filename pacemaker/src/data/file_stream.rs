//! Streams all directories of an application from one heart through the leader to another.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use common::id::{ApplicationId, NodeId};
use futures_util::{Stream, StreamExt as _, TryStreamExt as _, stream};
use pacemaker_views::instances::one_off::ClientPurpose;
use tokio::sync::oneshot;

use super::BackupRunner;
use super::client::{InputFailure, last_line, not_started, output, result};
use crate::nodes::task::{ClientRequest, RunningTask, TaskEvent, append_tail};
use crate::services::{Content, ServiceError};

/// The ends of a stream.
#[derive(Clone, Copy, Debug)]
pub(super) struct FileStream {
    pub(super) application: ApplicationId,
    pub(super) from: NodeId,
    pub(super) to: NodeId,
    /// The number of the copy that the target keeps.
    pub(super) copy: u64,
}

/// The size of a stream, and the last lines that its two clients wrote to standard error.
pub(super) struct StreamReports {
    pub(super) bytes: usize,
    pub(super) sender: String,
    pub(super) receiver: String,
}

/// The failure of a stream, and the node that it is due to.
pub(super) struct StreamFailure {
    pub(super) node: NodeId,
    pub(super) error: ServiceError,
}

impl From<StreamFailure> for io::Error {
    fn from(StreamFailure { node, error }: StreamFailure) -> Self {
        error.with_prefix(&format!("node {node}")).into()
    }
}

impl BackupRunner {
    /// Runs the task `send` on the source and the task `receive` on the target, and streams the files between them.
    ///
    /// The sender's input is the receiver's first line. The end of that input tells the sender to begin its last pass.
    /// With `before_last_pass`, the input ends after the receiver's second line has arrived and that step has
    /// succeeded. Without it, the input ends at once.
    pub(super) async fn stream_files(
        &self,
        ends: FileStream,
        [send, receive]: [&[&str]; 2],
        mut before_last_pass: Option<impl Future<Output = io::Result<()>>>,
    ) -> Result<StreamReports, StreamFailure> {
        let failure_on = |node| move |error: io::Error| StreamFailure { node, error: error.into() };

        // The receiver starts first. Its input, the sender's output, is connected later.
        let (connect, files) = oneshot::channel::<Content>();
        let files = stream::once(files).filter_map(async |files| files.ok()).flatten();
        let input_failure = InputFailure::default();
        let byte_count = Arc::new(AtomicUsize::new(0));
        let counter = Arc::clone(&byte_count);
        let files = files.inspect_ok(move |chunk| {
            counter.fetch_add(chunk.len(), Ordering::Relaxed);
        });
        let receiver = self.files_client(ends, ends.to, receive, input_failure.watch(files.boxed()));
        let mut receiver = receiver.await.map_err(failure_on(ends.to))?;

        let (begin_last_pass, has_begun) = oneshot::channel::<()>();
        let (report, mut sender_report) = oneshot::channel();
        let mut sender_channels = Some((connect, has_begun, report));
        let mut begin_last_pass = Some(begin_last_pass);
        let mut errors = Vec::new();
        let end = loop {
            let line = match receiver.next().await {
                // The receiver's lines are short, and each waits for the sender, so they arrive whole and one by one.
                TaskEvent::Output(line) => line,
                TaskEvent::Errors(bytes) => {
                    append_tail(&mut errors, &bytes);
                    continue;
                }
                TaskEvent::End(end) => break end,
            };

            if let Some((connect, has_begun, report)) = sender_channels.take() {
                let end_of_input =
                    stream::once(has_begun).filter_map(async |sent| Some(Err(io::Error::other(sent.err()?))));
                let input = stream::iter([Ok(Bytes::from(line))]).chain(end_of_input);
                let sender = self.files_client(ends, ends.from, send, input).await;
                // Sending the report fails only if this function has already returned.
                let on_end = |line: &str| report.send(line.to_owned()).unwrap_or_default();
                // If one client is gone, the output of the receiver ends with the reason.
                drop(connect.send(output(sender.map_err(failure_on(ends.from))?, on_end)));
            } else if let Some(before_last_pass) = before_last_pass.take() {
                before_last_pass.await.map_err(failure_on(ends.from))?;
            }

            if before_last_pass.is_none()
                && let Some(begin) = begin_last_pass.take()
            {
                // A sender that is already gone needs no signal.
                begin.send(()).unwrap_or_default();
            }
        };

        input_failure.explain("the files", Ok(())).map_err(failure_on(ends.from))?;
        result(&end, &errors).map_err(failure_on(ends.to))?;
        Ok(StreamReports {
            bytes: byte_count.load(Ordering::Relaxed),
            sender: sender_report.try_recv().unwrap_or_default(),
            receiver: last_line(&errors),
        })
    }

    /// Runs a task without input on the target of a stream.
    pub(super) async fn run_on_target(&self, ends: FileStream, task: &str) -> io::Result<()> {
        let client = self.files_client(ends, ends.to, &[task], stream::empty()).await?;
        let outcome = client.finish().await;
        result(&outcome.end, &outcome.errors)
    }

    /// Starts a task on all directories that the application has on a node.
    pub(super) async fn files_client(
        &self,
        ends: FileStream,
        node: NodeId,
        task: &[&str],
        input: impl Stream<Item = io::Result<Bytes>> + Send + 'static,
    ) -> io::Result<RunningTask> {
        let request = ClientRequest { application: ends.application, purpose: ClientPurpose::FilesOn(node) };
        let copy = ends.copy.to_string();
        let args = [&["service", "client"], task, &["--with", &copy]].concat();
        let args = args.into_iter().map(str::to_owned).collect();

        let mut tried = Vec::new();
        self.one_offs.run_client(request, &mut tried, args, input).await.map_err(not_started)
    }
}
