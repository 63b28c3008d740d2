//! Starts and stops a router: a list of its parts in the order of their dependencies.

use std::net::SocketAddr;
use std::panic::AssertUnwindSafe;
use std::path::PathBuf;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use common::metrics::Names;
use common::public_url::RouterPorts;
use common::statistics::Counters;
use http::HeaderValue;
use node::dialer::Dialer;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::buffer::budget::Budget;
use crate::config::{BufferLimits, Config};
use crate::connections::activity::ClientTimeouts;
use crate::connections::certificate_file::CertificateFile;
use crate::connections::listen::{self, Listeners};
use crate::connections::tls::Tls;
use crate::connections::{certificates, descriptors};
use crate::report::RouterIdentity;
use crate::statistics::access_log::{AccessLog, OpenError};
use crate::statistics::tally::TallySender;
use crate::statistics::{WorkerStatistics, metrics};
use crate::table::file::TableFile;
use crate::table::{self, Tables};
use crate::worker::{Https, Limits, Shared};
use crate::{api, report, serve};

/// Why a router could not start, or stopped.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The configuration is invalid.
    #[error("the router's configuration is invalid: {reason}")]
    Config {
        /// The field, and what is wrong with it.
        reason: &'static str,
    },
    /// The data directory could not be created.
    #[error("could not create the router's data directory {path}")]
    DataDirectory {
        /// The directory.
        path: PathBuf,
        /// The system's error.
        #[source]
        source: std::io::Error,
    },
    /// The access log could not be opened.
    #[error("could not start the access log")]
    AccessLog(#[from] OpenError),
    /// The public address could not be bound.
    #[error("could not listen on {address} (is another router running there?)")]
    Listen {
        /// The address.
        address: SocketAddr,
        /// The system's error.
        #[source]
        source: std::io::Error,
    },
    /// A worker's thread could not be started.
    #[error("could not start worker {worker}")]
    Thread {
        /// The worker's number.
        worker: usize,
        /// The system's error.
        #[source]
        source: std::io::Error,
    },
    /// A worker failed while the router was running.
    #[error("worker {worker} failed")]
    Worker {
        /// The worker's number.
        worker: usize,
        /// The system's error; `None` if the worker panicked.
        #[source]
        source: Option<std::io::Error>,
    },
    /// The API's listener failed.
    #[error("could not serve the router's API")]
    Api(#[source] std::io::Error),
}

/// A running router.
pub struct Running {
    /// The router's API routes, which the agent merges with those of the node's other roles.
    pub routes: axum::Router,
    /// The router's metrics as OpenMetrics text, without the `# EOF` line.
    pub metrics: Arc<dyn Fn(Names) -> String + Send + Sync>,
    /// Request counts for the node's statistics.
    pub counters: Counters,
    /// The public address, with the actual port.
    pub address: SocketAddr,
    /// The public address for HTTPS, with the actual port; `None` if it is not configured.
    pub https_address: Option<SocketAddr>,
    /// Completes after shutdown and drain, or when a worker fails.
    pub finished: JoinHandle<Result<(), Error>>,
}

common::debug_fields!(Running, address, https_address);

/// Starts a router, which already serves the table on disk when this returns.
///
/// # Errors
/// If the configuration is invalid, or if the data directory, the address or a thread is
/// unavailable. An unreachable cluster is not an error.
pub async fn start(config: Config, shutdown: CancellationToken) -> Result<Running, Error> {
    config.validate()?;
    std::fs::create_dir_all(&config.data_dir)
        .map_err(|source| Error::DataDirectory { path: config.data_dir.clone(), source })?;

    let workers = config.worker_count();
    let (tally_sender, counters) = TallySender::pair();
    let (tables, table_file) = load_table(&config, workers, tally_sender);
    let (tls, certificate_file) = load_certificates(&config, &tables);
    let (log, log_writer) = if config.access_log {
        AccessLog::open(&config.data_dir).map(|(log, writer)| (Some(log), Some(writer)))?
    } else {
        (None, None)
    };

    let (http, address) = bind(config.listen, &config)?;
    let (https, https_address) = match config.https {
        Some(address) => bind(address, &config).map(|(listeners, bound_address)| (listeners, Some(bound_address)))?,
        None => (Vec::new(), None),
    };

    let limits = limits(&config, workers);
    let shared = Arc::new(Shared {
        dialer: Dialer::for_role(&config.data_dir),
        tables: Arc::new(tables),
        statistics: (0..workers).map(|_| WorkerStatistics::default()).collect(),
        log,
        limits,
        buffers: Arc::new(buffer_budget(&config, limits.connections * workers)),
        trusted_clients: config.trusted_clients.clone(),
        uses_cluster_proxies: config.uses_cluster_proxies,
        address: address.ip(),
        port: HeaderValue::from(address.port()),
        https: https_address
            .map(|address| Https { config: tls.server_config(), port: HeaderValue::from(address.port()) }),
        tls,
        stop: CancellationToken::new(),
    });
    let threads = spawn_workers(&shared, Listeners::per_worker(http, https))?;
    tracing::info!(%address, https = ?https_address, workers, "the router is listening");

    // A child token, so that a worker's failure stops only this role, and the caller decides about the rest.
    let shutdown = shutdown.child_token();

    let files = StoredFiles { table: table_file, certificates: certificate_file };
    let ports = RouterPorts { http: address.port(), https: https_address.map(|address| address.port()) };
    let background = BackgroundTasks {
        tasks: follow_cluster(&shared, BoundConfig { config: &config, ports }, files, &shutdown),
        log_writer,
    };

    Ok(Running {
        routes: api::routes(Arc::clone(&shared), config.data_dir, config.token_hashes),
        metrics: metrics::scraper(&shared),
        counters,
        address,
        https_address,
        finished: tokio::spawn(supervise(shared, threads, background, shutdown)),
    })
}

/// Loads the table that an earlier router saved here, and puts it into use.
fn load_table(config: &Config, workers: usize, tally_sender: TallySender) -> (Tables, TableFile) {
    let file = TableFile::in_directory(&config.data_dir);
    let tables = Tables::new(workers, config.cluster.clone(), tally_sender).with_age(file.age());
    let waker = config.client.waker(Dialer::for_role(&config.data_dir));
    tables.with_registry(|registry| {
        registry.set_api_proxy(config.api.clone());
        registry.waker = Some(waker);
    });

    if let Some(table) = file.load(&config.cluster) {
        tracing::info!(
            generation = table.generation.0,
            routes = table.routes.len(),
            "serving the routing table on disk"
        );
        tables.install(&table);
    }
    (tables, file)
}

/// Loads the certificates that an earlier router saved here, and puts them into use.
fn load_certificates(config: &Config, tables: &Tables) -> (Arc<Tls>, CertificateFile) {
    let file = CertificateFile::in_directory(&config.data_dir);
    let tls = Tls::new();
    if let Some(certificates) = file.load(&config.cluster) {
        tls.install(&certificates, tables);
    }
    (Arc::new(tls), file)
}

/// Binds a listener for each worker.
fn bind(address: SocketAddr, config: &Config) -> Result<(Vec<std::net::TcpListener>, SocketAddr), Error> {
    let workers = config.worker_count();
    // The listeners of an older router are only for IPv4.
    host::port::or_ipv4(address, |address| match config.listeners_of {
        Some(process) => listen::take_over(process, address, workers, config.silence_limit),
        None => listen::bind(address, workers, config.silence_limit),
    })
    .map_err(|source| Error::Listen { address, source })
}

/// The configuration, and the ports that were opened for it.
#[derive(Clone, Copy)]
struct BoundConfig<'a> {
    config: &'a Config,
    ports: RouterPorts,
}

