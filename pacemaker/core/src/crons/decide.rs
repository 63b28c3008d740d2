//! Applies the leader's decisions about slots and runs, after checking each of them again.
//!
//! Nothing here evaluates a schedule. The time of a slot depends on the time zone data of the program that decides,
//! and two versions may differ. The state only keeps the decisions.

use common::application::{CronKey, Overlap};
use common::id::{ApplicationId, NodeId, RunId, VersionNumber};
use common::protocol::Feature;
use common::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::crons::assigned;
use crate::crons::runs::{
    self, AttemptEnd, Replaceable, Slot, SlotOutcome, change_run, end_attempt, end_without_attempt, has_cron_capacity,
    insert_run, may_claim_cron_run, new_run, record_slots, replace_runs,
};
use crate::limits::{
    CRON_CLOCK_SLACK, CRON_DECISIONS_MAX, CRON_GRACE, CRON_LIVE_MAX, CRON_LIVE_PER_CRON, CRON_MISSED_COUNTED,
};
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::crons::RunPhase;
use crate::records::crons::decision::{CronDecision, CronGrant, CronResult, SkipReason};
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::state::State;
use crate::transition::Transition;

const NO_CAPACITY: &str = "not run: the limit of concurrent requests was still reached at its next scheduled time";

/// The leader's decisions about slots and runs of crons. Each is checked again, and stale decisions do nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DecideCrons {
    /// The leader, which sends the requests of granted attempts.
    pub runner: NodeId,
    /// The leader's wall clock.
    pub at: Timestamp,
    /// In order. At most [`CRON_DECISIONS_MAX`].
    pub decisions: Vec<CronDecision>,
}

impl LogCommand for DecideCrons {
    fn needs(&self) -> Option<Feature> {
        let is_new = |decision| matches!(decision, &CronDecision::Skip { reason: SkipReason::Asleep, .. });
        self.decisions.iter().any(is_new).then_some(Feature::SafePreviews)
    }

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    /// The outcome says which runs begin an attempt.
    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        if self.decisions.len() > CRON_DECISIONS_MAX {
            return Err(RejectionCode::LimitExceeded
                .with(format!("a command can have at most {CRON_DECISIONS_MAX} decisions about crons")));
        }

        let mut grants: Vec<Option<CronGrant>> =
            self.decisions.iter().map(|decision| decide(change, self, decision)).collect();

        // A later decision in the same command may have replaced a run that was claimed.
        let runs = &change.state.cron_runs;
        let is_running = |grant: &CronGrant| runs.get(&grant.run).is_some_and(|run| run.is_running(grant.attempt));
        for grant in &mut grants {
            *grant = grant.filter(is_running);
        }

        Ok(Outcome::CronsDecided { grants })
    }
}

/// Consecutive slots: the time of the last, and their number.
#[derive(Clone, Copy)]
struct SlotRange {
    last: Timestamp,
    count: u64,
}

/// Applies one decision. Returns a grant if the decision begins an attempt.
fn decide(change: &mut Transition<'_>, command: &DecideCrons, decision: &CronDecision) -> Option<CronGrant> {
    let at = command.at;
    match decision {
        CronDecision::Fire { application, cron, version, after, scheduled } => {
            let slot = Slot { application: *application, cron, after: *after, scheduled: *scheduled };
            return fire(change, command, slot, *version);
        }
        CronDecision::Skip { application, cron, after, scheduled, reason } => {
            let slot = Slot { application: *application, cron, after: *after, scheduled: *scheduled };
            skip(change, at, slot, *reason);
        }
        CronDecision::Miss { application, cron, after, first, last, count, had_no_room } => {
            let slot = Slot { application: *application, cron, after: *after, scheduled: *first };
            let phase = if *had_no_room { RunPhase::Skipped(SkipReason::NoRoom) } else { RunPhase::Missed };
            record_missed_slots(change, at, slot, SlotRange { last: *last, count: *count }, phase);
        }
        CronDecision::Claim { run } => return begin_next_attempt(change, command, *run),
        CronDecision::Lose { run, attempt } => give_up(change, at, *run, *attempt),
        CronDecision::Rewind { application, cron, from, to } => rewind(change, *application, cron, *from, *to),
        CronDecision::Wait { application, since } => wait(change, at, *application, *since),
    }

    None
}

/// Begins the run of a slot with its first attempt.
fn fire(
    change: &mut Transition<'_>,
    command: &DecideCrons,
    slot: Slot<'_>,
    version: VersionNumber,
) -> Option<CronGrant> {
    let application = change.state.applications.get(&slot.application)?;
    let record = application.crons.get(slot.cron)?;
    let policy = record.policy?;

    let replaced = match policy.overlap {
        Overlap::Replace => runs::replaceable(change.state, record),
        Overlap::Allow | Overlap::Forbid => Replaceable::default(),
    };
    let live = change.state.cron_index.live.saturating_sub(replaced.live);
    let has_capacity = has_cron_capacity(change.state, slot.application, replaced.running) && live < CRON_LIVE_MAX;
    let is_open = record.considered == slot.after && record.is_open(slot.scheduled) && slot.scheduled <= command.at;
    let is_active = application.current == Some(version) && !record.suspended;
    if !is_active || !is_open || record.blocks_new_run(command.at) || !has_capacity {
        return None;
    }

    if policy.overlap == Overlap::Replace {
        replace_runs(change, slot.application, slot.cron, command.at);
    }

    let mut run = new_run(change, slot.application, slot.cron, version, slot.scheduled);
    run.phase = RunPhase::Running;
    run.attempts = 1;
    run.begun = Some(command.at);
    run.started = Some(command.at);
    run.retries = policy.retries;
    run.timeout = policy.timeout;
    run.runner = Some(command.runner);
    let grant = CronGrant { run: run.id, attempt: run.attempts };

    if let Some(record) = change.cron(slot.application, slot.cron) {
        record.fire(slot.scheduled);
    }
    insert_run(change, run);
    Some(grant)
}

