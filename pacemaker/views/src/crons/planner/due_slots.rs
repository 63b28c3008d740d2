//! Slots that are due: which of them run, which are skipped, and which were missed.

use common::application::{CronKey, MissedPolicy, Overlap};
use common::protocol::Feature;
use common::time::{Span, Timestamp};
use pacemaker_core::State;
use pacemaker_core::crons::runs::{self, Replaceable};
use pacemaker_core::crons::specs::cron_specs;
use pacemaker_core::limits::CRON_LIVE_MAX;
use pacemaker_core::lookups::previews::original_of;
use pacemaker_core::records::applications::Application;
use pacemaker_core::records::crons::decision::{CronDecision, SkipReason};
use pacemaker_core::records::crons::{CronPolicy, CronRecord};

use crate::crons::planner::{Alarm, CronPlanBuilder};
use crate::crons::slots::{self, Due, MissedSlots, next_unfired};
use crate::data::backups::nightly::{DAY, last_daily_moment};
use crate::routes::table::{is_asleep, is_awake};

/// A cron with slots that are due.
struct DueCron<'a> {
    application: &'a Application,
    cron: CronKey,
    record: &'a CronRecord,
    policy: CronPolicy,
    /// True for a cron with `wake: false`.
    lets_sleep: bool,
    slots: Due,
}

impl<'a> CronPlanBuilder<'a> {
    /// Examines an application's crons, and decides about the due crons. Crons that replace their own runs come first,
    /// and then the crons that have waited longest.
    pub(super) fn decide_application(&mut self, application: &'a Application) -> Alarm {
        let mut alarm = Alarm { is_due: false, next: None };
        // The slots are decided once the hold has ended, like any that were missed.
        if application.restore_hold.is_some() {
            return alarm;
        }
        if let Some(until) = self.data_uncertain_until(application) {
            return Alarm { is_due: false, next: Some(until) };
        }

        let mut due_crons = Vec::new();
        let version = application.crons_version.and_then(|number| application.versions.get(&number));
        let specs = version.map(|version| cron_specs(application, version));
        for (cron, spec) in specs.into_iter().flatten() {
            let Some(record) = application.crons.get(&cron).filter(|record| !record.suspended) else {
                continue;
            };
            let Some(policy) = record.policy else {
                continue;
            };

            if self.is_over_budget() {
                self.is_partial = true;
                alarm.is_due = true;
                break;
            }

            if record.is_ahead_of(self.wall) {
                alarm.is_due = true;
                if !self.is_full() {
                    self.decisions.push(CronDecision::Rewind {
                        application: application.id,
                        cron,
                        from: record.considered,
                        to: self.wall,
                    });
                }
                continue;
            }

            let mut next = |after| {
                self.checked_slot_count = self.checked_slot_count.saturating_add(1);
                spec.runspec.next_after(after, &spec.timezone)
            };
            let Some(first) = next_unfired(record, record.considered, &mut next) else {
                continue;
            };
            if first > self.wall {
                alarm.next = alarm.next.into_iter().chain([first]).min();
                continue;
            }
            due_crons.push(DueCron {
                application,
                cron,
                record,
                policy,
                lets_sleep: spec.lets_sleep,
                slots: slots::due(record, first, self.wall, next),
            });
        }

        alarm.is_due |= !due_crons.is_empty();
        due_crons.sort_by_key(|due| (due.policy.overlap != Overlap::Replace, due.record.considered));
        for due in due_crons {
            if self.is_full() {
                self.is_partial = true;
                break;
            }
            self.decide_slots(&due);
        }

        alarm
    }

    /// Right after a restore of the cluster, the time by which it will know if an application's data is lost.
    fn data_uncertain_until(&self, application: &Application) -> Option<Timestamp> {
        let restore = self.state.cluster_backups().restore?;
        let until = restore.uncertain_until();
        let has_services = application.current_services().next().is_some();
        (has_services && (restore.at..until).contains(&self.wall)).then_some(until)
    }

    /// Decides about the slots of one cron. The newest may have to wait for capacity.
    fn decide_slots(&mut self, due: &DueCron<'_>) {
        let application = due.application.id;
        let cron = &due.cron;
        let newest = due.slots.newest;
        let should_run = !self.is_late(application, newest) || due.policy.missed == MissedPolicy::Once;
        let missed = if should_run { due.slots.older } else { Some(MissedSlots::extend(due.slots.older, newest)) };

        let mut after = due.record.considered;
        if let Some(missed) = missed {
            self.decisions.push(CronDecision::Miss {
                application,
                cron: cron.clone(),
                after,
                first: missed.first,
                last: missed.last,
                count: missed.count,
                had_no_room: self.shortages.covers(application, missed.first),
            });
            after = missed.last;
        }
        if !should_run {
            return;
        }

        let skip = |reason| CronDecision::Skip { application, cron: cron.clone(), after, scheduled: newest, reason };
        if due.record.blocks_new_run(self.wall) {
            self.decisions.push(skip(match due.policy.overlap {
                Overlap::Allow => SkipReason::TooMany,
                Overlap::Forbid | Overlap::Replace => SkipReason::Overlap,
            }));
            return;
        }
        let Some(version) = due.application.current else {
            self.decisions.push(skip(SkipReason::NoCurrentVersion));
            return;
        };

        if is_sleeping_preview(self.state, due.application) || lets_type_sleep(self.state, due) {
            self.decisions.push(skip(SkipReason::Asleep));
        } else if self.may_fire(due) {
            self.begin(CronDecision::Fire { application, cron: cron.clone(), version, after, scheduled: newest });
        }
    }

    /// True if there is capacity for a run, once the runs that it replaces have ended.
    fn may_fire(&mut self, due: &DueCron<'_>) -> bool {
        let replaced = match due.policy.overlap {
            Overlap::Replace => runs::replaceable(self.state, due.record),
            Overlap::Allow | Overlap::Forbid => Replaceable::default(),
        };
        let live = self.state.cron_index().live.saturating_add(self.started_total);
        if live.saturating_sub(replaced.live) >= CRON_LIVE_MAX {
            self.record_shortage(due.application.id);
            return false;
        }

        self.take_capacity(due.application.id, replaced.running)
    }
}

/// True for a preview that sleeps. Its crons must not wake it.
fn is_sleeping_preview(state: &State, application: &Application) -> bool {
    state.supports(Feature::SafePreviews) && original_of(state, application).is_some() && !is_awake(state, application)
}

/// True for a cron with `wake: false` whose type sleeps. It still runs once a day, because such a cron may install
/// security updates. Each application has its own time for that, so that they do not all wake at once.
fn lets_type_sleep(state: &State, due: &DueCron<'_>) -> bool {
    if !due.lets_sleep {
        return false;
    }
    let Some(version) = due.application.current_version() else { return false };
    let of_type = Vec::from_iter(state.instances_of(version).filter(|own| own.instance_type == due.cron.instance_type));
    let is_type_asleep = !of_type.is_empty() && of_type.iter().all(|instance| is_asleep(state, instance));

    let daily_run = last_daily_moment(&due.application.id.to_string(), Span(0)..DAY, due.slots.newest, 0);
    is_type_asleep && due.record.considered >= daily_run
}
