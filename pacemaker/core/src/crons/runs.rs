//! How runs of crons begin and end, and how many are kept.

use common::application::{CronKey, Overlap};
use common::id::{ApplicationId, InstanceId, NodeId, RunId, VersionNumber};
use common::time::{Span, Timestamp};

use crate::limits::{CRON_RUNNING_MAX, CRON_RUNNING_PER_APPLICATION, CRON_RUNS_KEPT, CRON_RUNS_MAX};
use crate::records::crons::decision::CronResult;
use crate::records::crons::{CronRecord, CronRun, RunPhase};
use crate::state::State;
use crate::text::truncate_message;
use crate::transition::Transition;

/// The fewest runs that a cron keeps: the last run that ended, and an active run.
const SHARE_MIN: usize = 2;

/// How an attempt ended.
pub(crate) struct AttemptEnd<'a> {
    pub(crate) result: CronResult,
    pub(crate) at: Timestamp,
    pub(crate) duration: Option<Span>,
    pub(crate) instance: Option<InstanceId>,
    pub(crate) status: Option<u16>,
    pub(crate) message: &'a str,
}

impl<'a> AttemptEnd<'a> {
    /// The end of an attempt without a response.
    pub(crate) fn without_answer(result: CronResult, at: Timestamp, message: &'a str) -> Self {
        Self { result, at, duration: None, instance: None, status: None, message }
    }
}

/// The number of active runs of a cron.
#[derive(Clone, Copy, Debug, Default)]
pub struct Replaceable {
    /// The number of runs that have not ended.
    pub live: u64,
    /// The number of runs with a running attempt.
    pub running: u64,
}

/// True if an application may have one more running request, after `ended` others have ended.
pub(crate) fn has_cron_capacity(state: &State, application: ApplicationId, ended: u64) -> bool {
    let index = &state.cron_index;
    let app_running = index.running.get(&application).copied().unwrap_or_default();
    let running = u64::try_from(index.deadlines.len()).unwrap_or(u64::MAX);
    app_running.saturating_sub(ended) < CRON_RUNNING_PER_APPLICATION && running.saturating_sub(ended) < CRON_RUNNING_MAX
}

/// The runs that a new run of this cron would end, if it replaces them.
pub fn replaceable(state: &State, record: &CronRecord) -> Replaceable {
    record.live.iter().filter_map(|run| state.cron_runs.get(run)).fold(Replaceable::default(), |ended, run| {
        Replaceable {
            live: ended.live.saturating_add(1),
            running: ended.running.saturating_add(u64::from(run.phase == RunPhase::Running)),
        }
    })
}

/// True if a run's next attempt is due and may begin.
pub fn may_claim_cron_run(state: &State, run: &CronRun, at: Timestamp) -> bool {
    let Some(application) = state.applications.get(&run.application) else {
        return false;
    };
    let Some(record) = application.crons.get(&run.cron) else {
        return false;
    };
    if application.current.is_none() {
        return false;
    }

    // The time of a manual run is the log's, which may be ahead of the wall clock.
    let is_due = run.phase == RunPhase::Waiting || run.due().is_some_and(|due| due <= at);
    let is_free = record.policy.is_some_and(|policy| match policy.overlap {
        Overlap::Allow => true,
        Overlap::Forbid | Overlap::Replace => !has_running(state, record) && !record.waits_for_lost(at),
    });

    is_due && is_free && has_cron_capacity(state, run.application, 0)
}

fn has_running(state: &State, record: &CronRecord) -> bool {
    record.live.iter().filter_map(|run| state.cron_runs.get(run)).any(|run| run.phase == RunPhase::Running)
}

/// The number of runs that each cron may keep.
fn cron_share(state: &State) -> usize {
    let crons = usize::try_from(state.cron_index.crons).unwrap_or(usize::MAX);
    CRON_RUNS_MAX.checked_div(crons).unwrap_or(CRON_RUNS_KEPT).clamp(SHARE_MIN, CRON_RUNS_KEPT)
}

/// A slot of a cron.
#[derive(Clone, Copy)]
pub(crate) struct Slot<'a> {
    pub(crate) application: ApplicationId,
    pub(crate) cron: &'a CronKey,
    /// The time up to which the cron's slots were decided when this decision was made.
    pub(crate) after: Timestamp,
    pub(crate) scheduled: Timestamp,
}

/// The phase and the description of slots that did not run.
#[derive(Clone, Copy)]
pub(crate) struct SlotOutcome<'a> {
    pub(crate) phase: RunPhase,
    pub(crate) message: &'a str,
}

