//! The router's own responses for applications over http: ACME challenges, and redirects to https.

use std::net::SocketAddr;

use common::application::HttpsSpec;
use common::id::Generation;
use common::routing_table::{Route, RoutingTable};
use common::rules::Guard;
use common::secret::Secret;
use common::time::Span;
use router::ApiProxy;

use crate::harness::backend::{Application, Script};
use crate::harness::tls::{TlsClient, certificate, certificate_from};
use crate::harness::wire::{Wire, WireResponse};
use crate::harness::{World, listen_for_https, route, table};

fn with_https(address: SocketAddr, redirect: bool, hsts: Option<u64>) -> Route {
    Route { https: HttpsSpec { redirect, hsts: hsts.map(Span::seconds) }, ..route(&[(1, address)]) }
}

async fn send(world: &World, request: impl AsRef<[u8]>) -> WireResponse {
    let mut wire = Wire::connect(world.address()).await;
    wire.send(request).await;
    wire.read_answer().await.unwrap()
}

async fn get(world: &World, host: &str, path: &str) -> WireResponse {
    send(world, format!("GET {path} HTTP/1.1\r\nhost: {host}\r\n\r\n")).await
}

#[tokio::test]
async fn http_redirects_to_https_when_enabled_and_available() {
    let application = Application::start("one").await;
    let address = application.address;
    let world = World::with_https().await;
    world
        .publish(&[
            ("one.test", with_https(address, true, None)),
            ("both.test", with_https(address, false, None)),
            ("uncovered.test", with_https(address, true, None)),
        ])
        .await;
    world.publish_certs(&[&certificate(&["one.test", "both.test"])]).await;

    let port = world.https().port();
    for (request, status, location) in [
        ("GET /a//b?c=d&e= HTTP/1.1\r\nhost: ONE.test", 301, "https://one.test/a//b?c=d&e=".to_owned()),
        ("HEAD / HTTP/1.1\r\nhost: one.test:80", 301, "https://one.test/".to_owned()),
        ("GET /a\"<b> HTTP/1.1\r\nhost: one.test", 301, "https://one.test/a\"<b>".to_owned()),
        ("POST / HTTP/1.1\r\ncontent-length: 2\r\nhost: one.test:8080", 308, format!("https://one.test:{port}/")),
        (
            "GET / HTTP/1.1\r\nconnection: upgrade\r\nupgrade: websocket\r\nhost: one.test",
            301,
            "https://one.test/".to_owned(),
        ),
    ] {
        let body = if status == 308 { "{}" } else { "" };
        let mut wire = Wire::connect(world.address()).await;
        wire.send(format!("{request}\r\n\r\n{body}")).await;
        let head = wire.read_head().await.unwrap();
        assert!(head.starts_with(&format!("HTTP/1.1 {status} ")), "{request}\n{head}");
        assert!(head.contains(&format!("\r\nlocation: {location}\r\n")), "{request}\n{head}");
    }

    for host in ["both.test", "uncovered.test"] {
        assert_eq!(get(&world, host, "/").await.status, 200, "{host}");
    }
    assert_eq!(application.requests(), 2);

    let mut wire = TlsClient::new().connect(world.https(), "one.test").await;
    wire.send("GET / HTTP/1.1\r\nhost: one.test\r\n\r\n").await;
    assert_eq!(wire.read_answer().await.unwrap().status, 200);
}

/// Publishes a table in which these routes have the default redirect.
async fn publish_with_defaults(world: &World, routes: &[(&str, Route)], proxies: &[&str]) {
    let generation = Generation(world.pacemaker.publish(routes).0 + 1);
    world.pacemaker.publish_table(RoutingTable {
        https_by_default: routes.iter().map(|(name, _)| (*name).to_owned()).collect(),
        trusted_clients: proxies.iter().map(|range| range.parse().unwrap()).collect(),
        ..table(generation, routes)
    });
    world.wait_applied(generation).await;
}

