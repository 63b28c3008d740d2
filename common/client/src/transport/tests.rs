//! A client with several pacemakers that are unreachable, busy or paused.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use common::api::{Json, NoQuery};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;

use super::*;

const REPORT: Endpoint<(), NoQuery, Json<u32>, ()> = Endpoint::post("/", "report", "");
const BUSY_RESPONSE: &str = "HTTP/1.1 503 Service Unavailable\r\ncontent-length: 0\r\n\r\n";
/// Closes the connection instead of answering.
const CLOSE: &str = "close";
const OK_RESPONSE: &str = "HTTP/1.1 200 OK\r\ncontent-length: 1\r\n\r\n7";

/// A pacemaker that sends these answers and repeats the last answer. For an empty answer, it hangs instead.
struct ScriptedServer {
    url: String,
    requests: Arc<AtomicUsize>,
}

impl ScriptedServer {
    async fn start(answers: &'static [&'static str]) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let requests = Arc::new(AtomicUsize::new(0));
        let counter = Arc::clone(&requests);
        tokio::spawn(async move {
            loop {
                let (stream, _) = listener.accept().await.unwrap();
                tokio::spawn(answer(stream, answers, Arc::clone(&counter)));
            }
        });
        Self { url, requests }
    }

    fn requests(&self) -> usize {
        self.requests.load(Ordering::SeqCst)
    }
}

async fn answer(mut stream: tokio::net::TcpStream, answers: &'static [&'static str], requests: Arc<AtomicUsize>) {
    let mut request = Vec::new();
    loop {
        let mut part = [0; 4_096];
        match stream.read(&mut part).await {
            Ok(0) | Err(_) => return,
            Ok(length) => request.extend_from_slice(&part[..length]),
        }

        let head_length = request.windows(4).position(|end| end == b"\r\n\r\n");
        let is_complete = match head_length {
            Some(head_length) if request.starts_with(b"POST") => request.len() > head_length + 4,
            Some(_) => true,
            None => false,
        };
        if !is_complete {
            continue;
        }

        request.clear();
        let index = requests.fetch_add(1, Ordering::SeqCst).min(answers.len() - 1);
        if answers[index].is_empty() {
            std::future::pending::<()>().await;
        }
        if answers[index] == CLOSE || stream.write_all(answers[index].as_bytes()).await.is_err() {
            return;
        }
    }
}

fn transport_to(endpoints: &[&str]) -> Transport {
    let endpoints: Vec<String> = endpoints.iter().map(|url| (*url).to_owned()).collect();
    Transport::with_token(&endpoints, "token", None).unwrap()
}

#[tokio::test]
async fn client_fails_over_to_the_next_pacemaker_and_stays_with_it() {
    let busy = ScriptedServer::start(&[BUSY_RESPONSE]).await;
    let good = ScriptedServer::start(&[OK_RESPONSE]).await;
    let transport = transport_to(&["http://127.0.0.1:1", &busy.url, &good.url]);

    for _ in 0..3 {
        let answer: u32 = transport.get("ask", "/", &NoQuery {}).await.unwrap();
        assert_eq!(answer, 7);
    }

    assert_eq!((busy.requests(), good.requests()), (1, 3));
}

/// K8
#[tokio::test]
async fn stale_answer_is_only_used_if_no_pacemaker_has_a_fresh_one_and_its_age_is_reported() {
    const STALE_RESPONSE: &str = "HTTP/1.1 200 OK\r\npm-stale: it is 3m old\r\ncontent-length: 1\r\n\r\n1";
    static NOTICES: parking_lot::Mutex<Vec<String>> = parking_lot::Mutex::new(Vec::new());
    let stale = ScriptedServer::start(&[STALE_RESPONSE]).await;
    let good = ScriptedServer::start(&[OK_RESPONSE]).await;

    let mut answers: Vec<u32> = Vec::new();
    for other in [good.url.as_str(), "http://127.0.0.1:1"] {
        let mut transport = transport_to(&[&stale.url, other]);
        transport.report_notice = Some(|text| NOTICES.lock().push(text.to_owned()));
        for _ in 0..2 {
            answers.push(transport.get("ask", "/", &NoQuery {}).await.unwrap());
        }
    }

    assert_eq!(answers, [7, 7, 1, 1]);
    assert_eq!(*NOTICES.lock(), ["warning: it is 3m old; no other pacemaker gave a newer answer"]);
}

