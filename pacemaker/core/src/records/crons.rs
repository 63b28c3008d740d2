//! The records of web crons and their runs.
//!
//! ```text
//! (slot due) Fire ──► Running ──► Succeeded | Failed | TimedOut | Lost | Replaced | Aborted
//! (asked for) Waiting ─Claim─► Running        Failed, TimedOut, Lost with retries left ─► Backoff ─Claim─► Running
//! (slot not run) Skipped, Missed: a record without a request
//! ```
//! All times are the wall clock of the leader that decided. That clock may be set forward and back, so fired slots are
//! kept as spans, and `considered` only says where the next search begins.

pub mod decision;
pub mod index;
pub mod shortages;

use std::collections::{BTreeMap, BTreeSet};

use common::application::{CronKey, CronSpec, MissedPolicy, Overlap};
use common::id::{ApplicationId, InstanceId, NodeId, RunId, VersionNumber};
use common::time::{Span, Timestamp};
use serde::{Deserialize, Serialize};

use crate::limits::{
    CRON_BACKOFF_FIRST, CRON_BACKOFF_MAX, CRON_CLOCK_SLACK, CRON_FIRED_SPANS, CRON_LIVE_PER_CRON, CRON_LOST_AFTER,
};
use crate::records::crons::decision::{CronResult, SkipReason};

/// A cron of an application. It outlives the versions that define it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct CronRecord {
    /// The cron's policy in the current version. None if that version has no such cron.
    pub policy: Option<CronPolicy>,
    /// True while it is suspended.
    pub suspended: bool,
    /// The time up to which slots are decided. It goes back when the wall clock is set back.
    pub considered: Timestamp,
    /// True while `considered` is the log's time instead of a leader's wall clock, which may be behind it.
    #[serde(default)]
    pub is_unseen: bool,
    /// Spans of fired slots, ascending. No slot in a span ever fires again.
    pub fired: Vec<SlotSpan>,
    /// Every run that is kept.
    pub runs: BTreeSet<RunId>,
    /// The runs that have not ended.
    pub live: BTreeSet<RunId>,
    /// Until when the request of a lost run may still be running.
    pub lost_until: Option<Timestamp>,
    /// The number of failed runs in a row until now.
    pub failures: u32,
    /// The runs whose command is running on a node, each with its version. These versions must be kept.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub commands: BTreeMap<RunId, VersionNumber>,
}

/// How the current version's manifest wants a cron to run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CronPolicy {
    /// How long one attempt may take.
    pub timeout: Span,
    /// What happens if the cron is due while it is running.
    pub overlap: Overlap,
    /// What happens to slots that passed undecided.
    pub missed: MissedPolicy,
    /// The number of attempts after the first.
    pub retries: u32,
}

impl From<&CronSpec> for CronPolicy {
    fn from(spec: &CronSpec) -> Self {
        Self { timeout: spec.timeout, overlap: spec.overlap, missed: spec.missed, retries: spec.retries }
    }
}

/// A span of slots, from a first to a last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SlotSpan {
    /// The first slot.
    pub first: Timestamp,
    /// The last slot.
    pub last: Timestamp,
}

impl CronRecord {
    /// Creates a cron whose first slot is the first after `now`.
    pub fn from_now(now: Timestamp) -> Self {
        let mut record = Self::default();
        record.begin(now);
        record
    }

    /// Begins with the first slot from now on, by the log's time until a leader has examined the cron.
    pub(crate) fn begin(&mut self, now: Timestamp) {
        self.considered = now;
        self.is_unseen = true;
    }

    /// True if its slots are decided up to a time far ahead of the wall clock.
    pub fn is_ahead_of(&self, wall: Timestamp) -> bool {
        let is_far_ahead = self.considered > wall.after(CRON_CLOCK_SLACK);
        let is_log_time_ahead = self.is_unseen && self.considered > wall;
        is_far_ahead || is_log_time_ahead
    }

    /// The end of the span of fired slots that contains this slot.
    pub fn fired_until(&self, slot: Timestamp) -> Option<Timestamp> {
        let index = self.fired.partition_point(|span| span.last < slot);
        let span = self.fired.get(index)?;
        (span.first <= slot).then_some(span.last)
    }

    /// True if a slot may be decided: it is neither in the past nor fired.
    pub fn is_open(&self, slot: Timestamp) -> bool {
        slot > self.considered && self.fired_until(slot).is_none()
    }

