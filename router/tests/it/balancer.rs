//! HAProxy in front of two routers, configured by the file that is shipped.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use testing::need;
use tokio::net::{TcpSocket, TcpStream};
use tokio::process::Command;
use tokio_util::sync::CancellationToken;

use crate::harness::backend::Application;
use crate::harness::program::{Port, Program, server_dir};
use crate::harness::tls::{TlsClient, certificate};
use crate::harness::wire::{Wire, WireResponse};
use crate::harness::{World, eventually, listen_for_https, route};

const CONFIGURATION: &str = include_str!("../../../packaging/haproxy.cfg");
const REQUEST: &str = "GET /headers HTTP/1.1\r\nhost: one.test\r\nconnection: close\r\n\r\n";

/// Where the clients come from; HAProxy connects to routers from 127.0.0.1.
const CLIENT: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);

/// Clients that ask at the same time.
const CLIENTS: usize = 4;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_request_fails_when_one_of_two_routers_behind_haproxy_ends() {
    let haproxy = need::HAPROXY.path();
    let application = Application::start("one").await;
    let [first, second] = [router(&application).await, router(&application).await];
    let https = Port::reserve();
    let http = Port::reserve();
    let balancer = [http.address, https.address];

    let directory = server_dir();
    let file = directory.path().join("haproxy.cfg");
    std::fs::write(&file, configuration(balancer, [&first, &second])).unwrap();
    let mut command = Command::new(haproxy);
    command.arg("-db").arg("-f").arg(&file);
    let _haproxy = Program::start(&mut command, http, directory).await;

    let answered = Arc::new(AtomicUsize::new(0));
    let stop = CancellationToken::new();
    let clients = [(); CLIENTS].map(|()| {
        let answered = Arc::clone(&answered);
        let stop = stop.clone();
        tokio::spawn(async move {
            while !stop.is_cancelled() {
                request_both(balancer).await;
                answered.fetch_add(1, Ordering::SeqCst);
            }
        })
    });

    eventually("both routers serve, and HAProxy knows", || {
        [&first, &second].iter().all(|router| {
            let log = router.directory.path().join("router/access.log");
            // A log that does not exist yet counts as empty.
            let log = std::fs::read_to_string(log).unwrap_or_default();
            let is_checked = |line: &str| line.contains("/healthz") && line.contains(r#""status":200"#);
            log.lines().any(is_checked) && log.lines().count() > 50
        })
    })
    .await;

    first.stop().await;
    let before = answered.load(Ordering::SeqCst);
    eventually("the other one serves everybody", || answered.load(Ordering::SeqCst) > before + 100).await;
    stop.cancel();

    for client in clients {
        client.await.expect("a request failed");
    }
}

async fn router(application: &Application) -> World {
    let world = World::start_with(|config| {
        listen_for_https(config);
        config.access_log = true;
        config.trusted_clients = vec!["127.0.0.1".parse().unwrap()];
    })
    .await;
    world.publish(&[("one.test", route(&[(1, application.address)]))]).await;
    world.publish_certs(&[&certificate(&["one.test"])]).await;
    world
}

/// The file with the addresses of this test.
fn configuration(balancer: [SocketAddr; 2], routers: [&World; 2]) -> String {
    let [first, second] = routers;
    let mut text = CONFIGURATION.to_owned();
    for (shipped, replacement) in [
        ("bind :80", format!("bind {}", balancer[0])),
        ("bind :443", format!("bind {}", balancer[1])),
        ("192.0.2.11:80", first.address().to_string()),
        ("192.0.2.11:443", first.https().to_string()),
        ("192.0.2.12:80", second.address().to_string()),
        ("192.0.2.12:443", second.https().to_string()),
    ] {
        assert_eq!(text.matches(shipped).count(), 1, "{shipped}");
        text = text.replace(shipped, &replacement);
    }
    text
}

/// Sends one request over http and one over https, each on a new connection.
async fn request_both([http, https]: [SocketAddr; 2]) {
    let mut plain = Wire::new(connect(http).await);
    plain.send(REQUEST).await;
    check(plain.read_answer().await);

    let stream = connect(https).await;
    let mut secure = TlsClient::new().handshake(stream, "one.test").await.unwrap();
    secure.send(REQUEST).await;
    check(secure.read_answer().await);
}

async fn connect(address: SocketAddr) -> TcpStream {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind(SocketAddr::from((CLIENT, 0))).unwrap();
    socket.connect(address).await.unwrap()
}

fn check(answer: Option<WireResponse>) {
    let answer = answer.expect("the connection broke off");
    let headers = String::from_utf8_lossy(&answer.body);
    let address = format!("x-forwarded-for: {CLIENT}\n");
    assert!(answer.status == 200 && headers.contains(&address), "{headers}");
}
