//! The problems that the state shows: failed deployments, crons and backups, instances that are down, and certificates.

use std::collections::BTreeMap;

use common::id::{ApplicationId, NodeId};
use common::instance::FailureCode;
use common::job::{Job, JobKind, JobState};
use common::node::NodeState;
use common::time::{Span, Timestamp};
use pacemaker_core::State;
use pacemaker_core::certificates::hostnames;
use pacemaker_core::node_reports::NodeReports;
use pacemaker_core::notifications::alert::{Alert, TITLE_BYTES};
use pacemaker_core::notifications::incidents::APPROVAL_CAUSE;
use pacemaker_core::protection::approvals;
use pacemaker_core::records::applications::Application;
use pacemaker_core::records::crons::RunPhase;
use pacemaker_core::records::protection::ApprovalRequest;
use pacemaker_core::records::users::{PLATFORM, Scope};
use pacemaker_core::text::truncate;

use crate::applications::{self, holes};
use crate::certificates::view::expiring_certificates;
use crate::cluster::links::link_problems;
use crate::cluster::overload::overload_problems;
use crate::cluster::problem::MachineProblem;
use crate::crons::views::last_failure_message;
use crate::data::backups::cluster::problem_of_cluster_backups;
use crate::data::backups::failing::{describe_failing_backup, failing_backups};
use crate::data::backups::limit::large_backups;
use crate::data::backups::proofs::missing_scheduled_proof;
use crate::data::standbys::files::explain::file_standby_problem;
use crate::definition::rollbacks::{describe_auto_rollback, held_rollback, rolled_back_release};
use crate::health::condition;
use crate::instances::explain::overload_advice;
use crate::network::address_records::problem_of_address_records;
use crate::notifications::alert::{self, cause_of};
use crate::notifications::held::{failed_fetch, failed_template, held_alert};
use crate::notifications::losses::loss_alerts;
use crate::releases::weights;
use crate::repositories::watch::has_failed;

/// Restarts after which an instance keeps restarting. Good programs crash once or twice.
const RESTARTS_THRESHOLD: u32 = 3;
/// The length from which a rate limit is announced. A quota that refills often lets a request through sooner.
const LASTING_LIMIT: Span = Span::seconds(3600);
/// The cause of problems that name no machine.
const CLUSTER_CAUSE: &str = "cluster";

/// The problems of applications and certificates. `now` is the wall clock.
pub fn alerts(state: &State, now: Timestamp) -> Vec<Alert> {
    let deployments = state.job_records().values().map(|record| &record.job).filter(|job| is_deployment(job));
    let last_deployments: BTreeMap<_, _> = deployments.clone().map(|job| (job.application, job)).collect();
    let last_successes: BTreeMap<_, _> =
        deployments.filter(|job| job.state == JobState::Succeeded).map(|job| (job.application, job)).collect();
    let failures = last_deployments.values().filter_map(|job| failed_deployment(state, job));
    let rollbacks = last_successes.values().filter_map(|job| rolled_back(state, job));
    let mut alerts: Vec<Alert> = failures.chain(rollbacks).collect();

    for application in state.applications().values() {
        alerts.extend(health_alerts(state, application));
        alerts.extend(failed_schedules(state, application, now));
        alerts.extend(failed_fetch(state, application));
        alerts.extend(held_alert(state, application));
        alerts.extend(failed_template(state, application));
        alerts.extend(unreadable_repository(state, application, now));
        alerts.extend(unconfirmed_rollback(state, application));
        alerts.extend(failed_canary(state, application));
        alerts.extend(failing_archives(state, application));
        alerts.extend(loss_alerts(state, application, now));
        alerts.extend(backups_near_limit(state, application));
        alerts.extend(unproven_recovery(state, application, now));

        let standby = file_standby_problem(state, application, now);
        alerts
            .extend(standby.and_then(|problem| {
                alert::alert(state, application.id, problem.cause, problem.summary, &problem.text)
            }));
        let hole = holes::describe_vulnerability(state, application);
        alerts.extend(hole.and_then(|text| alert::alert(state, application.id, "hole", "has a known hole", &text)));
        let expiry = applications::describe_expiry(state, application);
        alerts.extend(expiry.and_then(|text| alert::alert(state, application.id, "expiry", "will be deleted", &text)));
    }

    alerts.extend(problem_of_address_records(state).map(|problem| {
        Alert::new(Scope::Cluster, "address-records".to_owned(), "The cluster's DNS records are out of date", &problem)
    }));
    alerts.extend(problem_of_cluster_backups(state, now).map(|problem| {
        Alert::new(Scope::Cluster, "cluster-backup".to_owned(), "The backup of the cluster failed", &problem)
    }));

    alerts.extend(waiting_requests(state, now));
    alerts.extend(refused_certificate(state));
    alerts.extend(expiring_certificates(state, now).iter().map(|certificate| {
        // Open incidents are stored under this cause.
        let subject = format!("The certificate of {}", certificate.hostnames);
        let cause = format!("certificate/{}", truncate(&subject, TITLE_BYTES));
        Alert::new(Scope::Cluster, cause, &format!("{subject} expires soon"), &certificate.sentence)
    }));

    alerts
}