#[tokio::test]
async fn request_with_input_is_not_repeated_without_it() {
    let breaking = ScriptedServer::start(&[OK_RESPONSE, CLOSE]).await;
    let other = ScriptedServer::start(&[OK_RESPONSE]).await;
    let transport = transport_to(&[&breaking.url, &other.url]);

    let error = transport.send_input("import", Method::POST, "/", Body::from("data")).await.unwrap_err();

    assert!(matches!(error, Error::Broken { .. }), "{error}");
    assert_eq!(other.requests(), 0);
}

#[tokio::test]
async fn unreadable_input_is_not_blamed_on_the_connection() {
    let server = ScriptedServer::start(&[OK_RESPONSE, ""]).await;
    let client = crate::Client { transport: transport_to(&[&server.url]) };
    let input: crate::Input = Box::pin(futures_util::stream::iter([Err(std::io::Error::other("damaged"))]));

    let result = client.stream(&REPORT, (), Some(input)).await;

    assert!(matches!(result, Err(Error::Input { .. })));
}

#[tokio::test]
async fn log_is_requested_again_if_the_idle_connection_was_closed() {
    let server = ScriptedServer::start(&[CLOSE, OK_RESPONSE]).await;

    let response = transport_to(&[&server.url]).send_after_pause("read", "/", |request| request).await.unwrap();

    assert_eq!(response.status(), StatusCode::OK);
}

#[tokio::test]
async fn busy_pacemakers_are_retried_except_for_reports() {
    let always_busy = ScriptedServer::start(&[BUSY_RESPONSE]).await;
    let recovering = ScriptedServer::start(&[BUSY_RESPONSE, BUSY_RESPONSE, OK_RESPONSE]).await;
    let transport = transport_to(&[&always_busy.url, &recovering.url]);

    let answer: u32 = transport.get("ask", "/", &NoQuery {}).await.unwrap();

    assert_eq!(answer, 7);
    assert_eq!((always_busy.requests(), recovering.requests()), (3, 3));

    // A newer report follows soon, so this one is not sent again.
    let single = transport_to(&[&always_busy.url]);
    let refused = single.report(&REPORT, &1).await.unwrap_err();
    assert_eq!((refused.status(), always_busy.requests()), (Some(503), 4));
}

#[tokio::test]
async fn request_is_repeated_if_the_only_pacemaker_drops_its_connection() {
    let server = ScriptedServer::start(&[CLOSE, OK_RESPONSE]).await;
    let transport = transport_to(&[&server.url]);

    let answer: u32 = transport.get("ask", "/", &NoQuery {}).await.unwrap();

    assert_eq!((answer, server.requests()), (7, 2));
}

#[tokio::test]
async fn request_is_repeated_if_a_handshake_is_cut_off() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("https://{}", listener.local_addr().unwrap());
    let transport = transport_to(&[&url]);
    let cut_off_twice = async {
        for _ in 0..2 {
            let (mut stream, _) = listener.accept().await.unwrap();
            assert!(stream.read(&mut [0; 4_096]).await.unwrap() > 0);
        }
    };

    tokio::select! {
        () = cut_off_twice => {}
        result = transport.get::<u32>("ask", "/", &NoQuery {}) => panic!("it gave up: {result:?}"),
    }
}

#[tokio::test]
#[expect(clippy::disallowed_methods, reason = "the stall is what the test is about")]
async fn request_is_repeated_once_if_its_handshake_stalls_before_it_is_cut_off() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("https://{}", listener.local_addr().unwrap());
    let transport = transport_to(&[&url]);
    let mut handshakes = 0;
    let cut_off_all = async {
        let mut stall = SETTLING_TIMEOUT;
        loop {
            let (mut stream, _) = listener.accept().await.unwrap();
            assert!(stream.read(&mut [0; 4_096]).await.unwrap() > 0);
            handshakes += 1;
            tokio::time::sleep(std::mem::take(&mut stall)).await;
        }
    };

    let result = tokio::select! {
        result = transport.get::<u32>("ask", "/", &NoQuery {}) => result,
        never = cut_off_all => never,
    };

    assert!(result.unwrap_err().is_cut_off());
    assert_eq!(handshakes, 2);
}

