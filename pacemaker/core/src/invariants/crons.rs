//! The invariants of crons and their runs.

use std::collections::BTreeSet;

use common::application::{CronKey, Overlap};
use common::id::RunId;
use common::time::Timestamp;

use crate::crons::specs::cron_spec;
use crate::limits::{CRON_FIRED_SPANS, CRON_LIVE_MAX, CRON_RUNNING_MAX, CRON_RUNS_KEPT, CRON_RUNS_MAX};
use crate::records::applications::Application;
use crate::records::crons::index::CronIndex;
use crate::records::crons::{CronRecord, CronRun, RunPhase};
use crate::state::State;

/// The number of running requests of crons in the whole cluster.
pub fn active_cron_runs(state: &State) -> usize {
    state.cron_index.deadlines.len()
}

/// Describes every violated invariant of crons.
pub(crate) fn all_cron_violations(state: &State) -> Vec<String> {
    let mut violations = Vec::new();
    let mut index = CronIndex::default();
    let mut listed = BTreeSet::new();

    for application in state.applications.values() {
        if !application.crons.is_empty()
            && application.current.is_some()
            && !application.has_paused_crons()
            && application.crons_version != application.current
        {
            violations.push(format!("application {} fires the crons of another release", application.id));
        }
        for (key, record) in &application.crons {
            index.crons = index.crons.saturating_add(1);
            listed.extend(record.runs.iter().copied());
            let name = format!("cron `{key}` of application {}", application.id);
            let faults = cron_violations(state, application, key, record);
            violations.extend(faults.into_iter().map(|fault| format!("{name} {fault}")));
        }
    }

    for run in state.cron_runs.values() {
        index.insert(run);
        violations.extend(run_violation(run));
    }

    if !listed.iter().eq(state.cron_runs.keys()) {
        violations.push("the runs of crons differ from the lists of runs".to_owned());
    }
    if index != state.cron_index {
        violations.push(format!("the index of crons is {:?} and should be {index:?}", state.cron_index));
    }

    let newest = state.cron_runs.keys().next_back().copied();
    let is_bounded = state.cron_runs.len() <= CRON_RUNS_MAX
        && index.live <= CRON_LIVE_MAX
        && u64::try_from(index.deadlines.len()).is_ok_and(|count| count <= CRON_RUNNING_MAX)
        && newest.unwrap_or_default() <= RunId(state.counters.cron_run);
    if !is_bounded {
        violations.push("crons exceed a limit".to_owned());
    }

    violations
}

fn cron_violations(state: &State, application: &Application, key: &CronKey, record: &CronRecord) -> Vec<String> {
    let mut violations = Vec::new();
    let runs: Vec<&CronRun> = record.runs.iter().filter_map(|run| state.cron_runs.get(run)).collect();

    let belongs = |run: &&CronRun| run.application == application.id && run.cron == *key;
    if runs.len() != record.runs.len() || !runs.iter().all(belongs) {
        violations.push("lists runs of another cron".to_owned());
    }
    let live_ids = runs.iter().filter(|run| !run.phase.is_final()).map(|run| run.id);
    if !live_ids.eq(record.live.iter().copied()) {
        violations.push("lists the wrong active runs".to_owned());
    }
    let commands = runs.iter().filter(|run| run.running_command().is_some()).map(|run| (&run.id, &run.version));
    if !commands.eq(&record.commands) {
        violations.push("lists the wrong running commands".to_owned());
    }
    if record.commands.values().any(|version| !application.versions.contains_key(version)) {
        violations.push("runs a command in a release that was dropped".to_owned());
    }
    let max_runs = CRON_RUNS_KEPT.saturating_add(record.live.len());
    if record.runs.len() > max_runs || record.fired.len() > CRON_FIRED_SPANS {
        violations.push("keeps too many runs or spans".to_owned());
    }

    let times: Vec<Timestamp> = record.fired.iter().flat_map(|span| [span.first, span.last]).collect();
    let are_spans_apart = record.fired.windows(2).all(|pair| matches!(pair, [span, next] if span.last < next.first));
    if !times.is_sorted() || !are_spans_apart {
        violations.push(format!("fired {:?}, which is not ascending", record.fired));
    }

    let mut slots = BTreeSet::new();
    for run in runs.iter().filter(|run| !run.is_manual && run.attempts > 0) {
        if !slots.insert(run.scheduled) {
            violations.push(format!("fired {} twice", run.scheduled));
        }
        if record.fired_until(run.scheduled).is_none() {
            violations.push(format!("has no record that it fired {}", run.scheduled));
        }
    }

    let no_overlap = record.policy.is_some_and(|policy| policy.overlap != Overlap::Allow);
    let version_runs =
        runs.iter().filter(|run| run.phase == RunPhase::Running && Some(run.version) == application.crons_version);
    if no_overlap && version_runs.count() > 1 {
        violations.push("overlaps itself".to_owned());
    }
    let has_scheduled_retry = runs.iter().any(|run| matches!(run.phase, RunPhase::Backoff { .. }) && !run.is_manual);
    if record.suspended && has_scheduled_retry {
        violations.push("is suspended, but has a retry".to_owned());
    }

    let version = application.crons_version.and_then(|number| application.versions.get(&number));
    let is_wanted = version.is_some_and(|version| cron_spec(application, version, key).is_some());
    if is_wanted != record.policy.is_some() {
        violations.push("differs from its release".to_owned());
    }

    violations
}

fn run_violation(run: &CronRun) -> Option<String> {
    let has_message = !run.phase.is_final() || !run.words.is_empty();
    let is_start_valid = (run.attempts > 0) == run.begun.is_some();
    let is_counted = run.count > 0 && run.last_scheduled >= run.scheduled;
    let has_runner = run.phase != RunPhase::Running || run.runner.is_some() != run.command.is_some();

    let is_consistent = has_message && is_start_valid && is_counted && has_runner;
    (!is_consistent).then(|| format!("run {} of a cron is inconsistent: {run:?}", run.id))
}