/// The requests that wait for an approver.
fn waiting_requests(state: &State, now: Timestamp) -> impl Iterator<Item = Alert> {
    approvals::open_requests(state, now).filter(|request| request.view.approved_by.is_none()).map(
        |ApprovalRequest { scope, view, .. }| {
            let title = format!("{} wants to {}", view.by, view.action);
            let text = format!("This waits for an approver, because {}.\n{}", view.reason, view.url);
            Alert::new(*scope, format!("{APPROVAL_CAUSE}{}", view.number), &title, &text).at(view.created)
        },
    )
}

/// Adds the problems of machines that only the reports of hearts show: broken links, and overloads.
pub fn add_reported_problems(state: &State, reports: &NodeReports, problems: &mut Vec<MachineProblem>) {
    let links = link_problems(state, reports, problems);
    // An overload explains the other problems of its machine, so it comes first.
    problems.splice(..0, overload_problems(state, reports));
    problems.extend(links);
}

/// One alert for each machine that has problems. A dead machine has several problems, and also explains the
/// problems of the whole group.
pub fn machine_alerts(state: &State, problems: &[MachineProblem]) -> Vec<Alert> {
    let mut by_node: BTreeMap<Option<NodeId>, Vec<&str>> = BTreeMap::new();
    for problem in problems {
        by_node.entry(problem.node).or_default().push(&problem.text);
    }

    let is_reported = state.notifications().incidents.contains_key(CLUSTER_CAUSE);
    let group_problems = if by_node.len() > 1 && !is_reported { by_node.remove(&None) } else { None };

    by_node
        .into_iter()
        .map(|(node, sentences)| {
            let text = [sentences, group_problems.clone().unwrap_or_default()].concat().join("\n");
            let (cause, subject) = match node {
                Some(node) => (format!("node/{node}"), state.describe_node(node)),
                None => (CLUSTER_CAUSE.to_owned(), "the cluster".to_owned()),
            };

            let text = format!("{text}\n`pm cluster status` shows the present state.");
            let is_down = node
                .and_then(|node| state.node_records().get(&node))
                .is_some_and(|record| record.node.state == NodeState::Down);
            let title = format!("There is a problem with {subject}");
            Alert::new(Scope::Cluster, cause, &title, &text).outage_if(is_down)
        })
        .collect()
}

/// The alert about an application whose automatic image updates fail.
pub fn image_update_alert(state: &State, id: ApplicationId, reason: &str) -> Option<Alert> {
    let argument = state.application_argument(id);
    let text = format!("{reason}\n`pm deploy {argument} --pull` looks for newer images now.");
    alert::alert(state, id, "image-update", "could not update its images", &text)
}

