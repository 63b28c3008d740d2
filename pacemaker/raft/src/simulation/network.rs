//! The network between machines, which a run can make slow or lossy, and cut in one direction or both.
//!
//! If a request or its answer is lost, the caller waits until its time is up. A machine without a process refuses
//! immediately. A process that ends while it works breaks the connection.

use std::collections::{BTreeMap, BTreeSet};
use std::future::{Future, pending};
use std::io;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use openraft::alias::{SnapshotOf, VoteOf};
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{OptionalSend, RaftNetworkFactory, RaftNetworkV2};
use tokio::time::timeout;

use crate::simulation::machine::{Machine, Running};
use crate::simulation::random::Random;
use crate::simulation::runtime::{advance, spawn};
use crate::simulation::witness::Checker;
use crate::types::{MemberNode, SnapshotBytes, TypeConfig};
use crate::wire::{self, RaftAppendResult};

/// The machine number that stands for all clients. They are close to every machine.
pub(crate) const CLIENTS: u64 = 0;

/// All machines, and the network between them.
#[derive(Debug)]
pub(crate) struct Network {
    pub(crate) random: Arc<Random>,
    pub(crate) checker: Arc<Checker>,
    machines: Mutex<BTreeMap<u64, Arc<Machine>>>,
    conditions: Mutex<Conditions>,
}

/// The condition of the network.
#[derive(Clone, Debug)]
pub(crate) struct Conditions {
    /// The directions that are cut: from one machine, to another.
    pub(crate) cut: BTreeSet<(u64, u64)>,
    /// How many percent of the messages between machines are lost.
    pub(crate) loss: u64,
    /// How many percent of the requests arrive a second time, later.
    pub(crate) duplicated: u64,
    /// How many percent of the messages take as long as [`Conditions::slow_ms`].
    pub(crate) slow: u64,
    /// How many milliseconds a message normally takes.
    pub(crate) delay: Range<u64>,
    /// How many milliseconds a slow message takes.
    pub(crate) slow_ms: Range<u64>,
}

impl Default for Conditions {
    fn default() -> Self {
        Self { cut: BTreeSet::new(), loss: 0, duplicated: 1, slow: 1, delay: 0..3, slow_ms: 5..60 }
    }
}

/// Why there is no answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Lost {
    /// The machine has no process.
    #[error("refused")]
    Refused,
    /// No answer came in time.
    #[error("silent")]
    Silent,
    /// The process ended while it worked.
    #[error("broken")]
    Broken,
}

impl Network {
    /// A network without machines.
    pub(crate) fn new(random: Arc<Random>, checker: Arc<Checker>) -> Self {
        Self { random, checker, machines: Mutex::default(), conditions: Mutex::default() }
    }

    /// Connects a machine.
    pub(crate) fn connect(&self, machine: Arc<Machine>) {
        let mut machines = self.machines.lock().expect("the simulation has a single thread");
        machines.insert(machine.id, machine);
    }

    /// A machine by its number.
    pub(crate) fn machine(&self, id: u64) -> Option<Arc<Machine>> {
        let machines = self.machines.lock().expect("the simulation has a single thread");
        machines.get(&id).map(Arc::clone)
    }

    /// All machines.
    pub(crate) fn machines(&self) -> Vec<Arc<Machine>> {
        let machines = self.machines.lock().expect("the simulation has a single thread");
        machines.values().map(Arc::clone).collect()
    }

    /// The condition of the network, which the caller can change.
    pub(crate) fn conditions(&self) -> MutexGuard<'_, Conditions> {
        self.conditions.lock().expect("the simulation has a single thread")
    }

    /// Cuts one direction.
    pub(crate) fn cut(&self, from: u64, to: u64) {
        self.checker.record(format_args!("cut {from}>{to}"));
        self.conditions().cut.insert((from, to));
    }

    /// Restores one direction.
    pub(crate) fn reconnect(&self, from: u64, to: u64) {
        self.checker.record(format_args!("mend {from}>{to}"));
        self.conditions().cut.remove(&(from, to));
    }

    /// Cuts all links between two groups, in both directions.
    pub(crate) fn partition(&self, group: &[u64], others: &[u64]) {
        for &member in group {
            for &outsider in others {
                self.cut(member, outsider);
                self.cut(outsider, member);
            }
        }
    }

    /// Ends all faults of the network.
    pub(crate) fn clear(&self) {
        self.checker.record("the network heals");
        *self.conditions() = Conditions::default();
    }

    /// Runs `work` in the process of machine `to`, and returns its answer.
    pub(crate) async fn call<A, F>(
        &self,
        (from, to): (u64, u64),
        time_limit: Duration,
        work: impl FnOnce(Running) -> F,
    ) -> Result<A, Lost>
    where
        A: Send + 'static,
        F: Future<Output = A> + Send + 'static,
    {
        let exchange = async {
            self.transmit(from, to).await;
            let running = self.machine(to).and_then(|machine| machine.running());
            let answer = match running {
                None => Err(Lost::Refused),
                Some(running) => {
                    let process = running.process.clone();
                    process.spawn(work(running)).await.map_err(|_| Lost::Broken)
                }
            };
            self.transmit(to, from).await;
            answer
        };
        timeout(time_limit, exchange).await.unwrap_or(Err(Lost::Silent))
    }

    /// Resolves when a message has arrived; never, if it is lost.
    async fn transmit(&self, from: u64, to: u64) {
        let (delay, is_lost) = {
            let conditions = self.conditions();
            let is_between_machines = from != CLIENTS && to != CLIENTS;
            let is_lost = is_between_machines && self.random.chance(conditions.loss);
            let delay =
                if self.random.chance(conditions.slow) { conditions.slow_ms.clone() } else { conditions.delay.clone() };
            (self.random.milliseconds(delay), is_lost)
        };

        if !delay.is_zero() {
            advance(delay).await;
        }
        if is_lost || self.conditions().cut.contains(&(from, to)) {
            pending::<()>().await;
        }
    }

    fn duplicate_delay(&self) -> Option<Duration> {
        let percent = self.conditions().duplicated;
        let delay = self.random.milliseconds(1..400);
        self.random.chance(percent).then_some(delay)
    }
}

