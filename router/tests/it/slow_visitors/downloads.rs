//! Responses that are read ahead.

use std::sync::Arc;
use std::time::Duration;

use router::Config;
use tokio::sync::Semaphore;

use super::{
    BODY_BYTES, BUFFER_DISK, BUFFER_FILES, IN_FLIGHT, LIMITS_REACHED, head_with_length, serve_content, start_download,
    wait_until_all_is_freed,
};
use crate::harness::backend::Script;
use crate::harness::visitor::{self, content};
use crate::harness::wire::Wire;
use crate::harness::{World, eventually, route, with_timeout};

async fn start_site(backend: &Script, change: impl FnOnce(&mut Config)) -> World {
    let world = World::start_with(|config| {
        config.workers = 1;
        change(config);
    })
    .await;
    world.publish(&[("one.test", route(&[(1, backend.address)]))]).await;
    world
}

async fn wait_until_read_ahead(world: &World) {
    eventually("the backend is free", || world.metric(IN_FLIGHT) == 0.0 && world.metric(BUFFER_FILES) == 1.0).await;
}

#[tokio::test]
async fn backend_and_its_turn_are_free_before_a_slow_visitor_has_read_the_response() {
    let backend = serve_content(head_with_length("")).await;
    let world = start_site(&backend, |_| {}).await;
    let mut limited = route(&[(1, backend.address)]);
    limited.rules.forwarding.limits.concurrent = Some(1);
    world.publish(&[("one.test", limited)]).await;

    let mut slow = start_download(&world, "one.test").await;
    wait_until_read_ahead(&world).await;
    let other = world.get("one.test", "/").await.bytes().await.unwrap();
    world.publish(&[]).await;
    drop(backend);

    assert!(other == content(BODY_BYTES));
    assert!(visitor::read_slowly(&mut slow, BODY_BYTES).await == content(BODY_BYTES));
    wait_until_all_is_freed(&world).await;
}

#[tokio::test]
async fn response_that_was_read_ahead_counts_as_complete_and_keeps_both_connections() {
    let backend = serve_content(head_with_length("")).await;
    let world = start_site(&backend, |_| {}).await;

    let mut wire = start_download(&world, "one.test").await;
    wait_until_read_ahead(&world).await;
    let other = world.get("one.test", "/").await.bytes().await.unwrap();
    let connections = backend.connections();
    visitor::read_slowly(&mut wire, BODY_BYTES).await;
    wire.send("GET / HTTP/1.1\r\nhost: unknown.test\r\n\r\n").await;

    assert_eq!(wire.read_answer().await.unwrap().status, 404);
    assert_eq!((other.len(), connections), (BODY_BYTES, 1));
    assert_eq!(world.metric("pm_router_response_bytes_total"), 2.0 * BODY_BYTES as f64);
    assert_eq!(world.metric("pm_router_requests_aborted_total"), 0.0);
}

#[tokio::test]
async fn response_is_read_ahead_of_an_http_2_client_with_a_small_window() {
    let backend = serve_content(head_with_length("")).await;
    let world = start_site(&backend, |_| {}).await;
    let client = reqwest::Client::builder()
        .no_proxy()
        .tls_certs_only([])
        .http2_prior_knowledge()
        .http2_initial_stream_window_size(4_096)
        .resolve("one.test", world.address())
        .build()
        .unwrap();

    let response = client.get(format!("http://one.test:{}/", world.address().port())).send().await.unwrap();
    wait_until_read_ahead(&world).await;

    assert!(with_timeout("the body", response.bytes()).await.unwrap() == content(BODY_BYTES));
    wait_until_all_is_freed(&world).await;
}

#[tokio::test]
async fn each_part_of_a_stream_is_sent_as_soon_as_it_arrives() {
    let next_event = Arc::new(Semaphore::new(0));
    let permits = Arc::clone(&next_event);
    let backend = Script::start(move |stream, _| {
        let permits = Arc::clone(&permits);
        async move {
            let mut wire = Wire::new(stream);
            wire.read_head().await.unwrap();
            wire.send("HTTP/1.1 200 OK\r\ncontent-type: text/event-stream\r\n\r\n").await;
            wire.send(content(BODY_BYTES)).await;
            for number in 0..3 {
                permits.acquire().await.unwrap().forget();
                wire.send(format!("data: {number}\n\n")).await;
            }
        }
    })
    .await;
    let world = start_site(&backend, |_| {}).await;

    let mut response = world.get("one.test", "/").await;
    let mut received = 0;
    while received < BODY_BYTES {
        received += with_timeout("the beginning", response.chunk()).await.unwrap().unwrap().len();
    }

    for number in 0..3 {
        next_event.add_permits(1);
        let event = with_timeout("the event", response.chunk()).await.unwrap().unwrap();
        assert_eq!(event, format!("data: {number}\n\n"));
    }
    assert_eq!(with_timeout("the end", response.chunk()).await.unwrap(), None);
}

