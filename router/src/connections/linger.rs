//! Closes the connection of a client that is still sending, in stages (RFC 9112, section 9.6).
//!
//! If unread bytes arrive at a closed socket, the kernel resets the connection, and the client may lose a response
//! that it has not read yet, such as "too large" after an upload. Therefore, the router first closes its own
//! direction, then reads and discards data until the client has noticed. A client that may pause first gets the
//! time to read what is still in the socket.

use std::io;
use std::net::Shutdown;
use std::os::fd::AsFd as _;
use std::time::Duration;

use node::liveness::PeerWatch;
use socket2::Socket;
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::connections::activity::Activity;

/// A client that has sent nothing for this long has read the response.
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);
/// Many clients read only after they have sent everything. This is long enough for 100 MB at 30 Mbit/s.
const TIME_LIMIT: Duration = Duration::from_secs(30);
/// The most that is read within that time from a client on a fast network.
const BYTES_MAX: usize = 1024 * 1024 * 1024;
/// The size of the read buffer.
const BUFFER_BYTES: usize = 32 * 1024;

/// Closes the sending direction of `socket`, and returns when the client has read everything or the time is up.
pub(crate) async fn drain(socket: Socket, activity: &Activity) {
    if activity.may_pause()
        && let Ok(watch) = PeerWatch::new(socket.as_fd(), activity.silence_limit())
    {
        watch.finish().await;
    }

    if let Err(error) = timeout(TIME_LIMIT, discard_input(socket)).await.unwrap_or(Ok(())) {
        tracing::debug!(%error, "a client disconnected while it was still sending");
    }
}

async fn discard_input(socket: Socket) -> io::Result<()> {
    socket.shutdown(Shutdown::Write)?;
    let mut stream = TcpStream::from_std(socket.into())?;

    let mut buffer = vec![0; BUFFER_BYTES];
    let mut discarded = 0;
    while discarded < BYTES_MAX {
        match timeout(IDLE_TIMEOUT, stream.read(&mut buffer)).await {
            Ok(Ok(length @ 1..)) => discarded += length,
            Ok(Ok(_)) | Err(_) => break,
            Ok(Err(error)) => return Err(error),
        }
    }
    Ok(())
}
