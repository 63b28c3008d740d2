//! The problems that the state shows: failed deployments, crons and backups, instances that are down, and certificates.

use std::collections::BTreeMap;

use common::api::notifications::Notification;
use common::id::{ApplicationId, NodeId};
use common::instance::FailureCode;
use common::job::{Job, JobKind, JobState};
use common::node::NodeState;
use common::time::{Span, Timestamp};
use serde::{Deserialize, Serialize};

use crate::records::applications::Application;
use crate::records::crons::RunPhase;
use crate::records::protection::ApprovalRequest;
use crate::records::repositories::{BRANCH, FetchRecord};
use crate::records::users::{PLATFORM, Scope};
use crate::state::State;
use crate::text::{tail, truncate, truncate_message};

/// The lines of output in a message, and their bytes: Discord takes 2,000 characters for everything.
const OUTPUT_LINES: usize = 10;
const OUTPUT_BYTES: usize = 700;
const TITLE_BYTES: usize = 200;
/// Restarts after which an instance keeps restarting. Good programs crash once or twice.
const RESTARTS_THRESHOLD: u32 = 3;
/// The length from which a rate limit is announced. A quota that refills often lets a request through sooner.
const LASTING_LIMIT: Span = Span::seconds(3600);
/// The cause of problems that name no machine.
const CLUSTER_CAUSE: &str = "cluster";

/// A problem that exists now.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Alert {
    /// The alert's scope.
    pub place: Scope,
    /// When it happened, if it is an event and not a condition. It is reported at once then, and a later event with
    /// the same cause is reported again.
    pub event: Option<Timestamp>,
    /// True for an outage. It is reported even if a milder problem with the same cause was already reported.
    pub is_outage: bool,
    /// The alert's message.
    pub notification: Notification,
}

impl Alert {
    pub(super) fn new(scope: Scope, cause: String, title: &str, text: &str) -> Self {
        let notification = Notification {
            cause,
            title: truncate(title, TITLE_BYTES),
            text: truncate_message(text),
            ..Notification::default()
        };
        Self { place: scope, event: None, is_outage: false, notification }
    }

    fn with_output(mut self, output: &str) -> Self {
        let lines: Vec<&str> = output.lines().collect();
        let last_lines = lines.get(lines.len().saturating_sub(OUTPUT_LINES)..).unwrap_or_default();
        self.notification.output = tail(&last_lines.join("\n"), OUTPUT_BYTES);
        self
    }

    pub(super) fn outage_if(self, is_outage: bool) -> Self {
        Self { is_outage, ..self }
    }

    pub(super) fn at(self, event: Timestamp) -> Self {
        Self { event: Some(event), ..self }
    }
}

/// A problem of a machine, or of the group of pacemakers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MachineProblem {
    /// The machine; none for the whole group.
    pub node: Option<NodeId>,
    /// The problem and its remedy, in words.
    pub text: String,
}

impl MachineProblem {
    /// A problem of one machine.
    pub const fn of(node: NodeId, text: String) -> Self {
        Self { node: Some(node), text }
    }

    /// A problem of the whole group.
    pub fn general(text: impl Into<String>) -> Self {
        Self { node: None, text: text.into() }
    }
}

