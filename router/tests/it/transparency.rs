//! What a proxy may not change: odd URLs, many headers, bodies where few expect them, interim answers.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::harness::backend::Script;
use crate::harness::wire::{Wire, find};
use crate::harness::{World, route};

/// A router in front of a backend that answers each request with these bytes, and keeps what it gets.
async fn canned_backend(answer: &'static [u8]) -> (World, Arc<Mutex<Vec<Vec<u8>>>>, Script) {
    let (backend, received) = Script::recording(move |request| {
        let head = find(request, b"\r\n\r\n")? + 4;
        let is_chunked = find(&request[..head], b"chunked").is_some();
        (!is_chunked || request.ends_with(b"0\r\n\r\n")).then_some(answer)
    })
    .await;
    let world = World::start().await;
    world.publish(&[("one.test", route(&[(1, backend.address)]))]).await;
    (world, received, backend)
}

const OK: &[u8] = b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok";

#[tokio::test]
async fn a_url_arrives_byte_for_byte() {
    let (world, received, _backend) = canned_backend(OK).await;
    let mut wire = Wire::connect(world.address()).await;
    let mut offset = 0;
    for (target, expected) in [
        (&b"/search?q=\"x\""[..], &b"/search?q=\"x\""[..]),
        (b"/a\"b<c>d`e{f}|g^h\\i", b"/a\"b<c>d`e{f}|g^h\\i"),
        (b"/caf\xe9?x=\xff", b"/caf\xe9?x=\xff"),
        (b"/a?b#c?d", b"/a?b#c?d"),
        (b"/a%zz%22\"%", b"/a%zz%22\"%"),
        (b"/../a//b/./c", b"/../a//b/./c"),
        (b"http://one.test/x\"y?z", b"/x\"y?z"),
        (b"http://one.test?\"z", b"/?\"z"),
        (b"/plain", b"/plain"),
    ] {
        let line = [&b"GET "[..], target, b" HTTP/1.1\r\nhost: one.test\r\n\r\n"].concat();
        wire.send(line).await;
        let answer = wire.read_answer().await.unwrap();
        assert_eq!(answer.status, 200, "{}", target.escape_ascii());

        let received = received.lock().unwrap().concat();
        let request_line = received[offset..].split(|byte| *byte == b'\r').next();
        offset = received.len();
        let expected = [&b"GET "[..], expected, b" HTTP/1.1"].concat();
        assert_eq!(request_line.unwrap().escape_ascii().to_string(), expected.escape_ascii().to_string());
    }
}

#[tokio::test]
async fn http_1_2_request_is_served_as_http_1_1() {
    let (world, _, _backend) = canned_backend(OK).await;
    let mut wire = Wire::connect(world.address()).await;
    for _ in 0..2 {
        wire.send("GET / HTTP/1.2\r\nhost: one.test\r\n\r\n").await;
        assert_eq!(wire.read_answer().await.unwrap().status, 200);
    }
}

#[tokio::test]
async fn hundreds_of_header_lines_pass_both_ways() {
    let lines: String = (0..250).map(|n| format!("x-{n}: {n}\r\n")).collect();
    let answer = format!("HTTP/1.1 200 OK\r\n{lines}content-length: 2\r\n\r\nok");
    let (world, received, _backend) = canned_backend(Box::leak(answer.into_boxed_str()).as_bytes()).await;

    let mut wire = Wire::connect(world.address()).await;
    wire.send(format!("GET / HTTP/1.1\r\nhost: one.test\r\n{lines}cookie: a\r\n\r\n")).await;
    let answer = wire.read_answer().await.unwrap();

    assert_eq!((answer.status, &answer.body[..]), (200, &b"ok"[..]));
    assert_eq!(answer.header("x-249"), Some("249"));
    let received = received.lock().unwrap().concat();
    assert!(find(&received, b"\r\nx-249: 249\r\n").is_some());
}

#[tokio::test]
async fn get_body_is_forwarded_and_its_backend_connection_is_not_reused() {
    let (world, received, backend) = canned_backend(OK).await;
    let mut wire = Wire::connect(world.address()).await;
    wire.send(
        "GET /search HTTP/1.1\r\nhost: one.test\r\ntransfer-encoding: chunked\r\n\r\n\
         5\r\nhello\r\n0\r\n\r\n",
    )
    .await;
    assert_eq!(wire.read_answer().await.unwrap().status, 200);
    wire.send("GET / HTTP/1.1\r\nhost: one.test\r\n\r\n").await;
    assert_eq!(wire.read_answer().await.unwrap().status, 200);

    let received = received.lock().unwrap().clone();
    assert!(received[0].ends_with(b"\r\n\r\n5\r\nhello\r\n0\r\n\r\n"));
    assert!(find(&received[0], b"connection: close\r\n").is_some());
    assert_eq!(backend.connections(), 2, "the next request could be taken for its body");
}

