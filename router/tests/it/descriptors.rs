//! A process that may open no more files.

use std::fs::File;

use rustix::process::{Resource, getrlimit, setrlimit};
use tokio::net::TcpSocket;

use crate::harness::wire::Wire;
use crate::harness::{World, with_timeout};

/// Set for the child process that lowers the limit. Lowering it in this process would harm other tests.
const INNER: &str = "ROUTER_TEST_DESCRIPTORS";
/// Clients that only sit there.
const IDLE_CLIENTS: usize = 8;

#[tokio::test]
async fn idle_clients_are_closed_when_descriptors_run_out() {
    if std::env::var_os(INNER).is_some() {
        return use_up_descriptors().await;
    }

    let inner = tokio::process::Command::new(std::env::current_exe().unwrap())
        .args(["--exact", "descriptors::idle_clients_are_closed_when_descriptors_run_out"])
        .env(INNER, "1")
        .output();
    let output = with_timeout("the inner process ends", inner).await.unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{text}");
    assert!(text.contains("1 passed"), "{text}");
}

async fn use_up_descriptors() {
    let world = World::start_with(|config| config.workers = 1).await;
    world.publish(&[]).await;

    let request = "GET / HTTP/1.1\r\nhost: unknown.test\r\n\r\n";
    let mut idle = Vec::new();
    for _ in 0..IDLE_CLIENTS {
        let mut wire = Wire::connect(world.address()).await;
        wire.send(request).await;
        assert_eq!(wire.read_answer().await.unwrap().status, 404);
        idle.push(wire);
    }

    let next = TcpSocket::new_v4().unwrap();
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = Some(256);
    setrlimit(Resource::Nofile, limit).unwrap();
    let mut used = Vec::new();
    while let Ok(file) = File::open("/dev/null") {
        used.push(file);
    }

    let stream = next.connect(world.address()).await.unwrap();
    let mut next = Wire::new(stream);
    next.send(request).await;
    assert_eq!(next.read_answer().await.unwrap().status, 404);
    assert!(world.metric("pm_router_connections_evicted_total") >= 1.0);
}