/// The network as one machine sees it.
#[derive(Clone, Debug)]
pub(crate) struct Connections {
    pub(crate) from: u64,
    pub(crate) network: Arc<Network>,
}

impl RaftNetworkFactory<TypeConfig> for Connections {
    type Network = Connection;

    async fn new_client(&mut self, target: u64, _node: &MemberNode) -> Connection {
        Connection { link: (self.from, target), network: Arc::clone(&self.network) }
    }
}

/// The connection from one machine to another.
#[derive(Clone, Debug)]
pub(crate) struct Connection {
    link: (u64, u64),
    network: Arc<Network>,
}

fn rpc_error(error: Lost) -> RPCError<TypeConfig> {
    match error {
        Lost::Refused | Lost::Silent => RPCError::Unreachable(Unreachable::new(&error)),
        Lost::Broken => RPCError::Network(NetworkError::new(&error)),
    }
}

fn network_error<E: std::error::Error>(error: E) -> RPCError<TypeConfig> {
    RPCError::Network(NetworkError::new(&io::Error::other(error.to_string())))
}

impl Connection {
    /// The machine that receives the requests.
    fn target(&self) -> u64 {
        let (_, to) = self.link;
        to
    }

    fn trace(&self, message: impl std::fmt::Display) {
        let (from, to) = self.link;
        self.network.checker.record(format_args!("{from}>{to} {message}"));
    }

    /// Sometimes sends the same request a second time, as if over a new connection.
    fn duplicate<F>(&self, work: impl FnOnce(Running) -> F + Send + 'static)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        if let Some(delay) = self.network.duplicate_delay() {
            let network = Arc::clone(&self.network);
            let (from, to) = self.link;
            spawn(async move {
                advance(delay).await;
                let duplicated = network.call((from, to), Duration::from_secs(1), work).await;
                network.checker.record(format_args!("{from}>{to} again {duplicated:?}"));
            });
        }
    }
}

impl RaftNetworkV2<TypeConfig> for Connection {
    type SnapshotData = SnapshotBytes;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<RaftAppendResult, RPCError<TypeConfig>> {
        let vote = request.vote;
        let last = request.entries.last().map(|entry| entry.log_id).or(request.prev_log_id);
        self.network.checker.on_leading(&vote);

        let copy = request.clone();
        // The answer to a duplicate goes nowhere.
        self.duplicate(async move |running| drop(running.raft.append_entries(copy).await));
        let count = request.entries.len();
        let answer = self
            .network
            .call(
                self.link,
                option.soft_ttl(),
                move |running| async move { running.raft.append_entries(request).await },
            )
            .await;

        self.trace(format_args!("append {count} {answer:?}"));
        let answer = answer.map_err(rpc_error)?.map_err(network_error)?;
        if answer.is_ok() {
            self.network.checker.on_promised(self.target(), vote, last);
        }
        // The real network carries less than openraft answers.
        Ok(wire::append_result(wire::append_answer(&answer)).expect("it answers an append"))
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let vote = request.vote;
        let ballot = wire::ballot(&request);
        let ask = async move |running: Running| {
            let own_vote = running.raft.metrics().borrow_watched().vote;
            running.raft.vote(wire::vote_request(&ballot, own_vote)).await
        };

        let ask_again = ask.clone();
        // The answer to a duplicate goes nowhere.
        self.duplicate(async move |running| drop(ask_again(running).await));
        let answer =
            self.network.call(self.link, option.soft_ttl(), move |running| async move { ask(running).await }).await;

        self.trace(format_args!("vote {vote} {answer:?}"));
        let answer = answer.map_err(rpc_error)?.map_err(network_error)?;
        if answer.vote_granted {
            self.network.checker.on_promised(self.target(), vote, None);
        }
        Ok(answer)
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let answer = self
            .network
            .call(self.link, option.soft_ttl(), move |running| async move { running.raft.pre_vote(request).await })
            .await;
        self.trace(format_args!("pre-vote {answer:?}"));
        answer.map_err(rpc_error)?.map_err(network_error)
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<TypeConfig>,
        snapshot: SnapshotOf<TypeConfig, SnapshotBytes>,
        _cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let last = snapshot.meta.last_log_id;
        let answer = self
            .network
            .call(self.link, option.soft_ttl(), move |running| async move {
                running.raft.install_full_snapshot(vote, snapshot).await
            })
            .await;
        self.trace(format_args!("snapshot {last:?} {answer:?}"));
        let unreachable = |error| StreamingError::Unreachable(Unreachable::new(&error));
        let answer = answer.map_err(unreachable)?;
        answer.map_err(|fatal| StreamingError::Network(NetworkError::new(&io::Error::other(fatal.to_string()))))
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        let answer = self
            .network
            .call(self.link, option.soft_ttl(), move |running| async move {
                running.raft.handle_transfer_leader(request).await
            })
            .await;
        self.trace(format_args!("transfer {answer:?}"));
        answer.map_err(rpc_error)?.map_err(network_error)
    }
}
