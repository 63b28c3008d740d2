//! Observes everything that happens in a run, and reports what must not happen.
//!
//! These rules are checked immediately: all machines have the same entry and the same state at each index, no process
//! applies anything twice, each term has one leader, and no promise is forgotten in a restart. The answers to clients
//! are checked at the end, in [`history`](super::history).

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::{Mutex, MutexGuard};

use openraft::EntryPayload;
use pacemaker_core::command::{Command, Once};
use tokio::time::Instant;

use crate::replica::Replica;
use crate::types::{Entry, LogId, Vote, detach, encode_entry};

/// How many entries to apply between two checks of the whole state. Each costs as much as a small snapshot.
const STATE_EVERY: u64 = 16;

/// The observer that everything in a run shares.
#[derive(Debug)]
pub(crate) struct Checker {
    inner: Mutex<Inner>,
    started: Instant,
    is_verbose: bool,
}

#[derive(Debug, Default)]
struct Inner {
    /// A hash of all lines of the trace.
    trace: Hash,
    lines: u64,
    violations: Vec<String>,
    /// The hash of each entry by index, from the first machine that applied it.
    entries: BTreeMap<u64, u64>,
    /// The hash of the state by index, after the entry was applied.
    states: BTreeMap<u64, u64>,
    /// By idempotency key, the index at which it first took effect.
    effects: BTreeMap<String, u64>,
    /// The leader of each term.
    leaders: BTreeMap<u64, u64>,
    /// By machine.
    promises: BTreeMap<u64, Promise>,
    /// The last index that each machine has applied.
    applied: BTreeMap<u64, u64>,
}

/// The vote and the log position that a machine has confirmed to others, and must not forget.
#[derive(Clone, Copy, Debug, Default)]
struct Promise {
    /// The machine's highest vote.
    vote: Option<Vote>,
    /// The last entry that it confirmed to a leader, with the leader's vote.
    log: Option<(Vote, LogId)>,
}

/// The violations and the trace that a checker has recorded.
pub(crate) struct Observations {
    /// A description of each violation.
    pub(crate) violations: Vec<String>,
    /// The number of lines in the trace.
    pub(crate) lines: u64,
    /// The hash of the trace.
    pub(crate) trace_hash: u64,
}

impl Checker {
    /// Starts to observe a run.
    pub(crate) fn new(is_verbose: bool) -> Self {
        Self { inner: Mutex::default(), started: Instant::now(), is_verbose }
    }

