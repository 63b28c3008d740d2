//! Copies the data of services if their own clients cannot do it, because they run inside the application and only
//! have its rights.
//!
//! Transfers run on threads that may block. The data passes through in pieces.

use std::io::{self, BufWriter, Read, Write as _};

use bytes::Bytes;
use common::api::backups::BackupWarning;
use common::id::{ApplicationId, ServiceName};
use common::manifest::service::{self, ExportedData, FILESYSTEM};
use futures_util::stream::BoxStream;
use futures_util::{StreamExt as _, stream};
use pacemaker_core::State;
use pacemaker_core::lookups::service_kinds::{self, Source};
use pacemaker_raft::thread::spawn_blocking;
use tokio::io::{AsyncReadExt as _, DuplexStream};
use tokio::runtime::Handle;
use tokio_util::io::{ReaderStream, StreamReader, SyncIoBridge};
use tokio_util::sync::CancellationToken;

use super::account::Account;
use super::beside::{SideDatabase, Swap};
use super::{
    LiveServer, Provider, ServiceError, ServiceRequest, WalReader, postgres, provider, request_for, with_timeout,
};
use crate::context::ClusterContext;

/// The buffer between a thread and the reader of its output.
const PIPE_BYTES: usize = 256 * 1024;

/// The bytes of an export.
pub(crate) type Content = BoxStream<'static, io::Result<Bytes>>;
/// Where a thread writes an export.
pub(super) type Output = BufWriter<SyncIoBridge<DuplexStream>>;

/// What a provider copies of the live data.
pub(crate) struct Export {
    pub(crate) content: Content,
    /// How the content differs from the data.
    pub(crate) warning: Option<BackupWarning>,
}

impl Export {
    /// Fails if the content has a warning.
    fn without_warning(self) -> io::Result<Self> {
        let Some(warning) = &self.warning else { return Ok(self) };
        let reason = format!("could not export it. {} `pm service backup` copies them anyway", warning.message);
        Err(io::Error::other(reason))
    }
}

/// Where an import goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ImportTarget {
    /// Into the live data. Data with other names stays.
    Live,
    /// Next to the live data, under this number.
    Loaded(u64),
    /// Like `Loaded`, for a backup that a user has uploaded, and may have forged.
    Uploaded(u64),
}

/// The server of a database, and the database's name there.
pub(crate) struct DatabaseAddress {
    pub(crate) hostname: String,
    pub(crate) port: u16,
    pub(crate) name: String,
}

/// A service, and the provider that copies its data.
pub(crate) struct Transfer {
    provider: &'static dyn Provider,
    request: ServiceRequest,
}

