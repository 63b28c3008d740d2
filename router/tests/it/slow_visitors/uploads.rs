//! Uploads that are collected, and those that are not.

use std::time::Duration;

use common::id::InstanceId;
use common::rules::Maintenance;
use common::time::Span;

use super::{
    BUFFER_FILES, BUFFER_MEMORY, IN_FLIGHT, LIMITS_REACHED, collecting_route, length_header, start_upload,
    wait_until_all_is_freed,
};
use crate::harness::backend::{Application, Script};
use crate::harness::visitor::{self, content};
use crate::harness::wire::Wire;
use crate::harness::{World, eventually, route};

/// Large enough for a file, even without its second half.
const UPLOAD_BYTES: usize = 512 * 1024;
const HALF: usize = UPLOAD_BYTES / 2;

async fn send_first_half(world: &World) -> Wire {
    let mut wire = start_upload(world, "one.test", &length_header(UPLOAD_BYTES)).await;
    wire.send(&content(UPLOAD_BYTES)[..HALF]).await;
    wire
}

/// Sends the rest, and checks that the application has received every byte.
async fn finish_upload(mut wire: Wire) {
    wire.send(&content(UPLOAD_BYTES)[HALF..]).await;
    let answer = wire.read_answer().await.unwrap();
    assert_eq!(answer.status, 200);
    assert!(answer.body == content(UPLOAD_BYTES));
}

async fn wait_for_files(world: &World, count: u8) {
    eventually("the uploads have files", || world.metric(BUFFER_FILES) == f64::from(count)).await;
}

#[tokio::test]
async fn slow_upload_takes_no_worker_and_survives_a_switch_of_releases() {
    let old = Application::start("old").await;
    let new = Application::start("new").await;
    let world = World::start().await;
    world.publish(&[("one.test", collecting_route(&[(1, old.address)]))]).await;

    let wire = send_first_half(&world).await;
    wait_for_files(&world, 1).await;
    world.publish(&[("one.test", collecting_route(&[(2, new.address)]))]).await;
    assert_eq!((old.requests(), world.metric(IN_FLIGHT)), (0, 0.0));
    old.stop().await;

    finish_upload(wire).await;
    assert_eq!(new.requests(), 1);
    wait_until_all_is_freed(&world).await;
}

#[tokio::test]
async fn slow_upload_uses_up_neither_a_turn_nor_the_time_for_the_response() {
    let application = Application::start("one").await;
    let world = World::start_with(|config| config.response_limit = Duration::from_secs(1)).await;
    let mut limited = collecting_route(&[(1, application.address)]);
    limited.rules.forwarding.limits.concurrent = Some(1);
    world.publish(&[("one.test", limited)]).await;

    let wire = send_first_half(&world).await;
    wait_for_files(&world, 1).await;
    assert_eq!(world.text("one.test").await, "one");
    host::delay(Duration::from_millis(1_100)).await;

    finish_upload(wire).await;
}

#[tokio::test]
async fn collected_chunks_reach_the_application_with_a_length() {
    let application = Application::start("one").await;
    let world = World::start().await;
    world.publish(&[("one.test", collecting_route(&[(1, application.address)]))]).await;
    let mut wire = Wire::connect(world.address()).await;

    for (chunks, length) in [("2\r\nab\r\n3\r\ncde\r\n0\r\n\r\n", 5), ("0\r\n\r\n", 0)] {
        wire.send("POST /headers HTTP/1.1\r\nhost: one.test\r\ntransfer-encoding: chunked\r\n").await;
        wire.send("expect: 100-continue\r\n\r\n").await;
        assert_eq!(wire.read_answer().await.unwrap().status, 100);
        wire.send(chunks).await;

        let headers = String::from_utf8(wire.read_answer().await.unwrap().body).unwrap();
        assert!(headers.contains(&format!("content-length: {length}\n")), "{headers}");
        assert!(!headers.contains("transfer-encoding"), "{headers}");
    }
}

