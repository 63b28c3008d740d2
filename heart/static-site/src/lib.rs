//! Serves a directory of files over HTTP: the runtime `paasmaker.runtime.static`, and also `paasmaker.runtime.php`,
//! with php-fpm behind it.
//!
//! `path` decides which names a request may contain, `file` opens them without leaving the application's directory,
//! and `response` answers according to the site's `rules`. `php` passes requests for pages to php-fpm. There is one
//! thread, and every connection has a memory limit, so hundreds of sites fit on a small node.
//!
//! `exposure` refuses files with secrets or data, and `uploads` keeps the scripts of kept files from running.
//!
//! tower-http's `ServeDir` would not help much: it follows links out of the application, and derives `ETag` and
//! `Last-Modified` from a file's time, so browsers would keep a page after a rollback.

mod access;
mod body;
mod compression;
mod content_type;
mod exposure;
mod file;
mod mounts;
mod path;
mod php;
mod response;
mod rules;
mod secret;
mod uploads;
mod visitor;

use std::cell::RefCell;
use std::ffi::{OsStr, OsString};
use std::io::{self, Write as _};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use common::network::CACHEABLE;
use http::header::CONNECTION;
use http::{HeaderValue, Request, Response, StatusCode};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::server::graceful::GracefulShutdown;
use tokio::net::{TcpListener, TcpStream};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::LocalSet;
use tokio_util::sync::CancellationToken;

use body::ResponseBody;
use file::Root;
use mounts::Mounts;
use path::RequestPath;
use php::{Php, Pool};
use response::Files;
use visitor::Visitor;

pub use access::unsupported_rules;
pub use exposure::exposure_arguments;
pub use mounts::mount_arguments;

/// The variable that names the directory for the sessions of PHP. Without it, they are temporary files.
pub const SESSIONS_VARIABLE: &str = "PM_SESSION_DIRECTORY";

/// The most connections at once; each uses up to about 130 KiB. Others wait in the listen queue.
const CONNECTIONS_MAX: usize = 1024;

/// How long the head of a request may take, and when an idle connection is closed. This is longer than routers keep
/// connections in their pool, so that the router closes them first.
const HEADER_TIMEOUT: Duration = Duration::from_secs(120);

/// hyper's buffer for a connection. It limits the head to what a router accepts and adds.
const HEAD_MAX_BYTES: usize = 68 << 10;
/// The most headers of a request: what a router accepts and adds.
const HEADERS_MAX: usize = 272;

/// How long running transfers may take after SIGTERM, unless the instance's grace period is shorter.
const DRAIN_LIMIT: Duration = Duration::from_secs(3600);

/// The site to serve.
#[derive(Clone, Debug, Default)]
pub struct Site {
    /// The application's directory. Links that lead out of it are not followed.
    pub project: PathBuf,
    /// The directory with the public files, relative to the project.
    pub document_root: PathBuf,
    /// The digest of the project's package, if known.
    pub package: Option<String>,
    /// The directory of persistent data, to which links may lead.
    pub data: Option<PathBuf>,
    /// The `php-fpm` program, for a site with PHP.
    pub php: Option<PathBuf>,
    /// Directories to serve instead of the root, each below the beginning of a URL's path.
    pub mounts: Vec<(String, PathBuf)>,
    /// The kept paths, relative to the project. Visitors may have uploaded their files, like those in `data`.
    pub kept: Vec<PathBuf>,
    /// The URL paths of the files that are published on purpose.
    pub public_files: Vec<String>,
    /// True if all files come from the package, so that routers may cache them. Ignored with PHP and mounts.
    pub is_immutable: bool,
}

impl Site {
    /// The project is the working directory, unless the root is absolute.
    fn of(root: &OsStr) -> Self {
        let root = PathBuf::from(root);
        let (project, document_root) =
            if root.is_absolute() { (root, PathBuf::new()) } else { (PathBuf::from("."), root) };
        Self { project, document_root, ..Self::default() }
    }

    /// The root, as in the arguments.
    fn name(&self) -> &Path {
        if self.document_root.as_os_str().is_empty() { &self.project } else { &self.document_root }
    }
}

