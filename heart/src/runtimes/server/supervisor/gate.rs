//! Passes connections on to PostgreSQL, but only while this server is the primary and has a lease.
//!
//! Without a lease, clients wait, because the lease is often renewed a moment later. Replication needs no lease,
//! because the lease depends on replication.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use common::replication::ServerDuty;
use node::supervisor::MAGIC;
use socket2::SockRef;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::control;
use super::member::Member;
use crate::runtimes::server::listening::{ACCEPT_DELAY, CONNECTIONS_MAX, listen};

/// The longest wait of a client for a lease: longer than a failover.
const HOLD_TIMEOUT: Duration = Duration::from_secs(10);
/// The time limit for a client's first message, and for a whole request to the supervisor.
const GREETING_TIMEOUT: Duration = Duration::from_secs(60);
/// The longest first message that PostgreSQL accepts.
const STARTUP_MAX_BYTES: usize = 10_000;
const BUFFER_BYTES: usize = 32 << 10;
/// The parameter in the first message of a standby. PostgreSQL then checks that the account may replicate.
const REPLICATION_PARAMETER: &[u8] = b"\0replication\0true\0";

/// The reason that clients and the log are given when a primary has no lease.
pub(super) const NO_LEASE: &str = "this server has stopped serving, because neither its standby nor a pacemaker \
    confirms that it is still the primary; if the standby is dead, run `pm service force-primary` on this machine";

/// Listens on the allocated port once the server is ready. Returns only if listening is impossible.
pub(super) async fn serve_when_ready(member: &Arc<Member>) -> io::Result<!> {
    // The heart takes an open port as a successful start. Servers with a partner must be reachable earlier.
    let is_due = |access: &super::member::Access| access.is_ready || member.duty() != Some(ServerDuty::Single);
    member.access.subscribe().wait_for(is_due).await.map_err(io::Error::other)?;
    serve(member).await
}

/// Listens on the allocated port at once, for a server that already has clients. They wait until the server is ready.
pub(super) async fn serve(member: &Arc<Member>) -> io::Result<!> {
    for listener in listen(&member.settings)? {
        host::spawn(accept(listener, Arc::clone(member)));
    }
    std::future::pending().await
}

async fn accept(listener: TcpListener, member: Arc<Member>) {
    let permits = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    while let Ok(permit) = Arc::clone(&permits).acquire_owned().await {
        let Ok((client, _)) = listener.accept().await else {
            host::delay(ACCEPT_DELAY).await;
            continue;
        };
        let member = Arc::clone(&member);
        host::spawn(async move {
            // A failure closes the connection, and the client reports that.
            handle(client, &member).await.unwrap_or_default();
            drop(permit);
        });
    }
}

async fn handle(mut client: TcpStream, member: &Member) -> io::Result<()> {
    let first_message = timeout(GREETING_TIMEOUT, read_first(&mut client)).await??;
    if first_message == MAGIC {
        return timeout(GREETING_TIMEOUT, control::handle(client, member)).await?;
    }

    let is_standby = first_message.windows(REPLICATION_PARAMETER.len()).any(|part| part == REPLICATION_PARAMETER);
    let is_replication = is_standby && member.access.borrow().is_primary;
    let needs_lease = if is_replication { None } else { Some(member) };
    if let Err(refusal) = admit(needs_lease).await {
        return timeout(GREETING_TIMEOUT, refuse(client, first_message, &refusal)).await?;
    }

    let mut server = TcpStream::connect(member.local).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    SockRef::from(&client).set_keepalive(true)?;
    server.write_all(&first_message).await?;

    let (from_client, to_client) = client.split();
    let (from_server, to_server) = server.split();
    let requests = async {
        // PostgreSQL ends the session when its input ends. Its last message must still arrive.
        copy(from_client, to_server, needs_lease).await.unwrap_or_default();
        std::future::pending().await
    };
    tokio::select! {
        outcome = copy(from_server, to_client, needs_lease) => outcome,
        outcome = requests => outcome,
    }
}

/// Reads a client's first message, or eight bytes if it does not begin with a length.
async fn read_first(client: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut head = [0; MAGIC.len()];
    client.read_exact(&mut head).await?;
    let length = u32::from_be_bytes([head[0], head[1], head[2], head[3]]) as usize;
    let mut message = head.to_vec();
    if (head.len()..=STARTUP_MAX_BYTES).contains(&length) {
        message.resize(length, 0);
        client.read_exact(&mut message[head.len()..]).await?;
    }
    Ok(message)
}

/// Waits until the server has a lease, if a lease is needed.
async fn admit(needs_lease: Option<&Member>) -> io::Result<()> {
    let Some(member) = needs_lease.filter(|member| !member.access.borrow().is_open()) else {
        return Ok(());
    };

    let mut changes = member.access.subscribe();
    let decided = changes.wait_for(|access| access.is_open() || !access.is_primary);
    // The state says whether the wait was successful.
    drop(timeout(HOLD_TIMEOUT, decided).await);

    let access = *member.access.borrow();
    if access.is_open() {
        return Ok(());
    }

    let reason = if !access.is_primary {
        "this server is a standby: connect again to reach the primary"
    } else if !access.is_ready {
        "this server is starting"
    } else {
        NO_LEASE
    };
    Err(io::Error::other(reason))
}

/// Copies one direction until it ends or fails, and then closes it.
async fn copy(mut from: ReadHalf<'_>, mut to: WriteHalf<'_>, needs_lease: Option<&Member>) -> io::Result<()> {
    let mut buffer = Vec::with_capacity(BUFFER_BYTES);
    let copied: io::Result<()> = async {
        while from.read_buf(&mut buffer).await? > 0 {
            admit(needs_lease).await?;
            to.write_all(&buffer).await?;
            buffer.clear();
        }
        Ok(())
    }
    .await;
    copied.and(to.shutdown().await)
}

/// Responds with PostgreSQL's error `cannot_connect_now`.
async fn refuse(mut client: TcpStream, mut message: Vec<u8>, reason: &io::Error) -> io::Result<()> {
    // Short messages ask for encryption. Clients do not show errors that arrive in response to them.
    while message.len() == MAGIC.len() {
        client.write_all(b"N").await?;
        message = read_first(&mut client).await?;
    }

    let fields = format!("SFATAL\0VFATAL\0C57P03\0M{reason}\0\0");
    let length = u32::try_from(fields.len() + size_of::<u32>()).map_err(io::Error::other)?;
    client.write_all(&[b"E", &length.to_be_bytes()[..], fields.as_bytes()].concat()).await
}
