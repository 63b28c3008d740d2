//! Which certificate a client is shown, and how sessions and certificates outlive routers and connections.

use common::certificate::Certificate;
use rustls::HandshakeKind;
use rustls::version::{TLS12, TLS13};
use tokio_util::sync::CancellationToken;

use crate::harness::backend::Application;
use crate::harness::tls::{TlsClient, TlsWire, certificate, certificate_until};
use crate::harness::wire::Wire;
use crate::harness::{World, config, eventually, listen_for_https, route, with_timeout};

/// A world with one application, at `one.test`, and these certificates.
async fn world(certificates: &[&Certificate]) -> (World, Application) {
    let application = Application::start("one").await;
    let world = World::with_https().await;
    world.publish(&[("one.test", route(&[(1, application.address)]))]).await;
    world.publish_certs(certificates).await;
    (world, application)
}

async fn is_served(wire: &mut TlsWire) -> bool {
    wire.send("GET / HTTP/1.1\r\nhost: one.test\r\n\r\n").await;
    let answer = wire.read_answer().await;
    answer.is_some_and(|answer| (answer.status, &answer.body[..]) == (200, b"one"))
}

#[tokio::test]
async fn certificate_is_selected_by_sni_hostname() {
    let exact = certificate(&["one.test"]);
    let wildcard = certificate(&["*.test"]);
    let (world, _application) = world(&[&exact, &wildcard]).await;
    let client = TlsClient::new();

    for (name, presented) in [("one.test", &exact), ("ONE.test", &exact), ("two.test", &wildcard)] {
        let wire = client.connect(world.https(), name).await;
        assert!(wire.was_presented(presented), "{name}");
    }
    // A client does not send an IP address as the server name.
    for unknown in ["a.two.test", "other", "127.0.0.1"] {
        let mut wire = client.connect(world.https(), unknown).await;
        let (_, presented) = x509_parser::parse_x509_certificate(&wire.peer_cert())
            .map(|(rest, presented)| (rest.len(), presented.subject().to_string()))
            .unwrap();
        assert_eq!(presented, "CN=No certificate for this hostname", "{unknown}");
        assert!(is_served(&mut wire).await);
    }
}

#[tokio::test]
async fn a_session_is_resumed() {
    let presented = certificate(&["one.test"]);
    let (world, _application) = world(&[&presented]).await;

    for version in [&TLS12, &TLS13] {
        let client = TlsClient::with(&[version], b"http/1.1");
        for expected in [HandshakeKind::Full, HandshakeKind::Resumed] {
            let mut wire = client.connect(world.https(), "one.test").await;
            assert!(is_served(&mut wire).await);
            let (_, session) = wire.stream.get_ref();
            assert_eq!(session.protocol_version(), Some(version.version));
            assert_eq!(session.handshake_kind(), Some(expected));
        }
    }
}

#[tokio::test]
async fn a_router_that_starts_without_any_pacemaker_speaks_tls_at_once() {
    let presented = certificate(&["one.test"]);
    let (world, _application) = world(&[&presented]).await;
    let client = TlsClient::new();
    assert!(is_served(&mut client.connect(world.https(), "one.test").await).await);
    let directory = world.stop().await;

    let mut config = config(&directory, "http://127.0.0.1:1");
    listen_for_https(&mut config);
    let router = router::start(config, CancellationToken::new()).await.unwrap();
    let address = router.https_address.unwrap();

    let mut wire = client.connect(address, "one.test").await;
    assert!(wire.was_presented(&presented));
    assert!(is_served(&mut wire).await);
}

#[tokio::test]
async fn certificates_change_without_a_failed_request() {
    let first = certificate(&["one.test"]);
    let (world, _application) = world(&[&first]).await;
    let address = world.https();

    let mut keep_alive = TlsClient::new().connect(address, "one.test").await;
    let (stop, stopped) = tokio::sync::watch::channel(false);
    let load = tokio::spawn(async move {
        let mut served = 0;
        while !*stopped.borrow() {
            let mut wire = TlsClient::new().connect(address, "one.test").await;
            assert!(is_served(&mut wire).await);
            served += 1;
        }
        served
    });

    for year in 2100..2110 {
        let next = certificate_until(&["one.test"], year);
        world.publish_certs(&[&next]).await;
        let wire = TlsClient::new().connect(address, "one.test").await;
        assert!(wire.was_presented(&next));
        assert!(is_served(&mut keep_alive).await);
    }

    stop.send_replace(true);
    assert!(with_timeout("the load ends", load).await.unwrap() > 0);
    assert_eq!(world.metric("pm_router_tls_handshakes_failed_total"), 0.0);
    let expires = world.metric("pm_router_certificate_expires_timestamp_seconds");
    assert!(expires > 4_417_000_000.0, "{expires}");
}

#[tokio::test]
async fn plain_http_on_the_https_port_gets_an_explanation() {
    let (world, _application) = world(&[]).await;

    let mut wire = Wire::connect(world.https()).await;
    wire.send("GET / HTTP/1.1\r\nhost: one.test\r\n\r\n").await;
    let answer = wire.read_answer().await.unwrap();

    assert_eq!(answer.status, 400);
    assert_eq!(answer.header("x-pm-router-error"), Some("needs_tls"));
    assert_eq!(wire.read_to_end().await, b"");
}

#[tokio::test]
async fn stalled_handshake_times_out() {
    let world = World::start_with(|config| {
        listen_for_https(config);
        config.head_limit = std::time::Duration::from_secs(1);
    })
    .await;
    let mut slow = Vec::new();
    for prefix in [&b""[..], b"\x16", b"\x16\x03\x01\x02\x00\x01"] {
        let mut wire = Wire::connect(world.https()).await;
        wire.send(prefix).await;
        slow.push(wire);
    }

    for mut wire in slow {
        assert_eq!(wire.read_to_end().await, b"");
    }
    eventually("they are closed", || world.metric("pm_router_connections_open") == 0.0).await;
}

#[tokio::test]
async fn a_removed_router_forgets_its_certificates() {
    let (world, _application) = world(&[&certificate(&["one.test"])]).await;
    let file = world.directory.path().join("router/certificates.sealed");
    assert!(file.exists());

    world.pacemaker.remove_node(true);

    eventually("they are gone", || !file.exists() && world.metric("pm_router_certificate_names ") == 0.0).await;
}
