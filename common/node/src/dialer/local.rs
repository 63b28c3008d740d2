//! The Unix sockets in a heart's directory, which no application can see.
//!
//! ```text
//! instances/ID/forwarder.socket    client: a port         forwarder: a byte, with a socket that is connected inside
//!   then any number of times       client: a count        forwarder: a byte, with that many unconnected sockets
//! wake.socket                      client: an instance    heart: a byte, once the instance runs
//! ```
//! A refusal closes the connection without that byte.

use std::fs::{self, File, Permissions};
use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, AsRawFd as _, BorrowedFd, OwnedFd};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use common::id::InstanceId;
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer, SendAncillaryMessage, SendFlags,
    recvmsg, sendmsg,
};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, Interest};
use tokio::net::{TcpStream, UnixListener, UnixStream};

/// The socket of a forwarder, in the directory of its instance.
pub const FORWARDER_SOCKET: &str = "forwarder.socket";
/// The socket of a heart, in its directory.
pub const WAKE_SOCKET: &str = "wake.socket";
/// The most sockets in one message. A larger batch would save little, and hold more descriptors.
pub const BATCH_MAX: u8 = 32;

/// The byte of a forwarder that has spare sockets. Older forwarders send 1, and older clients ignore the value.
const HAS_SPARES: u8 = 2;
const ANCILLARY_BYTES: usize = rustix::cmsg_space!(ScmRights(BATCH_MAX as usize));

/// Listens in a directory, in place of an earlier process.
///
/// # Errors
/// If the directory cannot be written.
pub fn listen(directory: &Path, name: &str) -> io::Result<UnixListener> {
    host::remove_if_present(&directory.join(name))?;
    let listener = UnixListener::bind(short_path(&File::open(directory)?, name))?;
    fs::set_permissions(directory.join(name), Permissions::from_mode(0o600))?;
    Ok(listener)
}

/// Gives up to [`BATCH_MAX`] sockets to the client of a forwarder.
///
/// # Errors
/// If the client has given up.
pub fn hand_over(client: &UnixStream, sockets: &[impl AsFd]) -> io::Result<()> {
    let descriptors: Vec<BorrowedFd<'_>> = sockets.iter().map(AsFd::as_fd).collect();
    let mut space = [MaybeUninit::uninit(); ANCILLARY_BYTES];
    let mut ancillary = SendAncillaryBuffer::new(&mut space);
    ancillary.push(SendAncillaryMessage::ScmRights(&descriptors));
    sendmsg(client, &[IoSlice::new(&[HAS_SPARES])], &mut ancillary, SendFlags::NOSIGNAL)?;
    Ok(())
}

/// Returns a connection to a port inside, and the connection to the forwarder if the forwarder has spare sockets.
pub(super) async fn enter(
    heart: &Path,
    instance: InstanceId,
    port: u16,
) -> io::Result<(TcpStream, Option<UnixStream>)> {
    let mut forwarder = connect(&heart.join(format!("instances/{instance}")), FORWARDER_SOCKET).await?;
    forwarder.write_u16(port).await?;

    let (reply, mut sockets) = receive(&forwarder).await?;
    let socket = sockets.pop().ok_or(io::ErrorKind::ConnectionRefused)?;
    let stream = TcpStream::from_std(socket.into())?;
    Ok((stream, (reply == HAS_SPARES).then_some(forwarder)))
}

/// The next byte of a forwarder, with its sockets. A refusal has no sockets.
pub(super) async fn receive(forwarder: &UnixStream) -> io::Result<(u8, Vec<OwnedFd>)> {
    let read = || {
        let mut reply = [0];
        let mut space = [MaybeUninit::uninit(); ANCILLARY_BYTES];
        let mut ancillary = RecvAncillaryBuffer::new(&mut space);
        recvmsg(forwarder, &mut [IoSliceMut::new(&mut reply)], &mut ancillary, RecvFlags::CMSG_CLOEXEC)?;

        let sockets: Vec<OwnedFd> = match ancillary.drain().next() {
            Some(RecvAncillaryMessage::ScmRights(descriptors)) => descriptors.collect(),
            _ => Vec::new(),
        };
        Ok((reply[0], sockets))
    };

    forwarder.async_io(Interest::READABLE, read).await
}

/// Asks the heart in a directory to wake an instance.
///
/// # Errors
/// If the heart is not running, or cannot start the instance.
pub async fn wake(heart: &Path, instance: InstanceId) -> io::Result<()> {
    let mut stream = connect(heart, WAKE_SOCKET).await?;
    stream.write_u64(instance.0).await?;
    stream.read_u8().await.map(drop)
}

async fn connect(directory: &Path, name: &str) -> io::Result<UnixStream> {
    // Most instances have no socket, and this finds that out with one system call.
    fs::metadata(directory.join(name))?;
    UnixStream::connect(short_path(&File::open(directory)?, name)).await
}

/// A path that fits into the 108 bytes of a socket's address, for as long as the directory is open.
fn short_path(directory: &File, name: &str) -> PathBuf {
    format!("/proc/self/fd/{}/{name}", directory.as_raw_fd()).into()
}

/// Makes the forwarder in the directory of an instance look at its files and at the machine.
///
/// # Errors
/// If the instance has no forwarder.
pub async fn nudge(directory: &Path) -> io::Result<()> {
    connect(directory, FORWARDER_SOCKET).await.map(drop)
}
