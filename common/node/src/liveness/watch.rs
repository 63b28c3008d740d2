//! Ends a connection when its peer is dead, or has paused for too long.

use std::io;
use std::net::Shutdown;
use std::os::fd::{AsFd as _, BorrowedFd};
use std::pin::pin;
use std::time::Duration;

use socket2::Socket;

use super::{PAUSE_LIMIT, PeerState, allow_pauses, limit_silence, peer_state};

/// The checks within the limit on silence. A dead peer is noticed at most one check late.
const CHECKS_PER_LIMIT: u32 = 10;

/// The replacement of the kernel's limit for one connection. The connection stays open as long as this value exists.
#[derive(Debug)]
pub struct PeerWatch {
    socket: Socket,
    silence_limit: Duration,
    pause_limit: Duration,
}

impl PeerWatch {
    /// Lets the peer pause for [`PAUSE_LIMIT`], as long as it is never silent for `silence_limit`.
    ///
    /// # Errors
    /// If this is not a TCP socket, or the process has too many open files.
    pub fn new(socket: BorrowedFd<'_>, silence_limit: Duration) -> io::Result<Self> {
        let copy = socket.try_clone_to_owned()?;
        limit_silence(socket, silence_limit)?;
        allow_pauses(socket)?;
        Ok(Self { socket: copy.into(), silence_limit, pause_limit: PAUSE_LIMIT.get() })
    }

    /// Runs the work that uses the connection. If the peer is lost, the work's reads end, and its writes fail.
    pub async fn during<T>(&self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        tokio::select! {
            result = &mut work => return result,
            () = self.wait_until(|state| self.is_lost(state)) => self.disconnect(),
        }
        work.await
    }

    /// Waits until all data has been sent, because the kernel gives the peer of a closed socket only minutes for the
    /// rest. If someone else still uses the connection, the kernel's limit applies from then on.
    pub async fn finish(self) {
        self.wait_until(|state| state == PeerState::UpToDate || self.is_lost(state)).await;

        if self.is_lost(self.state()) {
            self.disconnect();
        } else if let Err(error) = limit_silence(self.socket.as_fd(), self.silence_limit) {
            tracing::debug!(%error, "could not restore the timeout of a connection");
        }
    }

    async fn wait_until(&self, is_reached: impl Fn(PeerState) -> bool) {
        let mut checks = host::aligned_ticker(self.silence_limit / CHECKS_PER_LIMIT);
        while !is_reached(self.state()) {
            checks.tick().await;
        }
    }

    fn state(&self) -> PeerState {
        // A kernel that does not say is no reason to end the connection.
        peer_state(self.socket.as_fd(), self.silence_limit).unwrap_or(PeerState::UpToDate)
    }

    fn is_lost(&self, state: PeerState) -> bool {
        match state {
            PeerState::UpToDate => false,
            PeerState::Behind { paused_for } => paused_for >= self.pause_limit,
            PeerState::Dead => true,
        }
    }

    /// Wakes whoever waits for the socket. Closing it then discards the unsent data, and resets the connection.
    fn disconnect(&self) {
        // These fail only if the connection has already ended.
        self.socket.set_linger(Some(Duration::ZERO)).unwrap_or_default();
        self.socket.shutdown(Shutdown::Both).unwrap_or_default();
    }
}

#[cfg(test)]
mod tests {
    use socket2::{SockFilter, SockRef};
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::{TcpListener, TcpStream};
    use tokio::task::JoinHandle;
    use tokio::time::timeout;

    use super::*;

    const SILENCE_LIMIT: Duration = Duration::from_millis(500);
    /// Long enough for the kernel's own limit to end the connection.
    const PAUSE: Duration = Duration::from_secs(2);
    /// Far less than the quarter of an hour after which the kernel gives up by itself.
    const TIMEOUT: Duration = Duration::from_secs(30);
    /// More than the buffers of both sockets hold.
    const BYTES: usize = 2 << 20;

