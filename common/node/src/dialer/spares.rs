//! Spare sockets of own networks, with which a new connection does not wake the forwarder.
//!
//! A socket stays in the network in which it was created, so it cannot reach another instance that has taken over a
//! port. Spares are not connected, so the program does not notice them.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use common::id::InstanceId;
use parking_lot::Mutex;
use rustix::process::{Resource, getrlimit};
use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpSocket, TcpStream, UnixStream};

use super::local::{self, BATCH_MAX};

/// The time after which a supply is closed. Its sockets keep the network of an ended instance alive, and the forwarder
/// looks up the program's address this often.
const SUPPLY_LIFETIME: Duration = Duration::from_secs(1);
/// The most instances with a supply, which limits a process to 2,048 descriptors for them.
const SUPPLIES_MAX: u64 = 64;
/// With a low limit of open files, there are fewer supplies: they get a sixteenth of that limit.
const FILES_PER_SUPPLY: u64 = 16 * BATCH_MAX as u64;

/// The spare sockets of a process.
#[derive(Clone, Debug, Default)]
pub(super) struct SpareSockets(Arc<Mutex<BTreeMap<InstanceId, SharedSupply>>>);

type SharedSupply = Arc<tokio::sync::Mutex<SocketSupply>>;

/// The spare sockets of one instance.
#[derive(Debug)]
struct SocketSupply {
    forwarder: UnixStream,
    /// The address of the type's port inside.
    target: SocketAddr,
    sockets: Vec<OwnedFd>,
    /// The size of the last batch. It doubles each time, so that few sockets are wasted on a quiet instance.
    batch: u8,
}

impl SpareSockets {
    /// Connects to a port in an own network; 0 means the port of the instance's type.
    pub(super) async fn connect(&self, heart: &Path, instance: InstanceId, port: u16) -> io::Result<TcpStream> {
        // After a failure, the forwarder decides: the program may have another address or a new network.
        if port == 0
            && let Some((socket, target)) = self.take(instance).await
            && let Ok(stream) = socket.connect(target).await
        {
            return Ok(stream);
        }

        let (stream, forwarder) = local::enter(heart, instance, port).await?;
        if port == 0
            && let Some(forwarder) = forwarder
            && let Ok(target) = stream.peer_addr()
        {
            self.open_supply(instance, forwarder, target);
        }

        Ok(stream)
    }

    /// A socket and the address to connect it to, if the instance has a supply that works.
    async fn take(&self, instance: InstanceId) -> Option<(TcpSocket, SocketAddr)> {
        let shared_supply = Arc::clone(self.0.lock().get(&instance)?);
        let mut supply = shared_supply.lock().await;
        if supply.sockets.is_empty() {
            let batch = (2 * supply.batch).min(BATCH_MAX);
            supply.forwarder.write_u8(batch).await.ok()?;
            let (_, sockets) = local::receive(&supply.forwarder).await.ok()?;
            supply.sockets = sockets;
            supply.batch = batch;
        }

        let socket = TcpSocket::from_std_stream(supply.sockets.pop()?.into());
        Some((socket, supply.target))
    }

    fn open_supply(&self, instance: InstanceId, forwarder: UnixStream, target: SocketAddr) {
        let open_files_limit = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
        let limit = SUPPLIES_MAX.min(open_files_limit / FILES_PER_SUPPLY);
        let mut supplies = self.0.lock();
        if supplies.len() as u64 >= limit || supplies.contains_key(&instance) {
            return;
        }

        let supply = SocketSupply { forwarder, target, sockets: Vec::new(), batch: 1 };
        supplies.insert(instance, Arc::new(tokio::sync::Mutex::new(supply)));

        let shared_supplies = Arc::clone(&self.0);
        tokio::spawn(async move {
            host::delay(SUPPLY_LIFETIME).await;
            shared_supplies.lock().remove(&instance);
        });
    }
}

#[cfg(test)]
mod tests {
    use tempfile::TempDir;
    use tokio::io::AsyncReadExt as _;
    use tokio::net::TcpListener;
    use tokio::task::JoinHandle;

    use super::*;

    const INSTANCE: InstanceId = InstanceId(7);

    /// Keeps supplies from expiring until the result is dropped: a paused clock stands still during a blocking task.
    fn stop_clock() -> std::sync::mpsc::Sender<()> {
        tokio::time::pause();
        let (guard, dropped) = std::sync::mpsc::channel();
        tokio::task::spawn_blocking(move || dropped.recv());
        guard
    }

    /// Starts a program, and a forwarder that gives one client up to `limit` batches and returns their sizes.
    async fn start(heart: &Path, limit: usize) -> (TcpListener, JoinHandle<Vec<u8>>) {
        let program = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let target = program.local_addr().unwrap();
        let directory = heart.join(format!("instances/{INSTANCE}"));
        std::fs::create_dir_all(&directory).unwrap();
        let listener = local::listen(&directory, local::FORWARDER_SOCKET).unwrap();

        let forwarder = tokio::spawn(async move {
            let (mut client, _) = listener.accept().await.unwrap();
            drop(listener);
            client.read_u16().await.unwrap();
            let connection = TcpStream::connect(target).await.unwrap();
            local::hand_over(&client, &[connection]).unwrap();

            let mut batches = Vec::new();
            while batches.len() < limit
                && let Ok(count) = client.read_u8().await
            {
                let sockets: Vec<TcpSocket> = (0..count).map(|_| TcpSocket::new_v4().unwrap()).collect();
                local::hand_over(&client, &sockets).unwrap();
                batches.push(count);
            }
            batches
        });

        (program, forwarder)
    }

    #[tokio::test]
    async fn sockets_come_in_growing_batches_and_are_closed_when_idle() {
        let stopped_clock = stop_clock();
        let heart = TempDir::new().unwrap();
        let spares = SpareSockets::default();
        let (program, forwarder) = start(heart.path(), usize::MAX).await;

        for _ in 0..64 {
            let stream = spares.connect(heart.path(), INSTANCE, 0).await.unwrap();
            let (_, client) = program.accept().await.unwrap();
            assert_eq!(client, stream.local_addr().unwrap());
        }
        drop(stopped_clock);

        assert_eq!(forwarder.await.unwrap(), [2, 4, 8, 16, 32, 32]);
        assert!(spares.0.lock().is_empty());
    }

    #[tokio::test]
    async fn a_restarted_instance_is_reached_with_or_without_leftover_sockets() {
        let _stopped_clock = stop_clock();
        for batches in [0, 1] {
            let heart = TempDir::new().unwrap();
            let spares = SpareSockets::default();
            let (old_program, _) = start(heart.path(), batches).await;
            for _ in 0..=batches {
                spares.connect(heart.path(), INSTANCE, 0).await.unwrap();
            }
            let (new_program, _) = start(heart.path(), 0).await;
            drop(old_program);

            let stream = spares.connect(heart.path(), INSTANCE, 0).await.unwrap();

            assert_eq!(stream.peer_addr().unwrap(), new_program.local_addr().unwrap());
        }
    }

    #[tokio::test]
    async fn only_the_forwarder_connects_to_further_ports() {
        let heart = TempDir::new().unwrap();
        let spares = SpareSockets::default();
        let (_program, _) = start(heart.path(), usize::MAX).await;
        spares.connect(heart.path(), INSTANCE, 0).await.unwrap();

        let refused = spares.connect(heart.path(), INSTANCE, 9000).await;

        assert!(refused.is_err());
    }
}
