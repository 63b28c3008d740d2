//! Requests on whose boundaries two parsers could disagree.
//!
//! For each request, either the backend sees nothing and the client gets an error and a closed connection, or the
//! backend sees exactly one request with unambiguous framing.

mod corpus;
mod kinds;
mod servers;

use std::time::Duration;

use self::corpus::{CORPUS, MARKER, Verdict};
use crate::harness::backend::Script;
use crate::harness::wire::{Wire, find};
use crate::harness::{World, eventually, route};

/// Splits what a backend received into heads and bodies by the strictest reading; panics when a
/// head could be read in two ways.
fn requests(mut bytes: &[u8]) -> Vec<(String, Vec<u8>)> {
    let mut parsed = Vec::new();
    while !bytes.is_empty() {
        let Some(end) = find(bytes, b"\r\n\r\n") else {
            break;
        };
        let head = String::from_utf8(bytes[..end + 4].to_vec()).unwrap();
        bytes = &bytes[end + 4..];

        let values = |name: &str| -> Vec<&str> {
            head.lines()
                .skip(1)
                .filter_map(|line| line.split_once(':'))
                .filter(|(header_name, _)| header_name.eq_ignore_ascii_case(name))
                .map(|(_, value)| value.trim())
                .collect()
        };
        let lengths = values("content-length");
        let codings = values("transfer-encoding");
        assert!(lengths.len() + codings.len() <= 1, "two framings:\n{head}");
        assert_eq!(values("host").len(), 1, "{head}");

        let mut body = Vec::new();
        if let [length] = lengths[..] {
            let length = length.parse::<usize>().unwrap();
            body.extend_from_slice(&bytes[..length]);
            bytes = &bytes[length..];
        } else if let [coding] = codings[..] {
            assert_eq!(coding, "chunked", "{head}");
            loop {
                let line = find(bytes, b"\r\n").unwrap();
                let digits = std::str::from_utf8(&bytes[..line]).unwrap();
                let length = usize::from_str_radix(digits, 16).unwrap();
                body.extend_from_slice(&bytes[line + 2..line + 2 + length]);
                bytes = &bytes[line + 2 + length + 2..];
                if length == 0 {
                    break;
                }
            }
        }

        parsed.push((head, body));
    }
    parsed
}

/// Answers as soon as a whole request seems to be there.
fn answer(received: &[u8]) -> Option<&'static [u8]> {
    let head = find(received, b"\r\n\r\n")? + 4;
    let is_chunked = find(&received[..head], b"transfer-encoding: chunked").is_some();
    let has_body = find(&received[..head], b"content-length: 1").is_some();
    let is_complete = if is_chunked { received.ends_with(b"0\r\n\r\n") } else { !has_body || received.len() > head };
    is_complete.then_some(b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok")
}

#[tokio::test]
async fn every_hostile_request_is_refused_or_forwarded_as_one() {
    for (name, bytes, verdict) in CORPUS {
        let (backend, received) = Script::recording(answer).await;
        let world = World::start_with(|config| config.workers = 1).await;
        world
            .publish(&[("one.test", route(&[(1, backend.address)])), ("two.test", route(&[(1, backend.address)]))])
            .await;

        let mut wire = Wire::connect(world.address()).await;
        wire.send(bytes).await;
        let first = wire.read_answer().await;
        match verdict {
            Verdict::Refused => {
                assert!(first.as_ref().is_none_or(|answer| answer.status >= 400), "{name}: {first:?}");
                assert_eq!(wire.read_to_end().await, b"", "{name}: the connection stays open");
            }
            Verdict::One(_) => assert_eq!(first.expect(name).status, 200, "{name}"),
            Verdict::Two => {
                assert_eq!(first.expect(name).status, 200, "{name}");
                assert_eq!(wire.read_answer().await.expect(name).status, 200, "{name}");
            }
        }
        drop(wire);
        settle(&world).await;

        let received: Vec<u8> = received.lock().unwrap().concat();
        let forwarded = match verdict {
            // Part of a body may have been forwarded before the router saw its fault, but no smuggled request.
            Verdict::Refused => {
                assert_eq!(find(&received, MARKER), None, "{name}");
                continue;
            }
            Verdict::One(_) | Verdict::Two => requests(&received),
        };
        match verdict {
            Verdict::One(body) => {
                assert_eq!(forwarded.len(), 1, "{name}: {forwarded:?}");
                assert_eq!(&forwarded[0].1, body, "{name}");
                assert_eq!(find(&received, MARKER), None, "{name}");
            }
            Verdict::Two => assert_eq!(forwarded.len(), 2, "{name}"),
            Verdict::Refused => {}
        }
    }
}

/// Waits until the router has nothing to do with its clients any more.
async fn settle(world: &World) {
    let mut since = std::time::Instant::now();
    eventually("the router is idle", || {
        let is_idle =
            world.metric("pm_router_requests_in_flight") == 0.0 && world.metric("pm_router_connections_open") == 0.0;
        if !is_idle {
            since = std::time::Instant::now();
        }
        since.elapsed() > Duration::from_millis(5)
    })
    .await;
}
