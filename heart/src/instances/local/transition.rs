//! How events change the state of this node. Pure: the time is an argument.

use std::collections::BTreeMap;

use common::application::image::RestartPolicy;
use common::assignment::{AssignedInstance, Assignment, BuildState, DeadlineKill};
use common::id::{InstanceId, JobId};
use common::instance::{Failure, FailureCode, InstanceGoal};
use common::time::{Span, Timestamp};
use common::toolchain::ToolSpec;

use super::{
    Condition, DEADLINE_KILLS_MAX, Entry, Local, LocalBuild, LocalInstance, PORT_TRIES, Resumption, STABLE_AFTER,
    StopReason, Work, delay_before_restart,
};
use crate::failure::failure;
use crate::machine::clock::Moment;
use crate::machine::ports::{NoFreePort, PortCheck};
use crate::process::kind::ProcessKind;
use crate::process::shim::ProcessRecord;

/// An event on this node.
#[derive(Clone, Debug, PartialEq)]
pub enum Event {
    /// An instance's directory is complete, or could not be laid out.
    LaidOut {
        /// The instance.
        instance: InstanceId,
        /// Why it could not be laid out.
        outcome: Result<(), Failure>,
    },
    /// The directories of these instances are on disk.
    Synced {
        /// The instances.
        instances: Vec<InstanceId>,
    },
    /// A process was started, or could not be.
    Launched {
        /// The instance.
        instance: InstanceId,
        /// The process, or why it could not be started.
        outcome: Result<ProcessRecord, Failure>,
    },
    /// A process passed its start check.
    Passed {
        /// The instance.
        instance: InstanceId,
        /// The number of the run.
        run: u64,
        /// The reason why the instance receives no requests, if any.
        unready: Option<String>,
    },
    /// The health of a running process changed.
    HealthChanged {
        /// The instance.
        instance: InstanceId,
        /// The number of the run.
        run: u64,
        /// The reason why the instance receives no requests; none if it is healthy.
        unready: Option<String>,
    },
    /// A running process failed its start check, or stopped listening since.
    CheckFailed {
        /// The instance.
        instance: InstanceId,
        /// The number of the run.
        run: u64,
        /// The cause of the failure.
        failure: Failure,
    },
    /// An instance exceeded its disk limit.
    DiskLimitExceeded {
        /// The instance.
        instance: InstanceId,
        /// How much it wrote.
        failure: Failure,
    },
    /// The disk needs the space of an instance's `/tmp`.
    DiskNearlyFull {
        /// The instance.
        instance: InstanceId,
        /// The instance's main process at the time of the decision.
        pid: Option<u32>,
        /// The explanation for users.
        failure: Failure,
    },
    /// The deletion of an instance's `/tmp` has ended.
    Cleared {
        /// The instance.
        instance: InstanceId,
    },
    /// A process exited with code 0 by itself. [`Event::Ended`] follows.
    Succeeded {
        /// The instance.
        instance: InstanceId,
        /// The number of the run.
        run: u64,
    },
    /// A process ended in the way of a worker that expects to be started again. [`Event::Ended`] follows.
    RestartExpected {
        /// The instance.
        instance: InstanceId,
        /// The number of the run.
        run: u64,
    },
    /// A process was killed at the end of its grace period. [`Event::Ended`] follows.
    KilledAtDeadline {
        /// The instance.
        instance: InstanceId,
        /// The time of the kill, and the grace period.
        kill: DeadlineKill,
    },
    /// All processes of a run have ended.
    Ended {
        /// The instance.
        instance: InstanceId,
        /// The number of the run.
        run: u64,
        /// Why the process ended, for the report. None if it was told to end, or if its shim was killed too.
        failure: Option<Failure>,
        /// True if the shim ended the process because its lease had expired.
        was_cut_off: bool,
    },
    /// An instance's directory was deleted, or could not be.
    Removed {
        /// The instance.
        instance: InstanceId,
        /// False if the removal must be repeated.
        is_gone: bool,
    },
    /// A period of measuring the running instances has ended.
    ActivityMeasured {
        /// The processor time that each has used in that period.
        processor_times: BTreeMap<InstanceId, Span>,
    },
    /// A build has chosen the version of a tool.
    ToolChosen {
        /// The job of the build.
        job: JobId,
        /// The tool, with its toolchain unless the node's program is used.
        tool: ToolSpec,
    },
    /// A build changed its state.
    BuildChanged {
        /// The job of the build.
        job: JobId,
        /// The new state.
        state: BuildState,
    },
}

