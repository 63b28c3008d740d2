//! Stops a managed server while it has no clients, and starts it for the next connection.
//!
//! ```text
//! clients ──► this process, on the allocated port ──► another `pm server`, on a loopback address
//! ```
//! The port stays open, so the instance counts as running, and no client needs to know that the server sleeps.

use std::fs::File;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;
use std::{env, io};

use common::manifest::service::settings::SETTINGS_VARIABLE;
use common::replication::DIRECT_VARIABLE;
use futures_util::future::select_all;
use rustix::fs::FlockOperation;
use rustix::process::{Pid, kill_process};
use socket2::SockRef;
use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpListener, TcpStream};
use tokio::process::{Child, Command};
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::JoinSet;

use super::listening::{self, ACCEPT_DELAY, CONNECTIONS_MAX};
use super::supervisor::settings::read_assigned;
use super::{RELAYED_VARIABLE, ServerKind, ServerSettings, lock, log, pause};

/// The variable with the milliseconds without clients after which the server sleeps, as in the assignment.
const SLEEP_VARIABLE: &str = "SERVER_SLEEP";
/// The time between two looks at a server that is starting. Its first client is waiting.
const START_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The time without clients after which this server sleeps. None if it never does.
pub(super) fn idle_limit() -> io::Result<Option<Duration>> {
    let Ok(milliseconds) = env::var(SLEEP_VARIABLE) else {
        return Ok(None);
    };
    Ok(Some(Duration::from_millis(milliseconds.parse().map_err(io::Error::other)?)))
}

/// Serves until this process is told to stop, or the server fails.
pub(super) fn run(kind: &ServerKind, settings: &ServerSettings, idle_limit: Duration) -> io::Result<()> {
    let [high, low] = settings.port.to_be_bytes();
    let address = listening::free_address(Ipv4Addr::new(127, 4, high, low))?;
    let mut server = SleepingServer { kind, settings, address, child: None, lock: None, clients: JoinSet::new() };

    host::single_threaded_runtime()?.block_on(async {
        let mut interrupt = signal(SignalKind::interrupt())?;
        let mut terminate = signal(SignalKind::terminate())?;
        tokio::select! {
            biased;
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
            Err(error) = server.serve(idle_limit) => return Err(error),
        }
        server.stop().await
    })
}

/// A server that only runs while it is used.
struct SleepingServer<'a> {
    kind: &'a ServerKind,
    settings: &'a ServerSettings,
    /// The address at which the server listens while it is awake.
    address: SocketAddr,
    /// None while the server sleeps.
    child: Option<Child>,
    /// The lock of the data while the server sleeps. Otherwise, an upgrade would take the server for stopped.
    lock: Option<File>,
    /// A task for each open connection.
    clients: JoinSet<()>,
}

impl SleepingServer<'_> {
    async fn serve(&mut self, idle_limit: Duration) -> io::Result<!> {
        // The heart takes an open port as a successful start.
        self.wake().await?;
        let listeners = listening::listen(self.settings)?;

        loop {
            let is_idle = self.child.is_some() && self.clients.is_empty();
            tokio::select! {
                biased;
                error = ended(&mut self.child) => return Err(error),
                Some(_) = self.clients.join_next() => {}
                client = accept(&listeners), if self.clients.len() < CONNECTIONS_MAX => {
                    self.wake().await?;
                    let address = self.address;
                    // A failure closes the connection, and the client reports that.
                    self.clients.spawn(async move { relay(client, address).await.unwrap_or_default() });
                }
                () = host::delay(idle_limit), if is_idle => self.sleep().await?,
            }
        }
    }

    /// Starts the server unless it is running, and waits until it accepts queries.
    async fn wake(&mut self) -> io::Result<()> {
        if self.child.is_some() {
            return Ok(());
        }

        // The file of this program may have been replaced since it started.
        let mut command = Command::new("/proc/self/exe");
        command.arg0("pm").args(env::args_os().skip(1));
        command.env_remove(SLEEP_VARIABLE).env(RELAYED_VARIABLE, self.address.to_string());
        // PostgreSQL's gate listens only once the server is ready, and needs one start less.
        command.env_remove(DIRECT_VARIABLE);
        if let Some(assigned) = read_assigned()? {
            command.env(SETTINGS_VARIABLE, serde_json::to_string(&assigned)?);
        }

        self.lock = None;
        self.child = Some(command.spawn()?);
        tokio::select! {
            error = ended(&mut self.child) => Err(error),
            ready = until_ready(self.kind, self.settings, self.address) => ready,
        }
    }

    /// Stops the server, unless a swap needs it: a swap is undone if the server does not start with the new data.
    async fn sleep(&mut self) -> io::Result<()> {
        let data = &self.settings.data;
        if pause::is_announced(data) || pause::is_wanted(data)? {
            return Ok(());
        }

        log("sleeping until the next connection");
        self.stop().await?;
        self.lock = Some(lock(data, FlockOperation::LockExclusive)?);
        Ok(())
    }

    /// Shuts the server down cleanly, if it is running.
    async fn stop(&mut self) -> io::Result<()> {
        let Some(child) = &mut self.child else {
            return Ok(());
        };
        if let Some(process) = child.id().and_then(|id| Pid::from_raw(id.cast_signed())) {
            kill_process(process, self.kind.stop_signal)?;
        }
        child.wait().await?;
        self.child = None;
        Ok(())
    }
}

/// Resolves when a running server has ended, with an error that says how.
async fn ended(child: &mut Option<Child>) -> io::Error {
    let Some(child) = child else {
        return std::future::pending().await;
    };
    match child.wait().await {
        Ok(status) => io::Error::other(format!("it ended with {status}")),
        Err(error) => error,
    }
}

async fn until_ready(kind: &ServerKind, settings: &ServerSettings, address: SocketAddr) -> io::Result<()> {
    loop {
        if let Ok(connection) = TcpStream::connect(address).await {
            let Some(is_loading) = kind.is_loading else {
                return Ok(());
            };
            let connection = connection.into_std()?;
            connection.set_nonblocking(false)?;
            let password = settings.password.clone();
            // If the server has failed, its end is reported.
            if host::blocking(move || is_loading(&connection, &password)).await.is_ok_and(|is_loading| !is_loading) {
                return Ok(());
            }
        }
        host::delay(START_POLL_INTERVAL).await;
    }
}

async fn accept(listeners: &[TcpListener]) -> TcpStream {
    loop {
        let (accepted, ..) = select_all(listeners.iter().map(|listener| Box::pin(listener.accept()))).await;
        match accepted {
            Ok((client, _)) => return client,
            Err(_) => host::delay(ACCEPT_DELAY).await,
        }
    }
}

/// Passes a connection on until the server closes it. A pool that keeps a dead connection does not keep it awake.
async fn relay(mut client: TcpStream, address: SocketAddr) -> io::Result<()> {
    let mut server = TcpStream::connect(address).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    SockRef::from(&client).set_keepalive(true)?;

    let (mut from_client, mut to_client) = client.split();
    let (mut from_server, mut to_server) = server.split();
    let requests = async {
        let copied = tokio::io::copy(&mut from_client, &mut to_server).await;
        // The server ends the session when its input ends. Its last message must still arrive.
        drop(copied.and(to_server.shutdown().await));
        std::future::pending().await
    };
    tokio::select! {
        outcome = tokio::io::copy(&mut from_server, &mut to_client) => outcome.map(drop),
        outcome = requests => outcome,
    }
}
