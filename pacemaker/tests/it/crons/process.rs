//! Pacemakers as processes of their own, which can be killed and stopped: this test binary runs
//! itself again, as the one test [`pacemaker_process`].

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use common::node::{NodeDescription, Role};
use common::time::Timestamp;
use pacemaker::{CrashPoint, WallClock};
use pacemaker_client::Client;
use rustix::process::{Pid, Signal, kill_process, set_parent_process_death_signal};
use tempfile::TempDir;
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

use crate::crons::node_client;
use crate::harness::{ADMINISTRATOR, config, eventually};

/// `MEMBER PORT DIRECTORY CLOCK_START CLOCK_RATE [CRASH_POINT]`; makes the test run as a pacemaker.
const ARGUMENTS: &str = "PM_TEST_PACEMAKER";

/// Three pacemakers by member number; a member that is down only has its directory.
pub(crate) struct Processes {
    directory: TempDir,
    ports: BTreeMap<u64, u16>,
    running: BTreeMap<u64, Child>,
    clock_start: Timestamp,
    clock_rate: u32,
}

impl Processes {
    /// A cluster of three whose clocks agree.
    pub(crate) async fn start(start: Timestamp, rate: u32) -> Self {
        let ports = [(); 3].map(|()| testing::reserved_address().port());
        let mut processes = Self {
            directory: tempfile::tempdir().unwrap(),
            ports: (1..).zip(ports).collect(),
            running: BTreeMap::new(),
            clock_start: start,
            clock_rate: rate,
        };

        for member in 1..=3 {
            processes.launch(member, "");
            processes.register(member).await;
        }

        let client = processes.client();
        eventually("three vote", async || {
            let status = client.cluster_status().await.ok()?;
            let is_complete = status.members.iter().all(|member| member.part == common::api::MemberPart::Voter);
            (is_complete && status.members.len() == 3).then_some(())
        })
        .await;
        processes
    }

    /// Starts a member; it kills itself at a crash point when one is named.
    pub(crate) fn launch(&mut self, member: u64, crash_at: &str) {
        let arguments = format!(
            "{member} {} {} {} {} {crash_at}",
            self.ports[&member],
            self.directory.path().join(member.to_string()).display(),
            self.clock_start.0,
            self.clock_rate,
        );
        let child = Command::new(std::env::current_exe().unwrap())
            .args([
                "--exact",
                "crons::process::leader_that_is_told_to_stop_exits_with_success_and_is_replaced",
                "--nocapture",
            ])
            .env(ARGUMENTS, arguments)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        self.running.insert(member, child);
    }

    pub(crate) fn kill(&mut self, member: u64) {
        let mut child = self.running.remove(&member).unwrap();
        child.kill().unwrap();
        child.wait().unwrap();
    }

    /// Waits until a member has killed itself, or has stopped.
    pub(crate) async fn wait_for_exit(&mut self, member: u64) -> std::process::ExitStatus {
        let child = std::cell::RefCell::new(self.running.get_mut(&member).unwrap());
        let status = eventually("the process has ended", async || child.borrow_mut().try_wait().unwrap()).await;
        self.running.remove(&member);
        status
    }

    pub(crate) fn signal(&self, member: u64, signal: Signal) {
        kill_process(Pid::from_child(&self.running[&member]), signal).unwrap();
    }

    pub(crate) fn urls(&self) -> Vec<String> {
        self.ports.values().map(|port| format!("http://127.0.0.1:{port}")).collect()
    }

    pub(crate) fn url(&self, member: u64) -> String {
        format!("http://127.0.0.1:{}", self.ports[&member])
    }

    /// A client that knows all members.
    pub(crate) fn client(&self) -> Client {
        Client::new(&self.urls(), ADMINISTRATOR).unwrap()
    }

    /// A client that knows only one member.
    pub(crate) fn client_of(&self, member: u64) -> Client {
        Client::new(&[self.url(member)], ADMINISTRATOR).unwrap()
    }

    /// Waits until a member knows a leader.
    pub(crate) async fn wait_until_following(&self, member: u64) {
        let client = self.client_of(member);
        eventually("the member follows", async || client.cluster().await.ok()?.leader).await;
    }

    /// The leader on which all running members agree.
    pub(crate) async fn leader(&self) -> u64 {
        self.leader_except(0).await
    }

    /// Like `leader`, but the excluded member is not asked, and does not count as the leader.
    pub(crate) async fn leader_except(&self, excluded: u64) -> u64 {
        eventually("all agree on a leader", async || {
            let mut leaders = Vec::new();
            for member in self.running.keys().filter(|member| **member != excluded) {
                let view = self.client_of(*member).cluster().await.ok()?;
                leaders.push(view.leader?.0);
            }
            leaders.dedup();
            match leaders[..] {
                [leader] if leader != excluded && self.running.contains_key(&leader) => Some(leader),
                _ => None,
            }
        })
        .await
    }

    async fn register(&self, member: u64) {
        let description = NodeDescription {
            key: format!("key-{member}"),
            name: format!("machine {member}"),
            roles: [Role::Pacemaker].into(),
            address: IpAddr::V4(Ipv4Addr::LOCALHOST),
            api: self.url(member),
            tags: BTreeMap::new(),
            zone: None,
            runtimes: BTreeMap::new(),
            builds: common::node::BuildCapacity::default(),
        };
        let client = node_client(&self.urls());
        eventually("the node is registered", async || client.register_node(&description).await.ok()).await;
    }
}

impl Drop for Processes {
    fn drop(&mut self) {
        for child in self.running.values_mut() {
            child.kill().unwrap();
            child.wait().unwrap();
        }
    }
}

/// With [`ARGUMENTS`], this test's process is a pacemaker instead.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_that_is_told_to_stop_exits_with_success_and_is_replaced() {
    if let Ok(arguments) = std::env::var(ARGUMENTS) {
        return Box::pin(run_pacemaker(&arguments)).await;
    }
    let mut processes = Processes::start(crate::crons::real_now(), 1).await;
    let leader = processes.leader().await;

    processes.signal(leader, Signal::TERM);

    assert!(processes.wait_for_exit(leader).await.success());
    assert_ne!(processes.leader().await, leader);
}

async fn run_pacemaker(arguments: &str) {
    set_parent_process_death_signal(Some(Signal::KILL)).unwrap();
    let mut arguments = arguments.split(' ');
    let mut next = || arguments.next().unwrap().to_owned();
    let member: u64 = next().parse().unwrap();
    let port: u16 = next().parse().unwrap();
    let mut config = config(&PathBuf::from(next()));
    config.member = member;
    config.founder = member == 1;
    config.node_key = format!("key-{member}");
    config.advertise = format!("127.0.0.1:{port}");
    let start = Timestamp(next().parse().unwrap());
    config.wall_clock = WallClock::scaled(start, next().parse().unwrap());

    config.crash_at = match &*next() {
        "before-record" => Some(CrashPoint::BeforeCronRecord),
        "before-request" => Some(CrashPoint::BeforeCronRequest),
        "after-answer" => Some(CrashPoint::AfterCronAnswer),
        _ => None,
    };

    let listener =
        eventually("the address is free", async || tokio::net::TcpListener::bind(&config.advertise).await.ok()).await;
    let shutdown = CancellationToken::new();
    let stop = shutdown.clone();
    let mut terminated = signal(SignalKind::terminate()).unwrap();
    tokio::spawn(async move {
        terminated.recv().await;
        stop.cancel();
    });
    pacemaker::run(config, listener, shutdown).await.unwrap();
}