/// The delay after a failed removal.
const REMOVE_RETRY_DELAY: Span = Span::seconds(1);

/// The shortest run after which a worker's end counts as planned. A worker that ends sooner has hardly done any
/// work, and would keep the node busy if it were always restarted at once.
const PLANNED_END_AFTER: Span = Span::seconds(10);

impl Local {
    /// Adds the instances of the assignment, and forgets the failures of instances that only need to be on disk.
    /// Repeating the call changes nothing.
    pub fn add_assigned(&mut self, assignment: &Assignment, boot_id: &str) {
        for assigned in &assignment.instances {
            let local =
                self.instances.entry(assigned.id).or_insert_with(|| LocalInstance::idle(Entry::new(assigned, boot_id)));
            local.entry.application = assigned.subject.application_id;

            if assigned.goal == InstanceGoal::Registered && local.is_at_rest() {
                local.clear_failures();
            }
            if local.is_at_rest() {
                local.apply_restart_policy(assigned);
                local.excuse_planned_end(assigned);
            }
        }
    }

    /// Applies an event. Ignores events about instances that are gone, and about earlier runs.
    pub fn apply(&mut self, event: Event, now: Moment) {
        match event {
            Event::LaidOut { instance, outcome } => {
                self.update(instance, |local| local.on_laid_out(outcome, now));
            }
            Event::Synced { instances } => {
                for instance in instances {
                    self.update(instance, |local| {
                        local.entry.is_synced = local.entry.is_laid_out;
                    });
                }
            }
            Event::Launched { instance, outcome } => {
                self.update(instance, |local| local.on_launched(outcome, now));
            }
            Event::Passed { instance, run, unready } => {
                self.update_run(instance, run, |local| local.on_passed(unready, now));
            }
            Event::HealthChanged { instance, run, unready } => {
                self.update_run(instance, run, |local| local.entry.unready = unready);
            }
            Event::CheckFailed { instance, run, failure } => {
                self.update_run(instance, run, |local| local.check_failed(failure));
            }
            Event::DiskLimitExceeded { instance, failure } => self.update(instance, |local| {
                local.is_over_quota = true;
                local.check_failed(failure);
            }),
            Event::DiskNearlyFull { instance, pid, failure } => {
                self.update(instance, |local| local.on_disk_short(pid, failure));
            }
            Event::Cleared { instance } => self.update(instance, |local| local.work = None),
            Event::Ended { instance, run, failure, was_cut_off } => {
                if was_cut_off {
                    self.update_run(instance, run, LocalInstance::cut_off);
                }
                self.on_ended(instance, run, failure, now);
            }
            Event::Succeeded { instance, run } => {
                self.update_run(instance, run, |local| local.entry.has_succeeded = true);
            }
            Event::RestartExpected { instance, run } => {
                self.update_run(instance, run, |local| {
                    local.expects_restart = local.has_run_for(PLANNED_END_AFTER, now);
                });
            }
            Event::KilledAtDeadline { instance, kill } => self.on_killed_at_deadline(instance, kill),
            Event::Removed { instance, is_gone } => self.on_removed(instance, is_gone, now),
            Event::ActivityMeasured { processor_times } => {
                for (instance, time) in processor_times {
                    self.update(instance, |local| local.entry.activity = time.0.checked_ilog2().unwrap_or(0));
                }
            }
            Event::ToolChosen { job, tool } => {
                if let Some(build) = self.builds.get_mut(&job) {
                    build.tools.push(tool);
                }
            }
            Event::BuildChanged { job, state } => {
                if let Some(build) = self.builds.get_mut(&job) {
                    build.state = state;
                }
            }
        }
    }

    /// Records that an instance is being laid out.
    pub fn begin_lay_out(&mut self, instance: InstanceId) {
        self.update(instance, |local| {
            local.count_retry();
            local.work = Some(Work::LayingOut);
        });
    }

