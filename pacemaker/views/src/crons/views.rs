//! Crons and their runs as the API shows them.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Bound;

use common::api::{CRON_FAILURES_SHOWN, CronRunState, CronRunView, CronTrigger, CronView, FailingCron};
use common::application::{CronKey, CronSpec, MissedPolicy, Overlap};
use common::id::{ApplicationId, RunId};
use common::time::Timestamp;
use pacemaker_core::State;
use pacemaker_core::crons::assigned::{commands_of, is_node_silent};
use pacemaker_core::crons::specs::cron_specs;
use pacemaker_core::records::applications::Application;
use pacemaker_core::records::crons::{CronRecord, CronRun, RunPhase};

use crate::crons::slots::next_open;

/// The ended commands whose output is shown with that of an application's instances.
const ENDED_COMMANDS_SHOWN: usize = 3;

/// A cron's record and its definition.
#[derive(Clone, Copy)]
struct ActiveCron<'a> {
    record: &'a CronRecord,
    spec: &'a CronSpec,
}

/// A run, with its slots and phase.
pub fn cron_run(state: &State, run: RunId) -> Option<&CronRun> {
    state.cron_runs().get(&run)
}

/// The pacemakers to which running requests were granted.
pub fn cron_runners(state: &State) -> impl Iterator<Item = common::id::NodeId> {
    state.cron_index().runners.keys().copied()
}

/// A run as the API shows it.
pub fn cron_run_view(state: &State, run: RunId) -> Option<CronRunView> {
    Some(run_view(state, state.cron_runs().get(&run)?))
}

/// The runs of an application whose command is running, and the last few whose command has ended, oldest first.
pub fn recent_commands(state: &State, application: &Application) -> Vec<CronRunView> {
    let has_ended = |run: &&CronRun| run.command.is_some() && run.phase != RunPhase::Running;
    let mut runs: Vec<&CronRun> = Vec::new();
    for record in application.crons.values() {
        // Only the newest runs are examined, because an application may have thousands.
        let newest = record.runs.iter().rev().take(ENDED_COMMANDS_SHOWN.saturating_add(record.live.len()));
        runs.extend(newest.filter_map(|run| state.cron_runs().get(run)).filter(has_ended));
    }
    runs.sort_by_key(|run| Reverse(run.ended));
    runs.truncate(ENDED_COMMANDS_SHOWN);

    runs.extend(commands_of(state, application));
    runs.sort_by_key(|run| run.id);
    runs.into_iter().map(|run| run_view(state, run)).collect()
}

/// The crons that match `text`: either `TYPE/NAME`, or a bare name, which matches in every instance type.
pub fn find_crons(state: &State, application: ApplicationId, text: &str) -> Vec<CronKey> {
    let Some(application) = state.applications().get(&application) else {
        return Vec::new();
    };
    if let Ok(key) = text.parse::<CronKey>()
        && application.crons.contains_key(&key)
    {
        return vec![key];
    }

    let has_name = |key: &&CronKey| key.name.as_str() == text;
    let is_current = |record: &CronRecord| record.policy.is_some();
    let mut keys: Vec<CronKey> = application
        .crons
        .iter()
        .filter(|(key, record)| has_name(key) && is_current(record))
        .map(|(key, _)| key.clone())
        .collect();
    if keys.is_empty() {
        keys = application.crons.keys().filter(has_name).cloned().collect();
    }

    keys
}

/// The crons of the current version, sorted by name, and then the added crons whose type that version lacks. None for
/// an unknown application. The next slot of each is after `wall`, the wall clock.
pub fn crons(state: &State, application: ApplicationId, wall: Timestamp) -> Option<Vec<CronView>> {
    let application = state.applications().get(&application)?;
    let number = application.crons_version.or(application.current);
    let version = number.and_then(|number| application.versions.get(&number));

    let blank_record = CronRecord::default();
    let specs: BTreeMap<_, _> = version.into_iter().flat_map(|version| cron_specs(application, version)).collect();
    let crons = specs.iter().filter_map(|(key, spec)| {
        let record = application.crons.get(key).unwrap_or(&blank_record);
        // A cron without a policy is not in the current version, unless all are paused.
        let is_listed = record.policy.is_some() || application.has_paused_crons();
        is_listed.then(|| cron_view(state, application, key, ActiveCron { record, spec }, wall))
    });

    let orphaned = application
        .added_crons
        .iter()
        .filter(|(key, _)| version.is_some_and(|version| version.instance_type(&key.instance_type).is_none()))
        .map(|(key, spec)| {
            let record = application.crons.get(key).unwrap_or(&blank_record);
            let view = cron_view(state, application, key, ActiveCron { record, spec }, wall);
            CronView { lacks_type: true, next: None, ..view }
        });

    Some(crons.chain(orphaned).collect())
}

