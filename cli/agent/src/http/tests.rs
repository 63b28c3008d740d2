//! Tests of the node's port: requests that wait for a role, status reports, and the shutdown.

use std::path::Path;

use super::*;

async fn send(port: &Port, path: &str) -> Response {
    let request = Request::builder().uri(path).body(axum::body::Body::empty()).unwrap();
    port.dispatch(request).await
}

async fn scrape(port: &Port) -> String {
    let body = port.metrics(MetricsAccess::Totals).into_body();
    let bytes = axum::body::to_bytes(body, 10_000).await.unwrap();
    String::from_utf8(bytes.to_vec()).unwrap()
}

#[tokio::test]
async fn a_request_waits_for_the_role_that_answers_it() {
    let port = Port::expecting(&["heart", "router"]);
    let metrics: Metrics = Arc::new(|_| "a 1\n".to_owned());
    let heart_routes = Router::new().route("/one", get(|| async { "one" }));
    assert_eq!(port.health().status(), 503);

    let early = port.clone();
    let waiting = tokio::spawn(async move { send(&early, "/one").await.status() });
    port.add("router", Router::new(), metrics.clone());
    port.add("heart", heart_routes, metrics);

    assert_eq!(waiting.await.unwrap(), 200);
    assert_eq!(send(&port, "/two").await.status(), 404);
    assert_eq!(port.health().status(), 200);
    assert!(scrape(&port).await.ends_with("a 1\na 1\n# EOF\n"));

    port.remove("heart");
    let text = scrape(&port).await;
    assert!(text.contains("pm_role_running{role=\"heart\"} 0\n"), "{text}");
    assert!(text.contains("pm_role_running{role=\"router\"} 1\n"), "{text}");
    assert_eq!(port.health().status(), 503);
    assert_eq!(send(&port, "/one").await.status(), 503);
}

#[tokio::test]
async fn readiness_check_waits_until_startup_is_complete() {
    let port = Port::expecting(&["pacemaker"]).defer_ready();
    let routes = Router::new().route(READINESS_PATH, get(|| async { "ready" }));
    port.add("pacemaker", routes, Arc::new(|_| String::new()));
    let request = || Request::new(axum::body::Body::empty());
    let send_request = |port: Port| async move {
        let mut request = request();
        *request.uri_mut() = READINESS_PATH.parse().unwrap();
        port.check_readiness(request).await.status()
    };

    let mut early = std::pin::pin!(send_request(port.clone()));
    let short_wait = Duration::from_millis(1);
    assert!(timeout(short_wait, early.as_mut()).await.is_err());
    port.ready();

    assert_eq!(early.await, 200);
    assert_eq!(send_request(port).await, 200);
}

#[tokio::test]
async fn endless_request_does_not_block_shutdown() {
    let port = Port::expecting(&["heart"]);
    let (arrived, mut arrivals) = tokio::sync::mpsc::channel(1);
    let endless = move || async move {
        arrived.send(()).await.unwrap();
        std::future::pending::<()>().await;
    };
    let routes = Router::new().route("/log", get(endless));
    port.add("heart", routes, Arc::new(|_| String::new()));

    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let shutdown = CancellationToken::new();
    let machine = Machine {
        tls: None,
        pacemakers: Client::new(&[format!("http://{address}")], "token").unwrap(),
        data: PathBuf::new(),
        statistics: Statistics::new(Path::new("/nowhere")),
        gate: Gate::new(Vec::new()),
    };
    let serving = tokio::spawn(port.serve(listener, machine, shutdown.clone()));

    let mut stream = tokio::net::TcpStream::connect(address).await.unwrap();
    tokio::io::AsyncWriteExt::write_all(&mut stream, b"GET /log HTTP/1.1\r\nHost: a\r\n\r\n").await.unwrap();
    arrivals.recv().await.unwrap();

    shutdown.cancel();

    timeout(listener::SHUTDOWN_TIMEOUT * 5, serving).await.unwrap().unwrap().unwrap();
}

#[tokio::test(start_paused = true)]
async fn waiting_for_a_role_that_never_starts_times_out() {
    let port = Port::expecting(&["pacemaker"]);
    assert_eq!(send(&port, "/one").await.status(), 503);
}
