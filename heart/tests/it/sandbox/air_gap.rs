//! Networks without a way out. Each test runs its node in a network namespace, which also has the stand-ins for
//! everything outside.

use std::collections::BTreeSet;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::process::Command;

use common::air_gap::{AirGapReport, Refusal, RefusedDestination};
use common::assignment::{AssignedBuild, BuildState};
use common::id::{ApplicationId, VersionNumber};
use common::instance::InstanceState;
use common::locks::{BlockedAccess, LockTarget};
use common::peers::{AssignedNetwork, Peer};
use common::time::Span;
use nix::sched::{CloneFlags, unshare};
use testing::{need, require};

use super::{output, sandboxed_node, sandboxed_worker, wait_for_output};
use crate::builds::{build, wait_ended};
use crate::node::{Node, eventually, http_get, subject};

/// The address of the stand-in for the outside.
const OUTSIDE: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 7);
/// The address of the stand-in for a database on another node.
const OTHER_NODE: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 8);

/// Runs a test in a new network, which its threads and processes inherit.
fn in_own_network(test: impl Future<Output = ()>) {
    require(&[need::ROOT, need::IPROUTE, need::NFTABLES]);
    unshare(CloneFlags::CLONE_NEWNET).unwrap();
    let ip = |arguments: &str| assert!(Command::new("ip").args(arguments.split(' ')).status().unwrap().success());
    ip("link set lo up");
    for address in [OUTSIDE, OTHER_NODE] {
        ip(&format!("address add {address}/32 dev lo"));
    }

    tokio::runtime::Runtime::new().unwrap().block_on(test);
}

fn listen(address: Ipv4Addr) -> (TcpListener, SocketAddr) {
    let listener = TcpListener::bind((address, 0)).unwrap();
    listener.set_nonblocking(true).unwrap();
    let address = listener.local_addr().unwrap();
    (listener, address)
}

fn air_gap(peers: Vec<Peer>) -> AssignedNetwork {
    AssignedNetwork {
        names: vec!["web".to_owned()],
        peers,
        is_confined: true,
        is_air_gapped: true,
        uses_allocated_port: true,
        ..AssignedNetwork::default()
    }
}

fn database(name: &str, address: SocketAddr) -> Peer {
    Peer {
        names: vec![name.to_owned()],
        port: 5432,
        targets: vec![address.to_string()],
        local_port: address.ip().is_loopback().then_some(address.port()),
        ..Peer::default()
    }
}

/// A script that connects to each `HOST:PORT`, prints the outcome, and keeps its connections open.
fn connecting_script(destinations: &[String]) -> String {
    format!(
        "exec python3 -uc \"
import socket, sys, time
connections = []
for destination in sys.argv[1:]:
    try:
        connections.append(socket.create_connection(destination.split(':')))
        print('connected')
    except OSError as error:
        print(type(error).__name__)
print('done')
time.sleep(1000)\" {}",
        destinations.join(" ")
    )
}

fn report_of(node: &Node, application: ApplicationId) -> AirGapReport {
    node.pacemaker.memory().report.air_gaps.get(&application).cloned().unwrap_or_default()
}

