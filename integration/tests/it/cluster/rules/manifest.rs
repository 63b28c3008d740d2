//! The rules in a manifest.

use std::io::Write as _;

use anyhow::{Context as _, Result, ensure};
use flate2::write::GzDecoder;
use futures_util::future::select;
use integration::{Connection, TestApp, default_timeout};
use serde_json::json;
use testing::{need, require};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::process::Command;

use super::{ROUTERS, Shop, application, cookie, echoed, header, status};

fn shop_with_rules() -> Result<TestApp> {
    let web = json!({
        "name": "web", "quantity": 2, "sticky": true, "compress": true,
        "redirects": ["/old/* /new/:splat", "/go-* /:splat 302", "/post/:month/:day /:day/:month"],
        "routes": [
            {"path": "/api", "to": "api"},
            {"path": "/api/bare/", "to": "api", "strip": true},
            {"path": "/git", "to": "git"},
            {"path": "/shop.Orders", "to": "rpc"},
            {"path": "/blog", "to": "web", "application": "blog", "strip": true},
        ],
    });
    let api = json!({"name": "api", "public": false, "limits": {"body": "1K", "concurrent": 1, "queue": 1}});
    let git = json!({
        "name": "git", "port": 3000, "tcp": "2022:2200", "env": {"SECOND_PORT": 2200},
        "limits": {"requests": "4/h"},
    });
    let rpc = json!({"name": "rpc", "protocol": "grpc", "limits": {"concurrent": 1}});
    let echo = json!({"name": "echo", "tcp": 7007});
    let chat = json!({"name": "chat", "port": 4000, "tcp": [5222, "5223/tls", "5224:4000/proxy"]});
    application("shop", &[("http", web), ("http", api), ("http", git), ("grpc", rpc), ("tcp", chat), ("tcp", echo)])
}

async fn path_needs_the_consent_of_another_application(shop: &Shop) -> Result<()> {
    let mut blog = application("blog", &[("http", json!({"name": "web", "env": {"RELEASE": "blog"}}))])?;
    shop.cluster.deploy(&blog).await?;
    shop.wait_for_status("/blog", 503).await?;
    assert!(shop.pm("why shop").await?.contains("routes_from: [shop]"));

    shop.cluster.deploy(blog.set("/instances/0/routes_from", json!(["shop"]))?).await?;
    shop.pm("access login blog").await?;
    shop.wait_for_status("/blog", 401).await?;
    shop.pm("access login blog off --yes").await?;
    for router in ROUTERS {
        let post = echoed(shop.get(router, "/blog/post")).await?;
        assert_eq!([&post["release"], &post["url"], &post["x-forwarded-prefix"]], ["blog", "/post", "/blog"]);
    }

    let conflict = shop.cluster.deploy(blog.set("/instances/0/tcp", json!(5222))?).await;
    assert!(format!("{conflict:?}").contains("port 5222 belongs to another application"), "{conflict:?}");
    Ok(())
}

async fn paths_and_redirects(shop: &Shop, router: u8) -> Result<()> {
    for (path, instance_type, url) in [
        ("/api/orders", "api", "/api/orders"),
        ("/apiary", "web", "/apiary"),
        ("/api/bare?a=1", "api", "/?a=1"),
        ("/api/bare/a%2Fb//c", "api", "/a%2Fb//c"),
    ] {
        let received = echoed(shop.get(router, path)).await?;
        assert_eq!([&received["type"], &received["url"]], [instance_type, url]);
    }

    assert_eq!(shop.cluster.get(router, "shop", "/api/%2E./admin").await?.status, 400);
    for (path, status, location) in [
        ("/old/a%20b/?c=1", 301, "/new/a%20b/?c=1"),
        ("/go-/other.test", 302, "/other.test"),
        ("/post/:day:day/1", 301, "/1/:day:day"),
    ] {
        let response = shop.get(router, path).send().await?;
        assert_eq!((response.status().as_u16(), header(&response, "location")?), (status, location));
    }
    Ok(())
}

async fn visitor_stays_with_an_instance(shop: &Shop) -> Result<()> {
    let cookies = format!("a=1; {}", cookie(&shop.get(ROUTERS[0], "/").send().await?)?);
    let first = echoed(shop.get(ROUTERS[0], "/").header("cookie", &cookies)).await?;
    assert_eq!(first["cookie"], "a=1");

    for router in ROUTERS.repeat(10) {
        let again = echoed(shop.get(router, "/").header("cookie", &cookies)).await?;
        assert_eq!(again["instance"], first["instance"]);
    }

    let forged = shop.get(ROUTERS[1], "/").header("cookie", cookies + "x").send().await?;
    assert!(forged.status().is_success() && cookie(&forged).is_ok());
    Ok(())
}

