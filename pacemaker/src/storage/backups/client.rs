//! The client of a service: it reads and writes backups in a sandbox of the application, where it finds the service as
//! the application does.

use std::io;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use common::api::runs::RunEnd;
use futures_util::{Stream, StreamExt as _, TryStreamExt as _, stream};
use pacemaker_core::State;
use pacemaker_core::command::OrderRecovery;
use pacemaker_core::instances::ClientPurpose;
use pacemaker_core::records::backups::{Backup, BackupLocation};

use super::{Attempt, BackupKeeper};
use crate::nodes::task::{ClientRequest, LOST, RunningTask, TaskEvent, keep_last};
use crate::services::Content;

/// The only task that runs on the target of a move before that has the files.
pub(super) const RECEIVE: &str = "receive";

impl BackupKeeper {
    /// Starts a task of the client.
    pub(super) async fn client(
        &self,
        (due, tried): Attempt<'_>,
        task: &[&str],
        input: impl Stream<Item = io::Result<Bytes>> + Send + 'static,
    ) -> io::Result<RunningTask> {
        let is_directory = |state: &State| state.is_directory(due.application, &due.service);
        let purpose = match due.order.moves {
            Some(moves) if task == [RECEIVE] => ClientPurpose::FilesOn(moves.to),
            _ if self.context.replica.read(is_directory) => ClientPurpose::Files,
            _ => ClientPurpose::Database,
        };
        let (task, flags) = task.split_at(1);
        let words = [&["service", "client"], task, &[due.service.as_str()], flags].concat();
        let words = words.into_iter().map(str::to_owned);
        let begun = self.one_offs.run_client(
            ClientRequest {
                application: due.application,
                purpose,
            },
            tried,
            words.collect(),
            input,
        );
        begun
            .await
            .map_err(|error| io::Error::new(io::ErrorKind::NotConnected, error.to_string()))
    }

    /// Runs a task of the client, and returns the last part of its output.
    pub(super) async fn talk(
        &self,
        attempt: Attempt<'_>,
        words: &[&str],
        input: Content,
    ) -> io::Result<Vec<u8>> {
        let done = self.client(attempt, words, input).await?.finish().await;
        result(&done.end, &done.errors).map(|()| done.output)
    }

    /// Lets the client read a backup.
    pub(super) async fn feed(
        &self,
        attempt: Attempt<'_>,
        words: &[&str],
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
        let done = self.talk(attempt, words, source.watch(bytes)).await;
        source.explain("the backup", done)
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

/// What a client writes; ends with an error if the client fails. `at_end` gets the last line of its standard error.
pub(super) fn output(task: RunningTask, at_end: impl FnOnce(&str) + Send + 'static) -> Content {
    let bytes = stream::try_unfold(
        (task, Vec::new(), at_end),
        |(mut task, mut errors, at_end)| async move {
            loop {
                match task.next().await {
                    TaskEvent::Output(bytes) => {
                        return Ok(Some((Bytes::from(bytes), (task, errors, at_end))));
                    }
                    TaskEvent::Errors(bytes) => keep_last(&mut errors, &bytes),
                    TaskEvent::End(end) => {
                        at_end(
                            String::from_utf8_lossy(&errors)
                                .lines()
                                .next_back()
                                .unwrap_or_default(),
                        );
                        return result(&end, &errors).map(|()| None);
                    }
                }
            }
        },
    );
    bytes.boxed()
}

/// Whether a client succeeded; otherwise, the error in its own words.
pub(super) fn result(end: &RunEnd, words: &[u8]) -> io::Result<()> {
    if end.code == Some(0) {
        return Ok(());
    }
    let said = String::from_utf8_lossy(words).trim().to_owned();
    let why = match (&end.message, said.is_empty()) {
        (Some(message), _) => message.clone(),
        (None, false) => said,
        (None, true) => "its client failed without a message".to_owned(),
    };
    // If the client was lost, its work may be finished, or only half done.
    let kind = match why == LOST {
        true => io::ErrorKind::Interrupted,
        false => io::ErrorKind::Other,
    };
    Err(io::Error::new(kind, why))
}
