//! The client of a service: it reads and writes backups in a sandbox of the application, where it finds the service as
//! the application does.

use std::io;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use common::api::runs::RunEnd;
use common::application::image::VOLUMES;
use common::id::{ApplicationId, ServiceName};
use common::restore_report::{IncompleteRestore, RESTORE_REPORT_MAX_BYTES};
use futures_util::{Stream, StreamExt as _, TryStreamExt as _, stream};
use pacemaker_core::State;
use pacemaker_core::command::OrderRecovery;
use pacemaker_core::data::jobs::DueOrder;
use pacemaker_core::lookups::service_kinds;
use pacemaker_core::records::backups::{Backup, BackupLocation};
use pacemaker_core::records::services::ServiceReference;
use pacemaker_views::data::archives::plans::postgres_server;
use pacemaker_views::data::server_copies::origin_of;
use pacemaker_views::instances::one_off::ClientPurpose;

use super::gzip::{peek_dump, wrap_uncompressed};
use super::{Attempt, BackupRunner};
use crate::nodes::one_off::{OneOffError, OneOffs};
use crate::nodes::task::{ClientRequest, RunningTask, TaskEvent, TaskFailure, append_tail};
use crate::services::{Content, ServiceError, Transfer};

impl BackupRunner {
    /// Starts a task of the client.
    pub(super) async fn client(
        &self,
        Attempt { due, tried }: Attempt<'_>,
        task: &[&str],
        input: impl Stream<Item = io::Result<Bytes>> + Send + 'static,
    ) -> io::Result<RunningTask> {
        let is_directory = |state: &State| service_kinds::is_directory(state, due.application, &due.service);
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
        let args = args.into_iter().map(str::to_owned).collect();
        self.one_offs.run_client(ClientRequest { application, purpose }, tried, args, input).await.map_err(not_started)
    }

    /// Starts `pm server` in the sandbox of a managed server.
    pub(super) async fn server_command(&self, server: ApplicationId, words: &[&str]) -> io::Result<RunningTask> {
        let request = ClientRequest { application: server, purpose: ClientPurpose::Files };
        let args = ["server"].iter().chain(words).map(ToString::to_string).collect();
        self.one_offs.run_client(request, &mut Vec::new(), args, stream::empty()).await.map_err(not_started)
    }

    /// Starts the task that writes a backup. For a directory, `input` offers the packs of earlier backups.
    pub(super) async fn backup_client(
        &self,
        attempt: Attempt<'_>,
        transfer: &Transfer,
        input: Content,
    ) -> io::Result<RunningTask> {
        let due = attempt.due;
        let server = self.context.read(|state| postgres_server(state, due.application, &due.service));
        if let Some(server) = server {
            return self.start_dump(server, transfer, &transfer.address()?.name).await;
        }

        // On an offered server, its administrator may have locked the account on purpose.
        if transfer.is_managed() {
            transfer.admit().await?;
        }

        let mut task = vec!["backup"];
        if transfer.is_directory() {
            // After a final backup, the files are deleted, so it may not leave any out.
            task.extend(["--tolerate", if due.order.is_final_backup() { "damaged" } else { "unreadable" }]);
        }
        self.client(attempt, &task, input).await
    }

    async fn start_dump(&self, server: ApplicationId, transfer: &Transfer, database: &str) -> io::Result<RunningTask> {
        let address = transfer.address()?;
        self.server_command(server, &["dump", &address.hostname, &address.port.to_string(), database]).await
    }

    /// A backup of one database of a managed PostgreSQL.
    pub(super) async fn dump_database(
        &self,
        server: ApplicationId,
        transfer: &Transfer,
        name: &str,
    ) -> io::Result<Content> {
        Ok(output(self.start_dump(server, transfer, name).await?, |_| ()))
    }

    /// The source of an order as a dump. An archive is replayed for it, and a running server is dumped.
    pub(super) async fn open_dump(&self, attempt: &Attempt<'_>, source: &Backup) -> io::Result<Content> {
        let origin = self.context.read(|state| origin_of(state, attempt.due, source));
        let Some(ServiceReference { application, service }) = origin else {
            return self.read(source).await;
        };
        if !matches!(source.place, BackupLocation::ServerOf(_)) {
            return self.replay(&OrderRecovery { application, service, to: source.at }, attempt.tried.len()).await;
        }

        let server = self.context.read(|state| postgres_server(state, application, &service));
        let server = server.ok_or_else(|| io::Error::other("the server that has the data was deleted"))?;
        let transfer = Transfer::new(application, &service, &self.context)?;
        self.dump_database(server, &transfer, &transfer.address()?.name).await
    }

    /// The server whose volume has the data of an order, if it runs from an image.
    pub(super) fn image_server(&self, due: &DueOrder) -> Option<ApplicationId> {
        self.context.read(|state| Some(service_kinds::image_server(state, due.application, &due.service)?.id))
    }

    /// Runs a task of the client, and returns the last part of its output.
    pub(super) async fn run_task(&self, attempt: Attempt<'_>, args: &[&str], input: Content) -> io::Result<Vec<u8>> {
        let due = attempt.due;
        self.finish_client(due, self.client(attempt, args, input).await?).await
    }

