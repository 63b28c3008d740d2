//! WebSocket upgrades: tunnels that are opened, counted and closed.

use std::sync::{Arc, Mutex};

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::harness::backend::{Application, Script};
use crate::harness::wire::{Wire, find};
use crate::harness::{World, eventually, route, with_timeout};

const UPGRADE_REQUEST: &str = "GET /chat HTTP/1.1\r\nhost: one.test\r\nconnection: keep-alive, Upgrade\r\n\
                   upgrade: websocket\r\nsec-websocket-key: dGhlIHNhbXBsZSBub25jZQ==\r\n\
                   sec-websocket-version: 13\r\n\r\n";
const UPGRADE_REPLY: &[u8] = b"HTTP/1.1 101 Switching Protocols\r\nconnection: Upgrade\r\n\
                       upgrade: websocket\r\nsec-websocket-accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=\r\n\r\n";

/// A backend that agrees to every upgrade and then echoes bytes.
async fn echo() -> (Script, Arc<Mutex<Vec<u8>>>) {
    let head: Arc<Mutex<Vec<u8>>> = Arc::default();
    let recorded = Arc::clone(&head);
    let script = Script::start(move |mut stream: TcpStream, _| {
        let recorded = Arc::clone(&recorded);
        async move {
            let mut buffer = vec![0; 4096];
            let read = stream.read(&mut buffer).await.unwrap();
            recorded.lock().unwrap().extend_from_slice(&buffer[..read]);
            stream.write_all(UPGRADE_REPLY).await.unwrap();
            while let Ok(read @ 1..) = stream.read(&mut buffer).await {
                stream.write_all(&buffer[..read]).await.unwrap();
            }
        }
    })
    .await;
    (script, head)
}

async fn open(world: &World) -> Wire {
    let mut wire = Wire::connect(world.address()).await;
    wire.send(UPGRADE_REQUEST).await;
    let head = wire.read_head().await.unwrap().to_ascii_lowercase();
    assert!(head.starts_with("http/1.1 101"), "{head}");
    assert!(head.contains("upgrade: websocket\r\n"), "{head}");
    assert!(head.contains("connection: upgrade\r\n"), "{head}");
    assert!(head.contains("sec-websocket-accept: s3p"), "{head}");
    wire
}

#[tokio::test]
async fn a_websocket_echoes_through_the_router() {
    let (backend, head) = echo().await;
    let world = World::start().await;
    world.publish(&[("one.test", route(&[(1, backend.address)]))]).await;

    let mut wire = open(&world).await;
    for message in [&b"hello"[..], &[0, 255, 13, 10], &vec![7; 100_000]] {
        let (mut reader, mut writer) = wire.stream.split();
        let mut answer = vec![0; message.len()];
        let (sent, received) =
            with_timeout("the echo", async { tokio::join!(writer.write_all(message), reader.read_exact(&mut answer)) })
                .await;
        sent.unwrap();
        received.unwrap();
        assert!(answer == message, "the bytes changed");
    }

    let head = String::from_utf8(head.lock().unwrap().clone()).unwrap();
    assert!(head.contains("connection: upgrade\r\n"), "{head}");
    assert!(head.contains("upgrade: websocket\r\n"), "{head}");
    assert!(head.contains("x-forwarded-for: 127.0.0.1\r\n"), "{head}");
}

#[tokio::test]
async fn a_tunnel_counts_as_in_flight_until_it_ends() {
    let (backend, _) = echo().await;
    let world = World::start().await;
    world.publish(&[("one.test", route(&[(7, backend.address)]))]).await;
    let wire = open(&world).await;

    world.publish(&[("one.test", route(&[]))]).await;
    assert_eq!(world.pacemaker.in_flight(7), Some(1));
    drop(wire);

    eventually("the tunnel's end is reported", || world.pacemaker.in_flight(7) == Some(0)).await;
}

#[tokio::test]
async fn nothing_is_forwarded_before_the_backend_agrees() {
    let (backend, received) = Script::recording(|_| None).await;
    let world = World::start().await;
    world.publish(&[("one.test", route(&[(1, backend.address)]))]).await;

    let mut wire = Wire::connect(world.address()).await;
    wire.send(format!("{UPGRADE_REQUEST}GET /smuggled HTTP/1.1\r\nhost: one.test\r\n\r\n")).await;
    eventually("the request arrives", || {
        received.lock().unwrap().first().is_some_and(|bytes| find(bytes, b"\r\n\r\n").is_some())
    })
    .await;
    drop(wire);
    eventually("the connection ends", || backend.connections() == 1).await;

    let received = received.lock().unwrap().clone();
    assert_eq!(find(&received[0], b"smuggled"), None);
    assert!(received[0].ends_with(b"\r\n\r\n"));
}