    /// Simulated milliseconds since the run began.
    pub(crate) fn now(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_millis()).expect("a run takes less than 2^64 ms")
    }

    /// Adds a line to the trace.
    pub(crate) fn record(&self, line: impl Display) {
        let line = format!("{:>7} {line}", self.now());
        if self.is_verbose {
            print(&line);
        }
        let mut inner = self.inner();
        inner.lines += 1;
        inner.trace.add(line.as_bytes());
    }

    /// Reports something that must not happen.
    pub(crate) fn violation(&self, message: impl Display) {
        self.record(format_args!("WRONG {message}"));
        let at = self.now();
        self.inner().violations.push(format!("at {at} ms: {message}"));
    }

    /// Called when a machine has applied an entry.
    pub(crate) fn on_applied(&self, machine: u64, entry: &Entry, replica: &Replica) {
        let index = entry.log_id.index();
        self.record(format_args!("{machine} applies {}", entry.log_id));

        // Compares the entry that was applied, not the bytes from which it was decoded.
        let mut content = entry.clone();
        detach(&mut content);
        let bytes = encode_entry(&content).expect("an entry from a log can be encoded");
        let digest = Hash::of(&bytes);

        let (first_digest, previous_index) = {
            let mut inner = self.inner();
            if let EntryPayload::Normal(proposal) = &entry.payload
                && let Command::Once(Once { key, .. }) = &*proposal.command
            {
                inner.effects.entry(key.clone()).or_insert(index);
            }
            (*inner.entries.entry(index).or_insert(digest), inner.applied.insert(machine, index))
        };

        if first_digest != digest {
            self.violation(format_args!("machine {machine} applied a different entry {index} than others"));
        }
        if previous_index.is_some_and(|previous| previous + 1 != index) {
            self.violation(format_args!("machine {machine} applied {index} after {previous_index:?}"));
        }
        if index.is_multiple_of(STATE_EVERY) || self.inner().states.contains_key(&index) {
            self.state(machine, index, replica);
        }
    }

    /// Called with the state of a machine at this index.
    pub(crate) fn state(&self, machine: u64, index: u64, replica: &Replica) {
        let copy = replica.copy();
        let bytes = rmp_serde::to_vec(&(copy.state, copy.now)).expect("a state can be written");
        let hash = Hash::of(&bytes);
        if *self.inner().states.entry(index).or_insert(hash) != hash {
            self.violation(format_args!("machine {machine} has a different state at {index} than others"));
        }
    }

    /// Called when a machine continues from a snapshot, or from nothing.
    pub(crate) fn restored(&self, machine: u64, index: Option<u64>, replica: &Replica) {
        let mut inner = self.inner();
        match index {
            Some(index) => inner.applied.insert(machine, index),
            None => inner.applied.remove(&machine),
        };
        drop(inner);
        if let Some(index) = index {
            self.state(machine, index, replica);
        }
    }

    /// Called when a machine sends entries or a heartbeat as the leader with this vote.
    pub(crate) fn on_leading(&self, vote: &Vote) {
        let term = vote.leader_id.term;
        let machine = vote.leader_id.voted_for;
        let leader = self.inner().leaders.get(&term).copied();
        match leader {
            None => {
                self.inner().leaders.insert(term, machine);
                self.record(format_args!("{machine} leads term {term}"));
            }
            Some(leader) if leader != machine => {
                self.violation(format_args!("machines {leader} and {machine} both lead term {term}"));
            }
            Some(_) => {}
        }
    }

    /// Called when a machine has told another that it keeps this vote, and has the log up to this entry.
    pub(crate) fn on_promised(&self, machine: u64, vote: Vote, log: Option<LogId>) {
        let mut inner = self.inner();
        let promise = inner.promises.entry(machine).or_default();
        if promise.vote.is_none_or(|previous| previous < vote) {
            promise.vote = Some(vote);
        }
        if let Some(log) = log
            && promise.log.is_none_or(|previous| previous < (vote, log))
        {
            promise.log = Some((vote, log));
        }
    }

    /// Called when a machine has started with this vote and last entry on its disk.
    pub(crate) fn on_started(&self, machine: u64, vote: Option<Vote>, last: Option<LogId>) {
        let vote_text = vote.map_or_else(|| "no vote".to_owned(), |vote| vote.to_string());
        let last_text = last.map_or_else(|| "no log".to_owned(), |last| last.to_string());
        self.record(format_args!("{machine} starts, {vote_text}, {last_text}"));

        let promise = self.inner().promises.get(&machine).copied().unwrap_or_default();
        if !matches!(vote.partial_cmp(&promise.vote), Some(Ordering::Equal | Ordering::Greater)) {
            self.violation(format_args!(
                "machine {machine} promised {:?}, but came back with {vote_text}",
                promise.vote
            ));
        }
        if let Some((log_vote, log)) = promise.log
            && vote == Some(log_vote)
            && last < Some(log)
        {
            self.violation(format_args!(
                "machine {machine} had {log} under {log_vote}, but came back with {last_text}"
            ));
        }
    }

    /// The index at which a key first took effect.
    pub(crate) fn effect(&self, key: &str) -> Option<u64> {
        self.inner().effects.get(key).copied()
    }

    /// How many keys took effect up to this index.
    pub(crate) fn effects_up_to(&self, index: u64) -> usize {
        self.inner().effects.values().filter(|&&at| at <= index).count()
    }

    /// How many terms had a leader.
    pub(crate) fn leaders(&self) -> usize {
        self.inner().leaders.len()
    }

    /// The violations, and the line count and hash of the trace.
    pub(crate) fn verdict(&self) -> Observations {
        let inner = self.inner();
        Observations { violations: inner.violations.clone(), lines: inner.lines, trace_hash: inner.trace.0 }
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().expect("the simulation has a single thread")
    }
}

fn print(line: &str) {
    eprintln!("{line}");
}

/// FNV-1a: enough to tell two traces apart.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Hash(pub(crate) u64);

impl Default for Hash {
    fn default() -> Self {
        Self(0xcbf2_9ce4_8422_2325)
    }
}

impl Hash {
    fn of(bytes: &[u8]) -> u64 {
        let mut hash = Self::default();
        hash.add(bytes);
        hash.0
    }

    fn add(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.0 = (self.0 ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
        }
    }
}