    /// Records that a slot has fired. It joins the previous span if no slot lies between. If there are too many spans,
    /// two of them are joined.
    pub fn fire(&mut self, slot: Timestamp) {
        let index = self.fired.partition_point(|span| span.last < slot);
        let previous = index.checked_sub(1).and_then(|previous| self.fired.get_mut(previous));
        match previous.filter(|span| span.last == self.considered) {
            Some(span) => span.last = slot,
            None => self.fired.insert(index, SlotSpan { first: slot, last: slot }),
        }

        self.considered = slot;
        self.is_unseen = false;

        while self.fired.len() > CRON_FIRED_SPANS {
            self.join_nearest();
        }
    }

    /// Joins the two spans with the smallest gap. This treats the fewest unfired slots as fired, and never the slots
    /// between now and a time at which the clock was ahead.
    fn join_nearest(&mut self) {
        let gap = |pair: &[SlotSpan]| match pair {
            [span, next] => next.first.since(span.last),
            _ => Span(u64::MAX),
        };
        let Some((index, _)) = self.fired.windows(2).map(gap).enumerate().min_by_key(|(_, gap)| *gap) else {
            return;
        };

        let next = self.fired.remove(index.saturating_add(1));
        if let Some(span) = self.fired.get_mut(index) {
            span.last = next.last;
        }
    }

    /// True if no run may begin, because of the manifest's policy or too many active runs.
    pub fn blocks_new_run(&self, wall: Timestamp) -> bool {
        let Some(policy) = self.policy else {
            return true;
        };
        match policy.overlap {
            Overlap::Allow => self.live.len() >= CRON_LIVE_PER_CRON,
            Overlap::Replace => self.may_still_run(wall, policy),
            Overlap::Forbid => !self.live.is_empty() || self.may_still_run(wall, policy),
        }
    }

    /// True while no run may begin because the request of a lost run may still be running.
    pub(crate) fn waits_for_lost(&self, wall: Timestamp) -> bool {
        self.policy.is_some_and(|policy| policy.overlap != Overlap::Allow && self.may_still_run(wall, policy))
    }

    /// True while the request of a lost run may still be running. If `lost_until` is further ahead than a timeout, it
    /// came from a clock that has been set back since, and means nothing.
    fn may_still_run(&self, wall: Timestamp, policy: CronPolicy) -> bool {
        let farthest = wall.after(policy.timeout).after(CRON_CLOCK_SLACK);
        self.lost_until.is_some_and(|until| wall < until && until <= farthest)
    }

    /// The run to drop if each cron may keep this many.
    pub(crate) fn surplus(&self, share: usize) -> Option<RunId> {
        if self.runs.len() <= share {
            return None;
        }

        // If many runs are active, the newest record still says which slots did not run.
        let newest = self.runs.last();
        self.runs.iter().find(|run| !self.live.contains(run) && Some(*run) != newest).copied()
    }
}

/// A run of a cron, or consecutive slots that did not run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CronRun {
    /// The ID of the run, the same for all its attempts.
    pub id: RunId,
    /// The application.
    pub application: ApplicationId,
    /// The cron.
    pub cron: CronKey,
    /// The version whose cron it is, for the last attempt.
    pub version: VersionNumber,
    /// The slot. For a manual run, the time at which it was requested.
    pub scheduled: Timestamp,
    /// The last slot that this record stands for.
    pub last_scheduled: Timestamp,
    /// The number of slots that it stands for.
    pub count: u64,
    /// True if a user requested it.
    pub is_manual: bool,
    /// The current phase.
    pub phase: RunPhase,
    /// The number of attempts so far.
    pub attempts: u32,
    /// When the first attempt began.
    pub begun: Option<Timestamp>,
    /// When the last attempt began.
    pub started: Option<Timestamp>,
    /// The number of attempts after the first, from the manifest at the beginning. A later version may reduce it, but
    /// not increase it.
    #[serde(default)]
    pub retries: u32,
    /// How long the last attempt may take.
    pub timeout: Span,
    /// The pacemaker that makes the last attempt. None once it has assigned the command to a node.
    pub runner: Option<NodeId>,
    /// The command of the last attempt, if it was assigned to a node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub command: Option<CronCommand>,
    /// How the last attempt ended. None while it is running.
    pub result: Option<CronResult>,
    /// When the last attempt ended.
    pub ended: Option<Timestamp>,
    /// How long the last attempt took.
    pub duration: Option<Span>,
    /// The instance that was called last.
    pub instance: Option<InstanceId>,
    /// The HTTP status of the last answer.
    pub status: Option<u16>,
    /// The result in one sentence. Empty if there is none yet.
    pub words: String,
}

