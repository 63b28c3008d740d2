//! Stops a managed server while it has no clients, and starts it for the next connection.
//!
//! ```text
//! clients ──► this process, on the allocated port ──► another `pm server`, on a loopback address
//! ```
//! The port stays open, so the instance counts as running, and no client needs to know that the server sleeps. The
//! leader says when it may (`links`), and the server is asked whether anything keeps it awake (`obstacles`).

pub(crate) mod links;
mod obstacles;

use std::fs::File;
use std::net::{Ipv4Addr, SocketAddr};
use std::process::ExitStatus;
use std::time::{Duration, Instant};
use std::{env, io};

use common::manifest::service::settings::SETTINGS_VARIABLE;
use common::replication::DIRECT_VARIABLE;
use common::server_sleep::{ArchivedLog, SLEEP_VARIABLE, ServerSleep, SleepObstacle, SleepPermission};
use futures_util::future::select_all;
use rustix::fs::FlockOperation;
use rustix::process::{Pid, kill_process};
use socket2::SockRef;
use tokio::io::{AsyncWriteExt as _, BufReader, copy_buf};
use tokio::net::{TcpListener, TcpStream};
use tokio::process::{Child, Command};
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::JoinSet;

use self::obstacles::SleepCheck;
use super::listening::{self, ACCEPT_DELAY, CONNECTIONS_MAX};
use super::supervisor::settings::read_assigned;
use super::{RELAYED_VARIABLE, ServerKind, ServerSettings, lock, log, pause, this_program};

/// The buffer for each direction of a connection. Results and imports pass in fewer calls than with the usual 8 KiB.
const BUFFER_BYTES: usize = 64 << 10;
/// The time until a server is asked again, if it has an obstacle that does not end by itself.
const OBSTACLE_DELAY: Duration = Duration::from_secs(60);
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
    let mut server =
        SleepingServer { kind, settings, address, child: None, lock: None, clients: JoinSet::new(), obstacle: None };

    host::single_threaded_runtime()?.block_on(async {
        let mut interrupt = signal(SignalKind::interrupt())?;
        let mut terminate = signal(SignalKind::terminate())?;
        tokio::select! {
            biased;
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
            Err(error) = server.serve(idle_limit) => return Err(error),
        }
        server.stop().await.map(drop)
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
    /// The reason for staying awake at the last attempt to sleep, and the time of that attempt.
    obstacle: Option<(SleepObstacle, Instant)>,
}

/// The result of asking an idle server.
enum SleepVerdict {
    /// It may sleep, with this end of its archive.
    MaySleep(Option<ArchivedLog>),
    StaysAwake(SleepObstacle),
}

impl SleepingServer<'_> {
    async fn serve(&mut self, idle_limit: Duration) -> io::Result<!> {
        // The heart takes an open port as a successful start.
        self.wake().await?;
        let listeners = listening::listen(self.settings)?;

        loop {
            let is_idle = self.child.is_some() && self.clients.is_empty();
            let delay = match self.obstacle {
                Some((SleepObstacle::UnarchivedLog, _)) | None => idle_limit,
                Some((_, found)) => OBSTACLE_DELAY.saturating_sub(found.elapsed()).max(idle_limit),
            };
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
                // A client that connects meanwhile ends the attempt.
                verdict = check_when_idle(self.kind, self.settings, self.address, delay), if is_idle => match verdict {
                    Ok(SleepVerdict::MaySleep(archived)) => self.sleep(archived).await?,
                    Ok(SleepVerdict::StaysAwake(obstacle)) => self.record_obstacle(obstacle),
                    Err(error) => log(&format!("staying awake, because it could not be checked: {error}")),
                },
            }
        }
    }

    /// Starts the server unless it is running, and waits until it accepts queries.
    async fn wake(&mut self) -> io::Result<()> {
        if self.child.is_some() {
            return Ok(());
        }

        links::publish(&ServerSleep::Awake)?;
        let mut command = Command::from(this_program());
        command.args(env::args_os().skip(1));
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
    async fn sleep(&mut self, archived: Option<ArchivedLog>) -> io::Result<()> {
        let data = &self.settings.data;
        if pause::is_announced(data) || pause::is_wanted(data)? {
            return Ok(());
        }

        log("sleeping until the next connection");
        let is_clean = self.stop().await?.is_none_or(|status| status.success());
        self.lock = Some(lock(data, FlockOperation::LockExclusive)?);
        self.obstacle = None;

        // Without that time, the next backup wakes the server.
        let changed = self.kind.last_change.and_then(|last_change| last_change(data).ok());
        links::publish(&ServerSleep::Asleep { changed: if is_clean { changed } else { None }, archived })
    }

    fn record_obstacle(&mut self, obstacle: SleepObstacle) {
        let previous = self.obstacle.replace((obstacle, Instant::now()));
        if previous.is_none_or(|(previous, _)| previous != obstacle) {
            log(&format!("staying awake, because {obstacle}"));
        }
    }

    /// Shuts the server down cleanly, if it is running. Returns how it has ended.
    async fn stop(&mut self) -> io::Result<Option<ExitStatus>> {
        let Some(child) = &mut self.child else {
            return Ok(None);
        };
        if let Some(process) = child.id().and_then(|id| Pid::from_raw(id.cast_signed())) {
            kill_process(process, self.kind.stop_signal)?;
        }
        let status = child.wait().await?;
        self.child = None;
        Ok(Some(status))
    }
}

/// Waits until an idle server is allowed to sleep, and asks it for obstacles.
async fn check_when_idle(
    kind: &ServerKind,
    settings: &ServerSettings,
    address: SocketAddr,
    delay: Duration,
) -> io::Result<SleepVerdict> {
    loop {
        host::delay(delay).await;
        match links::permission() {
            SleepPermission::Withheld => {}
            SleepPermission::Always => return Ok(SleepVerdict::MaySleep(None)),
            SleepPermission::UnlessNeeded { archived } => {
                let check = SleepCheck { address, password: settings.password.clone(), archived };
                let obstacle = obstacles::find(kind, &check).await?;
                return Ok(obstacle.map_or(SleepVerdict::MaySleep(check.archived), SleepVerdict::StaysAwake));
            }
        }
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

    let (from_client, mut to_client) = client.split();
    let (from_server, mut to_server) = server.split();
    let [mut from_client, mut from_server] =
        [from_client, from_server].map(|half| BufReader::with_capacity(BUFFER_BYTES, half));
    let requests = async {
        let copied = copy_buf(&mut from_client, &mut to_server).await;
        // The server ends the session when its input ends. Its last message must still arrive.
        drop(copied.and(to_server.shutdown().await));
        std::future::pending().await
    };
    tokio::select! {
        outcome = copy_buf(&mut from_server, &mut to_client) => outcome.map(drop),
        outcome = requests => outcome,
    }
}