    /// Records that an instance is being launched. Allocates a port if it needs one.
    ///
    /// # Errors
    /// If no port is free. The failure is recorded, and the start will be tried again.
    pub fn begin_launch(
        &mut self,
        assigned: &AssignedInstance,
        port_check: PortCheck,
        now: Moment,
    ) -> Result<(), NoFreePort> {
        let Some(local) = self.instances.get_mut(&assigned.id) else {
            return Ok(());
        };
        local.count_retry();
        local.expects_restart = false;
        local.resumption = (local.resumption == Some(Resumption::Due)).then_some(Resumption::Begun(now));

        if !assigned.standalone && local.entry.port.is_none() {
            match self.ports.take_checked(port_check) {
                Ok(port) => local.entry.port = Some(port),
                Err(no_port) => {
                    local.fail(failure(FailureCode::NoPort, no_port.to_string()), false, now);
                    return Err(no_port);
                }
            }
        }

        local.entry.runs += 1;
        local.entry.grace = assigned.longest_grace();
        local.entry.has_succeeded = false;
        local.work = Some(Work::Launching);
        Ok(())
    }

    /// Records that the process has been told to end.
    pub fn begin_stop(&mut self, instance: InstanceId, kill_at: Moment) {
        self.update(instance, |local| {
            let condition = std::mem::replace(&mut local.condition, Condition::Idle);
            local.condition = match condition {
                Condition::Idle => Condition::Idle,
                Condition::Starting(process) | Condition::Running { process, .. } => {
                    Condition::Stopping { process, kill_at, reason: StopReason::NotWanted }
                }
                Condition::Failing { process, failure } => {
                    Condition::Stopping { process, kill_at, reason: StopReason::Failed(failure) }
                }
                Condition::Stopping { process, reason, .. } => Condition::Stopping { process, kill_at, reason },
            };
        });
    }

    /// Records when the grace period of a stopping process ends.
    pub fn record_stop_deadline(&mut self, instance: InstanceId, deadline: Timestamp) {
        self.update(instance, |local| local.stop_deadline = Some(deadline));
    }

    /// Records that an instance's task has been canceled.
    pub fn begin_cancel(&mut self, instance: InstanceId) {
        self.update(instance, |local| local.work = Some(Work::Canceling));
    }

    /// Records that an instance is being removed.
    pub fn begin_remove(&mut self, instance: InstanceId) {
        self.update(instance, |local| local.work = Some(Work::Removing));
    }

    /// Records that an instance's `/tmp` is being deleted, and returns the reason.
    pub fn begin_clear(&mut self, instance: InstanceId) -> Option<String> {
        let local = self.instances.get_mut(&instance)?;
        let reason = local.clear_reason.take()?;
        local.work = Some(Work::Clearing);
        // Startup commands and templates may have written files there.
        local.entry.needs_startup = true;
        Some(reason)
    }

    /// Records that a build has started.
    pub fn begin_build(&mut self, job: JobId, kind: ProcessKind) {
        self.builds.insert(job, LocalBuild { kind, state: BuildState::Running, is_aborted: false, tools: Vec::new() });
    }

    /// Records that a build has been canceled.
    pub fn begin_abort(&mut self, job: JobId) {
        if let Some(build) = self.builds.get_mut(&job) {
            build.is_aborted = true;
        }
    }

    /// Forgets a build that has ended.
    pub fn forget_build(&mut self, job: JobId) {
        self.builds.remove(&job);
    }

    /// Forgets the earlier restarts of instances that have run well for long enough.
    pub fn reset_restarts(&mut self, now: Moment) {
        for local in self.instances.values_mut() {
            if local.entry.restarts > 0 && local.is_stable(now) {
                local.entry.restarts = 0;
                local.entry.last_failure = None;
            }
        }
    }

    fn update(&mut self, instance: InstanceId, change: impl FnOnce(&mut LocalInstance)) {
        if let Some(local) = self.instances.get_mut(&instance) {
            change(local);
        }
    }

    fn update_run(&mut self, instance: InstanceId, run: u64, change: impl FnOnce(&mut LocalInstance)) {
        self.update(instance, |local| {
            if local.entry.runs == run {
                change(local);
            }
        });
    }

