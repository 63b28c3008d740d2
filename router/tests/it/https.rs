//! Requests over https are forwarded like those over http: HTTP/2, WebSockets, early answers, answers that break off.

use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::harness::backend::{Application, Script};
use crate::harness::tls::{TlsClient, TlsWire};
use crate::harness::{World, eventually, listen_for_https, route, with_timeout};

const GET: &str = "GET / HTTP/1.1\r\nhost: one.test\r\n\r\n";
/// More than the buffers of all sockets on the way.
const BODY_BYTES: usize = 24 * 1024 * 1024;

async fn connect(world: &World) -> TlsWire {
    TlsClient::new().connect(world.https(), "one.test").await
}

/// A backend that reads a head, answers this, and closes.
async fn canned_backend(answer: &'static [u8]) -> Script {
    Script::start(move |mut stream: TcpStream, _| async move {
        let mut buffer = [0; 1024];
        let _read = stream.read(&mut buffer).await;
        stream.write_all(answer).await.unwrap();
    })
    .await
}

async fn world_of(backend: &Script) -> World {
    let world = World::with_https().await;
    world.publish(&[("one.test", route(&[(1, backend.address)]))]).await;
    world
}

#[tokio::test]
async fn https_requests_are_marked_as_https_for_the_backend() {
    let application = Application::start("one").await;
    let world = World::start_with(|config| {
        listen_for_https(config);
        config.access_log = true;
    })
    .await;
    world.publish(&[("one.test", route(&[(1, application.address)]))]).await;
    let port = format!("x-forwarded-port: {}\n", world.https().port());

    let mut wire = connect(&world).await;
    for _ in 0..2 {
        wire.send(GET.replace('/', "/headers").replace("HTTP/headers", "HTTP/")).await;
        let headers = String::from_utf8(wire.read_answer().await.unwrap().body).unwrap();
        assert!(headers.contains("x-forwarded-proto: https\n"), "{headers}");
        assert!(headers.contains(&port), "{headers}");
    }
    drop(wire);

    let directory = world.stop().await;
    let log = std::fs::read_to_string(directory.path().join("router/access.log")).unwrap();
    assert!(log.contains("\"scheme\":\"https\""), "{log}");
}

#[tokio::test]
async fn http_2_is_negotiated_with_clients_that_support_it() {
    let application = Application::start("one").await;
    let world = World::with_https().await;
    world.publish(&[("one.test", route(&[(1, application.address)]))]).await;
    let config = TlsClient::with(rustls::ALL_VERSIONS, b"h2").0;
    let client = reqwest::Client::builder()
        .no_proxy()
        .tls_backend_preconfigured((*config).clone())
        .resolve("one.test", world.https())
        .build()
        .unwrap();
    let url = format!("https://one.test:{}", world.https().port());

    let body = vec![b'x'; 1024 * 1024];
    let sending = client.post(format!("{url}/echo")).body(body.clone()).send();
    let answer = with_timeout("the answer", sending).await.unwrap();
    assert_eq!(answer.version(), reqwest::Version::HTTP_2);
    assert!(answer.bytes().await.unwrap() == body, "the bytes changed");
}

#[tokio::test]
async fn a_websocket_echoes_through_tls() {
    let backend = Script::start(|mut stream: TcpStream, _| async move {
        let mut buffer = vec![0; 4096];
        let _read = stream.read(&mut buffer).await;
        let upgrade = b"HTTP/1.1 101 Switching Protocols\r\nconnection: Upgrade\r\nupgrade: websocket\r\n\r\n";
        stream.write_all(upgrade).await.unwrap();
        while let Ok(read @ 1..) = stream.read(&mut buffer).await {
            stream.write_all(&buffer[..read]).await.unwrap();
        }
    })
    .await;
    let world = world_of(&backend).await;

    let mut wire = connect(&world).await;
    wire.send("GET / HTTP/1.1\r\nhost: one.test\r\nconnection: upgrade\r\nupgrade: websocket\r\n\r\n").await;
    let head = wire.read_head().await.unwrap();
    assert!(head.starts_with("HTTP/1.1 101"), "{head}");
    for message in [&b"hello"[..], &[0, 255, 13, 10], &vec![7; 100_000]] {
        wire.send(message).await;
        assert!(wire.read_bytes(message.len()).await == message);
    }

    with_timeout("the client's end", wire.stream.shutdown()).await.unwrap();
    let end = with_timeout("the end", wire.stream.read(&mut [0; 8])).await;
    assert_eq!(end.unwrap(), 0, "the end was not said");
}

#[tokio::test]
async fn upload_rejected_early_gets_its_response_without_a_reset() {
    let answer = b"HTTP/1.1 413 Too Large\r\ncontent-length: 8\r\n\r\ntoo big\n";
    let backend = canned_backend(answer).await;
    let world = world_of(&backend).await;

    for (host, status) in [("one.test", 413), ("unknown.test", 404), ("a b", 400)] {
        let mut wire = connect(&world).await;
        let head = format!("POST / HTTP/1.1\r\nhost: {host}\r\ncontent-length: {BODY_BYTES}\r\n\r\n");
        wire.send(head).await;
        let block = vec![b'x'; 64 * 1024];
        with_timeout("the upload", async {
            for _ in 0..BODY_BYTES / block.len() {
                wire.stream.write_all(&block).await.unwrap();
            }
        })
        .await;

        let answer = wire.read_answer().await.expect("the client was reset");
        assert_eq!(answer.status, status);
        let end = with_timeout("the end", wire.stream.read(&mut [0; 8])).await;
        assert_eq!(end.expect("the end was not said"), 0);
    }
}

