//! Exemptions from passwords, blocked addresses, event streams, and redirects below a path.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use common::id::ApplicationId;
use common::routing_table::Route;
use common::rules::Guard;
use common::secret::Secret;
use node::rule_key::{RuleKey, SignedFor};

use crate::harness::backend::{Application, Script};
use crate::harness::wire::{Wire, WireResponse};
use crate::harness::{World, eventually, route, router_secret};

/// A site that echoes the head of each request, and has an endless stream at `/events`.
struct EchoSite {
    world: World,
    backend: Script,
}

impl EchoSite {
    async fn start(change: impl FnOnce(&mut Route)) -> Self {
        let backend = Script::start(|stream, _| async move {
            let mut wire = Wire::new(stream);
            while let Some(head) = wire.read_head().await {
                let rest = if head.starts_with("GET /events") {
                    "content-type: text/event-stream\r\n\r\ndata: 1\n\n".to_owned()
                } else {
                    format!("content-length: {}\r\n\r\n{head}", head.len())
                };
                wire.send(format!("HTTP/1.1 200 OK\r\n{rest}")).await;
            }
        })
        .await;
        let world = World::with_https().await;
        world.publish_key().await;
        let site = Self { world, backend };
        site.publish(change).await;
        site
    }

    async fn publish(&self, change: impl FnOnce(&mut Route)) {
        let mut route = route(&[(1, self.backend.address)]);
        change(&mut route);
        self.world.publish(&[("a.test", route)]).await;
    }

    async fn send(&self, line: &str, headers: &str) -> WireResponse {
        let mut wire = Wire::connect(self.world.address()).await;
        wire.send(format!("{line} HTTP/1.1\r\nhost: a.test\r\n{headers}\r\n")).await;
        wire.read_answer().await.unwrap()
    }
}

fn protect(route: &mut Route, password: &str) {
    let passwords = ["anna", "bob"].map(|user| {
        let signature = RuleKey::new(&router_secret()).signature(SignedFor::Password(user), password);
        (user.to_owned(), Secret::new(signature))
    });
    route.rules.restrictions.guards.push(Guard {
        application: ApplicationId(1),
        passwords: passwords.into(),
        login: None,
        revoked_users: Vec::new(),
        open_paths: vec!["/hooks".to_owned()],
        preflights: true,
    });
}

fn basic(credentials: &str) -> String {
    format!("authorization: Basic {}\r\n", STANDARD.encode(credentials))
}

#[tokio::test]
async fn table_with_a_password_is_neither_used_nor_saved_before_its_key() {
    let application = Application::start("one").await;
    let world = World::start().await;
    let mut protected = route(&[(1, application.address)]);
    protect(&mut protected, "right");

    let generation = world.pacemaker.publish(&[("a.test", protected)]);
    eventually("the router asks for the table again", || world.pacemaker.tables_served() >= 2).await;

    assert!(world.pacemaker.reports().iter().all(|report| report.routes < generation));
    assert!(!world.directory.path().join("router/routes.changes").exists());

    world.publish_key().await;
    world.wait_applied(generation).await;

    assert_eq!(world.get("a.test", "/").await.status(), 401);
}

#[tokio::test]
async fn open_path_needs_no_password_and_cannot_be_left() {
    let site = EchoSite::start(|route| protect(route, "right")).await;

    for line in ["POST /hooks", "GET /hooks/a%20b?c=.."] {
        assert_eq!(site.send(line, "").await.status, 200, "{line}");
    }
    for rest in ["x", "/../a", "/%2E./a", "/%252e%252e/a", "/..;/a", "/%c0%ae./a", "/.%09./a", "%2fa"] {
        assert_eq!(site.send(&format!("GET /hooks{rest}"), "").await.status, 401, "{rest}");
    }
}

#[tokio::test]
async fn preflight_needs_no_password_and_shows_no_page() {
    let site = EchoSite::start(|route| protect(route, "right")).await;
    let headers = "origin: https://b.test\r\naccess-control-request-method: PUT\r\n";

    let preflight = site.send("OPTIONS /", headers).await;

    assert_eq!((preflight.status, preflight.header("content-length")), (200, Some("0")));
    assert_eq!(site.send("GET /", headers).await.status, 401);
    assert_eq!(site.send("OPTIONS /", "").await.status, 401);
}

#[tokio::test]
async fn session_admits_bearer_tokens_until_the_password_changes() {
    let site = EchoSite::start(|route| protect(route, "right")).await;
    let first = site.send("GET /", &basic("anna:right")).await;
    let (cookie, _) = first.header("set-cookie").unwrap().split_once(';').unwrap();
    let headers = format!("cookie: {cookie}\r\nauthorization: Bearer token\r\n");

    let echoed = String::from_utf8(site.send("GET /", &headers).await.body).unwrap();
    site.publish(|route| protect(route, "new")).await;

    assert!(echoed.contains("Bearer token") && echoed.contains(": anna"), "{echoed}");
    assert_eq!(site.send("GET /", &headers).await.status, 401);
}

#[tokio::test]
async fn wrong_passwords_do_not_lock_out_a_colleague() {
    let site = EchoSite::start(|route| protect(route, "right")).await;

    for _ in 0..65 {
        site.send("GET /", &basic("anna:old")).await;
    }

    assert_eq!(site.send("GET /", &basic("anna:right")).await.status, 429);
    assert_eq!(site.send("GET /", &basic("bob:right")).await.status, 200);
    let open = site.send("GET /hooks", &basic("anna:right")).await;
    let echoed = String::from_utf8(open.body).unwrap();
    assert!(open.status == 200 && !echoed.contains("Basic"), "{echoed}");
}

#[tokio::test]
async fn only_blocked_addresses_are_refused() {
    let site = EchoSite::start(|_| {}).await;

    for (address, status) in [("192.0.2.1", 200), ("127.0.0.1", 403)] {
        let blocked = vec![address.parse().unwrap()];
        site.publish(|route| route.rules.restrictions.blocked = blocked).await;
        let response = site.send("GET /", "").await;
        assert_eq!(response.status, status);
        assert!(status == 403 || response.header("cache-control").is_none());
    }
}

#[tokio::test]
async fn event_stream_does_not_count_as_a_concurrent_request() {
    let site = EchoSite::start(|route| route.rules.forwarding.limits.concurrent = Some(1)).await;

    let stream = site.world.get("a.test", "/events").await;

    assert_eq!(site.send("GET /", "").await.status, 200);
    assert_eq!(stream.status(), 200);
}

#[tokio::test]
async fn redirects_of_a_mounted_type_keep_its_prefix() {
    let site = EchoSite::start(|route| {
        let mut docs = route.clone();
        docs.rules.strip = Some("/docs".to_owned());
        docs.rules.redirects = vec!["/old /new".to_owned(), "/* https://a.test/docs/:splat".to_owned()];
        route.paths.insert("/docs".to_owned(), docs);
    })
    .await;

    let moved = site.send("GET /docs/old", "").await;
    let bare = site.send("GET /docs?a=1", "accept: text/html\r\n").await;

    assert_eq!(moved.header("location"), Some("/docs/new"));
    assert_eq!(bare.header("location"), Some("/docs/?a=1"));
    assert_eq!(site.send("GET /docs", "").await.status, 200);
}
