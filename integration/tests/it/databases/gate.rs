//! A proxy to a server that closes after a number of messages, as if the client had died.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::Result;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

/// Forwards a limited number of messages to a server.
#[derive(Clone)]
pub(crate) struct Gate {
    pub(crate) port: u16,
    remaining: Arc<AtomicUsize>,
}

impl Gate {
    pub(crate) async fn to(server: u16) -> Result<Self> {
        let listener = TcpListener::bind(("127.0.0.1", 0)).await?;
        let gate = Self { port: listener.local_addr()?.port(), remaining: Arc::new(AtomicUsize::new(usize::MAX)) };
        let remaining = Arc::clone(&gate.remaining);
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                let remaining = Arc::clone(&remaining);
                // An error only ends this connection, which its client notices.
                tokio::spawn(async move { proxy(client, server, &remaining).await.ok() });
            }
        });
        Ok(gate)
    }

    /// Lets this number of messages through, and then nothing.
    pub(crate) fn close_after(&self, messages: usize) {
        self.remaining.store(messages, Ordering::SeqCst);
    }

    pub(crate) fn open(&self) {
        self.remaining.store(usize::MAX, Ordering::SeqCst);
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.remaining.load(Ordering::SeqCst) == 0
    }
}

async fn proxy(client: TcpStream, server: u16, remaining: &AtomicUsize) -> Result<()> {
    let server = TcpStream::connect(("127.0.0.1", server)).await?;
    let (mut from_client, mut to_client) = client.into_split();
    let (mut from_server, mut to_server) = server.into_split();
    let downstream = tokio::spawn(async move { tokio::io::copy(&mut from_server, &mut to_client).await });

    let mut buffer = vec![0; 16 * 1024];
    loop {
        let count = from_client.read(&mut buffer).await?;
        let decrement = |remaining: usize| match remaining {
            usize::MAX => Some(remaining),
            remaining => remaining.checked_sub(1),
        };
        let is_allowed = remaining.try_update(Ordering::SeqCst, Ordering::SeqCst, decrement).is_ok();
        if count == 0 || !is_allowed {
            downstream.abort();
            return Ok(());
        }
        to_server.write_all(&buffer[..count]).await?;
    }
}
