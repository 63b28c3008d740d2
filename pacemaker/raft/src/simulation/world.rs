//! One run: machines, clients, faults, and finally the proof that nothing was lost.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use common::time::Timestamp;
use openraft::async_runtime::watch::WatchReceiver as _;
use pacemaker_core::command::{Command, InitializeCluster};
use pacemaker_core::records::cluster::ClusterSettings;
use tokio::task::JoinHandle;

use crate::simulation::client::{Client, Written, workspace, write};
use crate::simulation::disk::Stop;
use crate::simulation::history::{History, OperationCounts};
use crate::simulation::machine::{Machine, Raft};
use crate::simulation::network::{CLIENTS, Network};
use crate::simulation::random::Random;
use crate::simulation::runtime::{advance, spawn};
use crate::simulation::witness::{Checker, Observations};
use crate::types::MemberNode;

/// How many clients work at the same time.
const CLIENT_COUNT: u64 = 3;
/// How soon the group must be writable again after the last fault.
const HEAL_TIMEOUT: Duration = Duration::from_secs(5);
/// How soon after that all machines must have the same log.
const CONVERGE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a change of the members may take, whatever is killed meanwhile.
const MEMBERSHIP_TIMEOUT: Duration = Duration::from_secs(20);
/// How long to wait for one request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
/// Time between two checks of a condition.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Everything in one run.
#[derive(Debug)]
pub(crate) struct World {
    pub(crate) random: Arc<Random>,
    pub(crate) checker: Arc<Checker>,
    pub(crate) network: Arc<Network>,
    pub(crate) history: Arc<Mutex<History>>,
    excluded: Mutex<BTreeSet<u64>>,
    is_done: Arc<AtomicBool>,
    clients: Vec<JoinHandle<()>>,
}

/// The result of a run.
#[derive(Debug)]
pub(crate) struct Verdict {
    /// A description of each violation; empty if the run passed.
    pub(crate) violations: Vec<String>,
    /// Always the same for the same seed.
    pub(crate) summary: String,
}

impl World {
    /// Starts `count` machines that form a group, and the clients.
    pub(crate) async fn new(seed: u64, count: u64, is_verbose: bool) -> Self {
        let random = Arc::new(Random::new(seed));
        let checker = Arc::new(Checker::new(is_verbose));
        let network = Arc::new(Network::new(Arc::clone(&random), Arc::clone(&checker)));
        let mut world = Self {
            random,
            checker,
            network,
            history: Arc::default(),
            excluded: Mutex::default(),
            is_done: Arc::default(),
            clients: Vec::new(),
        };

        for id in 1..=count {
            Machine::new(id, &world.network).start().await;
        }
        let members: Vec<u64> = (1..=count).collect();
        world.initialize(&members).await;

        for number in 0..CLIENT_COUNT {
            let client = Client {
                number,
                network: Arc::clone(&world.network),
                history: Arc::clone(&world.history),
                is_done: Arc::clone(&world.is_done),
            };
            world.clients.push(spawn(client.run()));
        }
        world
    }

    async fn initialize(&self, members: &[u64]) {
        let members: BTreeMap<u64, MemberNode> = members.iter().map(|&id| (id, member_node(id))).collect();
        let result = self
            .network
            .call((CLIENTS, 1), HEAL_TIMEOUT, |running| async move { running.raft.initialize(members).await })
            .await;
        if !matches!(result, Ok(Ok(()))) {
            self.checker.violation(format_args!("could not create the group: {result:?}"));
        }

        let command = Command::InitializeCluster(InitializeCluster {
            closes_ports: false,
            isolates: false,
            id: "simulated".to_owned(),
            hostname: "localhost".to_owned(),
            tokens: BTreeMap::new(),
            settings: ClusterSettings::default(),
            join_tokens: Vec::new(),
            founder: None,
        });

        let written = self.write_within(&self.ids(), HEAL_TIMEOUT, &command).await;
        if written.is_none() {
            self.checker.violation("the group never became writable");
        }
    }

    /// Lets time pass.
    pub(crate) async fn advance(&self, milliseconds: std::ops::Range<u64>) {
        advance(self.random.milliseconds(milliseconds)).await;
    }