impl Transfer {
    /// The transfer of a service that an application has, or that another application shares with it.
    pub(crate) fn new(application: ApplicationId, service: &ServiceName, context: &ClusterContext) -> io::Result<Self> {
        let find = |state: &State, id: ApplicationId, name: &ServiceName| {
            let application = state.applications().get(&id)?;
            let service = application.services.iter().find(|service| service.name == *name)?.clone();
            Some((application.clone(), service))
        };
        let own = context.read(|state| find(state, application, service));
        // Providers work as the server's administrator.
        if own.is_some_and(|(application, service)| application.borrows_read_only(&service)) {
            let reason = "it is attached read-only, so only the application that it belongs to can export and import";
            return Err(io::Error::new(io::ErrorKind::InvalidInput, reason));
        }

        let (application, service) = context
            .read(|state| {
                let (application, service) = find(state, application, service)?;
                match service_kinds::source_of(state, application.id, &service) {
                    Source::Borrowed(origin) => find(state, origin.application, &origin.service),
                    _ => Some((application, service)),
                }
            })
            .ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, "there is no such service"))?;

        let request = request_for(&application, &service, context)?;
        let provider = provider(&request)?;
        Ok(Self { provider, request })
    }

    /// The kind of data that the provider exports.
    pub(crate) fn copies(&self) -> ExportedData {
        service::exported_data(self.provider.name())
    }

    /// True for files, which the service's own client swaps. These include the volume of a server in an image.
    pub(crate) fn is_directory(&self) -> bool {
        self.provider.name() == FILESYSTEM || service::runs_in_image(self.provider.name())
    }

    /// True if a dump is loaded next to the live database, and only replaces what it names.
    pub(crate) fn merges_databases(&self) -> bool {
        service::database(self.provider.name()).is_some_and(|kind| kind.stages_imports)
    }

    /// The application that the service belongs to, and the service's name there.
    pub(crate) fn origin(&self) -> (ApplicationId, ServiceName) {
        (self.request.owner, self.request.service.name.clone())
    }

    /// True if a client inside the application loads backups.
    pub(crate) fn has_client(&self) -> bool {
        self.copies() != ExportedData::All
    }

    /// True if the platform runs the server.
    pub(crate) fn is_managed(&self) -> bool {
        self.request.is_managed
    }

    /// The host, the port and the name of a database.
    pub(crate) fn address(&self) -> io::Result<DatabaseAddress> {
        let account = Account::for_request(&self.request)?;
        Ok(DatabaseAddress { hostname: account.hostname, port: account.port, name: account.name })
    }

    /// Lets the application log in with its password again, also on a new server.
    pub(crate) async fn admit(&self) -> io::Result<()> {
        with_timeout(self.provider.admit(self.request.clone())).await
    }

    /// Like [`admit`](Self::admit), but without a transaction if the login works. A transaction would count as a change,
    /// for which the next backup wakes a sleeping server.
    pub(crate) async fn admit_if_locked_out(&self) -> io::Result<()> {
        let is_accepted = with_timeout(async { Ok(self.provider.accepts_application(self.request.clone()).await) });
        if is_accepted.await? { Ok(()) } else { self.admit().await }
    }

    /// False if the server works, but lacks the database.
    pub(crate) async fn has_database(&self) -> io::Result<bool> {
        with_timeout(self.provider.has_database(self.request.clone())).await
    }

    /// True if a long statement is running, and the server would not notice that its client is gone.
    pub(crate) async fn has_unwatched_statement(&self) -> io::Result<bool> {
        with_timeout(self.provider.has_unwatched_statement(self.request.clone())).await
    }

    /// The size of the service in bytes, if its server reports it.
    pub(crate) async fn size(&self) -> io::Result<Option<u64>> {
        self.provider.size(self.request.clone()).await
    }

    /// Connects to a managed PostgreSQL server to read its files.
    pub(crate) async fn wal_reader(&self) -> io::Result<WalReader> {
        WalReader::open(&self.request).await
    }

    /// Connects to a managed PostgreSQL server to work on its copies.
    pub(crate) async fn live_server(&self) -> io::Result<LiveServer> {
        LiveServer::open(&self.request).await
    }

    /// Creates the extensions of the manifest that a PostgreSQL database lacks.
    pub(crate) async fn create_extensions(&self) -> io::Result<()> {
        with_timeout(postgres::extensions::create(&self.request, &self.address()?.name)).await
    }

    /// Reads the live data.
    pub(crate) async fn export(&self) -> io::Result<Export> {
        self.provider.export(self.request.clone()).await
    }

    /// Reads the live data for a download, which cannot carry a warning as a backup does. Users rely on the export of
    /// a managed server being of one moment, so any other result is an error.
    pub(crate) async fn export_for_user(&self) -> io::Result<Export> {
        let export = self.export().await?;
        if self.is_managed() { export.without_warning() } else { Ok(export) }
    }

    /// Reads the data that a swap has kept under this number.
    pub(crate) fn export_replaced(&self, number: u64) -> Content {
        self.provider.export_replaced(self.request.clone(), number)
    }

    pub(crate) async fn import(&self, content: Content, target: ImportTarget) -> io::Result<()> {
        self.provider.import(self.request.clone(), content, target).await
    }

    /// Creates an empty database for a dump that begins with `head`; none if data with this number is already loaded.
    pub(crate) async fn prepare(&self, number: u64, head: &str) -> io::Result<Option<String>> {
        self.provider.prepare(self.request.clone(), number, head).await
    }

    /// Makes other data live, and keeps the previous data. Returns the size of the previous data, if there was any.
    pub(crate) async fn swap(&self, swap: Swap) -> Result<Option<u64>, ServiceError> {
        self.provider.swap(self.request.clone(), swap).await
    }

    /// The memory in bytes that data next to the live data will take once it is live, if it is in memory.
    pub(crate) async fn memory_of(&self, data: SideDatabase) -> io::Result<Option<u64>> {
        self.provider.memory_of(self.request.clone(), data).await
    }

    /// Deletes data next to the live data.
    pub(crate) async fn discard(&self, data: SideDatabase) -> io::Result<()> {
        self.provider.discard(self.request.clone(), data).await
    }
}

