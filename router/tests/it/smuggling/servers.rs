//! The same requests on their way to servers that others wrote.
//!
//! A proxy between the router and the server records what both send. The server's own account of each request is
//! compared with the only way in which its bytes can be read.

use std::mem::take;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::corpus::{CORPUS, MARKER, Verdict};
use super::kinds::{APACHE, GUNICORN, LIGHTTPD, NGINX, NODE, ServerKind};
use super::requests;
use crate::harness::backend::Script;
use crate::harness::wire::{Wire, find};
use crate::harness::{World, route};

/// What went over one connection to the server.
#[derive(Default)]
struct Transcript {
    sent: Vec<u8>,
    received: Vec<u8>,
}

type Transcripts = Arc<Mutex<Vec<Transcript>>>;

#[tokio::test]
async fn nginx_reads_requests_as_the_router_does() {
    check(&NGINX).await;
}

#[tokio::test]
async fn apache_reads_requests_as_the_router_does() {
    check(&APACHE).await;
}

#[tokio::test]
async fn lighttpd_reads_requests_as_the_router_does() {
    check(&LIGHTTPD).await;
}

#[tokio::test]
async fn node_reads_requests_as_the_router_does() {
    check(&NODE).await;
}

#[tokio::test]
async fn gunicorn_reads_requests_as_the_router_does() {
    check(&GUNICORN).await;
}

async fn check(kind: &ServerKind) {
    let server = kind.start().await;
    let (listener, transcripts) = recording_proxy(server.address).await;
    let world = World::start_with(|config| config.workers = 1).await;
    let route = route(&[(1, listener.address)]);
    world.publish(&[("one.test", route.clone()), ("two.test", route)]).await;

    for (name, bytes, verdict) in CORPUS {
        let expected = send_case(&world, name, bytes, *verdict).await;
        // Once this request is answered, the server has also answered all earlier ones on the reused connection.
        let mut wire = Wire::connect(world.address()).await;
        wire.send("GET /last HTTP/1.1\r\nhost: one.test\r\n\r\n").await;
        assert_eq!(wire.read_answer().await.expect(name).status, 200, "{name}");

        let transcripts: Vec<Transcript> = transcripts.lock().unwrap().iter_mut().map(take).collect();
        let seen: usize = transcripts
            .iter()
            .filter(|transcript| !transcript.received.is_empty())
            .map(|transcript| transcript.compare(name))
            .sum();
        assert_eq!(seen, expected + 1, "{name}: requests that the server saw");
    }
}

/// Sends one entry of the corpus and a plain request behind it; returns how many the server gets.
async fn send_case(world: &World, name: &str, bytes: &[u8], verdict: Verdict) -> usize {
    let mut wire = Wire::connect(world.address()).await;
    wire.send(bytes).await;
    let mut answer = wire.read_answer().await.expect(name);
    let mut forwarded = match verdict {
        Verdict::Refused => {
            assert!(answer.header("x-pm-router-error").is_some(), "{name}");
            0
        }
        Verdict::One(_) => 1,
        Verdict::Two => {
            answer = wire.read_answer().await.expect(name);
            2
        }
    };

    if answer.header("connection") != Some("close") {
        wire.send("GET /next HTTP/1.1\r\nhost: one.test\r\nconnection: close\r\n\r\n").await;
        assert_eq!(wire.read_answer().await.expect(name).status, 200, "{name}");
        forwarded += 1;
    }
    assert_eq!(wire.read_to_end().await, b"", "{name}");
    forwarded
}

impl Transcript {
    /// Panics unless the server read exactly the requests that were sent; returns how many.
    fn compare(&self, name: &str) -> usize {
        assert_eq!(find(&self.sent, MARKER), None, "{name}");
        let received = String::from_utf8_lossy(&self.received);
        let answers: Vec<&str> = received.split("HTTP/1.1 ").skip(1).collect();
        let sent = requests(&self.sent);
        assert_eq!(answers.len(), sent.len(), "{name}: {received}");

        for ((head, body), answer) in sent.iter().zip(answers) {
            let line = head.split(" HTTP/1.1").next().unwrap();
            let expected = format!("\nseen {line} {} 127.0.0.1\n", body.len());
            // Some servers refuse some paths, such as those with `..` beyond the root.
            let is_refused = answer.starts_with("400 ") || answer.starts_with("404 ");
            assert!(is_refused || answer.ends_with(&expected), "{name}: {expected}{answer}");
        }
        sent.len()
    }
}

/// Passes connections on to `server` and records the bytes in both directions.
async fn recording_proxy(server: SocketAddr) -> (Script, Transcripts) {
    let transcripts = Transcripts::default();
    let recorded = Arc::clone(&transcripts);
    let listener = Script::start(move |router: TcpStream, _| {
        let transcripts = Arc::clone(&recorded);
        async move {
            let server = TcpStream::connect(server).await.unwrap();
            let number = {
                let mut transcripts = transcripts.lock().unwrap();
                transcripts.push(Transcript::default());
                transcripts.len() - 1
            };

            let (from_router, to_router) = router.into_split();
            let (from_server, to_server) = server.into_split();
            let record = |bytes: &[u8], direction: fn(&mut Transcript) -> &mut Vec<u8>| {
                direction(&mut transcripts.lock().unwrap()[number]).extend_from_slice(bytes);
            };
            tokio::select! {
                () = relay(from_router, to_server, |bytes| record(bytes, |transcript| &mut transcript.sent)) => {}
                () = relay(from_server, to_router, |bytes| record(bytes, |transcript| &mut transcript.received)) => {}
            }
        }
    })
    .await;
    (listener, transcripts)
}

async fn relay(mut from: impl AsyncRead + Unpin, mut to: impl AsyncWrite + Unpin, record: impl Fn(&[u8])) {
    let mut buffer = [0; 4096];
    while let Ok(read @ 1..) = from.read(&mut buffer).await {
        record(&buffer[..read]);
        if to.write_all(&buffer[..read]).await.is_err() {
            return;
        }
    }
}
