//! Requests that no application gets: each is told why, and leaves a line in the access log.

use serde_json::Value;

use crate::harness::wire::Wire;
use crate::harness::{World, eventually, route};

/// What is sent, the status and the code, and the method and path in the log.
type Case = (&'static [u8], u16, &'static str, &'static str, &'static str);

const CASES: &[Case] = &[
    (b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03UU", 400, "bad_request", "-", "/"),
    (b"SSH-2.0-OpenSSH_9.2\r\n", 400, "bad_request", "-", "/"),
    (b"G(T / HTTP/1.1\r\nhost: one.test\r\n\r\n", 400, "bad_request", "-", "/"),
    (b"GET /a b HTTP/1.1\r\nhost: one.test\r\n\r\n", 400, "bad_target", "GET", "/a"),
    (b"GET /a\tb HTTP/1.1\r\nhost: one.test\r\n\r\n", 400, "bad_target", "GET", "/a%09b"),
    (b"GET a HTTP/1.1\r\nhost: one.test\r\n\r\n", 400, "bad_target", "GET", "/"),
    (b"GET ?a HTTP/1.1\r\nhost: one.test\r\n\r\n", 400, "bad_target", "GET", "/"),
    (b"GET  / HTTP/1.1\r\nhost: one.test\r\n\r\n", 400, "bad_target", "GET", "/"),
    (b"GET /\r\n", 505, "bad_version", "GET", "/"),
    (b"GET / HTTP/3.0\r\nhost: one.test\r\n\r\n", 505, "bad_version", "GET", "/"),
    (b"PUT /x HTTP/1.1\r\nhost: one.test\r\nno colon\r\n\r\n", 400, "bad_header", "PUT", "/x"),
    (b"GET / HTTP/1.1\r\nhost: one.test\r\nx : 1\r\n\r\n", 400, "bad_header", "GET", "/"),
    (b"GET / HTTP/1.1\r\nhost: one.test\r\nx: a\x01b\r\n\r\n", 400, "bad_header", "GET", "/"),
    (b"GET / HTTP/1.1\r\nhost: one.test\r\nx: a\r\n b\r\n\r\n", 400, "bad_header", "GET", "/"),
    (b"POST / HTTP/1.1\r\nhost: one.test\r\ncontent-length: x\r\n\r\n", 400, "bad_length", "POST", "/"),
    (
        b"POST / HTTP/1.1\r\nhost: one.test\r\ncontent-length: 1\r\ncontent-length: 2\r\n\r\n",
        400,
        "bad_length",
        "POST",
        "/",
    ),
    (b"POST / HTTP/1.1\r\nhost: one.test\r\ntransfer-encoding: gzip\r\n\r\n", 501, "bad_transfer_coding", "POST", "/"),
    (
        b"POST / HTTP/1.0\r\nhost: one.test\r\ntransfer-encoding: chunked\r\n\r\n",
        501,
        "bad_transfer_coding",
        "POST",
        "/",
    ),
    (
        b"POST /empty HTTP/1.1\r\nhost: one.test\r\ntransfer-encoding: chunked\r\n\r\nzz\r\n",
        400,
        "bad_body",
        "POST",
        "/empty",
    ),
    (b"GET / HTTP/1.1\r\nhost: a/b\r\n\r\n", 400, "bad_host", "GET", "/"),
    (b"GET /x HTTP/1.1\r\n\r\n", 400, "no_host", "GET", "/x"),
    (b"GET /\"x\"?y HTTP/1.1\r\nhost: other.test\r\n\r\n", 404, "no_route", "GET", "/%22x%22"),
];

#[tokio::test]
async fn every_refusal_says_why_and_is_logged() {
    // The backend never answers, so that a malformed body is what ends the request.
    let (backend, _) = crate::harness::backend::Script::recording(|_| None).await;
    let world = World::start_with(|config| {
        config.access_log = true;
        config.workers = 1;
    })
    .await;
    world.publish(&[("one.test", route(&[(1, backend.address)]))]).await;

    for (request, status, code, _, _) in CASES {
        let mut wire = Wire::connect(world.address()).await;
        wire.send(request).await;
        let answer = wire.read_answer().await.expect(code);
        let actual = (answer.status, answer.header("x-pm-router-error"));
        assert_eq!(actual, (*status, Some(*code)), "{}", request.escape_ascii());
        let id = answer.header("x-request-id");
        let end = id.map_or_else(|| ".".to_owned(), |id| format!(".\n\nRequest ID: {id}\n"));
        assert!(answer.body.ends_with(end.as_bytes()), "a sentence");
        let count = format!("pm_router_refusals_total{{code=\"{code}\"}}");
        assert!(world.metric(&count) > 0.0, "{code} is not counted");
    }

    let log = world.directory.path().join("router/access.log");
    let mut lines: Vec<Value> = Vec::new();
    eventually("every line is written", || {
        lines = std::fs::read_to_string(&log)
            .unwrap()
            .split_inclusive('\n')
            // The last line may be half written.
            .filter(|line| line.ends_with('\n'))
            .map(|line| serde_json::from_str(line).unwrap())
            .collect();
        lines.len() == CASES.len()
    })
    .await;

    for (line, (_, status, code, method, path)) in lines.iter().zip(CASES) {
        assert_eq!(line["status"], *status, "{line}");
        assert_eq!(line["error"], *code, "{line}");
        assert_eq!(line["method"], *method, "{line}");
        assert_eq!(line["path"], *path, "{line}");
    }
    assert_eq!(lines[3]["host"], "one.test");
}

#[tokio::test]
async fn overlong_url_gets_a_specific_error() {
    let world = World::start().await;
    world.publish(&[]).await;
    for length in [65_535, 300_000] {
        let mut wire = Wire::connect(world.address()).await;
        let target = "a".repeat(length);
        wire.send(format!("GET /{target} HTTP/1.1\r\nhost: one.test\r\n\r\n")).await;
        let answer = wire.read_answer().await.expect("the client was reset");
        assert_eq!(answer.status, 414);
        assert_eq!(answer.header("x-pm-router-error"), Some("target_too_long"));
    }
}

#[tokio::test]
async fn refusal_waits_for_the_previous_response() {
    let application = crate::harness::backend::Application::start("one").await;
    let world = World::start().await;
    world.publish(&[("one.test", route(&[(1, application.address)]))]).await;

    let mut wire = Wire::connect(world.address()).await;
    wire.send("GET /wait HTTP/1.1\r\nhost: one.test\r\n\r\nGET /a b HTTP/1.1\r\n\r\nGET / HTTP/1.1\r\n").await;
    eventually("the request arrives", || application.requests() == 1).await;
    application.release_request();

    assert_eq!(wire.read_answer().await.unwrap().body, b"one");
    assert_eq!(wire.read_answer().await.unwrap().status, 400);
    assert_eq!(wire.read_to_end().await, b"");
    assert_eq!(application.requests(), 1);
}