    fn on_ended(&mut self, instance: InstanceId, run: u64, failure: Option<Failure>, now: Moment) {
        let Some(local) = self.instances.get_mut(&instance) else {
            return;
        };
        if local.entry.runs != run || local.condition == Condition::Idle {
            return;
        }

        if let Some(port) = local.on_ended(failure, now) {
            self.ports.release(port);
        }
    }

    fn on_killed_at_deadline(&mut self, instance: InstanceId, kill: DeadlineKill) {
        self.deadline_kills.insert(instance, kill);
        if self.deadline_kills.len() > DEADLINE_KILLS_MAX
            && let Some(oldest) = self.deadline_kills.iter().min_by_key(|(_, kill)| kill.at).map(|(id, _)| *id)
        {
            self.deadline_kills.remove(&oldest);
        }
    }

    fn on_removed(&mut self, instance: InstanceId, is_gone: bool, now: Moment) {
        if !is_gone {
            self.update(instance, |local| {
                local.work = None;
                local.retry_removal_at = Some(now.after(REMOVE_RETRY_DELAY));
            });
            return;
        }

        let removed = self.instances.remove(&instance);
        if let Some(port) = removed.and_then(|local| local.entry.port) {
            self.ports.release(port);
        }
    }
}

impl LocalInstance {
    /// True if it is laid out, and has no process and no task.
    fn is_at_rest(&self) -> bool {
        self.condition == Condition::Idle && self.work.is_none() && self.entry.is_laid_out
    }

    /// Decides whether the instance runs again. A standalone process that has succeeded is done, even if it is stopped
    /// and started.
    fn apply_restart_policy(&mut self, assigned: &AssignedInstance) {
        let policy = assigned.runtime.image().map_or(RestartPolicy::Always, |image| image.container.restart);
        let entry = &mut self.entry;
        let has_exited = entry.failure.as_ref().is_some_and(|failure| failure.code == FailureCode::Exited);

        entry.is_finished = match policy {
            RestartPolicy::Always => false,
            _ if entry.has_succeeded && assigned.standalone => {
                entry.failure = None;
                entry.restarts = 0;
                true
            }
            RestartPolicy::OnFailure => has_exited && entry.has_succeeded,
            RestartPolicy::Never => has_exited,
        };
    }

    /// Lets a worker that has ended by design start again at once. That is not counted as a restart, so it causes
    /// neither a rollback nor an alert.
    fn excuse_planned_end(&mut self, assigned: &AssignedInstance) {
        let is_worker = assigned.standalone && !assigned.is_server;
        if !self.expects_restart || !is_worker || self.entry.is_finished {
            return;
        }

        self.expects_restart = false;
        self.entry.failure = None;
        self.entry.last_failure = None;
        self.entry.restarts = 0;
        self.retry_at = None;
    }

    /// Forgets failures, so that the next start is like the first.
    fn clear_failures(&mut self) {
        self.entry.failure = None;
        self.entry.last_failure = None;
        self.entry.restarts = 0;
        self.entry.needs_startup = true;
        self.entry.has_served = false;
        self.retry_at = None;
        self.ports_lost = 0;
    }

    fn fail(&mut self, failure: Failure, had_run: bool, now: Moment) {
        self.retry_after_backoff(had_run, now);
        self.entry.failure = Some(failure);
    }

    fn retry_after_backoff(&mut self, had_run: bool, now: Moment) {
        let delay = delay_before_restart(self.entry.restarts, had_run);
        self.retry_at = Some(now.after(delay));
    }

    /// Counts an attempt after a failure as a restart.
    fn count_retry(&mut self) {
        if self.entry.failure.is_some() {
            self.entry.restarts = self.entry.restarts.saturating_add(1);
        }
        self.retry_at = None;
    }

    fn is_stable(&self, now: Moment) -> bool {
        self.has_run_for(STABLE_AFTER, now)
    }

    fn has_run_for(&self, duration: Span, now: Moment) -> bool {
        match &self.condition {
            Condition::Running { since, .. } => now.since(*since) >= duration,
            Condition::Idle | Condition::Starting(_) | Condition::Failing { .. } | Condition::Stopping { .. } => false,
        }
    }