#[tokio::test]
async fn truncated_response_is_distinguishable_from_a_complete_one() {
    let complete = &b"HTTP/1.1 200 OK\r\nconnection: close\r\n\r\nall of it"[..];
    let with_length = b"HTTP/1.1 200 OK\r\ncontent-length: 100\r\n\r\nonly this";
    let in_chunks = b"HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n9\r\nonly this\r\n";
    for (sent, is_complete) in [(complete, true), (with_length, false), (in_chunks, false)] {
        let backend = canned_backend(sent).await;
        let world = world_of(&backend).await;
        for version in ["1.0", "1.1"] {
            let mut wire = connect(&world).await;
            wire.send(format!("GET / HTTP/{version}\r\nhost: one.test\r\nconnection: close\r\n\r\n")).await;
            let mut answer = Vec::new();
            let end = with_timeout("the end", wire.stream.read_to_end(&mut answer)).await;
            let answer = String::from_utf8_lossy(&answer);
            assert_eq!(end.is_ok(), is_complete, "{version} {answer}");
        }
    }
}

#[tokio::test]
async fn interim_responses_arrive_first() {
    let answer = b"HTTP/1.1 103 Early Hints\r\nlink: </a.css>\r\n\r\n\
                   HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok";
    let backend = canned_backend(answer).await;
    let world = world_of(&backend).await;

    let mut wire = connect(&world).await;
    wire.send(GET).await;
    let head = wire.read_head().await.unwrap();
    assert!(head.starts_with("HTTP/1.1 103 "), "{head}");
    assert_eq!(wire.read_answer().await.unwrap().body, b"ok");
}

#[tokio::test]
async fn idle_connection_closes_cleanly_and_a_drain_waits_for_requests() {
    let application = Application::start("one").await;
    let world = World::start_with(|config| {
        listen_for_https(config);
        config.idle_limit = Duration::from_secs(1);
    })
    .await;
    world.publish(&[("one.test", route(&[(1, application.address)]))]).await;
    let mut idle = connect(&world).await;
    idle.send(GET).await;
    assert_eq!(idle.read_answer().await.unwrap().status, 200);
    let end = with_timeout("the end", idle.stream.read(&mut [0; 8])).await;
    assert_eq!(end.expect("the end was not said"), 0);

    let mut busy = connect(&world).await;
    busy.send(GET.replacen('/', "/wait", 1)).await;
    eventually("the request arrives", || application.requests() == 2).await;

    let late = connect(&world).await;
    let stopped = tokio::spawn(world.stop());
    application.release_request();

    assert_eq!(busy.read_answer().await.unwrap().body, b"one");
    drop(late);
    with_timeout("the router ends", stopped).await.unwrap();
}

#[tokio::test]
async fn client_that_stops_reading_is_disconnected() {
    let backend = Script::start(|mut stream: TcpStream, _| async move {
        let mut buffer = [0; 1024];
        let _read = stream.read(&mut buffer).await;
        let head = format!("HTTP/1.1 200 OK\r\ncontent-length: {BODY_BYTES}\r\n\r\n");
        stream.write_all(head.as_bytes()).await.unwrap();
        // The write fails when the router closes the connection, which is expected.
        let _sent = stream.write_all(&vec![b'x'; BODY_BYTES]).await;
    })
    .await;
    let world = World::start_with(|config| {
        listen_for_https(config);
        config.write_limit = Duration::from_secs(1);
    })
    .await;
    world.publish(&[("one.test", route(&[(1, backend.address)]))]).await;

    let mut wire = connect(&world).await;
    wire.send(GET).await;
    assert!(wire.read_head().await.is_some());

    eventually("it is given up", || {
        world.metric("pm_router_connections_timed_out_total") == 1.0
            && world.metric("pm_router_connections_open") == 0.0
    })
    .await;
}

#[tokio::test]
async fn stalled_handshakes_do_not_block_other_clients() {
    let application = Application::start("one").await;
    let world = World::start_with(|config| {
        listen_for_https(config);
        config.workers = 1;
        config.connections_max = 2;
    })
    .await;
    world.publish(&[("one.test", route(&[(1, application.address)]))]).await;
    let mut stalled = Vec::new();
    for prefix in [&b""[..], b"\x16\x03\x01"] {
        let mut stream = TcpStream::connect(world.https()).await.unwrap();
        stream.write_all(prefix).await.unwrap();
        stalled.push(stream);
    }

    let mut still_open = Vec::new();
    for _ in 0..5 {
        let mut wire = connect(&world).await;
        wire.send(GET).await;
        assert_eq!(wire.read_answer().await.unwrap().status, 200);
        still_open.push(wire);
    }
}