impl State {
    /// The problems of applications and certificates. `now` is the wall clock.
    pub fn alerts(&self, now: Timestamp) -> Vec<Alert> {
        let deployments = self.jobs.values().map(|record| &record.job).filter(|job| is_deployment(job));
        let last_deployments: BTreeMap<_, _> = deployments.clone().map(|job| (job.application, job)).collect();
        let last_successes: BTreeMap<_, _> =
            deployments.filter(|job| job.state == JobState::Succeeded).map(|job| (job.application, job)).collect();
        let failures = last_deployments.values().filter_map(|job| self.failed_deployment(job));
        let rollbacks = last_successes.values().filter_map(|job| self.rolled_back(job));
        let mut alerts: Vec<Alert> = failures.chain(rollbacks).collect();

        for application in self.applications.values() {
            alerts.extend(self.health_alerts(application));
            alerts.extend(self.failed_schedules(application, now));
            alerts.extend(self.failed_fetch(application));
            alerts.extend(self.held_alert(application));
            alerts.extend(self.unreadable_repository(application, now));
            alerts.extend(self.failed_canary(application));
            alerts.extend(self.failing_archives(application));

            let standby = self.file_standby_problem(application, now);
            alerts.extend(
                standby.and_then(|problem| self.alert(application.id, problem.cause, problem.summary, &problem.text)),
            );
            let hole = self.describe_vulnerability(application);
            alerts.extend(hole.and_then(|text| self.alert(application.id, "hole", "has a known hole", &text)));
            let expiry = self.describe_expiry(application);
            alerts.extend(expiry.and_then(|text| self.alert(application.id, "expiry", "will be deleted", &text)));
        }

        alerts.extend(self.problem_of_address_records().map(|problem| {
            Alert::new(
                Scope::Cluster,
                "address-records".to_owned(),
                "The cluster's DNS records are out of date",
                &problem,
            )
        }));
        alerts.extend(self.problem_of_cluster_backups().map(|problem| {
            Alert::new(Scope::Cluster, "cluster-backup".to_owned(), "The backup of the cluster failed", &problem)
        }));

        alerts.extend(self.waiting_requests(now));
        alerts.extend(self.refused_certificate());
        alerts.extend(self.expiring_certificates(now).iter().map(|certificate| {
            // Open incidents are stored under this cause.
            let subject = format!("The certificate of {}", certificate.hostnames);
            let cause = format!("certificate/{}", truncate(&subject, TITLE_BYTES));
            Alert::new(Scope::Cluster, cause, &format!("{subject} expires soon"), &certificate.sentence)
        }));

        alerts
    }

    /// The requests that wait for an approver.
    fn waiting_requests(&self, now: Timestamp) -> impl Iterator<Item = Alert> {
        self.open_requests(now).filter(|request| request.view.approved_by.is_none()).map(
            |ApprovalRequest { scope, view, .. }| {
                let title = format!("{} wants to {}", view.by, view.action);
                let text = format!("This waits for an approver, because {}.\n{}", view.reason, view.url);
                Alert::new(*scope, format!("approval/{}", view.number), &title, &text).at(view.created)
            },
        )
    }

    /// One alert for each machine that has problems. A dead machine has several problems, and also explains the
    /// problems of the whole group.
    pub fn machine_alerts(&self, problems: &[MachineProblem]) -> Vec<Alert> {
        let mut by_node: BTreeMap<Option<NodeId>, Vec<&str>> = BTreeMap::new();
        for problem in problems {
            by_node.entry(problem.node).or_default().push(&problem.text);
        }

        let is_reported = self.notifications.incidents.contains_key(CLUSTER_CAUSE);
        let group_problems = if by_node.len() > 1 && !is_reported { by_node.remove(&None) } else { None };

        by_node
            .into_iter()
            .map(|(node, sentences)| {
                let text = [sentences, group_problems.clone().unwrap_or_default()].concat().join("\n");
                let (cause, subject) = match node {
                    Some(node) => (format!("node/{node}"), self.describe_node(node)),
                    None => (CLUSTER_CAUSE.to_owned(), "the cluster".to_owned()),
                };

                let text = format!("{text}\n`pm cluster status` shows the present state.");
                let is_down = node
                    .and_then(|node| self.nodes.get(&node))
                    .is_some_and(|record| record.node.state == NodeState::Down);
                let title = format!("There is a problem with {subject}");
                Alert::new(Scope::Cluster, cause, &title, &text).outage_if(is_down)
            })
            .collect()
    }

    /// An alert about an application, or about the application that uses a managed server.
    pub(super) fn alert(&self, id: ApplicationId, cause: &str, summary: &str, text: &str) -> Option<Alert> {
        let served = self.applications.get(&id)?.serves.as_ref();
        let owner = served.map_or(id, |served| served.application);
        let (name, workspace) = self.application_name(owner)?;
        let part = served.map_or_else(String::new, |served| format!("database {} ", served.service));
        let cause = cause_of(id, cause);
        let title = format!("{workspace}/{name}: {part}{summary}");
        Some(Alert::new(Scope::Application(owner), cause, &title, text))
    }

    /// The alert about an application whose automatic image updates fail.
    pub fn image_update_alert(&self, id: ApplicationId, reason: &str) -> Option<Alert> {
        let argument = self.application_argument(id);
        let text = format!("{reason}\n`pm deploy {argument} --pull` looks for newer images now.");
        self.alert(id, "image-update", "could not update its images", &text)
    }

