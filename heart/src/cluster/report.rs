//! Reports what runs on this node, immediately after any change and at least twice a second. A report leaves out the
//! instances that are the same as in the last one, if the leader has acknowledged that.
//!
//! The main loop publishes a [`Snapshot`], and this task posts the newest one. A slow pacemaker delays only reports,
//! and changes in the meantime are combined into one.

mod load;
mod mail;
mod overload;
mod shortage;

pub use load::read as machine_load;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use common::air_gap::AirGapReport;
use common::api::ProblemCode;
use common::assignment::{HeartReport, InstanceReport, Isolation, REPORT_INTERVAL, Report};
use common::fence::FenceReport;
use common::id::{ApplicationId, InstanceId};
use common::instance::InstanceState;
use common::protocol::ProtocolVersion;
use common::server_sleep::ServerSleep;
use common::time::Span;
use host::error_chain;
use node::tls::wall_clock;
use tokio::sync::watch;

use super::contact::{PacemakerContext, REMOVED_DELAY, node_ttl};
use super::follow::Assignments;
use crate::air_gap_records;
use crate::crash_point::CrashPoint;
use crate::instances::commands::EndedCommands;
use crate::instances::keep::watch_unclaimed;
use crate::instances::keep_lease::LeaseKeeper;
use crate::instances::snapshot::{Snapshot, Usages};
use crate::metrics::Metrics;
use crate::output::log_drains::DrainStatuses;
use crate::runtimes::server::sleep_links::status_of;
use crate::runtimes::server::watch_programs;

/// How long to wait for the acknowledgment of a report before posting a newer one. This lets the client try each of
/// five pacemakers for a second. With less time, it would always start with the same pacemakers, and never reach
/// the pacemaker that responds.
const ACK_TIMEOUT: Duration = Duration::from_secs(6);

/// How long a kill at a deadline stays in the reports: long enough for the user who deployed to look at the status.
const DEADLINE_KILL_REPORTED_FOR: Span = Span::seconds(60 * 60);

/// Posts reports until the heart shuts down.
#[derive(Debug)]
pub(crate) struct Reporter {
    pub(crate) context: PacemakerContext,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) snapshot: watch::Receiver<Snapshot>,
    /// The TTL until an assignment contains it.
    pub(crate) node_ttl: Span,
    /// The lease of exclusive instances, if they are fenced.
    pub(crate) lease: Option<LeaseKeeper>,
    /// The resource usage of instances, from the last measurement.
    pub(crate) usages: watch::Receiver<Arc<Usages>>,
    /// How this node isolates applications.
    pub(crate) isolation: Isolation,
    /// The reason why the ports of instances are open.
    pub(crate) firewall_failure: watch::Receiver<Option<String>>,
    /// Names the managed servers whose programs are watched.
    pub(crate) assignments: Assignments,
    /// The newer patch releases of the toolchains in use.
    pub(crate) newer_tools: watch::Receiver<Vec<common::assignment::NewerTool>>,
    /// The updates that the system needs.
    pub(crate) system: watch::Receiver<Option<common::assignment::SystemUpdates>>,
    /// The status of each log drain, which the task of the drains updates.
    pub(crate) log_drains: watch::Sender<DrainStatuses>,
    /// The outcomes of cron commands. The task that runs the commands updates them.
    pub(crate) commands: watch::Sender<EndedCommands>,
    /// The state of the node's roles for data whose standby takes over by itself.
    pub(crate) fences: watch::Receiver<Option<FenceReport>>,
}

/// Logs that reports have begun to fail, or work again.
fn log_change(outcome: &Result<(), String>, was_acked: bool) {
    match outcome {
        Err(reason) if was_acked => {
            tracing::warn!(reason, "could not report to any pacemaker: retrying");
        }
        Ok(()) if !was_acked => tracing::info!("reporting to a pacemaker works again"),
        Ok(()) | Err(_) => {}
    }
}

impl Reporter {
    /// Posts reports until the heart shuts down.
    pub(crate) async fn run(mut self) {
        let incarnation = getrandom::u64().unwrap_or_else(|_| u64::from(std::process::id()));
        let mut sequence = 0;
        let mut ticker = host::aligned_ticker(REPORT_INTERVAL.duration());
        let mut is_acked = true;
        let mut acknowledged = None;
        let mut overloads = overload::Overloads::default();
        let mut mail_failures = mail::MailFailures::default();
        let mut shortages = shortage::Shortages::default();
        let missing_programs = watch_programs(self.assignments.clone(), self.context.directories.clone());
        let retained = watch_unclaimed(self.context.directories.clone());

        loop {
            tokio::select! {
                () = self.context.shutdown.cancelled() => return,
                _ = ticker.tick() => {}
                // The usages say where an instance has written, which `pm deploy` shows at its end.
                Ok(()) = self.usages.changed(), if is_acked => {}
                Ok(()) = self.fences.changed(), if is_acked => {}
                // If no pacemaker responds, changes wait for the next interval.
                changed = self.snapshot.changed(), if is_acked => if changed.is_err() {
                    return;
                },
            }

            sequence += 1;
            self.isolation.firewall_failure = self.firewall_failure.borrow().clone();
            let snapshot = self.current_snapshot();
            if snapshot.instances.iter().any(|instance| instance.pid.is_some()) {
                self.context.crash.at(CrashPoint::BeforeReport);
            }

            let load = load::read(self.context.directories.root());
            let cluster = if self.context.cluster.is_empty() { snapshot.cluster } else { self.context.cluster.clone() };
            let mut report = HeartReport {
                incarnation,
                sequence,
                assignment: snapshot.assignment,
                overloaded: overloads.check(&snapshot.instances, &self.context.directories),
                mail_failures: mail_failures.check(&snapshot.instances, &self.context.directories),
                server_sleep: self.server_sleep(&snapshot.instances),
                clock: Some(wall_clock()),
                instances: snapshot.instances,
                changes: None,
                builds: snapshot.builds,
                commands: self.commands.borrow().clone(),
                stop_deadlines: snapshot.stop_deadlines,
                deadline_kills: snapshot.deadline_kills,
                older_supervisors: snapshot.older_supervisors,
                load,
                shortage: shortages.check(&load),
                isolation: Some(self.isolation.clone()),
                missing_programs: missing_programs.borrow().clone(),
                newer_tools: self.newer_tools.borrow().clone(),
                system: self.system.borrow().clone(),
                log_drains: self.log_drains.borrow().clone(),
                fences: self.fences.borrow().clone(),
                retained: retained.borrow().clone(),
                air_gaps: self.air_gap_reports(),
                protocol: ProtocolVersion::CURRENT,
            };

            let ttl = node_ttl(snapshot.node_ttl, self.node_ttl);
            let shutdown = self.context.shutdown.clone();
            let outcome = tokio::select! {
                () = shutdown.cancelled() => return,
                outcome = self.post(cluster, &mut report, acknowledged.take(), ttl) => outcome,
            };
            acknowledged = outcome.is_ok().then_some(report);
            log_change(&outcome, is_acked);
            is_acked = outcome.is_ok();

            if self.context.contact.is_removed() && self.ends_during(REMOVED_DELAY).await {
                return;
            }
        }
    }