fn failed_deployment(state: &State, job: &Job) -> Option<Alert> {
    let failure = job.failure.as_ref()?;
    let current = state.applications().get(&job.application)?.current;
    let current_note = current.map_or_else(String::new, |current| format!("Release {current} stays current. "));
    let text = format!("{}\n{current_note}`pm job follow {}` shows the whole output.", failure.message, job.id);
    let summary = format!("the deployment of release {} failed", job.version_number);
    let alert = alert::alert(state, job.application, "deployment", &summary, &text)?;
    Some(alert.with_output(&failure.output_tail).at(job.finished?))
}

/// The alert about an application's last successful job, if that was a rollback by the platform.
fn rolled_back(state: &State, job: &Job) -> Option<Alert> {
    if job.kind != JobKind::Rollback || job.by.as_deref() != Some(PLATFORM) {
        return None;
    }

    let application = state.applications().get(&job.application)?;
    let current = job.version_number;
    let version = rolled_back_release(application)?;
    let reason = describe_auto_rollback(state, application, version)?;

    let argument = state.application_argument(application.id);
    let text = format!("{reason}\nVersion {current} is current again. `pm why {argument}` shows the details.");
    let summary = format!("release {} was rolled back automatically", version.number);
    let alert = alert::alert(state, application.id, "rollback", &summary, &text)?;
    Some(alert.with_output(version.crash_output.as_deref().unwrap_or_default()).at(job.finished?))
}

/// A failing release that stays current, because its rollback needs consent.
fn unconfirmed_rollback(state: &State, application: &Application) -> Option<Alert> {
    let (version, text) = held_rollback(state, application)?;
    let summary = format!("release {} fails, and was not rolled back", version.number);
    alert::alert(state, application.id, "held-rollback", &summary, &text)
}

/// A release that lost its weight because it was worse than the current release.
fn failed_canary(state: &State, application: &Application) -> Option<Alert> {
    let failed = application.rules.failed_trial.as_ref()?;
    let summary = format!("release {} was rolled back automatically", failed.trial.version);
    let alert =
        alert::alert(state, application.id, "weight", &summary, &weights::describe_canary(state, application)?)?;
    Some(alert.at(failed.at))
}

fn unreadable_repository(state: &State, application: &Application, now: Timestamp) -> Option<Alert> {
    if !has_failed(&application.repository.as_ref()?.watch, now) {
        return None;
    }

    let text = format!(
        "Pushes may not be deployed.\n`pm repository show {}` says why.",
        state.application_argument(application.id)
    );
    alert::alert(state, application.id, "repository-watch", "could not read its repository for an hour", &text)
}

fn unproven_recovery(state: &State, application: &Application, now: Timestamp) -> Option<Alert> {
    let missing = missing_scheduled_proof(state, application, now)?;

    let argument = state.application_argument(application.id);
    let text = format!("{}\n`pm release rehearsals {argument}` lists the attempts.", missing.reason);
    alert::alert(state, application.id, "recovery", missing.summary, &text)
}

/// The services whose backups will soon be too large for the pacemakers.
fn backups_near_limit(state: &State, application: &Application) -> Vec<Alert> {
    large_backups(state, application)
        .into_iter()
        .filter_map(|backup| {
            let service = backup.service;
            let summary = format!("the backups of {service} will soon need a bucket");
            let text = format!("{}.", backup.describe());
            alert::alert(state, application.id, &format!("backup-size/{service}"), &summary, &text)
        })
        .collect()
}

/// The databases whose log cannot be archived.
fn failing_archives(state: &State, application: &Application) -> Vec<Alert> {
    application
        .backups
        .iter()
        .filter_map(|(service, backups)| {
            let reason = backups.archive.failure.as_ref()?.lines().next().unwrap_or_default();
            let argument = state.application_argument(application.id);
            let text =
                format!("{reason}\n`pm service show {argument} {service}` lists the times that can be recovered.");
            let summary = format!("could not archive {service} for point-in-time recovery");
            alert::alert(state, application.id, &format!("archive/{service}"), &summary, &text)
        })
        .collect()
}