/// Streams what a thread writes. If the thread fails, the stream ends with its error.
pub(super) fn spawn_writer(write: impl FnOnce(&mut Output) -> io::Result<()> + Send + 'static) -> Content {
    let (reader, writer) = tokio::io::duplex(PIPE_BYTES);
    let thread = spawn_blocking(move || {
        let mut out = BufWriter::new(SyncIoBridge::new(writer));
        write(&mut out)?;
        out.flush()
    });

    let failure = stream::once(thread).filter_map(async |result| match result {
        Ok(Ok(())) => None,
        Ok(Err(error)) => Some(Err(error)),
        Err(error) => Some(Err(io::Error::other(error))),
    });
    ReaderStream::new(reader).chain(failure).boxed()
}

/// Lets a thread read a stream. If this future is dropped, the thread's next read fails.
pub(super) async fn spawn_reader(
    content: Content,
    read: impl FnOnce(Box<dyn Read>) -> io::Result<()> + Send + 'static,
) -> io::Result<()> {
    let cancellation = CancellationToken::new();
    let _cancel_on_drop = cancellation.clone().drop_guard();
    let input = CancellableReader { content: StreamReader::new(content), cancellation, runtime: Handle::current() };

    spawn_blocking(move || read(Box::new(input))).await.map_err(io::Error::other)?
}

/// The input of a thread. A cancellation is an error, because after an end of file, an import would count as complete.
struct CancellableReader {
    content: StreamReader<Content, Bytes>,
    cancellation: CancellationToken,
    runtime: Handle,
}

impl Read for CancellableReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.cancellation.run_until_cancelled(self.content.read(buffer));
        self.runtime.block_on(read).unwrap_or_else(|| Err(io::Error::other("the import was aborted")))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::sync::oneshot;

    use super::*;

    /// Aborts a transfer once its thread is running, and returns the error that ends the thread's reading.
    async fn abort_while_reading(content: Content) -> io::Error {
        let (started_sender, started) = oneshot::channel();
        let (result_sender, result) = oneshot::channel();
        let transfer = spawn_reader(content, move |mut input| {
            started_sender.send(()).unwrap();
            result_sender.send(io::copy(&mut input, &mut io::sink())).unwrap();
            Ok(())
        });

        tokio::select! {
            biased;
            started = started => started.unwrap(),
            ended = transfer => panic!("the content has no end, but the transfer returned {ended:?}"),
        }
        tokio::time::timeout(Duration::from_secs(30), result).await.unwrap().unwrap().unwrap_err()
    }

    #[tokio::test]
    async fn aborted_import_stops_loading() {
        let endless = stream::repeat_with(|| Ok(Bytes::from_static(b"keys"))).boxed();

        let error = abort_while_reading(endless).await;

        assert_eq!(error.to_string(), "the import was aborted");
    }

    #[tokio::test]
    async fn aborted_import_does_not_wait_for_stalled_content() {
        let error = abort_while_reading(stream::pending().boxed()).await;

        assert_eq!(error.to_string(), "the import was aborted");
    }

    #[test]
    fn export_that_is_not_of_one_moment_fails_with_the_reason() {
        let export = |warning: Option<BackupWarning>| Export { content: stream::empty().boxed(), warning };
        let warning = BackupWarning::new("The keys are not of one moment.".to_owned());

        let error = export(Some(warning)).without_warning().err().unwrap();

        assert!(error.to_string().contains("not of one moment"), "{error}");
        assert!(export(None).without_warning().is_ok());
    }
}