/// The command of an attempt. It is part of its node's assignment while the attempt is running.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CronCommand {
    /// The node that runs it, and has its log.
    pub node: NodeId,
    /// The number of its instance, which is not among the instances of the state.
    pub instance: InstanceId,
    /// The program and its arguments. The cron may be changed or removed while they run.
    pub arguments: Vec<String>,
}

/// The phases of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RunPhase {
    /// Requested by a user. The leader will claim it.
    Waiting,
    /// An attempt is running.
    Running,
    /// An attempt failed. The leader will claim the next one.
    Backoff {
        /// When the next attempt is due.
        until: Timestamp,
    },
    /// The response to the last attempt was 2xx.
    Succeeded,
    /// The response to the last attempt was not 2xx, or there was none.
    Failed,
    /// There was no response to the last attempt in time.
    TimedOut,
    /// The outcome of the last attempt is unknown.
    Lost,
    /// A newer run replaced it.
    Replaced,
    /// There was no request: the slots were due, but must not run.
    Skipped(SkipReason),
    /// There was no request: the slots passed undecided.
    Missed,
    /// A user aborted it, or the application was stopped.
    Aborted,
}

impl RunPhase {
    /// True if nothing follows, except a late report of a lost attempt.
    pub fn is_final(self) -> bool {
        match self {
            Self::Waiting | Self::Running | Self::Backoff { .. } => false,
            Self::Succeeded
            | Self::Failed
            | Self::TimedOut
            | Self::Lost
            | Self::Replaced
            | Self::Skipped(_)
            | Self::Missed
            | Self::Aborted => true,
        }
    }
}

impl From<CronResult> for RunPhase {
    fn from(result: CronResult) -> Self {
        match result {
            CronResult::Succeeded => Self::Succeeded,
            CronResult::Failed => Self::Failed,
            CronResult::TimedOut => Self::TimedOut,
            CronResult::Lost => Self::Lost,
        }
    }
}

impl CronRun {
    /// True while this attempt is running. Its runner checks this before it continues.
    pub fn is_running(&self, attempt: u32) -> bool {
        self.phase == RunPhase::Running && self.attempts == attempt
    }

    /// The command that a node is running for this run.
    pub fn running_command(&self) -> Option<&CronCommand> {
        if self.phase == RunPhase::Running { self.command.as_ref() } else { None }
    }

    /// When the next attempt of a waiting run is due. Manual runs are due immediately.
    pub fn due(&self) -> Option<Timestamp> {
        match self.phase {
            RunPhase::Waiting => Some(self.scheduled),
            RunPhase::Backoff { until } => Some(until),
            RunPhase::Running
            | RunPhase::Succeeded
            | RunPhase::Failed
            | RunPhase::TimedOut
            | RunPhase::Lost
            | RunPhase::Replaced
            | RunPhase::Skipped(_)
            | RunPhase::Missed
            | RunPhase::Aborted => None,
        }
    }

    /// When the report of the latest attempt is long overdue.
    pub fn deadline(&self) -> Timestamp {
        self.started.unwrap_or_default().after(self.timeout).after(CRON_LOST_AFTER)
    }

    /// True if one of the run's times is further ahead of the wall clock than possible.
    pub fn is_ahead_of(&self, wall: Timestamp) -> bool {
        let slack = wall.after(CRON_CLOCK_SLACK);
        if let RunPhase::Backoff { until } = self.phase {
            return until > slack.after(CRON_BACKOFF_MAX) && until > slack.after(self.timeout);
        }
        self.phase == RunPhase::Running && self.started.is_some_and(|started| started > slack)
    }

    /// The delay between a failed attempt and the next. Not a `host::Backoff`: every pacemaker must derive the same
    /// time from the log, so the rule belongs to the protocol.
    pub fn backoff(&self) -> Span {
        let doublings = self.attempts.saturating_sub(1).min(u64::BITS.saturating_sub(1));
        let delay = CRON_BACKOFF_FIRST.0.checked_shl(doublings).unwrap_or(u64::MAX);
        Span(delay).min(CRON_BACKOFF_MAX)
    }
}
