//! The client of a service: it reads and writes backups in a sandbox of the application, where it finds the service as
//! the application does.

use std::io;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use common::api::runs::RunEnd;
use common::application::image::VOLUMES;
use common::id::ApplicationId;
use futures_util::{Stream, StreamExt as _, TryStreamExt as _, stream};
use pacemaker_core::State;
use pacemaker_core::command::OrderRecovery;
use pacemaker_core::data::DueBackup;
use pacemaker_core::instances::ClientPurpose;
use pacemaker_core::records::backups::{Backup, BackupLocation};

use super::{Attempt, BackupRunner};
use crate::nodes::task::{ClientRequest, LOST, RunningTask, TaskEvent, append_tail};
use crate::services::Content;

impl BackupRunner {
    /// Starts a task of the client.
    pub(super) async fn client(
        &self,
        (due, tried): Attempt<'_>,
        task: &[&str],
        input: impl Stream<Item = io::Result<Bytes>> + Send + 'static,
    ) -> io::Result<RunningTask> {
        let is_directory = |state: &State| state.is_directory(due.application, &due.service);
        let server = self.image_server(due);
        let (application, service) = match server {
            Some(server) => (server, VOLUMES),
            None => (due.application, due.service.as_str()),
        };
        let purpose = if server.is_some() || self.context.read(is_directory) {
            ClientPurpose::Files
        } else {
            ClientPurpose::Database
        };
        let (task, flags) = task.split_at(1);
        let args = [&["service", "client"], task, &[service], flags].concat();
        let args = args.into_iter().map(str::to_owned);
        let started = self.one_offs.run_client(
            ClientRequest {
                application,
                purpose,
            },
            tried,
            args.collect(),
            input,
        );
        started
            .await
            .map_err(|error| io::Error::new(io::ErrorKind::NotConnected, error.to_string()))
    }

    /// The server whose volume has the data of an order, if it runs from an image.
    pub(super) fn image_server(&self, due: &DueBackup) -> Option<ApplicationId> {
        self.context
            .read(|state| Some(state.image_server(due.application, &due.service)?.id))
    }

    /// Runs a task of the client, and returns the last part of its output.
    pub(super) async fn run_task(
        &self,
        attempt: Attempt<'_>,
        args: &[&str],
        input: Content,
    ) -> io::Result<Vec<u8>> {
        let outcome = self.client(attempt, args, input).await?.finish().await;
        result(&outcome.end, &outcome.errors).map(|()| outcome.output)
    }

    /// Lets the client read a backup.
    pub(super) async fn feed_backup(
        &self,
        attempt: Attempt<'_>,
        args: &[&str],
        backup: &Backup,
    ) -> io::Result<Vec<u8>> {
        let (due, failures) = (attempt.0, attempt.1.len());
        let bytes = if backup.place == BackupLocation::Archive {
            self.replay(
                &OrderRecovery {
                    application: due.application,
                    service: due.service.clone(),
                    to: backup.at,
                },
                failures,
            )
            .await?
        } else {
            self.read(backup).await?
        };
        let source = InputFailure::default();
        let outcome = self.run_task(attempt, args, source.watch(bytes)).await;
        source.explain("the backup", outcome)
    }
}

/// The error of a task's input. The task itself only notices that its input ends early.
#[derive(Clone, Default)]
pub(super) struct InputFailure(Arc<OnceLock<String>>);

impl InputFailure {
    pub(super) fn watch(&self, input: Content) -> Content {
        let failure = Arc::clone(&self.0);
        input
            .inspect_err(move |error| {
                failure.get_or_init(|| error.to_string());
            })
            .boxed()
    }

    /// The task's outcome, unless its `input` has failed.
    pub(super) fn explain<T>(&self, input: &str, outcome: io::Result<T>) -> io::Result<T> {
        self.0.get().map_or(outcome, |reason| {
            Err(io::Error::other(format!(
                "could not read {input}: {reason}"
            )))
        })
    }
}

/// What a client writes; ends with an error if the client fails. `on_end` gets the last line of its standard error.
pub(super) fn output(task: RunningTask, on_end: impl FnOnce(&str) + Send + 'static) -> Content {
    let bytes = stream::try_unfold(
        (task, Vec::new(), on_end),
        |(mut task, mut errors, on_end)| async move {
            loop {
                match task.next().await {
                    TaskEvent::Output(bytes) => {
                        return Ok(Some((Bytes::from(bytes), (task, errors, on_end))));
                    }
                    TaskEvent::Errors(bytes) => append_tail(&mut errors, &bytes),
                    TaskEvent::End(end) => {
                        on_end(&last_line(&errors));
                        return result(&end, &errors).map(|()| None);
                    }
                }
            }
        },
    );
    bytes.boxed()
}

/// The last line that a client wrote to standard error, which has its report.
pub(super) fn last_line(errors: &[u8]) -> String {
    let text = String::from_utf8_lossy(errors);
    text.lines().next_back().unwrap_or_default().to_owned()
}

/// Whether a client succeeded; otherwise, the error in its own words.
pub(super) fn result(end: &RunEnd, output: &[u8]) -> io::Result<()> {
    if end.code == Some(0) {
        return Ok(());
    }
    let text = String::from_utf8_lossy(output).trim().to_owned();
    let reason = match (&end.message, text.is_empty()) {
        (Some(message), _) => message.clone(),
        (None, false) => text,
        (None, true) => "its client failed without a message".to_owned(),
    };
    // If the client was lost, its work may be finished, or only half done.
    let kind = match reason == LOST {
        true => io::ErrorKind::Interrupted,
        false => io::ErrorKind::Other,
    };
    Err(io::Error::new(kind, reason))
}