/// Starts the tasks that follow the cluster's state and report to it.
fn follow_cluster(
    shared: &Arc<Shared>,
    BoundConfig { config, ports }: BoundConfig<'_>,
    files: StoredFiles,
    shutdown: &CancellationToken,
) -> [JoinHandle<()>; 4] {
    let tables = || Arc::clone(&shared.tables);
    let certificates =
        certificates::CertificateWatcher { tls: Arc::clone(&shared.tls), file: files.certificates, tables: tables() };
    let client = || config.client.clone();
    let identity = RouterIdentity { node: config.node, ports, trusted_clients: config.trusted_clients.clone() };
    [
        tokio::spawn(table::follow(tables(), client(), files.table, shutdown.clone())),
        tokio::spawn(certificates.run(client(), shutdown.clone())),
        tokio::spawn(crate::keep_awake::run(tables(), shutdown.clone())),
        tokio::spawn(report::run(Arc::clone(shared), client(), identity, shutdown.clone())),
    ]
}

/// Starts a router and serves its API on `listener` until `shutdown`.
///
/// # Errors
/// As [`start`], and when a worker or the API's listener fails.
pub async fn run(config: Config, listener: tokio::net::TcpListener, shutdown: CancellationToken) -> Result<(), Error> {
    let running = start(config, shutdown.clone()).await?;
    axum::serve(listener, running.routes)
        .with_graceful_shutdown(shutdown.cancelled_owned())
        .await
        .map_err(Error::Api)?;
    running.finished.await.expect("the supervisor neither panics nor is aborted")
}