    /// Waits for a while. Returns true if the heart shuts down meanwhile.
    async fn ends_during(&self, delay: Duration) -> bool {
        tokio::time::timeout(delay, self.context.shutdown.cancelled()).await.is_ok()
    }

    /// The newest snapshot, with the usage of its instances and without old kills.
    fn current_snapshot(&mut self) -> Snapshot {
        let mut snapshot = self.snapshot.borrow_and_update().clone();
        let usages = Arc::clone(&self.usages.borrow_and_update());
        let is_measured =
            |instance: &&mut InstanceReport| instance.pid.is_some() || instance.state == InstanceState::Running;
        for instance in snapshot.instances.iter_mut().filter(is_measured) {
            instance.usage = usages.get(&instance.id).cloned();
        }

        let now = wall_clock();
        snapshot.deadline_kills.retain(|_, kill| now.since(kill.at) < DEADLINE_KILL_REPORTED_FOR);
        snapshot
    }

    /// The records of air-gapped applications. They are read after the snapshot, so that the report of a command's end
    /// has its refusals and locks.
    fn air_gap_reports(&self) -> BTreeMap<ApplicationId, AirGapReport> {
        let reports = air_gap_records::collect(&self.context.directories.air_gaps());
        reports
            .inspect_err(|error| tracing::debug!(%error, "could not read the records of air gaps"))
            .unwrap_or_default()
    }

    /// The status of the running servers that can sleep.
    fn server_sleep(&self, instances: &[InstanceReport]) -> BTreeMap<InstanceId, ServerSleep> {
        let assignment = self.assignments.borrow().clone();
        let servers = assignment.iter().flat_map(|assignment| &assignment.instances).filter(|own| own.is_server);
        servers
            .filter_map(|server| {
                let position = instances.binary_search_by_key(&server.id, |instance| instance.id).ok()?;
                let is_running = instances[position].state == InstanceState::Running;
                let status = status_of(server, &self.context.directories.instance(server.id))?;
                is_running.then_some((server.id, status))
            })
            .collect()
    }

    /// Sends the changes since the `acknowledged` report, or else the whole report.
    async fn send(
        &self,
        cluster: String,
        whole: &mut HeartReport,
        acknowledged: Option<HeartReport>,
    ) -> Result<(), pacemaker_client::Error> {
        let post = async |heart| {
            let report = Report { cluster: cluster.clone(), node: self.context.node, heart: Some(heart), router: None };
            self.context.client.report(&report).await.map(drop)
        };

        // Assignments have a basis once every pacemaker understands changes.
        let takes_changes = self.assignments.borrow().as_ref().is_some_and(|own| own.continuity.basis.is_some());
        if takes_changes && let Some(acknowledged) = acknowledged {
            match post(whole.changes_since(&acknowledged)).await {
                Err(error) if error.problem().is_some_and(|problem| problem.code == ProblemCode::WholeReportNeeded) => {
                }
                outcome => return outcome,
            }
        }
        post(whole.clone()).await
    }

    /// Posts a report. An error says why it was not acknowledged.
    async fn post(
        &mut self,
        cluster: String,
        report: &mut HeartReport,
        acknowledged: Option<HeartReport>,
        ttl: Span,
    ) -> Result<(), String> {
        let sent = self.context.clock.now();
        let posted = tokio::time::timeout(ACK_TIMEOUT, self.send(cluster, report, acknowledged)).await;
        let reason = match posted {
            Ok(Ok(())) => {
                let until = sent.after(ttl);
                // Extend the lease first, because the main loop may start exclusive instances as soon as it knows.
                if let Some(lease) = &mut self.lease {
                    lease.extend(self.context.clock.boot_time(until)).await;
                }
                self.context.contact.record_acknowledged(sent, ttl);
                return Ok(());
            }
            Ok(Err(error)) => error_chain(&error),
            Err(_) => format!("not acknowledged within {}s", ACK_TIMEOUT.as_secs()),
        };

        self.metrics.record_report_failure();
        Err(reason)
    }
}