    /// The machine with this number, which must exist.
    pub(crate) fn machine(&self, id: u64) -> Arc<Machine> {
        self.network.machine(id).expect("the story has created this machine")
    }

    /// The numbers of all machines.
    pub(crate) fn ids(&self) -> Vec<u64> {
        self.network.machines().iter().map(|machine| machine.id).collect()
    }

    /// All machines but these.
    pub(crate) fn others(&self, except: &[u64]) -> Vec<u64> {
        let mut ids = self.ids();
        ids.retain(|id| !except.contains(id));
        ids
    }

    /// The machines that have not been given up.
    fn members(&self) -> Vec<u64> {
        let excluded = self.excluded.lock().expect("the simulation has a single thread");
        let mut ids = self.ids();
        ids.retain(|id| !excluded.contains(id));
        ids
    }

    /// The machine that believes it leads; if there are several, the one with the newest term.
    pub(crate) fn leader(&self) -> Option<u64> {
        let leaders = self.network.machines().into_iter().filter_map(|machine| {
            let running = machine.running()?;
            let metrics = running.raft.server_metrics();
            let metrics = metrics.borrow_watched();
            let is_leader = metrics.current_leader == Some(machine.id);
            is_leader.then_some((metrics.vote.leader_id.term, machine.id))
        });
        leaders.max().map(|(_, id)| id)
    }

    /// Waits until a machine leads, and returns its number.
    pub(crate) async fn some_leader(&self) -> u64 {
        loop {
            if let Some(leader) = self.leader() {
                return leader;
            }
            advance(POLL_INTERVAL).await;
        }
    }

    /// Stops a machine and starts it again after a time.
    pub(crate) async fn restart(&self, id: u64, mode: Stop, after: std::ops::Range<u64>) {
        self.machine(id).stop(mode);
        self.advance(after).await;
        self.machine(id).start().await;
    }

    /// Writes through any of these machines, and reports a violation if that takes longer than `limit`.
    pub(crate) async fn majority_writes(&self, ids: &[u64], limit: Duration) {
        let started = self.checker.now();
        let command = workspace(&format!("probe-{started}"));
        if self.write_within(ids, limit, &command).await.is_none() {
            self.checker.violation(format_args!("machines {ids:?} did not write within {limit:?}"));
        }

        let elapsed = self.checker.now() - started;
        self.checker.record(format_args!("{ids:?} wrote in {elapsed} ms"));
    }

    /// Checks that the group becomes writable in time.
    pub(crate) async fn check_writable(&self) {
        self.majority_writes(&self.members(), HEAL_TIMEOUT).await;
    }

    /// The newest time in the log that any machine has applied.
    pub(crate) fn log_time(&self) -> Timestamp {
        self.network
            .machines()
            .iter()
            .filter_map(|machine| machine.running())
            .map(|running| running.replica.newest_time())
            .max()
            .unwrap_or_default()
    }

    /// Tries these machines in turn until one has written `command`; `None` if that takes longer than `limit`.
    async fn write_within(&self, ids: &[u64], limit: Duration, command: &Command) -> Option<Written> {
        let timeout = REQUEST_TIMEOUT.max(limit / 3);
        let tries = async {
            loop {
                for &id in ids {
                    let machine = self.machine(id);
                    let command = command.clone();
                    let written = self
                        .network
                        .call((CLIENTS, id), timeout, move |running| write(machine, running, command))
                        .await;
                    if let Ok(written @ Written::At(..)) = written {
                        return written;
                    }
                }
                advance(POLL_INTERVAL).await;
            }
        };
        tokio::time::timeout(limit, tries).await.ok()
    }

    /// Ends all faults, and waits until the group is writable.
    pub(crate) async fn heal(&self) {
        self.network.clear();
        for machine in self.network.machines() {
            machine.disk.repair();
            machine.slow_down(Duration::from_millis(1));
            machine.resume();
            machine.start().await;
        }
        self.check_writable().await;
    }

