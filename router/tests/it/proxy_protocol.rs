//! The PROXY protocol: a load balancer passes a connection on unopened, and names the client in a header.

use crate::harness::backend::Application;
use crate::harness::tls::TlsClient;
use crate::harness::wire::Wire;
use crate::harness::{World, listen_for_https, route};

const REQUEST: &str = "GET /headers HTTP/1.1\r\nhost: one.test\r\nx-forwarded-for: 203.0.113.9\r\n\r\n";
const TEXT: &[u8] = b"PROXY TCP4 192.0.2.7 192.0.2.1 51234 443\r\n";
const BINARY: &[u8] = b"\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x0f\xc0\0\x02\x07\xc0\0\x02\x01\xc8\x22\x01\xbb\x04\0\0";
const LOCAL: &[u8] = b"\r\n\r\n\0\r\nQUIT\n\x20\0\0\0";

async fn world(trusted: &[&str]) -> (World, Application) {
    let application = Application::start("one").await;
    let world = World::start_with(|config| {
        listen_for_https(config);
        config.trusted_clients = trusted.iter().map(|range| range.parse().unwrap()).collect();
    })
    .await;
    world.publish(&[("one.test", route(&[(1, application.address)]))]).await;
    (world, application)
}

/// The addresses that the application sees when these pieces are sent one by one.
async fn seen_addresses(world: &World, chunks: impl IntoIterator<Item = &[u8]>) -> String {
    let mut wire = Wire::connect(world.address()).await;
    wire.stream.set_nodelay(true).unwrap();
    for chunk in chunks {
        wire.send(chunk).await;
        tokio::task::yield_now().await;
    }
    let answer = wire.read_answer().await.unwrap();
    addresses(&answer.body)
}

fn addresses(headers: &[u8]) -> String {
    let headers = String::from_utf8_lossy(headers);
    let line = headers.lines().find_map(|line| line.strip_prefix("x-forwarded-for: "));
    line.unwrap_or_default().to_owned()
}

#[tokio::test]
async fn trusted_balancer_supplies_the_client_address() {
    let (world, _application) = world(&["127.0.0.0/8"]).await;

    for header in [TEXT, BINARY] {
        let combined = [header, REQUEST.as_bytes()].concat();
        assert_eq!(seen_addresses(&world, [&combined[..]]).await, "192.0.2.7");
        assert_eq!(seen_addresses(&world, combined.chunks(1)).await, "192.0.2.7");
    }
    let believed = "203.0.113.9, 127.0.0.1";
    for header in [&b"PROXY UNKNOWN\r\n"[..], LOCAL, b""] {
        assert_eq!(seen_addresses(&world, [header, REQUEST.as_bytes()]).await, believed);
    }
}

#[tokio::test]
async fn trust_is_reevaluated_for_the_address_in_the_proxy_header() {
    let (world, _application) = world(&["127.0.0.1", "192.0.2.7"]).await;

    let seen = seen_addresses(&world, [TEXT, REQUEST.as_bytes()]).await;

    assert_eq!(seen, "203.0.113.9, 192.0.2.7");
}

#[tokio::test]
async fn the_header_comes_before_tls() {
    let (world, _application) = world(&["127.0.0.0/8"]).await;
    for header in [TEXT, BINARY] {
        let mut wire = Wire::connect(world.https()).await;
        wire.send(header).await;
        let mut wire = TlsClient::new().handshake(wire.stream, "one.test").await.unwrap();
        wire.send(REQUEST).await;
        let answer = wire.read_answer().await.unwrap();
        assert_eq!(addresses(&answer.body), "192.0.2.7");
    }
}

#[tokio::test]
async fn request_that_starts_like_a_proxy_header_is_treated_as_a_request() {
    let (world, _application) = world(&["127.0.0.0/8"]).await;
    let request = REQUEST.replacen("GET", "PROPFIND", 1);

    let seen = seen_addresses(&world, request.as_bytes().chunks(1)).await;
    assert_eq!(seen, "203.0.113.9, 127.0.0.1");

    let mut wire = Wire::connect(world.https()).await;
    for byte in request.as_bytes().chunks(1) {
        wire.send(byte).await;
    }
    let answer = wire.read_answer().await.unwrap();
    assert_eq!(answer.header("x-pm-router-error"), Some("needs_tls"));
}

#[tokio::test]
async fn malformed_or_untrusted_proxy_headers_are_rejected() {
    let (trusting, _other) = world(&["127.0.0.0/8"]).await;
    let (world, application) = world(&[]).await;

    let mut wire = Wire::connect(trusting.address()).await;
    wire.send("PROXY TCP4 nonsense\r\n").await;
    assert_eq!(wire.read_to_end().await, b"");

    for header in [TEXT, BINARY] {
        let mut wire = Wire::connect(world.address()).await;
        wire.send([header, REQUEST.as_bytes()].concat()).await;
        assert_eq!(wire.read_answer().await.unwrap().status, 400);
    }
    assert_eq!(application.requests(), 0);
}
