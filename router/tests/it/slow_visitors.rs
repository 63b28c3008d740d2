//! Slow, paused and dead visitors, on each kind of stream.

mod crowds;
mod downloads;
mod long_pauses;
mod uploads;

use std::net::SocketAddr;
use std::sync::Arc;

use common::routing_table::Route;
use socket2::SockRef;
use tokio::io::AsyncWriteExt as _;

use crate::harness::backend::Script;
use crate::harness::wire::Wire;
use crate::harness::{World, eventually, route, visitor};

/// Several times what the sockets and hyper hold on the way to a [visitor](visitor::connect).
const BODY_BYTES: usize = 1024 * 1024;

/// Only with a token, a client of the API may pause for long.
const TOKEN: &str = "authorization: Bearer token\r\n";

const IN_FLIGHT: &str = "pm_router_requests_in_flight";
const BUFFER_MEMORY: &str = "pm_router_buffer_memory_bytes";
const BUFFER_DISK: &str = "pm_router_buffer_disk_bytes";
const BUFFER_FILES: &str = "pm_router_buffer_files";
const LIMITS_REACHED: &str = "pm_router_buffer_limits_reached_total";

/// A backend that answers each request with this head, and with [`BODY_BYTES`] of [content](visitor::content).
async fn serve_content(head: String) -> Script {
    let response: Arc<[u8]> = [head.as_bytes(), &visitor::content(BODY_BYTES)].concat().into();
    Script::start(move |stream, _| {
        let response = Arc::clone(&response);
        async move {
            // Otherwise the kernel could take the whole response, and thousands of them would exhaust its memory.
            SockRef::from(&stream).set_send_buffer_size(32 * 1024).unwrap();
            let mut wire = Wire::new(stream);
            while wire.read_head().await.is_some() && wire.stream.write_all(&response).await.is_ok() {}
        }
    })
    .await
}

/// The head of a response of [`BODY_BYTES`], with these further header lines.
fn head_with_length(headers: &str) -> String {
    format!("HTTP/1.1 200 OK\r\ncontent-length: {BODY_BYTES}\r\n{headers}\r\n")
}

/// A route whose uploads are collected.
fn collecting_route(backends: &[(u64, SocketAddr)]) -> Route {
    Route { buffers_uploads: true, ..route(backends) }
}

/// Requests a page, and reads only the head of the response.
async fn start_download(world: &World, host: &str) -> Wire {
    let mut wire = visitor::connect(world.address()).await;
    wire.send(format!("GET / HTTP/1.1\r\nhost: {host}\r\n{TOKEN}\r\n")).await;
    let head = wire.read_head().await.unwrap();
    assert!(head.starts_with("HTTP/1.1 200"), "{head}");
    wire
}

/// Sends the head of an upload to `/collect`, with these further header lines.
async fn start_upload(world: &World, host: &str, headers: &str) -> Wire {
    let mut wire = visitor::connect(world.address()).await;
    wire.send(format!("POST /collect HTTP/1.1\r\nhost: {host}\r\n{headers}\r\n")).await;
    wire
}

fn length_header(length: usize) -> String {
    format!("content-length: {length}\r\n")
}

/// Waits until no request is at a backend, and the buffers have given everything back.
async fn wait_until_all_is_freed(world: &World) {
    let metrics = [IN_FLIGHT, BUFFER_MEMORY, BUFFER_DISK, BUFFER_FILES];
    eventually("all is freed", || metrics.iter().all(|metric| world.metric(metric) == 0.0)).await;
}