#[tokio::test]
async fn request_fails_immediately_if_the_only_pacemaker_is_unreachable() {
    let started = Instant::now();
    let transport = transport_to(&["http://127.0.0.1:1"]);

    let error = transport.get::<u32>("ask", "/", &NoQuery {}).await.unwrap_err();

    assert!(error.is_unreachable(), "{error}");
    assert!(started.elapsed() < SETTLING_TIMEOUT);
}

#[tokio::test]
async fn watch_fails_over_with_the_reports_when_a_pacemaker_is_paused() {
    let paused = ScriptedServer::start(&[""]).await;
    let good = ScriptedServer::start(&[OK_RESPONSE]).await;
    let transport = transport_to(&[&paused.url, &good.url]);
    let watcher = transport.clone();
    let watching = tokio::spawn(async move { watcher.watch::<u32>("watch", "/", &NoQuery {}).await });

    transport.report(&REPORT, &1).await.unwrap();

    assert_eq!(watching.await.unwrap().unwrap(), Some(7));
}

const NAMES_PROTOCOL: &str = "HTTP/1.1 200 OK\r\npm-release: 1000\r\ncontent-length: 1\r\n\r\n7";
const WRONG_METHOD: &str = "HTTP/1.1 405 Method Not Allowed\r\ncontent-length: 0\r\n\r\n";
const NO_SUCH_PATH: &str = "HTTP/1.1 404 Not Found\r\ncontent-length: 49\r\n\r\n\
                            {\"status\":404,\"code\":\"path_not_found\",\"title\":\"\"}";

fn checking_transport_to(endpoints: &[&str]) -> Transport {
    Transport { protocol_check: Some(ProtocolCheck::default()), ..transport_to(endpoints) }
}

#[tokio::test]
async fn pacemaker_that_names_its_protocol_version_is_not_probed() {
    let server = ScriptedServer::start(&[NAMES_PROTOCOL]).await;
    let transport = checking_transport_to(&[&server.url]);

    transport.get::<u32>("ask", "/", &NoQuery {}).await.unwrap();
    transport.report(&REPORT, &1).await.unwrap();

    assert_eq!(server.requests(), 2);
}

#[tokio::test]
async fn pacemaker_of_the_previous_release_is_probed_once() {
    let server = ScriptedServer::start(&[OK_RESPONSE, WRONG_METHOD, OK_RESPONSE]).await;
    let transport = checking_transport_to(&[&server.url]);

    for _ in 0..2 {
        assert_eq!(transport.get::<u32>("ask", "/", &NoQuery {}).await.unwrap(), 7);
    }

    assert_eq!(server.requests(), 3);
}

#[tokio::test]
async fn older_pacemaker_gets_no_change_until_it_is_upgraded() {
    let server = ScriptedServer::start(&[NO_SUCH_PATH, BUSY_RESPONSE, WRONG_METHOD, OK_RESPONSE]).await;
    let transport = checking_transport_to(&[&server.url]);

    let too_old = transport.report(&REPORT, &1).await.unwrap_err();
    let starting = transport.report(&REPORT, &1).await.unwrap_err();

    assert!(too_old.to_string().contains("stop the agents on all machines"), "{too_old}");
    assert_eq!(starting.status(), Some(503));
    assert_eq!(server.requests(), 2, "only the probes were sent");
    transport.report(&REPORT, &1).await.unwrap();
}

#[tokio::test]
async fn answer_of_an_older_pacemaker_is_not_used() {
    let old = ScriptedServer::start(&[OK_RESPONSE, NO_SUCH_PATH]).await;
    let closing = ScriptedServer::start(&[CLOSE]).await;
    let transport = checking_transport_to(&[&old.url, &closing.url]);

    let error = transport.get::<u32>("ask", "/", &NoQuery {}).await.unwrap_err();

    assert_eq!(error.problem().unwrap().code, "release_too_old");
    assert!(error.to_string().contains(&old.url), "{error}");
}
