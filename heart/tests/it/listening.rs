//! Where an application must listen to count as running.

use std::fs;
use std::time::{Duration, Instant};

use common::application::HealthSpec;
use common::assignment::AssignedInstance;
use common::instance::{FailureCode, InstanceState};
use common::time::Span;
use rustix::process::{Pid, Signal, kill_process};

use crate::node::{Node, eventually, http_get, instance, is_alive, program};

/// A server that responds like Werkzeug's debugger: it has the debugger's script on every path, and no other files.
const DEBUGGER: &str = r#"
import http.server, os
class Debugger(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200 if self.path.endswith("__debugger__=yes&cmd=resource&f=debugger.js") else 404)
        self.send_header("Content-Length", "0")
        self.end_headers()
http.server.HTTPServer(("127.0.0.1", int(os.environ["PORT"])), Debugger).serve_forever()
"#;

/// A server that handles one connection at a time, and exits if a connection sends no request.
const FRAGILE_SERVER: &str = r#"
import os, socket
server = socket.create_server(("0.0.0.0", int(os.environ["PORT"])))
while True:
    connection, _ = server.accept()
    if not connection.recv(1000):
        raise SystemExit("a connection without a request")
    connection.sendall(b"HTTP/1.0 200 OK\r\n\r\npatient")
    connection.close()
"#;

