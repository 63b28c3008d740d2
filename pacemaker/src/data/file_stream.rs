//! Streams all directories of an application from one heart through the leader to another.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use common::id::{ApplicationId, NodeId};
use futures_util::{Stream, StreamExt as _, TryStreamExt as _, stream};
use pacemaker_core::instances::ClientPurpose;
use tokio::sync::oneshot;

use super::BackupRunner;
use super::client::{InputFailure, last_line, output, result};
use crate::nodes::task::{ClientRequest, RunningTask, TaskEvent, append_tail};
use crate::services::Content;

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
    pub(super) error: io::Error,
}

impl From<StreamFailure> for io::Error {
    fn from(StreamFailure { node, error }: StreamFailure) -> Self {
        Self::new(error.kind(), format!("node {node}: {error}"))
    }
}

impl BackupRunner {
    /// Runs a task of the sender and one of the receiver. The sender's input is the receiver's first line, and it ends
    /// with `last_pass`. That begins with the receiver's second line, or without one, at once.
    pub(super) async fn stream_files(
        &self,
        ends: FileStream,
        [send, receive]: [&[&str]; 2],
        mut last_pass: Option<impl Future<Output = io::Result<()>>>,
    ) -> Result<StreamReports, StreamFailure> {
        let at = |node| move |error| StreamFailure { node, error };
        let (connect, files) = oneshot::channel::<Content>();
        let files = stream::once(files).filter_map(async |files| files.ok()).flatten();
        let (source, bytes) = (InputFailure::default(), Arc::new(AtomicUsize::new(0)));
        let counter = Arc::clone(&bytes);
        let files = files.inspect_ok(move |chunk| {
            counter.fetch_add(chunk.len(), Ordering::Relaxed);
        });
        let receiver = self.files_client(ends, ends.to, receive, source.watch(files.boxed()));
        let mut receiver = receiver.await.map_err(at(ends.to))?;
        let (begin_last_pass, has_begun) = oneshot::channel::<()>();
        let (report, mut reported) = oneshot::channel();
        let (mut start, mut begin_last_pass) = (Some((connect, has_begun, report)), Some(begin_last_pass));
        let mut errors = Vec::new();
        let end = loop {
            let line = match receiver.next().await {
                // Its lines are short, and each waits for the sender, so they arrive whole and one by one.
                TaskEvent::Output(line) => line,
                TaskEvent::Errors(bytes) => {
                    append_tail(&mut errors, &bytes);
                    continue;
                }
                TaskEvent::End(end) => break end,
            };
            if let Some((connect, has_begun, report)) = start.take() {
                let rest = stream::once(has_begun).filter_map(async |sent| Some(Err(io::Error::other(sent.err()?))));
                let input = stream::iter([Ok(Bytes::from(line))]).chain(rest);
                let sender = self.files_client(ends, ends.from, send, input).await;
                let on_end = |line: &str| report.send(line.to_owned()).unwrap_or_default();
                // If one client is gone, the output of the receiver ends with the reason.
                drop(connect.send(output(sender.map_err(at(ends.from))?, on_end)));
            } else if let Some(last_pass) = last_pass.take() {
                last_pass.await.map_err(at(ends.from))?;
            }
            if let Some(begin) = begin_last_pass.take_if(|_| last_pass.is_none()) {
                begin.send(()).unwrap_or_default();
            }
        };
        source.explain("the files", Ok(())).map_err(at(ends.from))?;
        result(&end, &errors).map_err(at(ends.to))?;
        Ok(StreamReports {
            bytes: bytes.load(Ordering::Relaxed),
            sender: reported.try_recv().unwrap_or_default(),
            receiver: last_line(&errors),
        })
    }

    /// Runs a task without input on the target of a stream.
    pub(super) async fn run_on_target(&self, ends: FileStream, task: &str) -> io::Result<()> {
        let client = self.files_client(ends, ends.to, &[task], stream::empty()).await?;
        let outcome = client.finish().await;
        result(&outcome.end, &outcome.errors)
    }

    async fn files_client(
        &self,
        ends: FileStream,
        node: NodeId,
        task: &[&str],
        input: impl Stream<Item = io::Result<Bytes>> + Send + 'static,
    ) -> io::Result<RunningTask> {
        let request = ClientRequest { application: ends.application, purpose: ClientPurpose::FilesOn(node) };
        let copy = ends.copy.to_string();
        let args = [&["service", "client"], task, &["--with", &copy]].concat();
        let (args, mut tried) = (args.into_iter().map(str::to_owned).collect(), Vec::new());
        let started = self.one_offs.run_client(request, &mut tried, args, input).await;
        started.map_err(|error| io::Error::new(io::ErrorKind::NotConnected, error.to_string()))
    }
}