/// Returns a waiting run with the next ID, without adding it to the state.
pub(crate) fn new_run(
    change: &mut Transition<'_>,
    application: ApplicationId,
    cron: &CronKey,
    version: VersionNumber,
    scheduled: Timestamp,
) -> CronRun {
    let counter = &mut change.state.counters.cron_run;
    *counter = counter.saturating_add(1);

    CronRun {
        id: RunId(*counter),
        application,
        cron: cron.clone(),
        version,
        scheduled,
        last_scheduled: scheduled,
        count: 1,
        is_manual: false,
        phase: RunPhase::Waiting,
        attempts: 0,
        begun: None,
        started: None,
        retries: 0,
        timeout: Span(0),
        runner: None,
        command: None,
        result: None,
        ended: None,
        duration: None,
        instance: None,
        status: None,
        words: String::new(),
    }
}

pub(crate) fn insert_run(change: &mut Transition<'_>, run: CronRun) {
    let id = run.id;
    let application = run.application;
    let cron = run.cron.clone();
    let is_live = !run.phase.is_final();

    if let Some(record) = change.cron(application, &cron) {
        record.runs.insert(id);
        if is_live {
            record.live.insert(id);
        }
    }

    change.state.cron_index.insert(&run);
    change.state.cron_runs.insert(id, run);
    prune_runs(change, application, &cron);
}

/// Changes a run, and updates the index. If its command begins or ends, that changes the assignment of a node.
pub(crate) fn change_run(change: &mut Transition<'_>, id: RunId, update: impl FnOnce(&mut CronRun)) {
    let Some(run) = change.state.cron_runs.get_mut(&id) else {
        return;
    };
    let node_before = run.running_command().map(|command| command.node);
    change.state.cron_index.remove(run);
    update(run);
    change.state.cron_index.insert(run);
    let node_after = run.running_command().map(|command| command.node);

    change.mark_crons_changed();
    if node_before != node_after
        && let Some(node) = node_before.or(node_after)
    {
        update_assignment(change, id, node);
    }
}

/// Records that the command of a run has begun or ended on a node.
fn update_assignment(change: &mut Transition<'_>, id: RunId, node: NodeId) {
    let Some(run) = change.state.cron_runs.get(&id).cloned() else {
        return;
    };

    if let Some(record) = change.cron(run.application, &run.cron) {
        if run.running_command().is_some() {
            record.commands.insert(id, run.version);
        } else {
            record.commands.remove(&id);
        }
    }

    // The password of an earlier release is revoked only after its commands, so the application must be examined again.
    let current = change.state.applications.get(&run.application).and_then(|application| application.current);
    if current != Some(run.version) {
        change.touch_crons(run.application);
    }

    let index = change.index();
    if let Some(node) = change.node(node) {
        node.assignment_generation = index;
    }
}

/// Records slots that did not run. If the newest record is of the same kind, it is extended.
pub(crate) fn record_slots(
    change: &mut Transition<'_>,
    slot: Slot<'_>,
    last: Timestamp,
    count: u64,
    SlotOutcome { phase, message }: SlotOutcome<'_>,
) {
    let Some(application) = change.state.applications.get(&slot.application) else {
        return;
    };
    let Some(record) = application.crons.get(slot.cron) else {
        return;
    };
    let Some(version) = application.crons_version else {
        return;
    };

    if let Some(newest) = record.runs.last().copied()
        && let Some(run) = change.state.cron_runs.get_mut(&newest)
        && run.phase == phase
        && run.version == version
    {
        run.count = run.count.saturating_add(count);
        run.last_scheduled = run.last_scheduled.max(last);
        message.clone_into(&mut run.words);
        return;
    }

    let mut run = new_run(change, slot.application, slot.cron, version, slot.scheduled);
    run.phase = phase;
    run.count = count;
    run.last_scheduled = last;
    message.clone_into(&mut run.words);
    insert_run(change, run);
}

