//! The crons of an application: the crons of its current version, and the crons that users have added.

use std::collections::{BTreeMap, BTreeSet};

use common::application::{CronKey, CronSpec};
use common::id::{ApplicationId, RunId, VersionNumber};

use crate::crons::runs::end_without_attempt;
use crate::crons::specs::cron_specs;
use crate::limits::CRONS_PER_APPLICATION_MAX;
use crate::records::crons::{CronPolicy, CronRecord, RunPhase};
use crate::transition::Transition;

/// Replaces the crons of the previous version with those of the version that has just become current.
///
/// A cron that both versions have, at the same times, continues where it was, so that no slot is lost. Any other
/// cron begins with its first slot from now on. Crons that the new version lacks are not retried, but running
/// requests may finish.
pub(crate) fn adopt_crons(change: &mut Transition<'_>, id: ApplicationId) {
    let now = change.now();
    let Some(application) = change.state.applications.get(&id) else {
        return;
    };
    let Some(number) = application.current else {
        return;
    };
    let is_stopped = application.has_paused_crons();

    let specs_of = |number| {
        application.versions.get(&number).map(|version| cron_specs(application, version)).into_iter().flatten()
    };
    let wanted: BTreeMap<CronKey, &CronSpec> = specs_of(number).collect();
    if wanted.is_empty() && application.crons.is_empty() {
        return;
    }

    let before: BTreeMap<CronKey, &CronSpec> = application.crons_version.into_iter().flat_map(specs_of).collect();
    let adopted: Vec<(CronKey, CronPolicy, bool)> = wanted
        .iter()
        .map(|(key, spec)| {
            let continues = before
                .get(key)
                .is_some_and(|before| before.runspec == spec.runspec && before.timezone == spec.timezone);
            (key.clone(), CronPolicy::from(*spec), continues)
        })
        .collect();
    let removed: Vec<CronKey> = application.crons.keys().filter(|key| !wanted.contains_key(*key)).cloned().collect();

    let reason = format!("release {number}, which became current, has no such cron");
    for key in &removed {
        retire_cron(change, id, key, &reason);
    }

    if let Some(application) = change.state.applications.get_mut(&id) {
        application.crons_version = Some(number);
        for (key, policy, continues) in adopted {
            let record = application.crons.entry(key).or_insert_with(|| {
                let crons = &mut change.state.cron_index.crons;
                *crons = crons.saturating_add(1);
                CronRecord::from_now(now)
            });
            if !continues {
                record.begin(now);
            }
            record.policy = Some(policy);
        }
    }

    stop_retries(change, id, number);
    forget_crons(change, id, &removed);
    if is_stopped {
        retire_crons(change, id, "the application is stopped");
    }
    change.touch_crons(id);
}

/// Ends runs with more retries than the new current version allows.
fn stop_retries(change: &mut Transition<'_>, id: ApplicationId, version: VersionNumber) {
    let Some(application) = change.state.applications.get(&id) else {
        return;
    };

    let mut exhausted: Vec<RunId> = Vec::new();
    for record in application.crons.values() {
        let Some(policy) = record.policy else {
            continue;
        };
        for run in record.live.iter().filter_map(|run| change.state.cron_runs.get(run)) {
            if matches!(run.phase, RunPhase::Backoff { .. }) && run.attempts > policy.retries {
                exhausted.push(run.id);
            }
        }
    }

    for run in exhausted {
        let reason = format!("release {version}, which became current, allows fewer retries");
        end_without_attempt(change, run, &reason);
    }
}

/// Stops firing an application's crons. Running requests may finish.
pub(crate) fn retire_crons(change: &mut Transition<'_>, id: ApplicationId, reason: &str) {
    let crons: Vec<CronKey> = change
        .state
        .applications
        .get(&id)
        .into_iter()
        .flat_map(|application| application.crons.keys())
        .cloned()
        .collect();
    for key in &crons {
        retire_cron(change, id, key, reason);
    }

    if let Some(application) = change.state.applications.get_mut(&id) {
        application.crons_version = None;
    }
    change.touch_crons(id);
}

pub(crate) fn retire_cron(change: &mut Transition<'_>, id: ApplicationId, key: &CronKey, reason: &str) {
    let Some(record) = change.cron(id, key) else {
        return;
    };
    record.policy = None;

    let live: Vec<RunId> = record.live.iter().copied().collect();
    for run in live {
        let is_running = change.state.cron_runs.get(&run).is_some_and(|run| run.phase == RunPhase::Running);
        if !is_running {
            end_without_attempt(change, run, reason);
        }
    }
}

/// Forgets crons that no kept version has, unless one of their runs is active.
fn forget_crons(change: &mut Transition<'_>, id: ApplicationId, removed: &[CronKey]) {
    let Some(application) = change.state.applications.get_mut(&id) else {
        return;
    };
    let defined: BTreeSet<CronKey> = application
        .versions
        .values()
        .flat_map(|version| cron_specs(application, version))
        .map(|(key, _)| key)
        .collect();

    for key in removed {
        let is_idle = application.crons.get(key).is_some_and(|record| record.live.is_empty());
        let is_surplus = application.crons.len() > CRONS_PER_APPLICATION_MAX;
        let is_still_needed = defined.contains(key) && !is_surplus;
        if !is_idle || is_still_needed {
            continue;
        }

        for run in application.crons.remove(key).into_iter().flat_map(|cron| cron.runs) {
            change.state.cron_runs.remove(&run);
        }
        let crons = &mut change.state.cron_index.crons;
        *crons = crons.saturating_sub(1);
    }
}

/// Forgets all crons of an application that is being removed, including runs that may still be reported.
pub(crate) fn remove_crons(change: &mut Transition<'_>, id: ApplicationId) {
    let Some(application) = change.state.applications.get_mut(&id) else {
        return;
    };
    let records = std::mem::take(&mut application.crons);
    change.mark_crons_changed();

    let index = &mut change.state.cron_index;
    let count = u64::try_from(records.len()).unwrap_or(u64::MAX);
    index.crons = index.crons.saturating_sub(count);
    for run in records.into_values().flat_map(|record| record.runs) {
        if let Some(run) = change.state.cron_runs.remove(&run) {
            index.remove(&run);
        }
    }

    change.state.cron_shortages.forget(id);
}