#[tokio::test]
async fn nonstandard_responses_are_parsed_leniently() {
    for (answer, body) in [
        (
            &b"HTTP/1.1 200 OK\r\ncontent-length: 5\r\ntransfer-encoding: chunked\r\n\r\n\
               b\r\nhello world\r\n0\r\n\r\n"[..],
            "hello world",
        ),
        (b"HTTP/1.0 200 OK\r\ntransfer-encoding: chunked\r\n\r\nb\r\nhello world\r\n0\r\n\r\n", "hello world"),
        (b"HTTP/1.1 200 OK\r\ncontent-length: 2, 2\r\n\r\nok", "ok"),
        (b"HTTP/1.1 200\r\ncontent-length: 2\r\n\r\nok", "ok"),
        (b"HTTP/1.1 200 OK\nx: a\n b\ncontent-length: 2\n\nok", "ok"),
        (b"HTTP/1.1 200 OK\r\nx : a\r\ny z\r\ncontent-length: 2\r\n\r\nok", "ok"),
    ] {
        let (world, _, _backend) = canned_backend(answer).await;
        for _ in 0..2 {
            let response = world.get("one.test", "/").await;
            assert_eq!(response.status(), 200, "{}", answer.escape_ascii());
            assert_eq!(response.text().await.unwrap(), body, "{}", answer.escape_ascii());
        }
    }
}

#[tokio::test]
async fn chunked_http_1_0_response_may_arrive_in_pieces() {
    let backend = Script::start(|mut stream: TcpStream, _| async move {
        let mut buffer = [0; 1024];
        let _read = stream.read(&mut buffer).await;
        let mut ticker = tokio::time::interval(Duration::from_millis(50));
        for chunk in ["HTT", "P/1.0 200 OK\r\n", "transfer-encoding: chunked\r\n\r", "\n2\r\nok\r\n", "0\r\n\r\n"] {
            ticker.tick().await;
            stream.write_all(chunk.as_bytes()).await.unwrap();
        }
    })
    .await;
    let world = World::start().await;
    world.publish(&[("one.test", route(&[(1, backend.address)]))]).await;

    for _ in 0..2 {
        assert_eq!(world.text("one.test").await, "ok");
    }
}

#[tokio::test]
async fn interim_responses_arrive_before_the_final_one() {
    let (world, _, _backend) = canned_backend(
        b"HTTP/1.1 103 Early Hints\r\nlink: </a.css>; rel=preload\r\nconnection: x\r\n\r\n\
          HTTP/1.1 102 Processing\r\n\r\nHTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok",
    )
    .await;
    let mut wire = Wire::connect(world.address()).await;
    for _ in 0..2 {
        wire.send("GET / HTTP/1.1\r\nhost: one.test\r\n\r\n").await;
        assert_eq!(wire.read_head().await.unwrap(), "HTTP/1.1 103 Early Hints\r\nlink: </a.css>; rel=preload\r\n\r\n");
        assert_eq!(wire.read_head().await.unwrap(), "HTTP/1.1 102 Processing\r\n\r\n");
        assert_eq!(wire.read_answer().await.unwrap().body, b"ok");
    }

    wire.send("GET / HTTP/1.0\r\nhost: one.test\r\n\r\n").await;
    let answer = wire.read_answer().await.unwrap();
    assert_eq!(answer.status, 200, "HTTP/1.0 knows no interim answers");
}

#[tokio::test]
async fn interim_response_does_not_wait_for_the_final_one() {
    let backend = Script::start(|mut stream: TcpStream, _| async move {
        let mut buffer = [0; 1024];
        let _read = stream.read(&mut buffer).await;
        let hints = b"HTTP/1.1 103 Early Hints\r\nlink: </a.css>\r\n\r\n";
        stream.write_all(hints).await.unwrap();
        std::future::pending::<()>().await;
    })
    .await;
    let world = World::start().await;
    world.publish(&[("one.test", route(&[(1, backend.address)]))]).await;

    let mut wire = Wire::connect(world.address()).await;
    wire.send("GET / HTTP/1.1\r\nhost: one.test\r\n\r\n").await;
    let head = wire.read_head().await.unwrap();
    assert!(head.starts_with("HTTP/1.1 103 "), "{head}");
}
