//! The answers that clients got, and a check that a single order explains them all.
//!
//! That order is the log: a write is where its key first took effect, a read is where the state that it saw ends. The
//! history is linearizable if no operation that began after another had ended comes before it.

use std::collections::BTreeMap;

use pacemaker_core::command::Outcome;

use crate::simulation::witness::Checker;

/// All operations that were answered, in the order of the answers.
#[derive(Debug, Default)]
pub(crate) struct History {
    operations: Vec<Operation>,
}

/// An operation that was answered.
#[derive(Clone, Debug)]
pub(crate) struct Operation {
    /// In milliseconds since the run began.
    pub(crate) started: u64,
    /// In milliseconds since the run began.
    pub(crate) ended: u64,
    /// The result of the operation.
    pub(crate) outcome: OpOutcome,
}

/// The result of an operation.
#[derive(Clone, Debug)]
pub(crate) enum OpOutcome {
    /// A workspace was created.
    Write {
        /// The idempotency key of the write.
        key: String,
        /// The outcome that the client got.
        outcome: Outcome,
    },
    /// Workspaces were counted.
    Read {
        /// The last entry in the state that was read.
        index: u64,
        /// How many workspaces clients had created.
        count: usize,
    },
}

/// How many operations of each kind a history has.
pub(crate) struct OperationCounts {
    pub(crate) writes: usize,
    pub(crate) reads: usize,
}

impl History {
    /// Adds an operation.
    pub(crate) fn record(&mut self, operation: Operation) {
        self.operations.push(operation);
    }

    /// How many of the answered writes began at this time of the run or later.
    pub(crate) fn writes_since(&self, time: u64) -> usize {
        let is_write =
            |operation: &&Operation| operation.started >= time && matches!(operation.outcome, OpOutcome::Write { .. });
        self.operations.iter().filter(is_write).count()
    }

    /// How many writes and reads there are.
    pub(crate) fn counts(&self) -> OperationCounts {
        let writes = self.writes_since(0);
        OperationCounts { writes, reads: self.operations.len() - writes }
    }

    /// Reports everything that cannot be explained.
    pub(crate) fn check(&self, checker: &Checker) {
        let mut outcomes: BTreeMap<String, &str> = BTreeMap::new();
        let mut started: Vec<(u64, HistoryPoint<'_>)> = Vec::new();
        let mut ended: Vec<(u64, u64)> = Vec::new();
        for operation in &self.operations {
            let point = match &operation.outcome {
                OpOutcome::Write { key, outcome } => {
                    if let Some(other_key) = outcomes.insert(format!("{outcome:?}"), key) {
                        checker.violation(format_args!("{key} and {other_key} both created {outcome:?}"));
                    }
                    let Some(effect) = checker.effect(key) else {
                        checker.violation(format_args!("{key} was answered, but never applied"));
                        continue;
                    };
                    HistoryPoint { operation, index: effect, is_write: true }
                }
                OpOutcome::Read { index, count } => {
                    let expected = checker.effects_up_to(*index);
                    if *count != expected {
                        checker
                            .violation(format_args!("a read at {index} saw {count} workspaces instead of {expected}"));
                    }
                    HistoryPoint { operation, index: *index, is_write: false }
                }
            };
            ended.push((operation.ended, point.index));
            started.push((operation.started, point));
        }

        started.sort_by_key(|(time, _)| *time);
        ended.sort_unstable();
        let mut newest = 0;
        let mut ended = ended.into_iter().peekable();
        for (time, point) in started {
            while let Some((_, index)) = ended.next_if(|(at, _)| *at < time) {
                newest = newest.max(index);
            }
            let is_behind = if point.is_write { point.index <= newest } else { point.index < newest };
            if is_behind && newest > 0 {
                checker.violation(format_args!(
                    "{:?} is at {} in the log, but began after {newest} was known",
                    point.operation, point.index
                ));
            }
        }
    }
}

struct HistoryPoint<'a> {
    operation: &'a Operation,
    index: u64,
    is_write: bool,
}