async fn check_limits(shop: &Shop, router: u8) -> Result<()> {
    // A TCP connection has used the first of the four requests that the limit allows.
    for expected in [200, 200, 200, 429] {
        assert_eq!(shop.cluster.get(router, "shop", "/git").await?.status, expected);
    }
    let retry_after: u32 = header(&shop.get(router, "/git").send().await?, "retry-after")?.parse()?;
    assert!((800..=901).contains(&retry_after), "{retry_after}");

    for (size, expected) in [(1024, 200), (1025, 413)] {
        let host = shop.cluster.host("shop");
        let body = "x".repeat(size);
        for rest in [
            format!("content-length: {size}\r\n\r\n{body}"),
            format!("transfer-encoding: chunked\r\n\r\n{size:x}\r\n{body}\r\n0\r\n\r\n"),
        ] {
            let mut connection = Connection::open(shop.cluster.router(router)).await?;
            let response = connection.send(&format!("POST /api HTTP/1.1\r\nhost: {host}\r\n{rest}")).await?;
            assert_eq!(response.status, expected);
        }
    }

    let running = shop.get(router, "/api/bare/text?endless=1").send().await?;
    let [first, second] = [(); 2].map(|()| tokio::spawn(shop.get(router, "/api").send()));
    let (refused, queued) = select(first, second).await.into_inner();
    assert_eq!(header(&refused??, "x-pm-router-error")?, "queue_full");
    assert!(!queued.is_finished());
    drop(running);
    assert_eq!(queued.await??.status(), 200);
    Ok(())
}

async fn check_compression(shop: &Shop, router: u8) -> Result<()> {
    let get = |path| shop.get(router, path).header("accept-encoding", "br, gzip");
    let text = "words ".repeat(20_000).into_bytes();
    let response = get("/text").send().await?;
    assert_eq!([header(&response, "etag")?, header(&response, "vary")?], ["W/\"1\"", "accept-encoding"]);
    let mut decoder = GzDecoder::new(Vec::new());
    decoder.write_all(&response.bytes().await?)?;
    assert_eq!(decoder.finish()?, text);

    let mut stream = get("/text?endless=1").timeout(default_timeout()).send().await?;
    let mut decoder = GzDecoder::new(Vec::new());
    while *decoder.get_ref() != text {
        decoder.write_all(&stream.chunk().await?.context("the stream continues")?)?;
        decoder.flush()?;
    }

    for unchanged in [
        shop.get(router, "/text").header("accept-encoding", "*, gzip;q=0"),
        get("/text?cache-control=no-transform"),
        get("/text?content-type=text/event-stream"),
        get("/text?content-encoding=br"),
        get("/text").header("sec-fetch-site", "cross-site").header("cookie", "a=1"),
        get("/api/bare/text"),
    ] {
        assert_eq!(unchanged.send().await?.bytes().await?, text);
    }
    Ok(())
}

/// Waits for the greeting of a TCP port, sends a word, and returns all that the port has sent.
async fn exchange(shop: &Shop, router: u8, port: u16) -> Result<String> {
    let mut stream = TcpStream::connect((shop.cluster.network.address(router), port)).await?;
    stream.readable().await?;
    stream.write_all(b"ping").await?;
    stream.shutdown().await?;
    let mut received = String::new();
    stream.read_to_string(&mut received).await?;
    Ok(received)
}

async fn other_protocols(shop: &Shop, router: u8, root: &str) -> Result<()> {
    assert_eq!(exchange(shop, router, 5222).await?, "chat\nping");
    assert_eq!(exchange(shop, router, 2022).await?, "git\nping");
    assert_eq!(exchange(shop, router, 7007).await?, "echo\nping");
    let proxied = exchange(shop, router, 5224).await?;
    assert!(proxied.starts_with(&format!("chat\nPROXY TCP4 {} ", shop.cluster.network.observer())), "{proxied}");

    let reset =
        async { shop.get(router, "/shop.Orders").header("reset", 1).send().await?.error_for_status()?.text().await };
    assert!(reset.await.is_err(), "half a response must not look complete");

    let https = shop.cluster.https(router);
    let output = Command::new("node")
        .arg(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/cluster/rules/client.mjs"))
        .args([&https.ip().to_string(), &https.port().to_string(), &shop.cluster.host("shop"), root])
        .kill_on_drop(true)
        .output()
        .await?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

mod gate {
    use super::*;

    #[tokio::test]
    async fn rules_of_the_manifest_apply_at_each_router() -> Result<()> {
        require(&[need::NODE]);
        let shop = Shop::start().await?;
        shop.cluster.deploy(&shop_with_rules()?).await?;

        path_needs_the_consent_of_another_application(&shop).await?;
        visitor_stays_with_an_instance(&shop).await?;
        let (root, _) = shop.with_https().await?;
        for router in ROUTERS {
            paths_and_redirects(&shop, router).await?;
            other_protocols(&shop, router, &root).await?;
            check_limits(&shop, router).await?;
            check_compression(&shop, router).await?;
        }

        shop.pm("access allow shop ::1").await?;
        for router in ROUTERS {
            // A connection that the router resets counts as an empty response.
            assert_eq!(exchange(&shop, router, 5222).await.unwrap_or_default(), "");
            assert_eq!(status(shop.get(router, "/blog")).await?, 403);
        }
        shop.cluster.mark_passed();
        Ok(())
    }
}