/// Decides a slot without running it.
fn skip(change: &mut Transition<'_>, at: Timestamp, slot: Slot<'_>, reason: SkipReason) {
    let too_many = format!("not run: {CRON_LIVE_PER_CRON} runs of it were going on, the most that one cron may have");
    let message = match reason {
        SkipReason::TooMany => too_many.as_str(),
        SkipReason::NoRoom => NO_CAPACITY,
        SkipReason::Overlap => "not run: the run before it was still going on, or its lost request may have been",
        SkipReason::NoCurrentVersion => "not run: no release was current",
        SkipReason::Asleep => "not run: the application was asleep",
    };

    if mark_decided(change, at, slot, slot.scheduled) {
        record_slots(change, slot, slot.scheduled, 1, SlotOutcome { phase: RunPhase::Skipped(reason), message });
    }
}

/// Records slots that passed undecided.
fn record_missed_slots(
    change: &mut Transition<'_>,
    at: Timestamp,
    slot: Slot<'_>,
    SlotRange { last, count }: SlotRange,
    phase: RunPhase,
) {
    let message = if phase != RunPhase::Missed {
        NO_CAPACITY
    } else if count >= CRON_MISSED_COUNTED {
        "not run: no pacemaker led the cluster in time; slots after the first 1,000 are not counted"
    } else {
        "not run: no pacemaker led the cluster in time"
    };

    if count > 0 && mark_decided(change, at, slot, last) {
        record_slots(change, slot, last, count, SlotOutcome { phase, message });
    }
}

/// Marks the slots up to `last` as decided. Returns false if the decision is stale, as when one of the slots was
/// already decided.
fn mark_decided(change: &mut Transition<'_>, at: Timestamp, slot: Slot<'_>, last: Timestamp) -> bool {
    let Some(record) = change.cron(slot.application, slot.cron) else {
        return false;
    };
    let is_open =
        record.considered == slot.after && record.is_open(slot.scheduled) && (slot.scheduled..=at).contains(&last);
    if record.policy.is_none() || record.suspended || !is_open {
        return false;
    }

    record.considered = last;
    record.is_unseen = false;
    true
}

/// Begins the next attempt of a run, with the definition in the current version.
fn begin_next_attempt(change: &mut Transition<'_>, command: &DecideCrons, id: RunId) -> Option<CronGrant> {
    let run = change.state.cron_runs.get(&id)?;
    if !may_claim_cron_run(change.state, run, command.at) {
        return None;
    }

    let application = change.state.applications.get(&run.application)?;
    let version = application.current?;
    let timeout = application.crons.get(&run.cron)?.policy?.timeout;
    let attempt = run.attempts.saturating_add(1);

    change_run(change, id, |run| {
        run.phase = RunPhase::Running;
        run.attempts = attempt;
        run.begun.get_or_insert(command.at);
        run.started = Some(command.at);
        run.timeout = timeout;
        run.version = version;
        run.runner = Some(command.runner);
        run.command = None;
        run.result = None;
        run.ended = None;
        run.duration = None;
    });

    Some(CronGrant { run: id, attempt })
}

/// Marks an attempt as lost, or ends a run whose next attempt did not begin in time.
fn give_up(change: &mut Transition<'_>, at: Timestamp, id: RunId, attempt: u32) {
    let Some(run) = change.state.cron_runs.get(&id) else {
        return;
    };
    let is_overdue = run.due().is_some_and(|due| at.since(due) > CRON_GRACE);
    if is_overdue && run.attempts == attempt {
        end_without_attempt(change, id, "no pacemaker led the cluster in time");
        return;
    }
    if !run.is_running(attempt) {
        return;
    }

    if run.command.is_some() {
        assigned::give_up_command(change, id, at);
        return;
    }

    let runner = run.runner.map(|runner| runner.to_string());
    let message = format!(
        "nobody knows what became of it: pacemaker {}, which made the request, is gone or did not tell in time",
        runner.unwrap_or_default()
    );
    end_attempt(change, id, &AttemptEnd::without_answer(CronResult::Lost, at, &message));
}

/// Records that due runs have had to wait for capacity since the time `since`.
fn wait(change: &mut Transition<'_>, at: Timestamp, application: Option<ApplicationId>, since: Timestamp) {
    let shortages = &mut change.state.cron_shortages;
    shortages.forget_old(at);
    if application.is_none_or(|id| change.state.applications.contains_key(&id)) {
        shortages.record(application, since.min(at), at);
    }
}

/// Corrects the times of a cron that lie ahead of a clock that was set back.
fn rewind(change: &mut Transition<'_>, application: ApplicationId, cron: &CronKey, from: Timestamp, to: Timestamp) {
    let Some(record) = change.cron(application, cron) else {
        return;
    };
    if record.considered != from {
        return;
    }

    if record.is_ahead_of(to) {
        record.considered = to;
    }
    record.is_unseen = false;

    let timeout = record.policy.map(|policy| policy.timeout).unwrap_or_default();
    let farthest = to.after(CRON_CLOCK_SLACK).after(timeout);
    record.lost_until = record.lost_until.filter(|until| *until <= farthest);

    let live: Vec<RunId> = record.live.iter().copied().collect();
    for id in live {
        change_run(change, id, |run| {
            if run.is_ahead_of(to) {
                run.started = run.started.map(|started| started.min(to));
                if let RunPhase::Backoff { until } = &mut run.phase {
                    *until = to;
                }
            }
        });
    }
}
