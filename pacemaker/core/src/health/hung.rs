//! Instances that complete no request while requests keep timing out. A slow one still completes some.

use std::collections::BTreeMap;

use common::id::{ApplicationId, InstanceId};
use common::instance::InstanceState;
use common::job::JobKind;
use common::time::Span;

use super::{PageSource, troubles};
use crate::node_reports::NodeReports;
use crate::records::applications::Application;
use crate::records::instances::Exposure;
use crate::state::State;

/// The silence after which an instance is suspected, unless its manifest has `timeouts.answer`.
const SILENCE: Span = Span::seconds(30);
/// The same for a release that has just become current, where a hang is more likely than a long export.
const NEW_SILENCE: Span = Span::seconds(15);
const SILENCE_MIN: Span = Span::seconds(5);

/// Fewer requests can be one visitor's slow report.
const UNANSWERED_MIN: u64 = 3;

/// The pause after so many restarts of an application's instances: from ten seconds to about ten minutes. If they wait
/// for a dead database, restarts do not help.
pub fn restart_delay(restarts: u32) -> Span {
    Span::seconds(5 << restarts.min(7))
}

impl State {
    /// The instances that seem to hang, by application, each with its silence. A request must still confirm that.
    pub fn hang_suspects(&self, reports: &NodeReports) -> BTreeMap<ApplicationId, Vec<(PageSource, Span)>> {
        let mut merged: BTreeMap<InstanceId, (Span, u64)> = BTreeMap::new();
        for trouble in troubles(reports) {
            let (silence, count) = merged.entry(trouble.instance).or_insert((trouble.silent_for, 0));
            (*silence, *count) = (trouble.silent_for.min(*silence), count.saturating_add(trouble.unanswered));
        }
        let mut suspects: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (id, (silence, count)) in merged {
            if let Some(instance) = self.instances.get(&id).filter(|one| one.seen.state == InstanceState::Running)
                && let Some((_, spec)) = self.type_of(instance)
                // Its health check says when it is restarted.
                && spec.health.is_none()
                && count >= UNANSWERED_MIN
                && silence >= spec.timeouts.answer.unwrap_or_else(|| self.watch_of(instance.application).map_or(SILENCE, |_| NEW_SILENCE)).max(SILENCE_MIN)
            {
                suspects
                    .entry(instance.application)
                    .or_default()
                    .extend(self.page_source(instance).map(|source| (source, silence)));
            }
        }
        suspects
    }

    /// The exclusive instances that must end before a rollback can start their successors.
    pub fn rollback_blockers(&self) -> Vec<PageSource> {
        let waiting = self.applications.values().filter(|one| {
            one.handover
                && one.exclusive_owner != one.current
                && self.running_job(one).is_some_and(|record| record.job.kind == JobKind::Rollback)
        });
        let instances = waiting.filter_map(Application::current_version).flat_map(|version| self.instances_of(version));
        instances
            .filter(|one| one.exposure != Exposure::In && !one.quiet && self.is_exclusive(one))
            .filter_map(|one| self.page_source(one))
            .collect()
    }
}