#[tokio::test]
async fn streams_reach_the_application_before_their_end() {
    let application = Application::start("one").await;
    let world = World::start_with(|config| config.buffers.request_bytes = 1_000).await;
    let backends = [(1, application.address)];
    world.publish(&[("one.test", collecting_route(&backends)), ("released.test", route(&backends))]).await;
    let cases = [
        ("released.test", "content-length: 100\r\n"),
        ("one.test", "content-length: 100\r\ntus-resumable: 1.0.0\r\n"),
        ("one.test", "content-length: 100\r\nupload-complete: ?1\r\n"),
        ("one.test", "content-length: 100\r\ncontent-type: application/grpc-web+proto\r\n"),
        ("one.test", "content-length: 100\r\nconnection: upgrade\r\nupgrade: tcp\r\n"),
        ("one.test", "content-length: 1001\r\n"),
    ];

    for (earlier, (host, headers)) in cases.into_iter().enumerate() {
        let mut wire = start_upload(&world, host, headers).await;
        wire.send("the beginning").await;

        eventually(headers, || application.requests() == earlier + 1).await;
        assert_eq!(world.metric(BUFFER_MEMORY), 0.0);
    }
}

#[tokio::test]
async fn upload_is_streamed_once_its_buffer_reaches_a_limit() {
    let application = Application::start("one").await;
    let changes: [fn(&mut router::BufferLimits); 3] =
        [|limits| limits.memory_bytes = 0, |limits| limits.files = 0, |limits| limits.disk_bytes = 4 * 64 * 1024];

    for (earlier, change) in changes.into_iter().enumerate() {
        let world = World::start_with(|config| change(&mut config.buffers)).await;
        world.publish(&[("one.test", collecting_route(&[(1, application.address)]))]).await;

        let wire = send_first_half(&world).await;
        eventually("the request arrives", || application.requests() == earlier + 1).await;

        finish_upload(wire).await;
        assert!(world.metric(LIMITS_REACHED) >= 1.0);
        wait_until_all_is_freed(&world).await;
    }
}

#[tokio::test]
async fn paused_dead_and_departed_uploads_never_reach_the_application() {
    let application = Application::start("one").await;
    let world = World::start_with(|config| config.body_limit = Duration::from_secs(3)).await;
    world.publish(&[("one.test", collecting_route(&[(1, application.address)]))]).await;

    let _paused = send_first_half(&world).await;
    let dead = send_first_half(&world).await;
    let departed = send_first_half(&world).await;
    wait_for_files(&world, 3).await;
    visitor::cut_power(&dead.stream);
    drop(departed);

    wait_until_all_is_freed(&world).await;
    assert_eq!(application.requests(), 0);
}

#[tokio::test]
async fn paused_and_dead_streamed_uploads_free_their_backend() {
    let application = Application::start("one").await;
    let world = World::start_with(|config| config.body_limit = Duration::from_secs(2)).await;
    world.publish(&[("one.test", route(&[(1, application.address)]))]).await;

    let _paused = send_first_half(&world).await;
    let dead = send_first_half(&world).await;
    eventually("both arrive", || application.requests() == 2).await;
    visitor::cut_power(&dead.stream);

    wait_until_all_is_freed(&world).await;
    assert_eq!(world.metric("pm_router_requests_total{workspace=\"test\",application=\"shop\""), 2.0);
}

#[tokio::test]
async fn upload_that_cannot_succeed_is_refused_without_waiting_for_its_end() {
    let application = Application::start("one").await;
    let world = World::start().await;
    let mut limited = collecting_route(&[(1, application.address)]);
    limited.rules.forwarding.limits.body = Some(4);
    world.publish(&[("limited.test", limited), ("stopped.test", collecting_route(&[]))]).await;

    for (host, status) in [("limited.test", 413), ("stopped.test", 503)] {
        let mut wire = start_upload(&world, host, "transfer-encoding: chunked\r\n").await;
        wire.send("5\r\nhello\r\n").await;

        assert_eq!(wire.read_answer().await.unwrap().status, status);
    }
    assert_eq!(application.requests(), 0);
}

