//! A bad network between `pm` and the API.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use socket2::{SockFilter, SockRef};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio_util::task::AbortOnDropHandle;

/// A link forwards one piece in each interval, which is about a megabyte per second.
const PIECE_BYTES: usize = 16 * 1024;
const PIECE_INTERVAL: Duration = Duration::from_millis(15);
/// More than any ordinary request or response, and less than any transfer of the tests.
const BYTES_BEFORE_DEATH: usize = 512 * 1024;
/// The time in which the last forwarded bytes are acknowledged. Retransmitting them would be a sign of life.
const ACKNOWLEDGMENT_TIME: Duration = Duration::from_millis(500);
/// The instruction of a packet filter that keeps as many bytes as its operand says.
const BPF_RET: u16 = 6;

/// What is wrong with a link.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum LinkFault {
    Slow,
    /// In the middle of each transfer, both ends stop getting answers, as if the other machine had lost power.
    Dies,
}

/// Forwards connections until it is dropped.
pub(super) struct Link {
    pub(super) url: String,
    _task: AbortOnDropHandle<()>,
}

impl Link {
    pub(super) async fn to(api: SocketAddr, fault: LinkFault) -> io::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let url = format!("http://{}", listener.local_addr()?);

        let task = host::spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                connections.spawn(forward(client, api, fault));
            }
        });
        Ok(Self { url, _task: AbortOnDropHandle::new(task) })
    }
}

async fn forward(mut client: TcpStream, api: SocketAddr, fault: LinkFault) -> io::Result<()> {
    let mut server = TcpStream::connect(api).await?;
    let (from_client, to_client) = client.split();
    let (from_server, to_server) = server.split();

    tokio::select! {
        result = copy_until_death(from_client, to_server, fault) => result?,
        result = copy_until_death(from_server, to_client, fault) => result?,
    }

    host::delay(ACKNOWLEDGMENT_TIME).await;
    for socket in [&client, &server] {
        SockRef::from(socket).attach_filter(&[SockFilter::new(BPF_RET, 0, 0, 0)])?;
    }
    std::future::pending().await
}

/// Returns an error if the connection ends first.
async fn copy_until_death(mut from: ReadHalf<'_>, mut to: WriteHalf<'_>, fault: LinkFault) -> io::Result<()> {
    let mut pace = host::ticker(PIECE_INTERVAL);
    let mut piece = vec![0; PIECE_BYTES];
    let mut copied = 0;

    while fault == LinkFault::Slow || copied < BYTES_BEFORE_DEATH {
        pace.tick().await;
        let count = from.read(&mut piece).await?;
        if count == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        to.write_all(&piece[..count]).await?;
        copied += count;
    }
    Ok(())
}