    /// Hands leadership to another machine. The handover may fail.
    pub(crate) async fn hand_over(&self, leader: u64, to: u64) {
        self.checker.record(format_args!("{leader} hands over to {to}"));
        let result = self
            .network
            .call((CLIENTS, leader), REQUEST_TIMEOUT, move |running| async move {
                running.raft.trigger().transfer_leader(to).await
            })
            .await;
        self.checker.record(format_args!("{leader} handed over: {result:?}"));
    }

    /// Makes these machines the voters. Retries until it succeeds, despite all faults.
    pub(crate) async fn change_members(&self, voters: &[u64]) {
        let change = async {
            loop {
                let leader = self.some_leader().await;
                let wanted: BTreeSet<u64> = voters.iter().copied().collect();
                let result = self
                    .network
                    .call((CLIENTS, leader), HEAL_TIMEOUT, move |running| change_voters(running.raft, wanted))
                    .await;
                self.checker.record(format_args!("{leader} makes {voters:?} the voters: {result:?}"));
                if matches!(result, Ok(Ok(()))) {
                    return;
                }
                advance(POLL_INTERVAL).await;
            }
        };
        if tokio::time::timeout(MEMBERSHIP_TIMEOUT, change).await.is_err() {
            self.checker.violation(format_args!("{voters:?} never became the voters"));
        }
    }

    /// Stops expecting this machine to agree with the others, because it was removed, or its disk is damaged.
    pub(crate) fn exclude(&self, id: u64) {
        self.checker.record(format_args!("{id} is given up"));
        self.excluded.lock().expect("the simulation has a single thread").insert(id);
    }

    /// Stops the clients, and checks that all machines and all answers agree.
    pub(crate) async fn finish(mut self) -> Verdict {
        self.heal().await;
        self.advance(300..600).await;
        self.is_done.store(true, Ordering::Relaxed);
        for client in std::mem::take(&mut self.clients) {
            if let Err(error) = client.await {
                self.checker.violation(format_args!("a client failed: {error}"));
            }
        }

        self.check_no_joint_config();
        if tokio::time::timeout(CONVERGE_TIMEOUT, self.check_agreement()).await.is_err() {
            let applied = self.applied();
            self.checker.violation(format_args!("the machines do not agree: {applied:?}"));
        }
        for id in self.members() {
            let machine = self.machine(id);
            if let Some(running) = machine.running() {
                let index = running.replica.applied().0;
                self.checker.state(machine.id, index, &running.replica);
            }
        }

        let OperationCounts { writes, reads } = {
            let history = self.history.lock().expect("the simulation has a single thread");
            history.check(&self.checker);
            history.counts()
        };

        let Observations { violations, lines, trace_hash } = self.checker.verdict();
        let summary = format!(
            "trace {trace_hash:016x} of {lines} lines, {} ms, {} writes, {} reads, {} leaders",
            self.checker.now(),
            writes,
            reads,
            self.checker.leaders(),
        );
        Verdict { violations, summary }
    }

    async fn check_agreement(&self) {
        loop {
            let applied = self.applied();
            let first = applied.first();
            if applied.iter().all(|index| Some(index) == first) && first != Some(&None) {
                return;
            }
            advance(POLL_INTERVAL).await;
        }
    }

    fn applied(&self) -> Vec<Option<u64>> {
        self.members()
            .into_iter()
            .map(|id| {
                let running = self.machine(id).running()?;
                Some(running.replica.applied().0)
            })
            .collect()
    }

    fn check_no_joint_config(&self) {
        for id in self.members() {
            if let Some(running) = self.machine(id).running()
                && self.leader() == Some(id)
            {
                let metrics = running.raft.metrics();
                let metrics = metrics.borrow_watched();
                let configurations = metrics.membership_config.membership().get_joint_config();
                if configurations.len() > 1 {
                    self.checker.violation(format_args!("a change of the members is half done: {configurations:?}"));
                }
            }
        }
    }
}

fn member_node(id: u64) -> MemberNode {
    MemberNode { address: id.to_string(), incarnation: String::new() }
}

async fn change_voters(raft: Raft, voters: BTreeSet<u64>) -> Result<(), String> {
    for &id in &voters {
        raft.add_learner(id, member_node(id), true).await.map_err(|error| error.to_string())?;
    }
    raft.change_membership(voters, false).await.map(drop).map_err(|error| error.to_string())
}
