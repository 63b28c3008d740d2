//! The client of a service: it reads and writes backups in a sandbox of the application, where it finds the service as
//! the application does.

use std::io;
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use common::api::runs::RunEnd;
use futures_util::{Stream, StreamExt as _, TryStreamExt as _, stream};

use super::{Attempt, BackupKeeper};
use crate::services::Content;
use crate::task::{LOST, RunningTask, TaskEvent, keep_last};
use pacemaker_core::records::backups::Backup;

impl BackupKeeper {
    /// Starts a task of the client.
    pub(super) async fn client(
        &self,
        (due, tried): Attempt<'_>,
        task: &[&str],
        input: impl Stream<Item = io::Result<Bytes>> + Send + 'static,
    ) -> io::Result<RunningTask> {
        let (task, flags) = task.split_at(1);
        let words = [&["service", "client"], task, &[due.service.as_str()], flags].concat();
        let words = words.into_iter().map(str::to_owned);
        let begun = self
            .one_offs
            .run_client(due.application, tried, words.collect(), input);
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
        let unread = Arc::new(Mutex::new(None));
        let seen = Arc::clone(&unread);
        let keep = move |error: &io::Error| {
            *seen.lock().unwrap_or_else(PoisonError::into_inner) = Some(error.to_string());
        };
        let bytes = self.read(backup).await?.inspect_err(keep);
        let done = self.talk(attempt, words, bytes.boxed()).await;
        // The client only knows that its input ended early.
        let unread = unread.lock().unwrap_or_else(PoisonError::into_inner).take();
        match unread {
            Some(why) => Err(io::Error::other(format!(
                "could not read the backup: {why}"
            ))),
            None => done,
        }
    }
}

/// What a client writes; ends with an error if the client fails.
pub(super) fn output(doing: RunningTask) -> Content {
    let bytes = stream::try_unfold((doing, Vec::new()), |(mut doing, mut words)| async move {
        loop {
            match doing.next().await {
                TaskEvent::Output(bytes) => return Ok(Some((Bytes::from(bytes), (doing, words)))),
                TaskEvent::Errors(bytes) => keep_last(&mut words, &bytes),
                TaskEvent::End(end) => return result(&end, &words).map(|()| None),
            }
        }
    });
    bytes.boxed()
}

/// Whether a client succeeded; otherwise, the error in its own words.
fn result(end: &RunEnd, words: &[u8]) -> io::Result<()> {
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