    fn failed_deployment(&self, job: &Job) -> Option<Alert> {
        let failure = job.failure.as_ref()?;
        let current = self.applications.get(&job.application)?.current;
        let current_note = current.map_or_else(String::new, |current| format!("Release {current} stays current. "));
        let text = format!("{}\n{current_note}`pm job follow {}` shows the whole output.", failure.message, job.id);
        let summary = format!("the deployment of release {} failed", job.version_number);
        let alert = self.alert(job.application, "deployment", &summary, &text)?;
        Some(alert.with_output(&failure.output_tail).at(job.finished?))
    }

    /// The alert about an application's last successful job, if that was a rollback by the platform.
    fn rolled_back(&self, job: &Job) -> Option<Alert> {
        if job.kind != JobKind::Rollback || job.by.as_deref() != Some(PLATFORM) {
            return None;
        }

        let application = self.applications.get(&job.application)?;
        let current = job.version_number;
        let (version, reason) = application
            .versions
            .values()
            .rev()
            .take_while(|version| version.number > current)
            .find_map(|version| Some((version, self.describe_auto_rollback(application, version)?)))?;

        let argument = self.application_argument(application.id);
        let text = format!("{reason}\nVersion {current} is current again. `pm logs {argument}` shows the output.");
        let summary = format!("release {} was rolled back automatically", version.number);
        Some(self.alert(application.id, "rollback", &summary, &text)?.at(job.finished?))
    }

    /// A release that lost its weight because it was worse than the current release.
    fn failed_canary(&self, application: &Application) -> Option<Alert> {
        let failed = application.rules.failed_trial.as_ref()?;
        let summary = format!("release {} was rolled back automatically", failed.trial.version);
        let alert = self.alert(application.id, "weight", &summary, &self.describe_canary(application)?)?;
        Some(alert.at(failed.at))
    }

    /// A push that did not become a version. If a push did become one, its failure is reported as a failed deployment.
    pub(super) fn failed_fetch(&self, application: &Application) -> Option<Alert> {
        let fetch = last_fetch(application).filter(|fetch| fetch.failure.is_some())?;
        let revision = &fetch.fetched.revision;
        if revision.is_some() && application.versions.values().any(|version| version.revision == *revision) {
            return None;
        }

        // Viewers may get this message, but only developers may see the repository and its errors.
        let argument = self.application_argument(application.id);
        let text = format!("The last push was not deployed.\n`pm repository show {argument}` says why.");
        let summary = "could not deploy from its repository";
        Some(self.alert(application.id, "repository", summary, &text)?.at(fetch.ended))
    }

    fn unreadable_repository(&self, application: &Application, now: Timestamp) -> Option<Alert> {
        if !application.repository.as_ref()?.watch.has_failed(now) {
            return None;
        }

        let text = format!(
            "Pushes may not be deployed.\n`pm repository show {}` says why.",
            self.application_argument(application.id)
        );
        self.alert(application.id, "repository-watch", "could not read its repository for an hour", &text)
    }

    /// The databases whose log cannot be archived.
    fn failing_archives(&self, application: &Application) -> Vec<Alert> {
        application
            .backups
            .iter()
            .filter_map(|(service, backups)| {
                let reason = backups.archive.failure.as_ref()?.lines().next().unwrap_or_default();
                let argument = self.application_argument(application.id);
                let text =
                    format!("{reason}\n`pm service show {argument} {service}` lists the times that can be recovered.");
                let summary = format!("could not archive {service} for point-in-time recovery");
                self.alert(application.id, &format!("archive/{service}"), &summary, &text)
            })
            .collect()
    }