/// Why a site could not be served.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// Could not open the directory.
    #[error("could not open the document root {}", root.display())]
    Root {
        /// The directory.
        root: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// Could not read a file with the site's rules.
    #[error("could not read the site's `_redirects` or `_headers`")]
    Rules(#[source] io::Error),
    /// Could not start php-fpm, or it has ended.
    #[error("php-fpm is not running")]
    Php(#[source] io::Error),
    /// Could not listen on the port.
    #[error("could not listen on port {port}")]
    Listen {
        /// The port.
        port: u16,
        /// The cause.
        source: io::Error,
    },
    /// Could not set up the asynchronous runtime or its signals.
    #[error("could not set up the server")]
    Runtime(#[source] io::Error),
}

/// The body of `pm static --root DIR [--package DIGEST] [--data DIRECTORY] [--php PROGRAM] [--files immutable]`:
/// serves on `PM_PORT` until SIGTERM.
///
/// An error is the last line of the output, where the instance's log shows it.
pub fn main() -> ExitCode {
    let arguments: Vec<OsString> = std::env::args_os().skip(2).collect();
    let Some(site) = site(&arguments) else {
        return fail(
            "usage: pm static --root DIRECTORY [--package DIGEST] [--data DIRECTORY] [--php PROGRAM] \
             [--files immutable]",
        );
    };
    let port = std::env::var("PM_PORT").ok().and_then(|port| port.parse().ok());
    let Some(port) = port else {
        return fail("PM_PORT is not set to a port number");
    };

    match run(&site, port) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            let cause = std::error::Error::source(&error).map(|source| format!(": {source}")).unwrap_or_default();
            fail(&format!("{error}{cause}"))
        }
    }
}

fn site(arguments: &[OsString]) -> Option<Site> {
    let (first, options) = arguments.split_first_chunk()?;
    let mut site = match first {
        [flag, root] if flag == "--root" => Site::of(root),
        _ => return None,
    };

    for pair in options.chunks(2) {
        match pair {
            [flag, digest] if flag == "--package" => {
                site.package = Some(digest.to_string_lossy().into_owned());
            }
            [flag, data] if flag == "--data" => site.data = Some(data.into()),
            [flag, program] if flag == "--php" => site.php = Some(program.into()),
            [flag, files] if flag == "--files" => site.is_immutable = files == "immutable",
            [flag, path] if flag == exposure::KEPT_OPTION => site.kept.push(path.into()),
            [flag, path] if flag == exposure::PUBLIC_OPTION => site.public_files.push(path.to_str()?.to_owned()),
            [flag, mount] if flag == mounts::OPTION => {
                let (prefix, directory) = mount.to_str()?.split_once('=')?;
                site.mounts.push((prefix.to_owned(), directory.into()));
            }
            _ => return None,
        }
    }
    Some(site)
}

fn fail(message: &str) -> ExitCode {
    log(&format!("pm static: {message}"));
    ExitCode::FAILURE
}

/// Adds a line to the instance's log.
fn log(line: &str) {
    // If standard error is closed, there is still the exit code.
    writeln!(io::stderr(), "{line}").ok();
}

/// Serves `site` on `port` of all addresses until SIGTERM, then finishes running transfers.
///
/// # Errors
/// If the directory cannot be opened, or another process listens on the port.
pub fn run(site: &Site, port: u16) -> Result<(), Error> {
    let runtime = host::single_threaded_runtime().map_err(Error::Runtime)?;
    runtime.block_on(async {
        // Before listening, so that the process can be stopped as soon as it listens.
        let mut terminate = signal(SignalKind::terminate()).map_err(Error::Runtime)?;
        let server = Server::open(site).await?;
        let listener = listen(port).map_err(|source| Error::Listen { port, source })?;

        let shutdown = CancellationToken::new();
        let stop = async {
            terminate.recv().await;
            shutdown.cancel();
            std::future::pending().await
        };
        tokio::select! {
            result = server.serve(listener, shutdown.clone()) => result,
            never = stop => never,
        }
    })
}

fn listen(port: u16) -> io::Result<TcpListener> {
    let listener = host::port::listen(port)?;
    listener.set_nonblocking(true)?;
    TcpListener::from_std(listener)
}

/// Serves `site` on `listener` until `shutdown`, then finishes running transfers.
///
/// # Errors
/// If the directory cannot be opened, or php-fpm is not running.
pub async fn serve(site: &Site, listener: TcpListener, shutdown: CancellationToken) -> Result<(), Error> {
    Server::open(site).await?.serve(listener, shutdown).await
}

/// A site that is ready to serve.
struct Server {
    pages: Rc<Pages>,
    pool: Option<Pool>,
}

/// The sources of responses.
struct Pages {
    files: RefCell<Files>,
    php: Option<Php>,
    mounts: Option<Mounts>,
    is_immutable: bool,
}

impl Server {
    async fn open(site: &Site) -> Result<Self, Error> {
        let root = Root::open(site).map_err(|source| Error::Root { root: site.name().to_owned(), source })?;
        let pool = match &site.php {
            Some(program) => Some(Pool::start(program, &site.project).await.map_err(Error::Php)?),
            None => None,
        };
        let php = pool.as_ref().map(|pool| {
            let document_root = site.project.join(&site.document_root);
            Php::new(pool, &document_root)
        });

        let pages = Pages {
            files: RefCell::new(Files::new(root).map_err(Error::Rules)?),
            php: php.transpose().map_err(Error::Php)?,
            mounts: Mounts::open(site)?,
            is_immutable: site.is_immutable && site.php.is_none(),
        };
        Ok(Self { pages: Rc::new(pages), pool })
    }

    async fn serve(mut self, listener: TcpListener, shutdown: CancellationToken) -> Result<(), Error> {
        let serving = accept(&self.pages, listener, shutdown);
        let pool_ended = async {
            match &mut self.pool {
                Some(pool) => pool.ended().await,
                None => std::future::pending().await,
            }
        };
        let serving_until_pool_ends = async {
            tokio::select! {
                () = serving => Ok(()),
                error = pool_ended => Err(Error::Php(error)),
            }
        };

        let result = LocalSet::new().run_until(serving_until_pool_ends).await;
        if let Some(pool) = self.pool {
            pool.stop().await;
        }
        result
    }
}

impl Pages {
    async fn respond(&self, request: Request<Incoming>, client: IpAddr) -> Response<ResponseBody> {
        if let Some(mounts) = &self.mounts {
            return mounts.respond(request, client);
        }

        let path = RequestPath::parse(request.uri().path());
        let mut response = self.serve_content(request, client).await;
        if let Some(path) = path {
            self.files.borrow().rules().add_headers_of_url(&path.names, response.headers_mut());
        }

        if self.is_immutable && response.status() == StatusCode::OK && self.files.borrow().is_public() {
            let mark = HeaderValue::from_static(CACHEABLE);
            response.headers_mut().append(CONNECTION, mark);
        }
        response
    }

    async fn serve_content(&self, request: Request<Incoming>, client: IpAddr) -> Response<ResponseBody> {
        let visitor = Visitor::of(&request, client);
        let path = request.uri().path();
        let names = RequestPath::parse(path).map(|path| path.names);
        // It is unknown whether a rule protects a path that cannot be parsed, so no script may answer it.
        let may_be_protected = names.is_none() && self.files.borrow().rules().has_logins();
        let names = names.unwrap_or_default();
        let authorizes = |names: &[String]| {
            let files = self.files.borrow();
            files.rules().authorizes(names, request.headers())
        };
        if !authorizes(&names) {
            return response::challenge();
        }

        if !may_be_protected && let Some(php) = &self.php {
            let script = php::choose(&self.files.borrow(), path, &names);
            if let Some(script) = script {
                // `/admin.php/x` has another path, but is answered by the same script.
                let refusal = self.files.borrow_mut().refusal(&script.file, visitor);
                let address = visitor.address;
                return match refusal {
                    Some(refusal) => refusal,
                    None => php.respond(&script, request, address).await,
                };
            }
        }

        response::respond(&mut self.files.borrow_mut(), &request, visitor)
    }
}

async fn accept(pages: &Rc<Pages>, listener: TcpListener, shutdown: CancellationToken) {
    let graceful = GracefulShutdown::new();
    let permits = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    loop {
        let next_connection = async {
            let permit = Arc::clone(&permits).acquire_owned().await.expect("the semaphore is never closed");
            let (stream, client) = listener.accept().await?;
            Ok::<_, io::Error>((stream, client.ip(), permit))
        };
        let accepted = tokio::select! {
            () = shutdown.cancelled() => break,
            // Tokio interrupts its own event loop whenever a new timer is the earliest. With this timer running, the
            // timer for the head of a request is never the earliest.
            accepted = tokio::time::timeout(HEADER_TIMEOUT / 2, next_connection) => accepted,
        };
        let Ok(accepted) = accepted else { continue };
        match accepted {
            Ok((stream, client, permit)) => {
                serve_connection(pages, &graceful, AcceptedConnection { stream, client }, permit);
            }
            // Out of descriptors or memory. The connection stays in the queue until a later attempt.
            Err(_) => back_off(&shutdown).await,
        }
    }

    drop(listener);
    // Transfers that take longer are aborted.
    drop(tokio::time::timeout(DRAIN_LIMIT, graceful.shutdown()).await);
}

async fn back_off(shutdown: &CancellationToken) {
    /// Long enough to avoid a busy loop, short enough that users do not notice.
    const DELAY: Duration = Duration::from_millis(50);
    // The timeout is the delay, so reaching it is not an error.
    drop(tokio::time::timeout(DELAY, shutdown.cancelled()).await);
}

/// A connection and its client's address.
struct AcceptedConnection {
    stream: TcpStream,
    client: IpAddr,
}

fn serve_connection(
    pages: &Rc<Pages>,
    graceful: &GracefulShutdown,
    AcceptedConnection { stream, client }: AcceptedConnection,
    permit: OwnedSemaphorePermit,
) {
    // This fails only if the connection is already closed, which is noticed soon.
    stream.set_nodelay(true).ok();

    let pages = Rc::clone(pages);
    let service = service_fn(move |request| {
        let pages = Rc::clone(&pages);
        async move {
            let mut response = pages.respond(request, client).await;
            uploads::confine(&mut response);
            Ok::<_, !>(response)
        }
    });
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEADER_TIMEOUT)
        .max_buf_size(HEAD_MAX_BYTES)
        .max_headers(HEADERS_MAX)
        .serve_connection(TokioIo::new(stream), service);
    let connection = graceful.watch(connection);

    tokio::task::spawn_local(async move {
        // A broken connection affects only its client.
        connection.await.ok();
        drop(permit);
    });
}