    fn on_laid_out(&mut self, outcome: Result<(), Failure>, now: Moment) {
        self.work = None;
        match outcome {
            Ok(()) => {
                self.entry.is_laid_out = true;
                self.entry.needs_startup = true;
                self.entry.failure = None;
            }
            Err(failure) if failure.code == FailureCode::Aborted => {}
            Err(failure) => self.fail(failure, false, now),
        }
    }

    fn on_launched(&mut self, outcome: Result<ProcessRecord, Failure>, now: Moment) {
        self.work = None;
        self.reset_if_over_quota();
        match outcome {
            Ok(process) => {
                self.entry.needs_startup = false;
                self.entry.unready = None;
                self.condition = Condition::Starting(process);
            }
            Err(failure) if failure.code == FailureCode::Aborted => {}
            Err(failure) => self.fail(failure, false, now),
        }
    }

    fn on_passed(&mut self, unready: Option<String>, now: Moment) {
        if let Condition::Starting(process) = &self.condition {
            self.entry.has_served = true;
            self.entry.unready = unready;
            self.condition = Condition::Running { process: process.clone(), since: now };
            self.entry.last_failure = self.entry.failure.take();
            self.ports_lost = 0;
        }
    }

    /// Marks the process as failing, so that [`plan`](crate::instances::plan::plan) stops it.
    fn check_failed(&mut self, failure: Failure) {
        if let Condition::Starting(process) | Condition::Running { process, .. } = &self.condition {
            self.condition = Condition::Failing { process: process.clone(), failure };
        }
    }

    /// Ignores the event if the instance has started or ended since the decision.
    fn on_disk_short(&mut self, pid: Option<u32>, failure: Failure) {
        let current_pid = self.condition.process().map(|process| process.application.pid);
        if self.work.is_none() && current_pid == pid {
            self.clear_reason = Some(failure.message.clone());
            self.check_failed(failure);
        }
    }

    /// Records that the shim stopped the process. This is not a failure, just as if the heart had stopped it.
    fn cut_off(&mut self) {
        if let Condition::Starting(process) | Condition::Running { process, .. } = &self.condition {
            self.condition =
                Condition::Stopping { process: process.clone(), kill_at: Moment(0), reason: StopReason::NotWanted };
        }
    }

    /// Lays the instance out again if it has exceeded its disk limit, because its files would exceed the limit again.
    fn reset_if_over_quota(&mut self) {
        if std::mem::take(&mut self.is_over_quota) {
            self.entry.is_laid_out = false;
            self.entry.is_synced = false;
            self.entry.needs_startup = true;
        }
    }

    /// Records the end of the process. Returns the port that the instance gives up, if another process has taken it.
    fn on_ended(&mut self, end_failure: Option<Failure>, now: Moment) -> Option<u16> {
        let had_run = matches!(self.condition, Condition::Running { .. });
        if self.is_stable(now) {
            self.entry.restarts = 0;
        }
        self.reset_if_over_quota();
        self.stop_deadline = None;

        let failure = match std::mem::replace(&mut self.condition, Condition::Idle) {
            Condition::Stopping { reason: StopReason::NotWanted, .. } => {
                self.clear_failures();
                self.entry.needs_startup = !self.entry.is_asleep || !self.entry.is_laid_out;
                return None;
            }
            Condition::Stopping { reason: StopReason::Failed(failure), .. } | Condition::Failing { failure, .. } => {
                failure
            }
            Condition::Idle | Condition::Starting(_) | Condition::Running { .. } => {
                let Some(end_failure) = end_failure else {
                    // Without a failure, the next start is not a restart.
                    self.retry_after_backoff(had_run, now);
                    return None;
                };
                end_failure
            }
        };

        if failure.code != FailureCode::PortTaken {
            self.fail(failure, had_run, now);
            return None;
        }

        self.ports_lost += 1;
        if self.ports_lost >= PORT_TRIES {
            self.ports_lost = 0;
            self.fail(failure, false, now);
        }
        self.entry.port.take()
    }
}

#[cfg(test)]
mod tests;