/// The worst condition of each type: down, restarting, or overloaded. These conditions share a cause, because they
/// turn into each other.
fn health_alerts(state: &State, application: &Application) -> Vec<Alert> {
    let Some(version) = application.current_version() else {
        return Vec::new();
    };

    let command = application.serves.as_ref().map_or_else(
        || format!("why {}", state.application_argument(application.id)),
        |served| format!("service show {} {}", state.application_argument(served.application), served.service),
    );

    let types = version.types().filter(|spec| version.quantity(&spec.name) > 0 && !application.has_stopped(spec));
    types
        .filter_map(|spec| {
            let kind = if spec.standalone { "worker" } else { "type" };
            let cause = format!("{kind}/{}", spec.name);
            let is_reported = state.notifications().incidents.contains_key(&cause_of(application.id, &cause));
            let is_interrupted = application.is_held || application.handover || application.is_updating();
            let is_paused = is_interrupted && !is_reported;
            let is_down = condition::is_down(state, version, spec) && !is_paused;

            let instances = || {
                state.instances_of(version).filter(|instance| instance.assigned && instance.instance_type == spec.name)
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
                ("is too slow", format!("It is {}.", overload_advice(state, slow)))
            };

            let summary =
                if application.serves.is_some() { summary.to_owned() } else { format!("{} {summary}", spec.name) };
            let text = format!("{reason}\n`pm {command}` explains its state.");
            let output = failure.map_or("", |failure| &failure.output_tail);
            Some(alert::alert(state, application.id, &cause, &summary, &text)?.outage_if(is_down).with_output(output))
        })
        .collect()
}

/// Crons whose last run failed or was missed, and backups that failed or are overdue.
fn failed_schedules(state: &State, application: &Application, now: Timestamp) -> Vec<Alert> {
    let id = application.id;
    let argument = state.application_argument(application.id);

    let crons =
        application.crons.iter().filter(|(_, record)| record.policy.is_some()).filter_map(|(cron, record)| {
            // Runs that are in progress or were skipped do not show that the cron works again.
            let last_run =
                record.runs.iter().filter_map(|run| state.cron_runs().get(run)).rev().find(|run| {
                    run.phase.is_final() && !matches!(run.phase, RunPhase::Skipped(_) | RunPhase::Replaced)
                });
            let (summary, reason) = match last_run {
                Some(run) if run.phase == RunPhase::Missed => ("was missed", run.words.clone()),
                _ if record.failures > 0 => ("failed", last_failure_message(state, record)),
                _ => return None,
            };

            let name = common::text::shell_word(&cron.to_string());
            let text = format!("{reason}\n`pm cron history {argument} {name}` shows its runs.");
            alert::alert(state, id, &format!("cron/{cron}"), &format!("cron {cron} {summary}"), &text)
        });

    let backups = failing_backups(state, id, now).into_iter().filter_map(|backup| {
        let problem = if backup.failure.is_some() { "failed" } else { "is overdue" };
        let service = &backup.service;
        let text = describe_failing_backup(state, application, &backup, now);
        alert::alert(state, id, &format!("backup/{service}"), &format!("the backup of {service} {problem}"), &text)
    });

    crons.chain(backups).collect()
}

/// True for a job that has made a version current, or has failed to.
pub(super) fn is_deployment(job: &Job) -> bool {
    matches!(job.kind, JobKind::Deploy | JobKind::Promote | JobKind::Rollback)
        && matches!(job.state, JobState::Failed | JobState::Succeeded)
}

/// One alert while the authority keeps refusing hostnames, or limits their rate, which lasts hours or days.
fn refused_certificate(state: &State) -> Option<Alert> {
    let (name, failure) = state.certificates().failures.iter().find(|(name, failure)| {
        let since = failure.limited_since.unwrap_or(failure.again);
        let is_lasting = failure.again.since(since) >= LASTING_LIMIT;
        let is_persistent = failure.count > 1 || is_lasting;
        is_persistent && hostnames::is_certified(state, name)
    })?;

    let text = format!("`{name}`: {}\n`pm domain cert list` shows all hostnames that wait.", failure.why);
    Some(Alert::new(Scope::Cluster, "refused-certificates".to_owned(), "The authority refuses a certificate", &text))
}
