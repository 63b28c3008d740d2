//! What arrives at the other side: headers, bodies both ways, backpressure.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::harness::backend::{Application, Script};
use crate::harness::wire::Wire;
use crate::harness::{World, client, eventually, route, with_timeout};

/// More than every buffer on the way together: sockets, hyper, the router.
const HUGE_BYTES: usize = 256 * 1024 * 1024;
/// The most bytes that may be buffered between a sender and a receiver that does not read.
const BUFFERED_MAX: usize = 32 * 1024 * 1024;

#[tokio::test]
async fn backend_gets_the_client_address_and_no_forged_headers() {
    let application = Application::start("one").await;
    let world = World::start().await;
    world.publish(&[("one.test", route(&[(1, application.address)]))]).await;

    let headers = world
        .request(reqwest::Method::GET, "One.test:80", "/headers")
        .header("x-forwarded-for", "10.9.9.9")
        .header("x_forwarded_for", "10.9.9.9")
        .header("forwarded", "for=10.9.9.9")
        .header("x-request-id", "forged")
        .header("connection", "x-drop-me")
        .header("x-drop-me", "1")
        .header("proxy-authorization", "Basic eA==")
        .header("traceparent", "00-1-2-01")
        .header("cookie", "a=b")
        .send()
        .await
        .unwrap()
        .text()
        .await
        .unwrap();

    for line in [
        "host: One.test:80",
        "x-forwarded-for: 127.0.0.1",
        "x-forwarded-proto: http",
        "x-forwarded-host: One.test:80",
        &format!("x-forwarded-port: {}", world.address().port()),
        "traceparent: 00-1-2-01",
        "cookie: a=b",
    ] {
        assert!(headers.lines().any(|header| header == line), "{line} in\n{headers}");
    }
    for stripped in ["10.9.9.9", "forged", "x-drop-me", "proxy-authorization", "via:"] {
        assert!(!headers.contains(stripped), "{stripped} in\n{headers}");
    }
}

#[tokio::test]
async fn headers_from_a_trusted_client_are_forwarded() {
    let application = Application::start("one").await;
    let world = World::start_with(|config| {
        config.trusted_clients = vec!["127.0.0.0/8".parse().unwrap()];
    })
    .await;
    world.publish(&[("one.test", route(&[(1, application.address)]))]).await;

    let headers = world
        .request(reqwest::Method::GET, "one.test", "/headers")
        .header("x-forwarded-for", "10.9.9.9")
        .header("x-forwarded-proto", "https")
        .header("x-request-id", "theirs")
        .send()
        .await
        .unwrap()
        .text()
        .await
        .unwrap();

    for line in ["x-forwarded-for: 10.9.9.9, 127.0.0.1", "x-forwarded-proto: https", "x-request-id: theirs"] {
        assert!(headers.lines().any(|header| header == line), "{line} in\n{headers}");
    }
}

#[tokio::test]
async fn visitor_behind_two_proxies_is_the_last_address_that_is_not_trusted() {
    let application = Application::start("one").await;
    let world = World::start_with(|config| {
        config.trusted_clients = ["127.0.0.0/8", "10.0.0.0/8"].map(|range| range.parse().unwrap()).into();
    })
    .await;
    world.publish(&[("one.test", route(&[(1, application.address)]))]).await;
    let headers_at_backend = async |list: &str| {
        let request = world
            .request(reqwest::Method::GET, "one.test", "/headers")
            .header("connection", "x-forwarded-visitor")
            .header("x-forwarded-visitor", "10.6.6.6")
            .header("x-forwarded-for", list);
        request.send().await.unwrap().text().await.unwrap()
    };

    let behind_two = headers_at_backend("10.6.6.6, 192.0.2.7:5000, 10.0.0.1").await;
    let behind_one = headers_at_backend("10.6.6.6, 192.0.2.7").await;

    for line in ["x-forwarded-visitor: 192.0.2.7", "connection: x-forwarded-visitor"] {
        assert!(behind_two.contains(line), "{behind_two}");
    }
    assert!(!behind_one.contains("visitor"), "{behind_one}");
}

#[tokio::test]
async fn hop_by_hop_response_headers_are_stripped() {
    let backend = Script::start(|mut stream: TcpStream, _| async move {
        let mut buffer = [0; 1024];
        let _read = stream.read(&mut buffer).await;
        stream
            .write_all(
                b"HTTP/1.1 200 OK\r\nconnection: x-mine, close\r\nx-mine: 1\r\nkeep-alive: timeout=5\r\n\
                  proxy-authenticate: Basic\r\nx-other: 2\r\ncontent-length: 2\r\n\r\nhi",
            )
            .await
            .unwrap();
    })
    .await;
    let world = World::start().await;
    world.publish(&[("one.test", route(&[(1, backend.address)]))]).await;

    let mut wire = Wire::connect(world.address()).await;
    wire.send("GET / HTTP/1.1\r\nhost: one.test\r\n\r\n").await;
    let answer = wire.read_answer().await.unwrap();

    assert_eq!(answer.body, b"hi");
    assert_eq!(answer.header("x-other"), Some("2"));
    for stripped in ["x-mine", "keep-alive", "proxy-authenticate", "connection"] {
        assert_eq!(answer.header(stripped), None, "{stripped}");
    }
}

