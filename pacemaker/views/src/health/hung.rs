//! Instances that complete no request while requests keep timing out. A merely slow instance still completes some.

use std::collections::BTreeMap;

use common::id::{ApplicationId, InstanceId};
use common::instance::InstanceState;
use common::job::JobKind;
use common::time::Span;
use pacemaker_core::State;
use pacemaker_core::health::watch::watch_of;
use pacemaker_core::instances::leases;
use pacemaker_core::node_reports::NodeReports;
use pacemaker_core::records::applications::Application;
use pacemaker_core::records::instances::Exposure;

use crate::health::{PageSource, page_source, troubles};
use crate::instances;

/// The silence after which an instance is suspected, unless its manifest has `timeouts.answer`.
const SILENCE_LIMIT: Span = Span::seconds(30);
/// The silence limit for a release that has just become current, where a hang is more likely than a long export.
const NEW_RELEASE_SILENCE_LIMIT: Span = Span::seconds(15);
const SILENCE_MIN: Span = Span::seconds(5);

/// Fewer requests can be one visitor's slow report.
const UNANSWERED_MIN: u64 = 3;

/// The delay after this many restarts of an application's instances: from ten seconds to about ten minutes. It grows,
/// because restarts do not help if the instances wait for a dead database.
pub fn restart_delay(restarts: u32) -> Span {
    Span::seconds(5 << restarts.min(7))
}

/// An instance that seems to hang.
#[derive(Clone, Debug)]
pub struct HangSuspect {
    /// The instance.
    pub source: PageSource,
    /// How long it has answered no request.
    pub silence: Span,
}

/// The instances that seem to hang, by application, each with its silence. A request must still confirm that.
pub fn hang_suspects(state: &State, reports: &NodeReports) -> BTreeMap<ApplicationId, Vec<HangSuspect>> {
    let mut merged: BTreeMap<InstanceId, (Span, u64)> = BTreeMap::new();
    for trouble in troubles(reports) {
        let (silence, unanswered) = merged.entry(trouble.instance).or_insert((trouble.silent_for, 0));
        *silence = trouble.silent_for.min(*silence);
        *unanswered = unanswered.saturating_add(trouble.unanswered);
    }

    let mut suspects: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (id, (silence, unanswered)) in merged {
        let Some(instance) =
            state.instances().get(&id).filter(|instance| instance.seen.state == InstanceState::Running)
        else {
            continue;
        };
        let Some((_, spec)) = leases::type_of(state, instance) else {
            continue;
        };
        // If the type has a health check, that check decides when the instance is restarted.
        if spec.health.is_some() || unanswered < UNANSWERED_MIN {
            continue;
        }

        let default_limit =
            if watch_of(state, instance.application).is_some() { NEW_RELEASE_SILENCE_LIMIT } else { SILENCE_LIMIT };
        if silence >= spec.timeouts.answer.unwrap_or(default_limit).max(SILENCE_MIN) {
            suspects
                .entry(instance.application)
                .or_default()
                .extend(page_source(state, instance).map(|source| HangSuspect { source, silence }));
        }
    }

    suspects
}

/// The exclusive instances that must end before a rollback can start their successors.
pub fn rollback_blockers(state: &State) -> Vec<PageSource> {
    let waiting = state.applications().values().filter(|application| {
        application.handover
            && application.exclusive_owner != application.current
            && state.running_job(application).is_some_and(|record| record.job.kind == JobKind::Rollback)
    });

    waiting
        .filter_map(Application::current_version)
        .flat_map(|version| state.instances_of(version))
        .filter(|instance| {
            instance.exposure != Exposure::In && !instance.quiet && instances::is_exclusive(state, instance)
        })
        .filter_map(|instance| page_source(state, instance))
        .collect()
}
