//! Answers that come before their request has ended, and clients that read them late.

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::harness::backend::Script;
use crate::harness::wire::Wire;
use crate::harness::{World, eventually, route, with_timeout};

/// More than the buffers of all sockets on the way.
const BODY_BYTES: usize = 24 * 1024 * 1024;

/// A backend that reads no more than a head, refuses, and closes: its system resets the connection.
async fn refusing_backend(answer: &'static [u8]) -> Script {
    Script::start(move |mut stream: TcpStream, _| async move {
        let mut buffer = [0; 1024];
        let _read = stream.read(&mut buffer).await;
        stream.write_all(answer).await.unwrap();
    })
    .await
}

/// Sends everything before it reads anything, as simple clients do.
async fn upload(world: &World, host: &str) -> Wire {
    let mut wire = Wire::connect(world.address()).await;
    let head = format!("POST / HTTP/1.1\r\nhost: {host}\r\ncontent-length: {BODY_BYTES}\r\n\r\n");
    wire.send(head).await;
    let block = vec![b'x'; 64 * 1024];
    with_timeout("the upload", async {
        for _ in 0..BODY_BYTES / block.len() {
            wire.stream.write_all(&block).await.unwrap();
        }
    })
    .await;
    wire
}

#[tokio::test]
async fn client_receives_the_response_when_the_application_rejects_an_upload() {
    for (answer, announces_close) in [
        (&b"HTTP/1.0 413 Too Large\r\ncontent-length: 8\r\n\r\ntoo big\n"[..], true),
        (b"HTTP/1.1 413 Too Large\r\ncontent-length: 8\r\nconnection: close\r\n\r\ntoo big\n", true),
        (b"HTTP/1.1 413 Too Large\r\ncontent-length: 8\r\n\r\ntoo big\n", false),
    ] {
        let backend = refusing_backend(answer).await;
        let world = World::start().await;
        world.publish(&[("one.test", route(&[(1, backend.address)]))]).await;
        for _ in 0..5 {
            let mut wire = upload(&world, "one.test").await;
            let answer = wire.read_answer().await.expect("the client was reset");
            assert_eq!((answer.status, &answer.body[..]), (413, &b"too big\n"[..]));
            if announces_close {
                assert_eq!(answer.header("connection"), Some("close"));
            }
        }
    }
}

#[tokio::test]
async fn client_receives_the_response_when_the_router_rejects_an_upload() {
    let world = World::start().await;
    world.publish(&[("empty.test", route(&[]))]).await;
    for (host, status) in [("unknown.test", 404), ("empty.test", 503), ("a b", 400)] {
        let mut wire = upload(&world, host).await;
        let answer = wire.read_answer().await.expect("the client was reset");
        assert_eq!(answer.status, status);
        assert_eq!(answer.header("connection"), Some("close"));
        assert_eq!(wire.read_to_end().await, b"");
    }
    eventually("nobody is waited for any more", || world.metric("pm_router_connections_open") == 0.0).await;
}

#[tokio::test]
async fn a_small_upload_that_is_refused_leaves_the_connection_usable() {
    let world = World::start().await;
    world.publish(&[]).await;
    let mut wire = Wire::connect(world.address()).await;
    for framing in ["content-length: 5\r\n\r\nhello", "transfer-encoding: chunked\r\n\r\n5\r\nhello\r\n0\r\n\r\n"] {
        wire.send(format!("POST / HTTP/1.1\r\nhost: unknown.test\r\n{framing}")).await;
        let answer = wire.read_answer().await.unwrap();
        assert_eq!((answer.status, answer.header("connection")), (404, None));
    }
}
