//! Backends whose machine vanishes under a request: the connection stays open, but no response comes.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use axum::body::Body;
use axum::extract::Request;
use common::api::instances;
use common::digest::Digest;
use common::id::InstanceId;
use reqwest::Method;
use socket2::{Domain, Protocol, Socket, Type};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;
use tower::ServiceExt as _;

use crate::harness::backend::{Application, Script};
use crate::harness::{TIMEOUT, World, eventually, route, with_timeout};

/// Enough connections to overflow the backlog of a listener that accepts none.
const BACKLOG_FILL: usize = 4;
/// A connection that is not established within this time counts as unanswered.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(300);

/// A machine that can be made to vanish: what is connected stays open, and new packets get nowhere.
struct Machine {
    address: SocketAddr,
    listener: TcpListener,
}

impl Machine {
    fn start() -> Self {
        let socket = Socket::new(Domain::IPV4, Type::STREAM, Some(Protocol::TCP)).unwrap();
        socket.bind(&SocketAddr::from(([127, 0, 0, 1], 0)).into()).unwrap();
        socket.listen(1).unwrap();
        socket.set_nonblocking(true).unwrap();
        let listener = TcpListener::from_std(socket.into()).unwrap();
        Self { address: listener.local_addr().unwrap(), listener }
    }

    /// Takes the router's connection, and nothing else ever again.
    async fn vanish(self) -> Vanished {
        let (accepted, _) = with_timeout("the router connects", self.listener.accept()).await.unwrap();
        let mut streams = vec![accepted];
        for _ in 0..BACKLOG_FILL {
            let connecting = TcpStream::connect(self.address);
            if let Ok(connected) = tokio::time::timeout(CONNECT_TIMEOUT, connecting).await {
                streams.push(connected.unwrap());
            }
        }
        assert!(streams.len() <= BACKLOG_FILL, "new connections are still taken");
        Vanished { _listener: self.listener, _streams: streams }
    }
}

/// Keeps the listener and the connections of a vanished machine open.
struct Vanished {
    _listener: TcpListener,
    _streams: Vec<TcpStream>,
}

/// A request that is under way.
fn spawn_request(world: &World, method: Method) -> JoinHandle<reqwest::Response> {
    let request = world.request(method, "one.test", "/");
    tokio::spawn(async move { request.send().await.unwrap() })
}

#[tokio::test]
async fn a_get_that_waits_for_a_vanished_machine_is_answered_by_another() {
    let machine = Machine::start();
    let address = machine.address;
    let other = Application::start("other").await;
    let world = World::start().await;
    world.publish(&[("one.test", route(&[(1, address)]))]).await;
    let waiting = spawn_request(&world, Method::GET);
    let _vanished = machine.vanish().await;

    let removed_at = Instant::now();
    world.publish(&[("one.test", route(&[(2, other.address)]))]).await;

    let answer = with_timeout("another answers", waiting).await.unwrap();
    assert_eq!(answer.status(), 200);
    assert_eq!(answer.text().await.unwrap(), "other");
    assert!(removed_at.elapsed() < Duration::from_secs(8), "{removed_at:?}");
}

#[tokio::test]
async fn unreachable_backend_is_skipped_and_reported_and_others_are_probed_on_request() {
    let machine = Machine::start();
    let address = machine.address;
    let other = Application::start("other").await;
    let world = World::start_with(|config| {
        config.token_hashes = vec![Digest::of(b"known").to_string()];
        config.connect_limit = CONNECT_TIMEOUT;
    })
    .await;
    world.publish(&[("one.test", route(&[(1, address)]))]).await;
    let waiting = spawn_request(&world, Method::GET);
    let _vanished = machine.vanish().await;
    let both = route(&[(1, address), (2, other.address)]);
    world.publish(&[("one.test", both)]).await;

    // The vanished backend is still in the table.
    let answer = with_timeout("another answers", waiting).await.unwrap();
    assert_eq!(answer.text().await.unwrap(), "other");
    for _ in 0..20 {
        assert_eq!(world.text("one.test").await, "other");
    }

    let reached = |instance| {
        let report = world.pacemaker.last_report()?;
        report.reached.get(&InstanceId(instance)).copied()
    };
    eventually("it is reported", || reached(1) == Some(false)).await;
    assert_eq!(reached(2), None);

    let request = Request::post(instances::ROUTER_PROBES.path)
        .header("authorization", "Bearer known")
        .header("content-type", "application/json")
        .body(Body::from("[2, 7]"))
        .unwrap();
    let answer = world.router.routes.clone().oneshot(request).await.unwrap();
    assert_eq!(answer.status(), 204);
    eventually("the answer is reported", || reached(2) == Some(true)).await;
    assert_eq!(reached(7), None);
}

#[tokio::test]
async fn a_post_that_waits_for_a_vanished_machine_is_not_sent_to_another() {
    let machine = Machine::start();
    let address = machine.address;
    let (other, received) = Script::recording(|_| None).await;
    let limit = Duration::from_secs(6);
    let world = World::start_with(|config| config.response_limit = limit).await;
    world.publish(&[("one.test", route(&[(1, address)]))]).await;
    let waiting = spawn_request(&world, Method::POST);
    let _vanished = machine.vanish().await;

    world.publish(&[("one.test", route(&[(2, other.address)]))]).await;

    let answer = with_timeout("its time is over", waiting).await.unwrap();
    assert_eq!(answer.status(), 504);
    assert!(received.lock().unwrap().is_empty());
}

#[tokio::test]
async fn slow_backend_removed_from_the_table_finishes_its_requests() {
    let release = std::sync::Arc::new(tokio::sync::Notify::new());
    let released = std::sync::Arc::clone(&release);
    let slow = Script::start(move |mut stream, _| {
        let released = std::sync::Arc::clone(&released);
        async move {
            use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
            let mut buffer = [0; 4096];
            let read = stream.read(&mut buffer).await;
            if read.is_ok_and(|read| read > 0) {
                released.notified().await;
                let answer = b"HTTP/1.1 200 OK\r\ncontent-length: 4\r\n\r\nslow";
                stream.write_all(answer).await.unwrap();
            }
        }
    })
    .await;
    let (other, received) = Script::recording(|_| None).await;
    let world = World::start().await;
    world.publish(&[("one.test", route(&[(1, slow.address)]))]).await;
    let waiting = spawn_request(&world, Method::GET);
    eventually("it is asked", || slow.connections() == 1).await;

    world.publish(&[("one.test", route(&[(2, other.address)]))]).await;
    // The router probes the removed backend at least once, which shows as a connection without a request.
    eventually("it is looked after", || slow.connections() > 1).await;
    release.notify_one();

    let answer = tokio::time::timeout(TIMEOUT, waiting).await.unwrap();
    assert_eq!(answer.unwrap().text().await.unwrap(), "slow");
    assert!(received.lock().unwrap().is_empty());
}
