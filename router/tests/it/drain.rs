//! Shutdown: no new connections are accepted, and requests in flight complete.

use std::time::Duration;

use crate::harness::backend::Application;
use crate::harness::wire::Wire;
use crate::harness::{World, eventually, route, with_timeout};

#[tokio::test]
async fn requests_in_flight_end_and_their_connections_close() {
    let application = Application::start("one").await;
    let world = World::start().await;
    world.publish(&[("one.test", route(&[(1, application.address)]))]).await;
    let address = world.address();

    let mut idle = Wire::connect(address).await;
    idle.send("GET / HTTP/1.1\r\nhost: one.test\r\n\r\n").await;
    assert_eq!(idle.read_answer().await.unwrap().status, 200);
    let mut busy = Wire::connect(address).await;
    busy.send("GET /wait HTTP/1.1\r\nhost: one.test\r\n\r\n").await;
    eventually("the request arrives", || application.requests() == 2).await;

    let stopped = tokio::spawn(world.stop());
    assert_eq!(idle.read_to_end().await, b"", "idle connections close first");
    eventually("nobody is accepted", || std::net::TcpStream::connect(address).is_err()).await;
    application.release_request();

    let answer = busy.read_answer().await.unwrap();
    assert_eq!((answer.status, &answer.body[..]), (200, &b"one"[..]));
    assert_eq!(answer.header("connection"), Some("close"));
    assert_eq!(busy.read_to_end().await, b"");
    with_timeout("the router ends", stopped).await.unwrap();
}

#[tokio::test]
async fn client_that_connected_before_the_drain_can_still_send_a_request() {
    let application = Application::start("one").await;
    let world = World::start().await;
    world.publish(&[("one.test", route(&[(1, application.address)]))]).await;
    let mut wires = Vec::new();
    for _ in 0..50 {
        wires.push(Wire::connect(world.address()).await);
    }

    world.shutdown.cancel();
    for wire in &mut wires {
        wire.send("GET / HTTP/1.1\r\nhost: one.test\r\n\r\n").await;
    }

    for wire in &mut wires {
        let answer = wire.read_answer().await.expect("an answer");
        assert_eq!(answer.status, 200);
        assert_eq!(wire.read_to_end().await, b"");
    }
    world.stop().await;
}

#[tokio::test]
async fn busy_client_gets_connection_close_before_it_is_disconnected() {
    let application = Application::start("one").await;
    let world = World::start().await;
    world.publish(&[("one.test", route(&[(1, application.address)]))]).await;
    let mut wire = Wire::connect(world.address()).await;

    loop {
        wire.send("GET / HTTP/1.1\r\nhost: one.test\r\n\r\n").await;
        let answer = wire.read_answer().await.expect("an answer");
        if answer.header("connection") == Some("close") {
            break;
        }
        world.shutdown.cancel();
        eventually("the drain has begun", || std::net::TcpStream::connect(world.address()).is_err()).await;
    }

    assert_eq!(wire.read_to_end().await, b"");
    world.stop().await;
}

#[tokio::test]
async fn drain_ends_at_its_timeout() {
    let application = Application::start("one").await;
    let world = World::start_with(|config| config.drain_limit = Duration::from_millis(100)).await;
    world.publish(&[("one.test", route(&[(1, application.address)]))]).await;
    let mut busy = Wire::connect(world.address()).await;
    busy.send("GET /wait HTTP/1.1\r\nhost: one.test\r\n\r\n").await;
    eventually("the request arrives", || application.requests() == 1).await;

    with_timeout("the router ends", world.stop()).await;
    assert!(busy.read_answer().await.is_none());
}

#[tokio::test]
async fn a_request_whose_head_has_begun_is_served_before_its_connection_closes() {
    let application = Application::start("one").await;
    let world = World::start_with(|config| config.workers = 1).await;
    world.publish(&[("one.test", route(&[(1, application.address)]))]).await;
    let mut keep_alive = Wire::connect(world.address()).await;
    let mut other = Wire::connect(world.address()).await;
    for wire in [&mut keep_alive, &mut other] {
        wire.send("GET / HTTP/1.1\r\nhost: one.test\r\n\r\n").await;
        assert_eq!(wire.read_answer().await.unwrap().status, 200);
    }
    keep_alive.send("GET / HTTP/1.1\r\nhost: one.").await;
    // There is only one worker, so once it has answered this request, it has also read the partial head above.
    other.send("GET / HTTP/1.1\r\nhost: one.test\r\n\r\n").await;
    assert_eq!(other.read_answer().await.unwrap().status, 200);

    world.shutdown.cancel();
    assert_eq!(other.read_to_end().await, b"", "the drain has begun");
    keep_alive.send("test\r\n\r\n").await;

    assert_eq!(keep_alive.read_answer().await.unwrap().status, 200);
    assert_eq!(keep_alive.read_to_end().await, b"");
    world.stop().await;
}