#[tokio::test]
async fn default_redirect_needs_a_trusted_certificate_or_a_password() {
    let application = Application::start("one").await;
    let world = World::with_https().await;
    let open = route(&[(1, application.address)]);
    let mut protected = open.clone();
    protected.rules.restrictions.guards.push(Guard {
        application: protected.application,
        passwords: [("clerk".to_owned(), Secret::new("hash".to_owned()))].into(),
        login: None,
        revoked_users: Vec::new(),
        open_paths: Vec::new(),
        preflights: false,
    });
    let mut routes = Vec::from(
        ["public.test", "own.test", "self.test", "expired.test", "*.wild.test"].map(|name| (name, open.clone())),
    );
    routes.push(("password.test", protected));
    world.publish_key().await;
    publish_with_defaults(&world, &routes, &[]).await;
    assert_eq!(get(&world, "public.test", "/").await.status, 200);

    world
        .publish_certs(&[
            &certificate_from("Public", "public.test", 2099),
            &certificate_from("Public", "a.wild.test", 2099),
            &certificate_from("Public", "expired.test", 2001),
            &certificate_from("Paasmaker test", "own.test", 2099),
            &certificate(&["self.test", "password.test", "b.wild.test"]),
        ])
        .await;

    for host in ["public.test", "a.wild.test", "password.test"] {
        assert_eq!(get(&world, host, "/").await.status, 301, "{host}");
    }
    for host in ["own.test", "self.test", "expired.test", "b.wild.test"] {
        assert_eq!(get(&world, host, "/").await.status, 200, "{host}");
    }
}

#[tokio::test]
async fn requests_that_would_loop_or_fail_are_not_redirected() {
    let application = Application::start("one").await;
    let world = World::with_https().await;
    let routes = [("one.test", route(&[(1, application.address)]))];
    world.publish_certs(&[&certificate_from("Public", "one.test", 2099)]).await;
    publish_with_defaults(&world, &routes, &[]).await;
    assert_eq!(get(&world, "one.test", "/").await.status, 301);

    let claim = "GET / HTTP/1.1\r\nhost: one.test\r\nx-forwarded-proto: https\r\n\r\n";
    assert_eq!(send(&world, claim).await.status, 200);
    for path in ["/healthz", "/.well-known/acme-challenge/token"] {
        assert_ne!(get(&world, "one.test", path).await.status, 301, "{path}");
    }
}

#[tokio::test]
async fn console_redirects_only_the_pages_that_browsers_load() {
    const HTML: &str = "accept: text/html,*/*;q=0.8\r\n";
    let api = Script::start(|stream, _| async move {
        let mut wire = Wire::new(stream);
        while wire.read_head().await.is_some() {
            wire.send("HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n").await;
        }
    })
    .await;
    let world = World::start_with(|config| {
        listen_for_https(config);
        config.api = Some(ApiProxy { address: api.address, secret: Secret::new("secret".to_owned()) });
    })
    .await;
    world.pacemaker.publish_table(RoutingTable {
        api: Some("api.test".to_owned()),
        former_apis: ["former.test", "uncovered.test", "api.localhost"].map(str::to_owned).into(),
        ..table(Generation(1), &[])
    });
    world.wait_applied(Generation(1)).await;
    world.publish_certs(&[&certificate(&["api.test", "former.test", "api.localhost"])]).await;

    for (line, host, headers, status) in [
        ("GET /login", "api.test", HTML, 301),
        ("GET /", "former.test", HTML, 301),
        ("GET /", "uncovered.test", HTML, 200),
        ("GET /", "api.localhost", HTML, 200),
        ("GET /", "api.test", "accept: text/html\r\nx-forwarded-proto: https\r\n", 200),
        ("GET /v1/applications", "api.test", HTML, 200),
        ("GET /shop.git/info/refs", "api.test", "accept: */*\r\n", 200),
        ("POST /hook", "api.test", "accept: text/html\r\ncontent-length: 0\r\n", 200),
    ] {
        let response = send(&world, format!("{line} HTTP/1.1\r\nhost: {host}\r\n{headers}\r\n")).await;

        assert_eq!(response.status, status, "{line} at {host} with {headers}");
    }
}

#[tokio::test]
async fn router_trusts_the_proxies_of_the_cluster_unless_it_has_its_own_list() {
    let application = Application::start("one").await;
    for uses_cluster_proxies in [true, false] {
        let world = World::start_with(|config| config.uses_cluster_proxies = uses_cluster_proxies).await;
        let routes = [("one.test", with_https(application.address, false, Some(60)))];
        publish_with_defaults(&world, &routes, &["127.0.0.0/8"]).await;

        let answer = send(&world, "GET / HTTP/1.1\r\nhost: one.test\r\nx-forwarded-proto: https\r\n\r\n").await;

        assert_eq!(answer.header("strict-transport-security").is_some(), uses_cluster_proxies);
    }
}

