//! The main loop: compares what should run with what is running, and acts.
//!
//! ```text
//! assignment ─┐                 ┌─► journal
//! events ─────┼─► Local ─► plan ┼─► tasks (execute, build) ──► events
//! deadlines ──┘                 └─► snapshot ──► reports
//! ```
//! [`MainLoop`] owns the [`Local`] state, which nothing else may change. The loop never waits for a process, a
//! pacemaker or a disk: tasks do the waiting, and report by events.

use std::collections::BTreeMap;
use std::sync::Arc;

use common::assignment::{AssignedInstance, Assignment};
use common::fence::{FenceReport, LeaseState};
use common::grace::{SHORT_GRACE, ShorteningReason};
use common::id::{InstanceId, JobId};
use common::routing_table::WakeReason;
use common::time::Span;
use node::tls::wall_clock;
use tokio::sync::{mpsc, oneshot, watch};
use tokio_util::sync::CancellationToken;

use super::execute::{Executor, Launch};
use super::local::journal::Journal;
use super::local::{Event, Fence, Local};
use super::plan::{self, HeartAction};
use super::snapshot::Snapshot;
use super::start_queue;
use crate::cluster::contact::{Contact, FenceRule};
use crate::crash_point::CrashPoint;
use crate::machine::clock::{Clock, Moment};
use crate::machine::ports;
use crate::machine::run_queue::RunQueue;
use crate::process::kind::ProcessKind;
use crate::process::runs;
use crate::process::shim::ProcessRecord;

/// How many events to apply before planning again, so that a burst needs only one plan.
const EVENTS_PER_TICK: usize = 256;

/// How long after creating a directory to flush it to disk. A flush covers the whole file system, so the delay keeps it
/// out of the way of starting instances, and combines several directories.
const HOUSEKEEPING_DELAY: Span = Span::seconds(5);

/// How often housekeeping runs if nothing changes, because kept logs expire.
const HOUSEKEEPING_INTERVAL: Span = Span::seconds(60 * 60);

/// A request to keep an instance awake.
#[derive(Debug)]
pub(crate) struct WakeRequest {
    pub(crate) instance: InstanceId,
    pub(crate) reason: WakeReason,
    /// The channel for the answer: true if the instance runs.
    pub(crate) reply: oneshot::Sender<bool>,
}

/// The state of the main loop.
#[derive(Debug)]
pub(crate) struct MainLoop {
    pub(crate) local: Local,
    pub(crate) journal: Journal,
    pub(crate) executor: Executor,
    pub(crate) boot_id: String,
    pub(crate) clock: Clock,
    pub(crate) contact: Arc<Contact>,
    pub(crate) fence: FenceRule,
    pub(crate) data_fences: watch::Receiver<Option<FenceReport>>,
    pub(crate) assignments: watch::Receiver<Option<Arc<Assignment>>>,
    pub(crate) events: mpsc::Receiver<Event>,
    pub(crate) wake_requests: mpsc::Receiver<WakeRequest>,

    pub(crate) snapshot: watch::Sender<Snapshot>,
    pub(crate) work: BTreeMap<InstanceId, CancellationToken>,
    pub(crate) builds: BTreeMap<JobId, CancellationToken>,
    pub(crate) housekeeping: Housekeeping,
    pub(crate) pause: CancellationToken,
}

/// When to flush directories to disk and remove unused packages.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Housekeeping {
    due: Option<Moment>,
    is_running: bool,
}

impl Housekeeping {
    /// Schedules housekeeping after a short delay, unless it is already due earlier.
    fn plan(&mut self, now: Moment) {
        self.plan_after(HOUSEKEEPING_DELAY, now);
    }

    fn plan_after(&mut self, span: Span, now: Moment) {
        let at = now.after(span);
        self.due = Some(self.due.map_or(at, |due| due.min(at)));
    }
}