    /// The worst condition of each type: down, restarting, or overloaded. These conditions share a cause, because they
    /// turn into each other.
    fn health_alerts(&self, application: &Application) -> Vec<Alert> {
        let Some(version) = application.current_version() else {
            return Vec::new();
        };

        let command = application.serves.as_ref().map_or_else(
            || format!("why {}", self.application_argument(application.id)),
            |served| format!("service show {} {}", self.application_argument(served.application), served.service),
        );

        let types = version.types().filter(|spec| version.quantity(&spec.name) > 0 && !application.has_stopped(spec));
        types
            .filter_map(|spec| {
                let kind = if spec.standalone { "worker" } else { "type" };
                let cause = format!("{kind}/{}", spec.name);
                let is_reported = self.notifications.incidents.contains_key(&cause_of(application.id, &cause));
                let is_interrupted = application.is_held || application.handover || application.is_updating();
                let is_paused = is_interrupted && !is_reported;
                let is_down = self.is_down(version, spec) && !is_paused;

                let instances = || {
                    self.instances_of(version)
                        .filter(|instance| instance.assigned && instance.instance_type == spec.name)
                };
                let failure = instances().find_map(|instance| instance.seen.failure.as_ref());
                let failure_message = failure.map(|failure| failure.message.clone());

                let (summary, reason) = if failure.is_some_and(|failure| failure.fields.used_most_memory) {
                    ("used too much memory", failure_message.unwrap_or_default())
                } else if failure.is_some_and(|failure| failure.code == FailureCode::Disk) {
                    ("ran out of disk space", failure_message.unwrap_or_default())
                } else if instances().any(|instance| instance.seen.restarts >= RESTARTS_THRESHOLD) {
                    ("keeps restarting", failure_message.unwrap_or_default())
                } else if is_down {
                    ("is down", failure_message.unwrap_or_else(|| "No instance is running.".to_owned()))
                } else {
                    let slow = instances().find(|instance| instance.is_overloaded())?;
                    ("is too slow", format!("It is {}.", self.overload_advice(slow)))
                };

                let summary =
                    if application.serves.is_some() { summary.to_owned() } else { format!("{} {summary}", spec.name) };
                let text = format!("{reason}\n`pm {command}` explains its state.");
                let output = failure.map_or("", |failure| &failure.output_tail);
                Some(self.alert(application.id, &cause, &summary, &text)?.outage_if(is_down).with_output(output))
            })
            .collect()
    }

    /// Crons whose last run failed or was missed, and backups that failed or are overdue.
    fn failed_schedules(&self, application: &Application, now: Timestamp) -> Vec<Alert> {
        let id = application.id;
        let argument = self.application_argument(application.id);

        let crons =
            application.crons.iter().filter(|(_, record)| record.policy.is_some()).filter_map(|(cron, record)| {
                // Runs that are in progress or were skipped do not show that the cron works again.
                let last_run = record.runs.iter().filter_map(|run| self.cron_runs.get(run)).rev().find(|run| {
                    run.phase.is_final() && !matches!(run.phase, RunPhase::Skipped(_) | RunPhase::Replaced)
                });
                let (summary, reason) = match last_run {
                    Some(run) if run.phase == RunPhase::Missed => ("was missed", run.words.clone()),
                    _ if record.failures > 0 => ("failed", self.last_failure_message(record)),
                    _ => return None,
                };

                let name = common::text::shell_word(&cron.to_string());
                let text = format!("{reason}\n`pm cron history {argument} {name}` shows its runs.");
                self.alert(id, &format!("cron/{cron}"), &format!("cron {cron} {summary}"), &text)
            });

        let backups = self.failing_backups(id, now).into_iter().filter_map(|backup| {
            let state = if backup.failure.is_some() { "failed" } else { "is overdue" };
            let service = &backup.service;
            let text = backup.describe(&argument, now);
            self.alert(id, &format!("backup/{service}"), &format!("the backup of {service} {state}"), &text)
        });

        crons.chain(backups).collect()
    }
}

/// True for a job that has made a version current, or has failed to.
pub(super) fn is_deployment(job: &Job) -> bool {
    matches!(job.kind, JobKind::Deploy | JobKind::Promote | JobKind::Rollback)
        && matches!(job.state, JobState::Failed | JobState::Succeeded)
}

/// The last fetch of the branch that an application is deployed from.
pub(super) fn last_fetch(application: &Application) -> Option<&FetchRecord> {
    application.repository.as_ref()?.fetches.iter().rfind(|fetch| fetch.pull_request == BRANCH)
}

fn cause_of(application: ApplicationId, part: &str) -> String {
    format!("application/{application}/{part}")
}

impl State {
    /// One alert while the authority keeps refusing hostnames, or limits their rate, which lasts hours or days.
    fn refused_certificate(&self) -> Option<Alert> {
        let (name, failure) = self.certificates.failures.iter().find(|(name, failure)| {
            let since = failure.limited_since.unwrap_or(failure.again);
            let is_lasting = failure.again.since(since) >= LASTING_LIMIT;
            let is_persistent = failure.count > 1 || is_lasting;
            is_persistent && self.is_certified(name)
        })?;

        let text = format!("`{name}`: {}\n`pm domain cert list` shows all hostnames that wait.", failure.why);
        Some(Alert::new(
            Scope::Cluster,
            "refused-certificates".to_owned(),
            "The authority refuses a certificate",
            &text,
        ))
    }
}