fn cron_view(
    state: &State,
    application: &Application,
    key: &CronKey,
    ActiveCron { record, spec }: ActiveCron<'_>,
    wall: Timestamp,
) -> CronView {
    let is_active = application.current.is_some() && !application.has_paused_crons() && !record.suspended;
    let next =
        if is_active { next_open(record, wall, |after| spec.runspec.next_after(after, &spec.timezone)) } else { None };

    CronView {
        instance_type: key.instance_type.clone(),
        name: key.name.to_string(),
        runspec: spec.runspec.to_string(),
        timezone: spec.timezone.to_string(),
        method: if spec.command.is_some() { String::new() } else { spec.method.to_string() },
        uri: spec.uri.clone(),
        command: spec.command.clone(),
        is_added: application.added_crons.contains_key(key),
        lacks_type: false,
        suspended: record.suspended,
        next,
        running: record.live.iter().copied().collect(),
        last: record.runs.last().and_then(|run| cron_run_view(state, *run)),
        failures: record.failures,
        timeout: spec.timeout,
        overlap: match spec.overlap {
            Overlap::Allow => "allow",
            Overlap::Forbid => "forbid",
            Overlap::Replace => "replace",
        }
        .to_owned(),
        missed: match spec.missed {
            MissedPolicy::Skip => "skip",
            MissedPolicy::Once => "once",
        }
        .to_owned(),
        retries: spec.retries,
    }
}

/// Runs of an application, or of one of its crons, newest first, with IDs below `before`.
pub fn cron_runs(
    state: &State,
    application: ApplicationId,
    cron: Option<&CronKey>,
    before: Option<RunId>,
    limit: usize,
) -> Vec<CronRunView> {
    let Some(application) = state.applications().get(&application) else {
        return Vec::new();
    };

    let end = before.map_or(Bound::Unbounded, Bound::Excluded);
    let mut newest: Vec<RunId> = application
        .crons
        .iter()
        .filter(|(key, _)| cron.is_none_or(|cron| cron == *key))
        .flat_map(|(_, record)| record.runs.range((Bound::Unbounded, end)).rev().take(limit).copied())
        .collect();

    newest.sort_unstable_by(|left, right| right.cmp(left));
    newest.truncate(limit);
    newest.into_iter().filter_map(|run| cron_run_view(state, run)).collect()
}

/// Every cron of a current version that has failed often enough in a row to alert people.
pub fn failing_crons(state: &State) -> Vec<(ApplicationId, FailingCron)> {
    state
        .applications()
        .values()
        .flat_map(|application| failing_crons_of(state, application).into_iter().map(|cron| (application.id, cron)))
        .collect()
}

pub(crate) fn failing_crons_of(state: &State, application: &Application) -> Vec<FailingCron> {
    application
        .crons
        .iter()
        .filter(|(_, record)| record.policy.is_some() && record.failures >= CRON_FAILURES_SHOWN)
        .map(|(key, record)| FailingCron {
            cron: key.to_string(),
            failures: record.failures,
            outcome: last_failure_message(state, record),
        })
        .collect()
}

/// The message of a cron's last failed run. Empty if no such run is kept.
pub(crate) fn last_failure_message(state: &State, record: &CronRecord) -> String {
    last_failed_run(state, record).map(|run| run.words.clone()).unwrap_or_default()
}

/// The last failed run of a cron, if it is kept.
pub(crate) fn last_failed_run<'a>(state: &'a State, record: &CronRecord) -> Option<&'a CronRun> {
    record.runs.iter().rev().filter_map(|run| state.cron_runs().get(run)).find(|run| has_failed(run.phase))
}

fn has_failed(phase: RunPhase) -> bool {
    matches!(phase, RunPhase::Failed | RunPhase::TimedOut | RunPhase::Lost)
}

fn run_view(state: &State, run: &CronRun) -> CronRunView {
    let command = run.command.as_ref();
    let outcome = match run.running_command() {
        Some(command) if is_node_silent(state, command) => format!("node {} does not answer", command.node),
        Some(_) | None => run.words.clone(),
    };

    CronRunView {
        id: run.id,
        application: run.application,
        cron: run.cron.to_string(),
        version: Some(run.version),
        scheduled: run.scheduled,
        trigger: if run.is_manual { CronTrigger::Manual } else { CronTrigger::Schedule },
        state: match run.phase {
            RunPhase::Waiting => CronRunState::Waiting,
            RunPhase::Running => CronRunState::Running,
            RunPhase::Backoff { .. } => CronRunState::Backoff,
            RunPhase::Succeeded => CronRunState::Succeeded,
            // The API tells these apart by `is_aborted`.
            RunPhase::Failed | RunPhase::Aborted => CronRunState::Failed,
            RunPhase::TimedOut => CronRunState::TimedOut,
            RunPhase::Lost => CronRunState::Lost,
            RunPhase::Replaced => CronRunState::Replaced,
            RunPhase::Skipped(_) => CronRunState::Skipped,
            RunPhase::Missed => CronRunState::Missed,
        },
        is_aborted: run.phase == RunPhase::Aborted,
        attempts: run.attempts,
        started: run.begun,
        ended: run.ended,
        duration: run.duration,
        instance: command.map(|command| command.instance).or(run.instance),
        node: command.map(|command| command.node).or(run.runner),
        status: run.status,
        outcome,
        count: run.count,
        last_scheduled: run.last_scheduled,
    }
}