#[tokio::test]
async fn maintenance_that_begins_during_an_upload_applies_to_it() {
    let application = Application::start("one").await;
    let world = World::start().await;

    for has_rules in [false, true] {
        let mut site = collecting_route(&[(1, application.address)]);
        site.rules.forwarding.compress = has_rules;
        world.publish(&[("one.test", site.clone())]).await;
        let mut wire = send_first_half(&world).await;
        wait_for_files(&world, 1).await;

        let maintenance = Maintenance { allow: Vec::new(), hold: None, retry_after: Span::seconds(1), page: None };
        site.rules.restrictions.maintenance.push(maintenance);
        world.publish(&[("one.test", site)]).await;
        wire.send(&content(UPLOAD_BYTES)[HALF..]).await;

        assert_eq!(wire.read_answer().await.unwrap().header("x-pm-router-error"), Some("maintenance"));
        wait_until_all_is_freed(&world).await;
    }
    assert_eq!(application.requests(), 0);
}

#[tokio::test]
async fn address_that_is_blocked_during_its_upload_is_refused() {
    let application = Application::start("one").await;
    let world = World::start().await;
    let mut site = collecting_route(&[(1, application.address)]);
    site.rules.forwarding.compress = true;
    world.publish(&[("one.test", site.clone())]).await;
    let mut wire = send_first_half(&world).await;
    wait_for_files(&world, 1).await;

    site.rules.restrictions.blocked.push("127.0.0.0/8".parse().unwrap());
    world.publish(&[("one.test", site)]).await;
    wire.send(&content(UPLOAD_BYTES)[HALF..]).await;

    assert_eq!(wire.read_answer().await.unwrap().header("x-pm-router-error"), Some("address_denied"));
}

#[tokio::test]
async fn http_2_upload_that_is_reset_without_an_error_code_never_reaches_the_application() {
    // Each frame starts with its length, type, flags and stream.
    const SETTINGS: &[u8] = b"\0\0\0\x04\0\0\0\0\0";
    const POST_TO_ONE_TEST: &[u8] = b"\0\0\x0d\x01\x04\0\0\0\x01\x83\x86\x84\x01\x08one.test";
    const DATA: &[u8] = b"\0\0\x04\0\0\0\0\0\x01half";
    const RESET_WITHOUT_ERROR: &[u8] = b"\0\0\x04\x03\0\0\0\0\x01\0\0\0\0";

    let application = Application::start("one").await;
    let world = World::start_with(|config| config.workers = 1).await;
    world.publish(&[("one.test", collecting_route(&[(1, application.address)]))]).await;
    let mut wire = Wire::connect(world.address()).await;
    wire.send([b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", SETTINGS, POST_TO_ONE_TEST, DATA].concat()).await;
    eventually("the upload is buffered", || world.metric(BUFFER_MEMORY) > 0.0).await;
    // This leaves a connection in the pool, to which a request is written without waiting.
    assert_eq!(world.text("one.test").await, "one");

    wire.send(RESET_WITHOUT_ERROR).await;

    wait_until_all_is_freed(&world).await;
    assert_eq!(world.text("one.test").await, "one");
    assert_eq!(application.requests(), 2);
}

#[tokio::test]
async fn streamed_upload_that_keeps_another_visitor_waiting_is_reported() {
    let (busy_backend, _) = Script::recording(|_| None).await;
    let world = World::start().await;
    world.publish(&[("one.test", route(&[(7, busy_backend.address)]))]).await;

    let _upload = send_first_half(&world).await;
    let mut other = Wire::connect(world.address()).await;
    other.send("GET / HTTP/1.1\r\nhost: one.test\r\n\r\n").await;

    eventually("the upload is reported", || {
        world.pacemaker.last_report().is_some_and(|report| report.slow_uploads.get(&InstanceId(7)) == Some(&1))
    })
    .await;
}