#[test]
fn instance_reaches_only_its_peers_and_its_refusals_are_reported() {
    in_own_network(async {
        let (outside, outside_address) = listen(OUTSIDE);
        let (neighbor, neighbor_address) = listen(Ipv4Addr::LOCALHOST);
        let (near, near_address) = listen(Ipv4Addr::LOCALHOST);
        let (far, far_address) = listen(OTHER_NODE);
        let (node, _) = sandboxed_node().await;
        let refused = [outside_address.to_string(), neighbor_address.to_string(), "api.payments.test:443".to_owned()];
        let destinations = [refused.as_slice(), &["near:5432".to_owned(), "far:5432".to_owned()]].concat();
        let mut copy = sandboxed_worker(&node, 6, 1, &connecting_script(&destinations));
        copy.network = Some(air_gap(vec![database("near", near_address), database("far", far_address)]));

        node.pacemaker.assign_instances(vec![copy]);

        wait_for_output(&node, 1, "done").await;
        let expected = "ConnectionRefusedError\nConnectionRefusedError\ngaierror\nconnected\nconnected\ndone\n";
        assert_eq!(output(&node, 1), expected);
        for peer in [near, far] {
            eventually("the peer gets the connection", || peer.accept().ok(), String::new).await;
        }
        for listener in [&outside, &neighbor] {
            assert_eq!(listener.accept().unwrap_err().kind(), io::ErrorKind::WouldBlock);
        }

        let refusals = BTreeSet::from(
            [
                RefusedDestination::Address(outside_address),
                RefusedDestination::Address(neighbor_address),
                RefusedDestination::Name("api.payments.test".to_owned()),
            ]
            .map(|destination| Refusal { destination, version: VersionNumber(1), is_command: false }),
        );
        let reported = || report_of(&node, ApplicationId(6)).refusals;
        let is_complete = || (reported() == refusals).then_some(());
        eventually("the refusals are reported", is_complete, || format!("{:?}", reported())).await;

        // Without an air gap, the same network reaches the stand-in.
        let mut ordinary = sandboxed_worker(&node, 7, 2, &connecting_script(&refused[..1]));
        ordinary.network = Some(AssignedNetwork { is_confined: false, is_air_gapped: false, ..air_gap(Vec::new()) });
        node.pacemaker.assign(|assignment| {
            assignment.instances = vec![ordinary.into()];
            assignment.deleted_applications = vec![ApplicationId(6)];
        });
        wait_for_output(&node, 2, "connected\ndone").await;
        eventually("the refusals are deleted", || reported().is_empty().then_some(()), String::new).await;
    });
}

#[test]
fn platform_reaches_an_air_gapped_server() {
    in_own_network(async {
        let (node, _) = sandboxed_node().await;
        let package = node.package(&[("index.html", "from the copy")]);
        let mut server = crate::node::instance(1, package, "python3 -m http.server %(port)d");
        server.home = Some("/app".to_owned());
        server.network = Some(air_gap(Vec::new()));

        node.pacemaker.assign_instances(vec![server]);

        let port = node.wait_for_state(1, InstanceState::Running).await.port.unwrap();
        let response = eventually("it responds", || http_get(port), || output(&node, 1)).await;
        assert!(response.contains("from the copy"), "{response}");
        assert_eq!(report_of(&node, subject().application_id), AirGapReport::default());
    });
}

#[test]
fn report_of_a_failed_release_command_has_its_refusal_and_its_lock() {
    /// Holds a lock for the time that the test measures, and then calls the outside.
    const MIGRATION: &str = "
import socket, sqlite3, time
database = sqlite3.connect('/tmp/shop.db', isolation_level=None)
database.execute('BEGIN EXCLUSIVE')
time.sleep(2)
socket.getaddrinfo('api.payments.test', 443)
";

    in_own_network(async {
        let (node, _) = sandboxed_node().await;
        let command = AssignedBuild {
            source: node.package(&[("migrate.py", MIGRATION)]),
            home: Some("/app".to_owned()),
            network: Some(air_gap(Vec::new())),
            is_release_command: true,
            ..build(&node, &["python3 migrate.py"])
        };
        let job = command.job;

        node.pacemaker.assign_builds(vec![command]);

        assert!(matches!(wait_ended(&node, job.0).await, BuildState::Failed { .. }));
        let report = report_of(&node, subject().application_id);
        let destination = RefusedDestination::Name("api.payments.test".to_owned());
        assert_eq!(
            Vec::from_iter(report.refusals),
            [Refusal { destination, version: VersionNumber(1), is_command: true }]
        );
        let lock = &report.file_locks[&VersionNumber(1)];
        assert_eq!(lock.target, LockTarget::File("shop.db".to_owned()));
        assert_eq!(lock.blocks, BlockedAccess::ReadsAndWrites);
        assert!(lock.duration >= Span::seconds(1), "{lock:?}");
    });
}