impl MainLoop {
    /// Runs until the heart is shut down. Processes keep running.
    pub(crate) async fn run(mut self) {
        let shutdown = self.executor.shutdown.clone();
        let contact = Arc::clone(&self.contact);
        self.apply_assignment();
        self.housekeeping.plan(self.clock.now());

        let pause = self.pause.clone();
        let mut is_crowded = self.executor.watch_disk();
        let mut waiting_wakes = Vec::new();

        while !pause.is_cancelled() {
            self.tick();
            waiting_wakes = self.answer_wakes(waiting_wakes);
            let wakeup = self.next_wakeup();
            tokio::select! {
                () = shutdown.cancelled() => break,
                () = pause.cancelled() => break,
                changed = self.assignments.changed() => {
                    if changed.is_err() {
                        break;
                    }
                    self.apply_assignment();
                }
                () = contact.reconnected.notified() => {}
                Ok(()) = self.data_fences.changed() => {}
                Ok(()) = is_crowded.changed() => self.housekeeping.plan(self.clock.now()),
                Some(event) = self.events.recv() => self.handle_events(event),
                Some(request) = self.wake_requests.recv() => {
                    self.local.record_request(request.instance, request.reason, self.clock.now());
                    waiting_wakes.push(request);
                }
                () = tokio::time::sleep_until(wakeup) => {}
            }
        }

        for cancelled in self.work.values().chain(self.builds.values()) {
            cancelled.cancel();
        }
        // Later events of the tasks are ignored; the next heart finds the results on disk.
        self.events.close();
        drop((self.wake_requests, waiting_wakes));
        if pause.is_cancelled() {
            // Reports continue meanwhile.
            shutdown.cancelled().await;
        }
    }

    fn next_wakeup(&self) -> tokio::time::Instant {
        /// The longest sleep if nothing is due, long enough to cost nothing.
        const SLEEP_MAX: Span = Span::seconds(60);

        let now = self.clock.now();
        let Housekeeping { due, is_running } = self.housekeeping;
        let may_begin_housekeeping = !is_running && self.assignments.borrow().is_some();

        let deadlines = [
            self.local.next_deadline(now),
            self.fence.deadline(self.contact.last_contact()),
            if may_begin_housekeeping { due } else { None },
            (!self.local.queued.is_empty()).then(|| now.after(start_queue::POLL_INTERVAL)),
        ];

        let next = deadlines.into_iter().flatten().min();
        let span = next.map_or(SLEEP_MAX, |next| next.since(now).min(SLEEP_MAX));
        tokio::time::Instant::now() + span.duration()
    }

    fn assignment(&self) -> Option<Arc<Assignment>> {
        self.assignments.borrow().clone()
    }

    fn apply_assignment(&mut self) {
        let Some(assignment) = self.assignments.borrow_and_update().clone() else { return };
        tracing::debug!(generation = %assignment.generation, "assignment");
        self.housekeeping.plan(self.clock.now());
    }

    fn handle_events(&mut self, first: Event) {
        let mut next = Some(first);
        for _ in 0..EVENTS_PER_TICK {
            let Some(event) = next else { return };
            self.handle_event(event);
            next = self.events.try_recv().ok();
        }
        if let Some(event) = next {
            self.handle_event(event);
        }
    }

    fn handle_event(&mut self, event: Event) {
        let now = self.clock.now();
        match &event {
            Event::LaidOut { instance, .. } | Event::Launched { instance, .. } => {
                self.work.remove(instance);
                self.housekeeping.plan(now);
            }
            Event::Synced { .. } => {
                self.housekeeping.is_running = false;
                self.housekeeping.plan_after(HOUSEKEEPING_INTERVAL, now);
            }
            Event::BuildChanged { job, state } if crate::builds::build::is_final(state) => {
                self.builds.remove(job);
            }
            Event::Ended { instance, .. } => {
                self.executor.stopping().remove(instance);
            }
            // The instance's tree may be unused now.
            Event::Removed { .. } => self.housekeeping.plan(now),
            Event::Passed { .. }
            | Event::Succeeded { .. }
            | Event::RestartExpected { .. }
            | Event::KilledAtDeadline { .. }
            | Event::HealthChanged { .. }
            | Event::CheckFailed { .. }
            | Event::DiskLimitExceeded { .. }
            | Event::DiskNearlyFull { .. }
            | Event::Cleared { .. }
            | Event::ActivityMeasured { .. }
            | Event::ToolChosen { .. }
            | Event::BuildChanged { .. } => {}
        }

        self.local.apply(event, now);
    }