/// A server that insists on its hostname and on https, as web frameworks do.
const STRICT: &str = r#"
import http.server, os
class Strict(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        is_known = self.headers["Host"] == "shop.example.com"
        is_secure = self.headers["X-Forwarded-Proto"] == "https"
        self.send_response(200 if is_known and is_secure else 400)
        self.end_headers()
http.server.HTTPServer(("", int(os.environ["PORT"])), Strict).serve_forever()
"#;

/// A server that listens on these addresses.
fn server_at(node: &Node, id: u64, addresses: &str) -> AssignedInstance {
    let mut server = node.server(id);
    let command = format!("{} serve {addresses} %(port)d", program("fixture").display());
    server.runtime.program = common::application::Program::Command { launch_command: command };
    server.start_timeout = Span::seconds(600);
    server
}

#[tokio::test(flavor = "multi_thread")]
async fn unreachable_server_fails_fast_with_advice_on_what_to_bind() {
    let node = Node::started().await;
    let started = Instant::now();
    node.pacemaker.assign_instances(vec![server_at(&node, 1, "::1")]);

    let failed = node.wait_failed(1, FailureCode::NotListening).await;

    // Long before the start timeout.
    assert!(started.elapsed() < Duration::from_secs(60));
    let port = failed.port.unwrap();
    let message = failed.failure.unwrap().message;
    for part in [format!("only on [::1]:{port}"), format!("127.0.0.1:{port}"), "bind 0.0.0.0".to_owned()] {
        assert!(message.contains(&part), "{part} is missing in {message}");
    }
    // The report has no PID if the process has ended already.
    let has_ended = || failed.pid.is_none_or(|pid| !is_alive(pid));
    eventually("its end", || has_ended().then_some(()), String::new).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_reachable_address_is_enough() {
    let node = Node::started().await;
    node.pacemaker.assign_instances(vec![server_at(&node, 1, "::1 127.0.0.1"), server_at(&node, 2, "::")]);

    node.wait_for_state(1, InstanceState::Running).await;
    node.wait_for_state(2, InstanceState::Running).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn listen_address_is_checked_again_after_a_crash() {
    let node = Node::started().await;
    let fixture = program("fixture");
    let script =
        format!("[ -e again ] && exec {0} serve ::1 $PORT; touch again; exec {0} serve $PORT", fixture.display());
    let package = node.package(&[("start.sh", &script)]);
    node.pacemaker.assign_instances(vec![instance(1, package, "sh start.sh")]);
    let running = node.wait_for_state(1, InstanceState::Running).await;

    let pid = Pid::from_raw(i32::try_from(running.pid.unwrap()).unwrap()).unwrap();
    kill_process(pid, Signal::KILL).unwrap();

    node.wait_failed(1, FailureCode::NotListening).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn adopted_instance_is_not_failed_for_its_listen_address() {
    let mut node = Node::new().await;
    node.instance_address = "::1".parse().unwrap();
    node.start().await;
    node.pacemaker.assign_instances(vec![server_at(&node, 1, "::1")]);
    let before = node.wait_for_state(1, InstanceState::Running).await;

    node.stop().await;
    node.instance_address = "127.0.0.1".parse().unwrap();
    let reports = node.pacemaker.memory().reports;
    node.start().await;
    let reported = || (node.pacemaker.memory().reports > reports + 5).then_some(());
    eventually("the next heart reports", reported, String::new).await;

    assert_eq!(node.wait_for_state(1, InstanceState::Running).await, before);
}

#[tokio::test(flavor = "multi_thread")]
async fn instance_bound_only_to_the_old_machine_address_is_restarted() {
    let node = Node::started().await;
    let wildcard = server_at(&node, 1, "0.0.0.0");
    let loopback = server_at(&node, 2, "127.0.0.1");
    node.pacemaker.assign_instances(vec![wildcard, loopback]);
    let before = node.wait_for_state(1, InstanceState::Running).await;
    node.wait_for_state(2, InstanceState::Running).await;

    let address = &node.running().instance_address;
    address.send_replace("127.0.0.2".parse().unwrap());

    let failed = node.wait_failed(2, FailureCode::NotListening).await;
    let message = failed.failure.unwrap().message;
    assert!(message.contains("requests arrive at 127.0.0.2"), "{message}");
    assert_eq!(node.wait_for_state(1, InstanceState::Running).await, before);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_start_check_makes_no_connection_of_its_own() {
    let node = Node::started().await;
    let package = node.package(&[("server.py", FRAGILE_SERVER)]);
    node.pacemaker.assign_instances(vec![instance(1, package, "python3 server.py")]);

    let running = node.wait_for_state(1, InstanceState::Running).await;

    assert_eq!(http_get(running.port.unwrap()).as_deref(), Some("patient"));
}

#[tokio::test(flavor = "multi_thread")]
async fn health_check_request_looks_like_a_proxied_request() {
    let node = Node::started().await;
    let package = node.package(&[("server.py", STRICT)]);
    let mut server = instance(1, package, "python3 server.py");
    server.health = Some(HealthSpec {
        path: "/up".to_owned(),
        interval: Span(50),
        timeout: Span::seconds(10),
        unhealthy_after: 3,
        restart_after: 0,
    });
    server.hostname = Some("shop.example.com".to_owned());
    let mut nameless = server.clone();
    nameless.id = common::id::InstanceId(2);
    nameless.hostname = None;
    // Python must start within this time, also on a busy machine.
    nameless.start_timeout = Span::seconds(10);
    node.pacemaker.assign_instances(vec![server, nameless]);

    node.wait_for_state(1, InstanceState::Running).await;
    let failed = node.wait_failed(2, FailureCode::Unhealthy).await;

    let message = failed.failure.unwrap().message;
    assert!(message.contains("status 400"), "{message}");
    assert!(fs::exists(node.instance_directory(1)).unwrap());
}

/// S7
#[tokio::test(flavor = "multi_thread")]
async fn process_with_a_debugger_is_stopped_only_if_its_release_is_new() {
    let node = Node::started().await;
    let package = node.package(&[("server.py", DEBUGGER)]);
    let mut restarted = instance(1, package, "python3 server.py");
    restarted.hostname = Some("shop.test".to_owned());
    let new = AssignedInstance { id: common::id::InstanceId(2), refuses_debugger: true, ..restarted.clone() };

    node.pacemaker.assign_instances(vec![restarted, new]);

    node.wait_for_state(1, InstanceState::Running).await;
    let failed = node.wait_failed(2, FailureCode::LaunchFailed).await;
    let message = failed.failure.unwrap().message;
    assert!(message.contains("Werkzeug's debugger"), "{message}");
    let history = node.pacemaker.history(common::id::InstanceId(2));
    assert!(history.iter().all(|report| report.state != InstanceState::Running), "{history:?}");
    let has_ended = || failed.pid.is_none_or(|pid| !is_alive(pid));
    eventually("its end", || has_ended().then_some(()), String::new).await;
}