/// The limits of each worker.
fn limits(config: &Config, workers: usize) -> Limits {
    let connections = descriptors::max_connections(config.connections_max).div_ceil(workers);
    Limits {
        connections,
        requests: connections,
        drain: config.drain_limit,
        hold: config.hold_limit,
        connect: config.connect_limit,
        response: config.response_limit,
        timeouts: ClientTimeouts {
            head: whole_seconds(config.head_limit),
            idle: whole_seconds(config.idle_limit),
            body: whole_seconds(config.body_limit),
            write: whole_seconds(config.write_limit),
            long_pause: whole_seconds(config.long_pause_limit),
            silence: whole_seconds(config.silence_limit),
        },
    }
}

/// The budget of the buffers, whose files must leave enough descriptors for this many connections.
fn buffer_budget(config: &Config, connections: usize) -> Budget {
    let files = descriptors::max_files(config.buffers.files, connections);
    Budget::new(config.data_dir.clone(), BufferLimits { files, ..config.buffers })
}

/// Connections are checked once a second, so the shortest timeout is one second.
fn whole_seconds(limit: Duration) -> u32 {
    u32::try_from(limit.as_secs()).unwrap_or(u32::MAX / 2).max(1)
}

/// How a worker ended.
struct WorkerExit {
    worker: usize,
    /// The outer error is a panic.
    result: thread::Result<std::io::Result<()>>,
}

struct Workers {
    ended: mpsc::Receiver<WorkerExit>,
    threads: Vec<thread::JoinHandle<()>>,
}

struct BackgroundTasks {
    tasks: [JoinHandle<()>; 4],
    log_writer: Option<thread::JoinHandle<()>>,
}

fn spawn_workers(shared: &Arc<Shared>, listeners: Vec<Listeners<std::net::TcpListener>>) -> Result<Workers, Error> {
    let (exit_sender, ended) = mpsc::channel(listeners.len().max(1));
    let mut threads = Vec::with_capacity(listeners.len());
    for (worker, listeners) in listeners.into_iter().enumerate() {
        let shared = Arc::clone(shared);
        let exit_sender = exit_sender.clone();
        let thread = thread::Builder::new()
            .name(format!("router-{worker}"))
            .spawn(move || {
                let run = AssertUnwindSafe(|| serve::run(shared, worker, listeners));
                let result = std::panic::catch_unwind(run);
                if exit_sender.blocking_send(WorkerExit { worker, result }).is_err() {
                    tracing::debug!(worker, "a worker ended after the router had stopped waiting for it");
                }
            })
            .map_err(|source| Error::Thread { worker, source })?;
        threads.push(thread);
    }
    Ok(Workers { ended, threads })
}

/// Waits for shutdown or a worker's failure, drains the others, and waits for every part to end.
async fn supervise(
    shared: Arc<Shared>,
    mut workers: Workers,
    background: BackgroundTasks,
    shutdown: CancellationToken,
) -> Result<(), Error> {
    let mut outcome = Ok(());
    tokio::select! {
        () = shutdown.cancelled() => {}
        ended = workers.ended.recv() => outcome = Err(ended.map_or_else(lost_workers_error, worker_error)),
    }

    shared.stop.cancel();
    shutdown.cancel();
    while let Some(exit) = workers.ended.recv().await {
        if outcome.is_ok() && !matches!(exit.result, Ok(Ok(()))) {
            outcome = Err(worker_error(exit));
        }
    }

    for (worker, thread) in workers.threads.into_iter().enumerate() {
        if thread.join().is_err() {
            tracing::error!(worker, "a worker's thread panicked outside its main loop");
        }
    }
    for task in background.tasks {
        if let Err(error) = task.await {
            tracing::error!(%error, "a task of the router failed");
        }
    }

    let finish_log = move || {
        if let (Some(log), Some(writer)) = (&shared.log, background.log_writer) {
            log.end();
            if writer.join().is_err() {
                tracing::error!("the access log's writer panicked");
            }
        }
    };
    if let Err(error) = host::spawn_blocking(finish_log).await {
        tracing::error!(%error, "could not finish the access log");
    }

    outcome
}

fn worker_error(WorkerExit { worker, result }: WorkerExit) -> Error {
    Error::Worker { worker, source: result.ok().and_then(Result::err) }
}

/// The error if every worker is gone without a result.
fn lost_workers_error() -> Error {
    Error::Worker { worker: 0, source: None }
}

/// The files from which the router starts while no pacemaker responds.
struct StoredFiles {
    table: TableFile,
    certificates: CertificateFile,
}