    /// Waits for a client, adds its notices to the log of an order, and returns the last part of its output.
    pub(super) async fn finish_client(&self, due: &DueOrder, client: RunningTask) -> io::Result<Vec<u8>> {
        let outcome = client.finish_with_tail(RESTORE_REPORT_MAX_BYTES).await;

        if let Ok(IncompleteRestore { summary, details }) = serde_json::from_slice(&outcome.output) {
            self.log(due, &details).await;
            return Err(ServiceError::Incomplete(summary).into());
        }

        let mut last_errors = Vec::new();
        append_tail(&mut last_errors, &outcome.errors);
        result(&outcome.end, &last_errors)?;

        let notices = String::from_utf8_lossy(&outcome.errors);
        if !notices.is_empty() {
            self.log(due, notices.trim_end()).await;
        }
        Ok(outcome.output)
    }

    /// Lets the client read a backup.
    pub(super) async fn feed_backup(
        &self,
        attempt: Attempt<'_>,
        args: &[&str],
        backup: &Backup,
    ) -> io::Result<Vec<u8>> {
        let bytes = self.read(backup).await?;
        // A plain archive that breaks off after a file that ends with zeros would look complete to the client.
        let bytes = if backup.packs.is_some() { wrap_uncompressed(bytes) } else { bytes };
        self.feed(attempt, args, bytes).await
    }

    /// Opens the source of an order, and creates a database for it inside the live server. None if the data of this
    /// order is already live.
    pub(super) async fn prepare_database(
        &self,
        attempt: &Attempt<'_>,
        transfer: &Transfer,
        backup: &Backup,
    ) -> io::Result<Option<(String, Content)>> {
        let (head, bytes) = peek_dump(self.open_dump(attempt, backup).await?).await;
        let database = transfer.prepare(attempt.due.order.order, &head).await?;
        Ok(database.map(|database| (database, bytes)))
    }

    /// Lets the client read the bytes of a backup.
    pub(super) async fn feed(&self, attempt: Attempt<'_>, args: &[&str], bytes: Content) -> io::Result<Vec<u8>> {
        let input_failure = InputFailure::default();
        let outcome = self.run_task(attempt, args, input_failure.watch(bytes)).await;
        input_failure.explain("the backup", outcome)
    }
}

/// Puts the files of an archive from a backup into a directory: either all of them or none. Other files stay.
pub(crate) async fn import_files(
    one_offs: &OneOffs,
    application: ApplicationId,
    service: &ServiceName,
    archive: Content,
) -> io::Result<()> {
    let request = ClientRequest { application, purpose: ClientPurpose::Files };
    let args = ["service", "client", "import", service.as_str()].map(str::to_owned).to_vec();
    let input_failure = InputFailure::default();
    // A plain archive that breaks off after a file that ends with zeros would look complete to the client.
    let input = input_failure.watch(wrap_uncompressed(archive));
    let client = one_offs.run_client(request, &mut Vec::new(), args, input).await.map_err(not_started)?;

    let outcome = client.finish().await;
    input_failure.explain("the backup", result(&outcome.end, &outcome.errors))
}

/// The error of a task that no node has accepted.
#[expect(clippy::needless_pass_by_value, reason = "as `map_err` gives it")]
pub(super) fn not_started(error: OneOffError) -> io::Error {
    ServiceError::Unreachable(error.to_string()).into()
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
        match self.0.get() {
            Some(reason) => Err(io::Error::other(format!("could not read {input}: {reason}"))),
            None => outcome,
        }
    }
}

/// A client's output, which ends with an error if the client fails. `on_end` gets the last line of its standard error.
pub(super) fn output(task: RunningTask, on_end: impl FnOnce(&str) + Send + 'static) -> Content {
    let bytes = stream::try_unfold((task, Vec::new(), on_end), |(mut task, mut errors, on_end)| async move {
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
    });
    bytes.boxed()
}

/// The last line that a client wrote to standard error, which has its report.
pub(super) fn last_line(errors: &[u8]) -> String {
    let text = String::from_utf8_lossy(errors);
    text.lines().next_back().unwrap_or_default().to_owned()
}

/// Whether a client succeeded; otherwise, the error in its own words.
pub(crate) fn result(end: &RunEnd, output: &[u8]) -> io::Result<()> {
    if end.code == Some(0) {
        return Ok(());
    }

    // Summaries show only the first line, so that line must have the cause.
    let text = String::from_utf8_lossy(output).trim().replace("error: could not use the service\n  why: ", "");
    let reason = match (&end.message, text.is_empty()) {
        (Some(message), _) => message.clone(),
        (None, false) => text,
        (None, true) => "its client failed without a message".to_owned(),
    };

    match TaskFailure::from_reason(&reason) {
        // If the client was lost, its work may be finished, or only half done.
        TaskFailure::NodeLost => Err(ServiceError::Interrupted(reason).into()),
        TaskFailure::Reported => Err(io::Error::other(reason)),
    }
}