#[tokio::test]
async fn large_bodies_pass_both_ways_unchanged() {
    let application = Application::start("one").await;
    let world = World::start().await;
    world.publish(&[("one.test", route(&[(1, application.address)]))]).await;
    let body: Vec<u8> = (0..=250).cycle().take(8_000_000).collect();

    for _ in 0..2 {
        let answer = world.request(reqwest::Method::POST, "one.test", "/echo").body(body.clone()).send().await.unwrap();
        assert_eq!(answer.status(), 200);
        assert!(answer.bytes().await.unwrap() == body, "the body changed");
    }
}

#[tokio::test]
async fn request_and_response_bodies_stream_simultaneously() {
    let application = Application::start("one").await;
    let world = World::start().await;
    world.publish(&[("one.test", route(&[(1, application.address)]))]).await;
    let (send, receive) = tokio::sync::mpsc::channel::<Result<&'static str, std::io::Error>>(1);
    let body = reqwest::Body::wrap_stream(futures_util::stream::unfold(receive, async |mut receive| {
        receive.recv().await.map(|item| (item, receive))
    }));

    send.send(Ok("one")).await.unwrap();
    let mut answer = client()
        .post(format!("http://{}/echo", world.address()))
        .header("host", "one.test")
        .body(body)
        .send()
        .await
        .unwrap();
    assert_eq!(answer.chunk().await.unwrap().unwrap(), "one");

    send.send(Ok("two")).await.unwrap();
    assert_eq!(answer.chunk().await.unwrap().unwrap(), "two");
    drop(send);
    assert_eq!(with_timeout("the end", answer.chunk()).await.unwrap(), None);
}

/// Waits until `count` stops growing and returns where it stopped.
async fn wait_for_plateau(count: &AtomicUsize) -> usize {
    let mut before = usize::MAX;
    let mut since = std::time::Instant::now();
    eventually("the sender is held up", || {
        let now = count.load(Ordering::SeqCst);
        if now != before {
            before = now;
            since = std::time::Instant::now();
        }
        now > 0 && since.elapsed() > Duration::from_millis(300)
    })
    .await;
    before
}

#[tokio::test]
async fn slow_reader_applies_backpressure_once_the_buffer_is_full() {
    let sent = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&sent);
    let backend = Script::start(move |mut stream: TcpStream, _| {
        let counted = Arc::clone(&counted);
        async move {
            let head = format!("HTTP/1.1 200 OK\r\ncontent-length: {HUGE_BYTES}\r\n\r\n");
            stream.write_all(head.as_bytes()).await.unwrap();
            let block = vec![b'x'; 64 * 1024];
            for _ in 0..HUGE_BYTES / block.len() {
                if stream.write_all(&block).await.is_err() {
                    return;
                }
                counted.fetch_add(block.len(), Ordering::SeqCst);
            }
        }
    })
    .await;
    let world = World::start_with(|config| config.buffers.request_bytes = 1024 * 1024).await;
    world.publish(&[("one.test", route(&[(1, backend.address)]))]).await;

    let mut wire = Wire::connect(world.address()).await;
    wire.send("GET / HTTP/1.1\r\nhost: one.test\r\n\r\n").await;
    assert!(wire.read_head().await.is_some());

    let stopped_at = wait_for_plateau(&sent).await;
    assert!(stopped_at < BUFFERED_MAX, "{stopped_at} bytes were taken");
}

#[tokio::test]
async fn slow_backend_applies_backpressure_to_the_upload() {
    let backend = Script::start(|stream: TcpStream, _| async move {
        std::future::pending::<()>().await;
        drop(stream);
    })
    .await;
    let world = World::start().await;
    world.publish(&[("one.test", route(&[(1, backend.address)]))]).await;

    let sent = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&sent);
    let mut wire = Wire::connect(world.address()).await;
    wire.send(format!("POST / HTTP/1.1\r\nhost: one.test\r\ncontent-length: {HUGE_BYTES}\r\n\r\n")).await;
    let upload = tokio::spawn(async move {
        let block = vec![b'x'; 64 * 1024];
        while wire.stream.write_all(&block).await.is_ok() {
            counted.fetch_add(block.len(), Ordering::SeqCst);
        }
    });

    let stopped_at = wait_for_plateau(&sent).await;
    assert!(stopped_at < BUFFERED_MAX, "{stopped_at} bytes were taken");
    upload.abort();
}

#[tokio::test]
async fn head_and_empty_answers_leave_the_connection_usable() {
    let application = Application::start("one").await;
    let world = World::start().await;
    world.publish(&[("one.test", route(&[(1, application.address)]))]).await;

    let mut wire = Wire::connect(world.address()).await;
    for _ in 0..3 {
        wire.send("HEAD / HTTP/1.1\r\nhost: one.test\r\n\r\n").await;
        let head = wire.read_head().await.unwrap();
        assert!(head.contains("content-length: 3"), "{head}");
        wire.send("GET / HTTP/1.1\r\nhost: one.test\r\n\r\n").await;
        assert_eq!(wire.read_answer().await.unwrap().body, b"one");
    }
}

#[tokio::test]
async fn a_client_that_expects_100_gets_one() {
    let application = Application::start("one").await;
    let world = World::start().await;
    world.publish(&[("one.test", route(&[(1, application.address)]))]).await;

    let mut wire = Wire::connect(world.address()).await;
    for _ in 0..2 {
        wire.send("POST /echo HTTP/1.1\r\nhost: one.test\r\nexpect: 100-continue\r\ncontent-length: 4\r\n\r\n").await;
        let interim = wire.read_head().await.unwrap();
        assert!(interim.starts_with("HTTP/1.1 100"), "{interim}");
        wire.send("body").await;
        let answer = wire.read_answer().await.unwrap();
        assert_eq!((answer.status, &answer.body[..]), (200, &b"body"[..]));
    }
}