    /// One round: forget old restarts, check the fence, plan, act, update the journal, publish.
    fn tick(&mut self) {
        let now = self.clock.now();
        self.local.reset_restarts(now);

        let fence = self.contact.evaluate(&mut self.fence, now);
        if fence != self.local.fence {
            tracing::info!(?fence, "the lease of exclusive instances changed");
            self.local.fence = fence;
        }
        // Before the first acknowledged report, a confirmation would not open the fence, and would only repeat this.
        if fence == Fence::Unconfirmed && self.contact.last_contact().acknowledged.is_some() {
            self.contact.confirm.notify_one();
        }

        self.local.lapsing = self
            .data_fences
            .borrow()
            .iter()
            .flat_map(|report| &report.statuses)
            .filter(|(_, status)| status.lease == LeaseState::Lapsing)
            .map(|(application, _)| *application)
            .collect();

        if let Some(assignment) = self.assignment() {
            self.local.add_assigned(&assignment, &self.boot_id);
            for assigned in &assignment.instances {
                self.local.sleep_if_idle(assigned, now);
            }
            let actions = plan::plan(&assignment, &self.local, now);
            self.queue_starts(&actions, &assignment, now);
            for action in actions {
                self.execute(action, &assignment, now);
            }
            for (id, reason) in plan::due_shortenings(&assignment, &self.local, now) {
                self.shorten_grace(id, reason, now);
            }
            self.begin_housekeeping(&assignment, now);
        }

        self.write_journal();
        let snapshot = Snapshot::of(self.assignment().as_deref(), &self.local);
        self.snapshot.send_if_modified(|published| {
            let is_changed = *published != snapshot;
            *published = snapshot;
            is_changed
        });
    }

    /// Decides which of the planned launches wait for their turn.
    fn queue_starts(&mut self, actions: &[HeartAction], assignment: &Assignment, now: Moment) {
        let queue = start_queue::in_order(actions, assignment, &self.local);
        let free = if queue.is_empty() { 0 } else { start_queue::free_slots(&self.local, now, RunQueue::read()) };
        self.local.queued = queue.into_iter().skip(free).collect();
    }

    /// Answers wake requests, and returns those whose instances are still starting.
    fn answer_wakes(&self, requests: Vec<WakeRequest>) -> Vec<WakeRequest> {
        let mut waiting = Vec::new();
        for request in requests {
            let answer = match self.local.is_awake(request.instance) {
                None if self.assignment().is_none() => Some(false),
                answer => answer,
            };
            if let Some(is_awake) = answer {
                // This fails if the router has stopped waiting.
                request.reply.send(is_awake).ok();
            } else if !request.reply.is_closed() {
                waiting.push(request);
            }
        }
        waiting
    }

    fn execute(&mut self, action: HeartAction, assignment: &Assignment, now: Moment) {
        if matches!(action, HeartAction::Launch(id) if self.local.queued.contains(&id)) {
            return;
        }
        tracing::debug!(?action, "acting");
        self.executor.metrics.record_action();

        match action {
            HeartAction::LayOut(id) => {
                let Some(assigned) = assignment.instance(id) else {
                    return;
                };
                self.local.begin_lay_out(id);
                let cancelled = self.begin_work(id);
                self.executor.lay_out(assigned.clone(), cancelled);
            }
            HeartAction::Launch(id) => {
                let Some(assigned) = assignment.instance(id) else {
                    return;
                };
                self.launch(assigned, now);
            }
            HeartAction::CancelTask(id) => {
                self.local.begin_cancel(id);
                if let Some(cancelled) = self.work.get(&id) {
                    cancelled.cancel();
                }
            }
            HeartAction::Stop(id) => self.stop(id, assignment, now),
            HeartAction::Kill(id) => {
                let retry_at = now.after(super::local::KILL_MARGIN);
                self.local.begin_stop(id, retry_at);
                if let Some(process) = self.process(id) {
                    self.executor.kill(id, process.clone());
                }
            }
            HeartAction::Remove(id) => {
                let application = self.local.instances.get(&id).map(|instance| instance.entry.application);
                self.local.begin_remove(id);
                self.executor.remove(application.unwrap_or_default(), id);
            }
            HeartAction::ClearTemporary(id) => {
                if let Some(reason) = self.local.begin_clear(id) {
                    self.executor.clear_temporary(id, reason);
                }
            }
            HeartAction::Build(job) => self.build(assignment, job),
            HeartAction::AbortBuild(job) => {
                self.local.begin_abort(job);
                if let Some(cancelled) = self.builds.get(&job) {
                    cancelled.cancel();
                }
            }
            HeartAction::ForgetBuild(job) => self.local.forget_build(job),
        }
    }