#[tokio::test]
async fn refused_upgrade_is_forwarded_as_an_ordinary_response() {
    let application = Application::start("plain").await;
    let world = World::start().await;
    world.publish(&[("one.test", route(&[(1, application.address)]))]).await;

    let mut wire = Wire::connect(world.address()).await;
    wire.send(UPGRADE_REQUEST.replace("/chat", "/")).await;
    let answer = wire.read_answer().await.unwrap();
    assert_eq!((answer.status, &answer.body[..]), (200, &b"plain"[..]));
    wire.send("GET / HTTP/1.1\r\nhost: one.test\r\n\r\n").await;
    assert_eq!(wire.read_answer().await.unwrap().status, 200);
}

#[tokio::test]
async fn h2c_upgrade_is_not_tunneled() {
    let application = Application::start("plain").await;
    let world = World::start().await;
    world.publish(&[("one.test", route(&[(1, application.address)]))]).await;

    let mut wire = Wire::connect(world.address()).await;
    wire.send(
        "GET /headers HTTP/1.1\r\nhost: one.test\r\nconnection: upgrade, http2-settings\r\n\
         upgrade: h2c\r\nhttp2-settings: AAMAAABkAAQCAAAAAAIAAAAA\r\n\r\n",
    )
    .await;
    let answer = wire.read_answer().await.unwrap();

    let headers = String::from_utf8(answer.body).unwrap();
    assert_eq!(answer.status, 200);
    for stripped in ["upgrade", "http2-settings", "connection"] {
        assert!(!headers.contains(stripped), "{stripped} in\n{headers}");
    }
}

#[tokio::test]
async fn any_protocol_except_http_is_tunneled_even_after_a_request_body() {
    let backend = Script::start(|mut stream: TcpStream, _| async move {
        let mut wire = Wire::new(stream);
        let head = wire.read_head().await.unwrap();
        assert!(head.contains("upgrade: tcp\r\n"), "{head}");
        assert_eq!(wire.read_bytes(2).await, b"{}");
        wire.send("HTTP/1.1 101 UPGRADED\r\nconnection: Upgrade\r\nupgrade: tcp\r\n\r\nhello").await;
        stream = wire.stream;
        let mut buffer = [0; 64];
        while let Ok(read @ 1..) = stream.read(&mut buffer).await {
            stream.write_all(&buffer[..read]).await.unwrap();
        }
    })
    .await;
    let world = World::start().await;
    world.publish(&[("one.test", route(&[(1, backend.address)]))]).await;

    let mut wire = Wire::connect(world.address()).await;
    wire.send(
        "POST /exec HTTP/1.1\r\nhost: one.test\r\nconnection: upgrade\r\nupgrade: tcp, h2c\r\n\
         content-length: 2\r\n\r\n{}",
    )
    .await;
    let head = wire.read_head().await.unwrap();
    assert!(head.starts_with("HTTP/1.1 101"), "{head}");
    assert_eq!(wire.read_bytes(5).await, b"hello");
    wire.send("GET /a\"b c\r\n\r\n").await;
    assert_eq!(wire.read_bytes(14).await, b"GET /a\"b c\r\n\r\n");
}

#[tokio::test]
async fn connection_stays_usable_after_a_declined_upgrade() {
    let application = Application::start("plain").await;
    let world = World::start().await;
    world.publish(&[("one.test", route(&[(1, application.address)]))]).await;

    let mut wire = Wire::connect(world.address()).await;
    wire.send(UPGRADE_REQUEST.replace("/chat", "/")).await;
    assert_eq!(wire.read_answer().await.unwrap().status, 200);
    wire.send("GET /path/a\"b HTTP/1.1\r\nhost: one.test\r\n\r\n").await;
    assert_eq!(wire.read_answer().await.unwrap().body, b"/path/a\"b");
    wire.send("GET /a b HTTP/1.1\r\n\r\n").await;
    let answer = wire.read_answer().await.unwrap();
    assert_eq!(answer.header("x-pm-router-error"), Some("bad_target"));
}

#[tokio::test]
async fn unsolicited_101_is_an_invalid_response() {
    let backend = Script::start(|mut stream: TcpStream, _| async move {
        let mut buffer = [0; 1024];
        let _read = stream.read(&mut buffer).await;
        stream.write_all(UPGRADE_REPLY).await.unwrap();
        let _read = stream.read(&mut buffer).await;
    })
    .await;
    let world = World::start().await;
    world.publish(&[("one.test", route(&[(1, backend.address)]))]).await;

    let answer = world.get("one.test", "/").await;
    assert_eq!(answer.status(), 502);
    assert_eq!(answer.headers()["x-pm-router-error"], "backend_protocol");
}

#[tokio::test]
async fn tunnels_end_with_the_drain() {
    let (backend, _) = echo().await;
    let world = World::start_with(|config| {
        config.drain_limit = std::time::Duration::from_millis(200);
    })
    .await;
    world.publish(&[("one.test", route(&[(1, backend.address)]))]).await;
    let mut wire = open(&world).await;

    let stopped = tokio::spawn(world.stop());
    assert_eq!(wire.read_to_end().await, b"");
    with_timeout("the router ends", stopped).await.unwrap();
}