/// Ends an attempt. Another attempt follows if the manifest allows it.
pub(crate) fn end_attempt(change: &mut Transition<'_>, id: RunId, ending: &AttemptEnd<'_>) {
    let Some(run) = change.state.cron_runs.get(&id) else {
        return;
    };

    let was_final = run.phase.is_final();
    let was_lost = run.result == Some(CronResult::Lost);
    // The request may have been sent some time after the attempt began.
    let lost_until = run.deadline();
    let application = run.application;
    let cron = run.cron.clone();

    let retry_at = if was_final { None } else { next_attempt(change, run, ending) };
    let phase = match retry_at {
        Some(until) => RunPhase::Backoff { until },
        None => RunPhase::from(ending.result),
    };
    change_run(change, id, |run| {
        run.phase = phase;
        run.result = Some(ending.result);
        run.ended = Some(ending.at);
        run.duration = ending.duration;
        run.instance = ending.instance;
        run.status = ending.status;
        run.words = truncate_message(ending.message);
    });

    let Some(record) = change.cron(application, &cron) else {
        return;
    };
    if ending.result == CronResult::Lost {
        record.lost_until = Some(lost_until.max(record.lost_until.unwrap_or_default()));
    } else if was_lost {
        record.lost_until = None;
    }

    if phase.is_final() {
        record.live.remove(&id);
        if ending.result == CronResult::Succeeded {
            record.failures = 0;
        } else if !was_final {
            record.failures = record.failures.saturating_add(1);
        }
    }
}

/// When the next attempt is due after the attempt that has ended, if any.
fn next_attempt(change: &Transition<'_>, run: &CronRun, ending: &AttemptEnd<'_>) -> Option<Timestamp> {
    let application = change.state.applications.get(&run.application)?;
    // Nothing is retried while no version is current.
    application.current?;
    let record = application.crons.get(&run.cron)?;
    let policy = record.policy?;
    let is_stopped = record.suspended && !run.is_manual;
    let is_last = run.attempts > run.retries.min(policy.retries);
    if ending.result == CronResult::Succeeded || is_last || is_stopped {
        return None;
    }

    let until = ending.at.after(run.backoff());
    let may_still_run = ending.result == CronResult::Lost && policy.overlap != Overlap::Allow;
    // The lost request may still get a response, so the next attempt waits until it cannot.
    Some(if may_still_run { until.max(run.deadline()) } else { until })
}

/// Ends a run that backs off or waits, without another attempt.
pub(crate) fn end_without_attempt(change: &mut Transition<'_>, id: RunId, reason: &str) {
    let now = change.now();
    let Some(run) = change.state.cron_runs.get(&id) else {
        return;
    };
    let application = run.application;
    let cron = run.cron.clone();

    change_run(change, id, |run| {
        run.phase = run.result.unwrap_or(CronResult::Failed).into();
        run.ended.get_or_insert(now);
        let message = if run.words.is_empty() {
            format!("not run: {reason}")
        } else {
            format!("{}; not tried again: {reason}", run.words)
        };
        run.words = truncate_message(&message);
    });

    if let Some(record) = change.cron(application, &cron) {
        record.live.remove(&id);
        record.failures = record.failures.saturating_add(1);
    }
}

/// Ends an active run without a retry. This does not count as a failure of its cron.
pub(crate) fn abort_run(change: &mut Transition<'_>, id: RunId, reason: &str) {
    let now = change.now();
    let Some(run) = change.state.cron_runs.get(&id) else {
        return;
    };
    let application = run.application;
    let cron = run.cron.clone();

    change_run(change, id, |run| {
        if run.phase == RunPhase::Running {
            run.duration = run.started.map(|started| now.since(started));
        }
        run.phase = RunPhase::Aborted;
        run.ended = Some(now);
        run.words = truncate_message(reason);
    });

    if let Some(record) = change.cron(application, &cron) {
        record.live.remove(&id);
    }
    change.touch_crons(application);
}

/// Ends the active runs of a cron, because a new run replaces them.
pub(crate) fn replace_runs(change: &mut Transition<'_>, application: ApplicationId, cron: &CronKey, at: Timestamp) {
    let Some(record) = change.cron(application, cron) else {
        return;
    };
    for id in std::mem::take(&mut record.live) {
        change_run(change, id, |run| {
            run.phase = RunPhase::Replaced;
            run.ended = Some(at);
            "replaced: the next run began before it had ended".clone_into(&mut run.words);
        });
    }
}

fn prune_runs(change: &mut Transition<'_>, application: ApplicationId, cron: &CronKey) {
    let share = cron_share(change.state);
    while let Some(record) = change.cron(application, cron)
        && let Some(id) = record.surplus(share)
    {
        record.runs.remove(&id);
        change.state.cron_runs.remove(&id);
    }

    while change.state.cron_runs.len() > CRON_RUNS_MAX {
        let oldest = change.state.cron_runs.values().find(|run| run.phase.is_final()).map(|run| run.id);
        let Some(run) = oldest.and_then(|id| change.state.cron_runs.remove(&id)) else {
            break;
        };
        if let Some(record) = change.cron(run.application, &run.cron) {
            record.runs.remove(&run.id);
        }
    }
}