    fn launch(&mut self, assigned: &AssignedInstance, now: Moment) {
        let id = assigned.id;
        let is_restart = self.local.instances.get(&id).is_some_and(|actual| actual.entry.failure.is_some());
        if is_restart {
            self.executor.metrics.record_restart();
        }

        let had_port = self.has_port(id) || assigned.standalone;
        if let Err(no_port) = self.local.begin_launch(assigned, ports::BY_BINDING, now) {
            tracing::error!(instance = %id, error = %no_port, "could not start an instance");
            return;
        }

        let Some(actual) = self.local.instances.get(&id) else {
            return;
        };
        let entry = actual.entry.clone();
        let recorded = self.journal.record(id, Some(&entry));
        // A new port must be in the journal before a process uses it. The number of runs need not be.
        let journaled = (!had_port).then_some(recorded);

        let cancelled = self.begin_work(id);
        self.executor.launch(Launch {
            one_off: None,
            assigned: assigned.clone(),
            port: entry.port,
            run: entry.runs,
            needs_startup: entry.needs_startup,
            has_served: entry.has_served,
            journaled,
            cancelled,
        });
    }

    fn has_port(&self, id: InstanceId) -> bool {
        self.local.instances.get(&id).is_some_and(|instance| instance.entry.port.is_some())
    }

    fn process(&self, id: InstanceId) -> Option<&ProcessRecord> {
        self.local.instances.get(&id).and_then(|instance| instance.condition.process())
    }

    fn stop(&mut self, id: InstanceId, assignment: &Assignment, now: Moment) {
        let kill_at = plan::kill_at(assignment, &self.local, id, now);
        let grace = self.local.instances.get(&id).map_or(Span(0), |instance| instance.entry.grace);
        self.local.begin_stop(id, kill_at);
        self.local.record_stop_deadline(id, wall_clock().after(grace.min(kill_at.since(now))));

        if let Some(process) = self.process(id) {
            self.executor.stopping().insert(id);
            runs::request_stop(process);
            self.executor.crash.at(CrashPoint::AfterStop);
        }
    }

    fn shorten_grace(&mut self, id: InstanceId, reason: ShorteningReason, now: Moment) {
        self.local.begin_stop(id, plan::shortened_kill_at(now));
        self.local.record_stop_deadline(id, wall_clock().after(SHORT_GRACE));
        self.executor.shorten_grace(id, reason);
    }

    fn build(&mut self, assignment: &Assignment, job: JobId) {
        let Some(assigned) = assignment.builds.iter().find(|build| build.job == job) else {
            return;
        };

        self.local.begin_build(job, ProcessKind::of_build(assigned));
        let cancelled = self.executor.shutdown.child_token();
        self.builds.insert(job, cancelled.clone());
        self.executor.build(assigned.clone(), cancelled);
    }

    fn begin_work(&mut self, id: InstanceId) -> CancellationToken {
        let cancelled = self.executor.shutdown.child_token();
        self.work.insert(id, cancelled.clone());
        cancelled
    }

    /// Passes all changed entries to the journal, without waiting until they are on disk.
    fn write_journal(&mut self) {
        let removed: Vec<InstanceId> =
            self.journal.instances().filter(|id| !self.local.instances.contains_key(id)).collect();
        for id in removed {
            drop(self.journal.record(id, None));
        }
        for (id, instance) in &self.local.instances {
            drop(self.journal.record(*id, Some(&instance.entry)));
        }
    }

    /// Flushes new directories to disk, and removes unused packages, in the background.
    fn begin_housekeeping(&mut self, assignment: &Assignment, now: Moment) {
        let is_due = self.housekeeping.due.is_some_and(|due| due <= now);
        if !is_due || self.housekeeping.is_running {
            return;
        }

        self.housekeeping = Housekeeping { due: None, is_running: true };
        let instances = self
            .local
            .instances
            .iter()
            .filter(|(_, instance)| instance.entry.is_laid_out && !instance.entry.is_synced)
            .map(|(id, _)| *id)
            .collect();
        self.executor.begin_housekeeping(instances, assignment);
    }
}
