//! The cache of static files: which requests it answers, and that rules and releases come first.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use common::id::ApplicationId;
use common::network::CACHEABLE;
use common::rules::Guard;

use crate::harness::backend::Script;
use crate::harness::wire::{Wire, WireResponse};
use crate::harness::{World, route, with_timeout};

/// A site whose backend numbers its responses, so that only the cache can repeat one.
struct CachedSite {
    world: World,
    backend: Script,
    /// One connection, and therefore one worker.
    client: Wire,
}

impl CachedSite {
    async fn start() -> Self {
        let count = Arc::new(AtomicUsize::new(0));
        let backend = Script::start(move |stream, _| {
            let mut wire = Wire::new(stream);
            let count = Arc::clone(&count);
            async move {
                while wire.read_head().await.is_some() {
                    let number = count.fetch_add(1, Ordering::SeqCst);
                    let head = format!("connection: {CACHEABLE}\r\netag: x\r\ncontent-length: 9");
                    wire.send(format!("HTTP/1.1 200 OK\r\n{head}\r\n\r\n{number:09}")).await;
                }
            }
        })
        .await;
        let world = World::start().await;
        world.publish(&[("a.test", route(&[(1, backend.address)]))]).await;
        let client = Wire::connect(world.address()).await;
        Self { world, backend, client }
    }

    async fn send(&mut self, line: &str, headers: &str) -> WireResponse {
        let request = format!("{line} HTTP/1.1\r\nhost: a.test\r\n{headers}\r\n");
        self.client.send(request).await;
        self.client.read_answer().await.unwrap()
    }

    async fn cached_response(&mut self) -> WireResponse {
        with_timeout("a response comes from the cache", async {
            loop {
                let first = self.send("GET /", "").await;
                let second = self.send("GET /", "").await;
                assert!(!first.head.contains(CACHEABLE) && !second.head.contains(CACHEABLE));
                if first.body == second.body {
                    return second;
                }
            }
        })
        .await
    }
}

#[tokio::test]
async fn only_the_same_plain_request_gets_a_cached_file() {
    let mut site = CachedSite::start().await;

    for (line, headers) in [
        ("GET /?a", ""),
        ("DELETE /", ""),
        ("GET /", "accept-encoding: gzip\r\n"),
        ("GET /", "authorization: Basic eA==\r\n"),
        ("GET /", "cache-control: no-cache\r\n"),
        ("GET /", "if-none-match: x\r\n"),
        ("GET /", "range: bytes=0-1\r\n"),
    ] {
        let cached = site.cached_response().await;
        let other = site.send(line, headers).await;

        assert_eq!(cached.header("etag"), Some("x"));
        assert!(other.status == 200 && other.body != cached.body, "{line} {headers}");
    }
}

#[tokio::test]
async fn new_release_at_the_same_address_does_not_get_cached_files() {
    let mut site = CachedSite::start().await;
    let cached = site.cached_response().await;

    let release = route(&[(2, site.backend.address)]);
    site.world.publish(&[("a.test", release)]).await;

    let response = site.send("GET /", "").await;
    assert!(response.status == 200 && response.body != cached.body);
}

#[tokio::test]
async fn new_password_protects_a_cached_file_immediately() {
    let mut site = CachedSite::start().await;
    site.cached_response().await;

    let mut protected = route(&[(1, site.backend.address)]);
    protected.rules.restrictions.guards.push(Guard {
        application: ApplicationId(1),
        passwords: [].into(),
        login: None,
        revoked_users: Vec::new(),
        open_paths: Vec::new(),
        preflights: false,
    });
    site.world.publish_key().await;
    site.world.publish(&[("a.test", protected)]).await;

    assert_eq!(site.send("GET /", "").await.status, 401);
}