#[tokio::test]
async fn https_request_through_a_trusted_balancer_is_not_redirected() {
    let application = Application::start("one").await;
    let world = World::start_with(|config| {
        listen_for_https(config);
        config.trusted_clients = vec!["127.0.0.0/8".parse().unwrap()];
    })
    .await;
    world.publish(&[("one.test", with_https(application.address, true, Some(60)))]).await;
    world.publish_certs(&[&certificate(&["one.test"])]).await;

    let request = |scheme: &str| format!("GET / HTTP/1.1\r\nhost: one.test\r\nx-forwarded-proto: {scheme}\r\n\r\n");
    assert_eq!(send(&world, request("http")).await.status, 301);
    let answer = send(&world, request("https")).await;
    assert_eq!(answer.status, 200);
    assert_eq!(answer.header("strict-transport-security"), Some("max-age=60"));
}

#[tokio::test]
async fn hsts_header_is_sent_only_over_https() {
    let application = Application::start("one").await;
    let address = application.address;
    let world = World::with_https().await;
    world
        .publish(&[
            ("one.test", with_https(address, false, Some(3600))),
            ("none.test", with_https(address, false, None)),
        ])
        .await;

    for (host, expected) in [("one.test", Some("max-age=3600")), ("none.test", None)] {
        let mut wire = TlsClient::new().connect(world.https(), host).await;
        wire.send(format!("GET / HTTP/1.1\r\nhost: {host}\r\n\r\n")).await;
        let answer = wire.read_answer().await.unwrap();
        assert_eq!(answer.header("strict-transport-security"), expected);
        let plain = get(&world, host, "/").await;
        assert_eq!(plain.header("strict-transport-security"), None);
    }
}

#[tokio::test]
async fn challenges_are_answered_for_hostnames_of_the_cluster() {
    const PATH: &str = "/.well-known/acme-challenge/";
    let application = Application::start("one").await;
    let world = World::with_https().await;
    let routes = [("one.test", with_https(application.address, true, None))];
    let generation = world.pacemaker.publish(&routes);
    let mut with_api = table(Generation(generation.0 + 1), &routes);
    with_api.api = Some("paasmaker.test".to_owned());
    world.pacemaker.publish_table(with_api);
    world.wait_applied(Generation(generation.0 + 1)).await;

    assert_eq!(get(&world, "one.test", &format!("{PATH}a")).await.status, 404);
    assert_eq!(application.requests(), 1, "without an account it is the application's");

    let changed = world.pacemaker.change_certificates(|certificates| {
        certificates.thumbprint = Some("thumb".to_owned());
    });
    world.wait_for_certs(changed).await;

    for host in ["one.test", "paasmaker.test"] {
        let answer = get(&world, host, &format!("{PATH}LoqXcYV8-_q5")).await;
        assert_eq!((answer.status, &answer.body[..]), (200, &b"LoqXcYV8-_q5.thumb"[..]));
    }
    assert_eq!(get(&world, "other.test", &format!("{PATH}a")).await.status, 404);
    assert_eq!(application.requests(), 1);

    let long = "a".repeat(257);
    for (number, other) in ["", "a.b", "a/b", "%41", &long].into_iter().enumerate() {
        let answer = get(&world, "one.test", &format!("{PATH}{other}")).await;
        assert_eq!(answer.status, 404, "{other}");
        assert_eq!(application.requests(), number + 2, "{other}");
    }

    world.publish_certs(&[&certificate(&["one.test"])]).await;
    let changed =
        world.pacemaker.change_certificates(|certificates| certificates.thumbprint = Some("thumb".to_owned()));
    world.wait_for_certs(changed).await;
    let mut secure = TlsClient::new().connect(world.https(), "one.test").await;
    secure.send(format!("GET {PATH}a HTTP/1.1\r\nhost: one.test\r\n\r\n")).await;
    assert_eq!(secure.read_answer().await.unwrap().body, b"a.thumb");
}

#[tokio::test]
async fn own_response_to_head_has_no_body_over_http_2() {
    let application = Application::start("one").await;
    let world = World::with_https().await;
    world.publish(&[("one.test", route(&[(1, application.address)]))]).await;
    let client = reqwest::Client::builder().no_proxy().http2_prior_knowledge().build().unwrap();

    let response = client.head(format!("http://{}/", world.address())).send().await.unwrap();

    assert_eq!(response.status(), 404);
    assert_eq!(response.headers().get("content-length"), None);
    assert_eq!(response.bytes().await.unwrap(), "");
}
