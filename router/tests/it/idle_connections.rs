//! Idle connections, which the router parks: it keeps nothing but their sockets.

use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _};

use crate::harness::backend::{Application, Script};
use crate::harness::tls::{TlsClient, certificate};
use crate::harness::wire::Wire;
use crate::harness::{World, eventually, route};

const REQUEST: &str = "GET / HTTP/1.1\r\nhost: one.test\r\n\r\n";

async fn is_served<S: AsyncRead + AsyncWrite + Unpin>(wire: &mut Wire<S>) -> bool {
    let answer = wire.read_answer().await;
    answer.is_some_and(|answer| (answer.status, &answer.body[..]) == (200, b"one"))
}

async fn wait_parked(world: &World, count: f64) {
    eventually("the connection rests", || world.metric("pm_router_connections_idle") == count).await;
}

/// Sends a request, waits until the connection is parked, and sends another, in each way that a client may.
async fn check_resumes<S: AsyncRead + AsyncWrite + Unpin>(world: World, mut wire: Wire<S>) {
    for chunks in [&[REQUEST][..], &["\r\n", REQUEST], &["G", "ET / HTTP/1.1\r\nhost: one.test\r\n", "\r\n"]] {
        wire.send(REQUEST).await;
        assert!(is_served(&mut wire).await);
        wait_parked(&world, 1.0).await;
        for chunk in chunks {
            wire.send(chunk).await;
            wire.stream.flush().await.unwrap();
        }
        assert!(is_served(&mut wire).await, "{chunks:?}");
    }

    wait_parked(&world, 1.0).await;
    // Two pipelined requests: hyper has not seen the second yet when it answers the first.
    wire.send([REQUEST, REQUEST].concat()).await;
    assert!(is_served(&mut wire).await && is_served(&mut wire).await);

    wait_parked(&world, 1.0).await;
    world.shutdown.cancel();
    assert_eq!(wire.read_to_end().await, b"", "it is closed cleanly");
}

#[tokio::test]
async fn parked_idle_connection_serves_further_requests() {
    let application = Application::start("one").await;
    let world = World::start().await;
    world.publish(&[("one.test", route(&[(1, application.address)]))]).await;
    let wire = Wire::connect(world.address()).await;
    check_resumes(world, wire).await;
}

#[tokio::test]
async fn parked_idle_tls_connection_serves_further_requests() {
    let application = Application::start("one").await;
    let world = World::with_https().await;
    world.publish(&[("one.test", route(&[(1, application.address)]))]).await;
    world.publish_certs(&[&certificate(&["one.test"])]).await;
    let wire = TlsClient::new().connect(world.https(), "one.test").await;
    check_resumes(world, wire).await;
}

#[tokio::test]
async fn connection_is_not_parked_in_the_middle_of_a_body() {
    // This backend answers before the whole body has arrived.
    let hasty = Script::start(|mut stream, _| async move {
        let mut wire = Wire::new(&mut stream);
        wire.read_head().await;
        wire.send("HTTP/1.1 200 OK\r\ncontent-length: 3\r\n\r\none").await;
        wire.read_to_end().await;
    })
    .await;
    let world = World::start().await;
    world.publish(&[("one.test", route(&[(1, hasty.address)]))]).await;

    let mut other = Wire::connect(world.address()).await;
    let mut wire = Wire::connect(world.address()).await;
    let length = "begun".len() + REQUEST.len();
    let head = format!("POST / HTTP/1.1\r\nhost: one.test\r\ncontent-length: {length}\r\n\r\n");
    wire.send(format!("{head}begun")).await;
    assert!(is_served(&mut wire).await);
    other.send(REQUEST).await;
    assert!(is_served(&mut other).await);

    // By the time `other` is parked, `wire` has been silent for even longer, but its body is unfinished.
    wait_parked(&world, 1.0).await;
    wire.send(REQUEST).await;
    wait_parked(&world, 2.0).await;

    assert_eq!(hasty.connections(), 2, "the rest of a body is no request");
}