    /// A watched sender of [`BYTES`], and its peer, which has not read anything yet.
    async fn start_sending(pause_limit: Duration) -> (JoinHandle<io::Result<()>>, TcpStream) {
        let (mut sender, receiver) = connect().await;
        let watch = PeerWatch { pause_limit, ..PeerWatch::new(sender.as_fd(), SILENCE_LIMIT).unwrap() };

        let sending = host::spawn(async move {
            let result = watch.during(async move { sender.write_all(&vec![0; BYTES]).await }).await;
            watch.finish().await;
            result
        });
        (sending, receiver)
    }

    async fn connect() -> (TcpStream, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        SockRef::from(&listener).set_recv_buffer_size(128 << 10).unwrap();
        let sender = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        SockRef::from(&sender).set_send_buffer_size(200 << 10).unwrap();
        (sender, listener.accept().await.unwrap().0)
    }

    /// Makes a socket ignore all packets, like a machine without power.
    fn cut_power(socket: &TcpStream) {
        let drop_packet = SockFilter::new(u16::try_from(libc::BPF_RET).unwrap(), 0, 0, 0);
        SockRef::from(socket).attach_filter(&[drop_packet]).unwrap();
    }

    #[tokio::test]
    async fn peer_that_pauses_and_then_reads_slowly_gets_everything() {
        let (sending, mut receiver) = start_sending(TIMEOUT).await;

        host::delay(PAUSE).await;
        let mut pace = host::ticker(Duration::from_millis(10));
        let mut received = 0;
        while let count @ 1.. = receiver.read(&mut [0; 8 << 10]).await.unwrap() {
            received += count;
            pace.tick().await;
        }

        assert_eq!(received, BYTES);
        sending.await.unwrap().unwrap();
    }

    #[tokio::test]
    async fn connection_stays_open_until_the_peer_has_room_for_the_last_bytes() {
        let (sender, mut receiver) = connect().await;
        let watch = PeerWatch::new(sender.as_fd(), SILENCE_LIMIT).unwrap();
        sender.writable().await.unwrap();
        let written: usize = std::iter::from_fn(|| sender.try_write(&[0; 8 << 10]).ok()).sum();
        drop(sender);

        let mut finishing = host::spawn(watch.finish());
        let has_waited = timeout(PAUSE, &mut finishing).await.is_err();
        let received = receiver.read_to_end(&mut Vec::new()).await.unwrap();

        assert!(has_waited);
        assert_eq!(received, written);
    }

    #[tokio::test]
    async fn pause_beyond_the_limit_resets_the_connection() {
        let (sending, mut receiver) = start_sending(SILENCE_LIMIT).await;

        let sent = timeout(TIMEOUT, sending).await.unwrap().unwrap();
        let received = receiver.read_to_end(&mut Vec::new()).await;

        assert!(sent.is_err());
        assert_eq!(received.unwrap_err().kind(), io::ErrorKind::ConnectionReset);
    }

    #[tokio::test]
    async fn peer_that_dies_while_it_reads_or_pauses_is_noticed() {
        for pause in [Duration::ZERO, SILENCE_LIMIT] {
            let (sending, receiver) = start_sending(PAUSE_LIMIT.get()).await;
            if !pause.is_zero() {
                host::delay(pause).await;
            }

            cut_power(&receiver);

            assert!(timeout(TIMEOUT, sending).await.unwrap().unwrap().is_err(), "{pause:?}");
        }
    }

    #[tokio::test]
    async fn peer_that_dies_on_an_idle_connection_is_noticed() {
        let (mut socket, peer) = connect().await;
        let watch = PeerWatch::new(socket.as_fd(), SILENCE_LIMIT).unwrap();

        cut_power(&peer);
        let read = timeout(TIMEOUT, watch.during(socket.read_u8())).await.unwrap();

        assert!(read.is_err());
    }
}