#[tokio::test]
async fn response_that_breaks_off_delivers_its_buffer_and_does_not_look_complete() {
    let backend = Script::start(|stream, _| async move {
        let mut wire = Wire::new(stream);
        wire.read_head().await.unwrap();
        wire.send(format!("HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n{BODY_BYTES:x}\r\n")).await;
        wire.send(vec![b'x'; BODY_BYTES]).await;
    })
    .await;
    let world = start_site(&backend, |_| {}).await;

    let mut wire = start_download(&world, "one.test").await;
    wait_until_read_ahead(&world).await;
    let chunks = visitor::read_slowly(&mut wire, usize::MAX).await;

    assert_eq!(chunks.iter().filter(|byte| **byte == b'x').count(), BODY_BYTES);
    assert!(!chunks.ends_with(b"0\r\n\r\n"));
}

#[tokio::test]
async fn compressed_response_with_unannounced_trailers_is_complete() {
    let backend = Script::start(|stream, _| async move {
        // Random bytes stay large enough to be read ahead.
        let mut body = vec![0; 256 * 1024];
        getrandom::fill(&mut body).unwrap();

        let mut wire = Wire::new(stream);
        wire.read_head().await.unwrap();
        wire.send("HTTP/1.1 200 OK\r\ncontent-type: text/plain\r\ntransfer-encoding: chunked\r\n\r\n").await;
        wire.send(format!("{:x}\r\n", body.len())).await;
        wire.send(body).await;
        wire.send("\r\n0\r\nserver-timing: total\r\n\r\n").await;
    })
    .await;
    let world = World::start().await;
    let mut site = route(&[(1, backend.address)]);
    site.rules.forwarding.compress = true;
    world.publish(&[("one.test", site)]).await;

    let mut wire = Wire::connect(world.address()).await;
    wire.send("GET / HTTP/1.1\r\nhost: one.test\r\naccept-encoding: gzip\r\nconnection: close\r\n\r\n").await;

    assert!(wire.read_head().await.unwrap().contains("content-encoding: gzip"));
    assert!(wire.read_to_end().await.ends_with(b"\r\n0\r\n\r\n"));
}

#[tokio::test]
async fn response_beyond_the_limit_of_its_buffer_is_streamed() {
    let limit = 128 * 1024;
    let backend = serve_content(head_with_length("")).await;
    let world = start_site(&backend, |config| config.buffers.request_bytes = limit).await;

    let mut wire = start_download(&world, "one.test").await;
    eventually("the buffer is full", || world.metric(LIMITS_REACHED) == 1.0).await;

    assert_eq!([world.metric(BUFFER_DISK), world.metric(IN_FLIGHT)], [limit as f64, 1.0]);
    assert!(visitor::read_slowly(&mut wire, BODY_BYTES).await == content(BODY_BYTES));
    wait_until_all_is_freed(&world).await;
}

#[tokio::test]
async fn application_can_decline_reading_ahead() {
    let backend = serve_content(head_with_length("x-accel-buffering: no\r\n")).await;
    let world = start_site(&backend, |config| config.write_limit = Duration::from_secs(1)).await;

    let _paused = start_download(&world, "one.test").await;

    eventually("the visitor is cut off", || {
        assert_eq!(world.metric(BUFFER_FILES), 0.0);
        world.metric("pm_router_connections_timed_out_total") == 1.0
    })
    .await;
}

#[tokio::test]
async fn paused_dead_and_departed_visitors_give_their_buffers_back() {
    let backend = serve_content(head_with_length("")).await;
    let world = start_site(&backend, |config| config.write_limit = Duration::from_secs(3)).await;

    let mut paused = start_download(&world, "one.test").await;
    let dead = start_download(&world, "one.test").await;
    let departed = start_download(&world, "one.test").await;
    visitor::cut_power(&dead.stream);
    eventually("all are buffered", || world.metric(BUFFER_FILES) == 3.0).await;
    drop(departed);

    wait_until_all_is_freed(&world).await;
    assert_eq!(world.metric("pm_router_requests_aborted_total"), 3.0);
    assert!(visitor::read_slowly(&mut paused, BODY_BYTES).await.len() < BODY_BYTES);
}
