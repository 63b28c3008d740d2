//! Clients that read and write through any machine, retry, and record the answers.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use common::id::WorkspaceStub;
use openraft::ReadPolicy;
use openraft::errors::{ClientWriteError, LinearizableReadError, RaftError};
use pacemaker_core::command::{Command, CreateWorkspace, Outcome};

use crate::simulation::history::{History, OpOutcome, Operation};
use crate::simulation::machine::{Machine, Running};
use crate::simulation::network::{CLIENTS, Network};
use crate::simulation::runtime::advance;
use crate::types::Proposal;

/// How long a client waits for an answer.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The longest pause between two operations of a client, in milliseconds.
const THINK_TIME_MS: u64 = 80;

/// The answer of a machine to a write.
#[derive(Clone, Debug)]
pub(crate) enum Written {
    /// The write is committed and applied as this entry, with this outcome.
    At(u64, Outcome),
    /// Another machine leads, or none does; nothing was changed.
    Elsewhere(Option<u64>),
    /// The core refused the write.
    Refused(String),
    /// The write may or may not have happened.
    Unknown,
}

/// The answer of a machine to a read.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ReadResult {
    /// The state after this entry has this many workspaces that clients created.
    At(u64, usize),
    /// The machine could not read reliably.
    Unknown,
}

/// One client.
#[derive(Debug)]
pub(crate) struct Client {
    pub(crate) number: u64,
    pub(crate) network: Arc<Network>,
    pub(crate) history: Arc<Mutex<History>>,
    pub(crate) is_done: Arc<AtomicBool>,
}

impl Client {
    /// Works until `is_done`, and finishes what it has begun.
    pub(crate) async fn run(self) {
        let random = Arc::clone(&self.network.random);
        let mut count = 0;
        while !self.is_done.load(Ordering::Relaxed) {
            advance(random.milliseconds(0..THINK_TIME_MS)).await;
            if random.chance(35) {
                self.read().await;
            } else {
                count += 1;
                self.write(count).await;
            }
        }
    }

    async fn write(&self, count: u64) {
        let key = format!("c{}-{count}", self.number);
        let started = self.now();
        let mut target = self.random_machine();

        // An answer may get lost, so the client retries until it gets an answer, or until the run ends.
        let mut tries = 0;
        loop {
            tries += 1;
            let answer = self.try_write(target, &key).await;
            match answer {
                Some(Written::At(index, outcome)) => {
                    let effect = self.network.checker.effect(&key);
                    if effect.is_none_or(|effect| effect > index) {
                        self.network.checker.violation(format_args!(
                            "{key} was answered as entry {index}, but took effect at {effect:?}"
                        ));
                    }
                    self.record(started, OpOutcome::Write { key, outcome });
                    return;
                }
                Some(Written::Elsewhere(Some(leader))) if tries % 4 != 0 => target = leader,
                Some(Written::Refused(reason)) => {
                    self.network.checker.violation(format_args!("{key}: {reason}"));
                    return;
                }
                Some(Written::Elsewhere(_) | Written::Unknown) | None => {
                    target = self.random_machine();
                }
            }

            if self.is_done.load(Ordering::Relaxed) && tries > 400 {
                self.network.checker.violation(format_args!("{key} never got an answer"));
                return;
            }
            advance(self.network.random.milliseconds(1..40)).await;
        }
    }

    async fn try_write(&self, target: u64, key: &str) -> Option<Written> {
        let machine = self.network.machine(target)?;
        let command = workspace(key);
        let answer =
            self.network.call((CLIENTS, target), TIMEOUT, move |running| write(machine, running, command)).await;
        self.network.checker.record(format_args!("client>{target} {key} {answer:?}"));
        answer.ok()
    }

    async fn read(&self) {
        let started = self.now();
        let target = self.random_machine();
        let network = Arc::clone(&self.network);
        let answer = self.network.call((CLIENTS, target), TIMEOUT, move |running| read(target, network, running)).await;
        self.network.checker.record(format_args!("client>{target} read {answer:?}"));
        if let Ok(ReadResult::At(index, count)) = answer {
            self.record(started, OpOutcome::Read { index, count });
        }
    }

    fn record(&self, started: u64, outcome: OpOutcome) {
        let ended = self.now();
        let mut history = self.history.lock().expect("one thread");
        history.record(Operation { started, ended, outcome });
    }

    fn random_machine(&self) -> u64 {
        let ids: Vec<u64> = self.network.machines().iter().map(|machine| machine.id).collect();
        self.network.random.pick(&ids)
    }

    fn now(&self) -> u64 {
        self.network.checker.now()
    }
}

/// A command whose effect can be counted.
pub(crate) fn workspace(key: &str) -> Command {
    let command = Command::CreateWorkspace(CreateWorkspace {
        name: key.to_owned(),
        stub: WorkspaceStub::parse(key).expect("a key is a valid stub"),
        tags: BTreeMap::new(),
    });
    command.with_key(key)
}

/// How a machine handles a write.
pub(crate) async fn write(machine: Arc<Machine>, running: Running, command: Command) -> Written {
    let proposal = Proposal::new(machine.now(&running), Arc::new(command));
    match running.raft.client_write(proposal).await {
        Ok(response) => match response.data.0 {
            Some(Ok(outcome)) => Written::At(response.log_id.index(), outcome),
            Some(Err(rejection)) => Written::Refused(rejection.message),
            None => Written::Refused("the answer to a command has no outcome".to_owned()),
        },
        Err(RaftError::APIError(ClientWriteError::ForwardToLeader(forward))) => Written::Elsewhere(forward.leader_id),
        // The leader changed after the command was in the log.
        Err(RaftError::APIError(ClientWriteError::LogEntryDiscarded(_)) | RaftError::Fatal(_)) => Written::Unknown,
        Err(RaftError::APIError(error)) => Written::Refused(error.to_string()),
    }
}

/// How a machine handles a read: the leader says up to which entry, and the machine reads its own state.
async fn read(id: u64, network: Arc<Network>, running: Running) -> ReadResult {
    let linearizer = match running.raft.get_read_linearizer(ReadPolicy::ReadIndex).await {
        Ok(linearizer) => linearizer,
        Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(forward))) => {
            let Some(leader) = forward.leader_id.filter(|&leader| leader != id) else {
                return ReadResult::Unknown;
            };
            let answer = network
                .call((id, leader), TIMEOUT, |running| async move {
                    running.raft.get_read_linearizer(ReadPolicy::ReadIndex).await
                })
                .await;
            let Ok(Ok(linearizer)) = answer else {
                return ReadResult::Unknown;
            };
            linearizer
        }
        Err(_) => return ReadResult::Unknown,
    };

    if linearizer.await_ready(&running.raft).await.is_err() {
        return ReadResult::Unknown;
    }

    let index = running.replica.applied().0;
    // A new cluster already has one workspace.
    let count = running.replica.read(|state| state.workspaces().len());
    ReadResult::At(index, count.saturating_sub(1))
}
