//! Failed, overdue and unproven backups.

use common::api::backups::FileConsistency;
use common::api::services::{BackupPlan, FailingBackup};
use common::application::image::VOLUMES;
use common::id::ApplicationId;
use common::protocol::Feature;
use common::time::{Span, Timestamp};
use common::workspace::DEFAULT_WORKSPACE;

use crate::nodes::workspace_flag;
use crate::records::applications::Application;
use crate::records::backups::Backups;
use crate::state::State;

/// The time in which a new service gets a proven backup by itself. The test of a large one waits up to a day.
const PROVEN_WITHIN: Span = Span::seconds(2 * 24 * 3_600);

impl State {
    /// The services of an application whose last backup failed or is overdue.
    pub fn failing_backups(&self, application: ApplicationId, now: Timestamp) -> Vec<FailingBackup> {
        let application = self.applications.get(&application);
        let services = application.into_iter().flat_map(|one| &one.backups);
        let failing = services.filter_map(|(service, backups)| {
            let (at, failure) = backups.problem(self.schedule_of(application?, service), now)?;
            Some(FailingBackup { service: service.clone(), at, failure })
        });
        failing.collect()
    }

    /// The same for all applications, one sentence each.
    pub fn problems_of_backups(&self, now: Timestamp) -> Vec<String> {
        let all = self.applications.values().flat_map(|application| {
            let workspace = self.workspaces.get(&application.workspace);
            let workspace = workspace.map_or(DEFAULT_WORKSPACE, |one| one.stub.as_str());
            let typed = match workspace {
                DEFAULT_WORKSPACE => application.name.to_string(),
                _ => format!("{} --workspace {workspace}", application.name),
            };
            let failing = self.failing_backups(application.id, now).into_iter();
            let failing = failing.map(move |one| one.describe(&typed, now));
            let problems = failing.chain(application.problems_of_archives(now));
            let problems =
                problems.chain(self.unproven_backups(application, now)).chain(application.inconsistent_volumes());
            problems.map(|problem| format!("{}: {problem}", application.name))
        });
        all.chain(self.problem_of_cluster_backups()).collect()
    }

    /// The services that should have backups, but none that a test has restored. Failures are reported on their own.
    fn unproven_backups(&self, application: &Application, now: Timestamp) -> Vec<String> {
        let is_tested = self.supports(Feature::TemporaryBackups) && application.current.is_some();
        let services = application.services.iter().filter(|_| is_tested);
        let unproven = services.filter_map(|service| {
            let name = &service.name;
            let plan = self.schedule_of(application, name)?;
            let backups = application.backups.get(name);
            let is_known = backups.is_some_and(|backups| {
                backups.proven.is_some() || backups.problem(Some(plan), now).is_some()
            });
            (!is_known && application.age_of(name, now) >= PROVEN_WITHIN).then(|| {
                let workspace = self.workspaces.get(&application.workspace);
                let flag = workspace.map(|one| workspace_flag(&one.stub)).unwrap_or_default();
                format!(
                    "`{name}` has no proven backup yet: `pm service backup {} {name}{flag}` makes one, which is then restored in a test.",
                    application.name
                )
            })
        });
        unproven.collect()
    }
}

impl Application {
    /// Volumes often contain a database server, whose files only work if they are of one moment. No test notices that.
    fn inconsistent_volumes(&self) -> Option<String> {
        let (service, backups) = self.backups.iter().find(|(service, _)| service.as_str() == VOLUMES)?;
        let last = backups.real_backups().next_back()?;
        let live = last.consistency().filter(|one| matches!(one, FileConsistency::Live(_)))?;
        Some(format!("Backup {} of `{service}` may be unusable. {}", last.number, live.describe()))
    }
}

impl Backups {
    /// When and why the last backup or its test failed; or, if one is overdue, when the last one was made.
    fn problem(&self, plan: Option<BackupPlan>, now: Timestamp) -> Option<(Timestamp, Option<String>)> {
        if let Some((at, reason)) = &self.failure {
            return Some((*at, Some(reason.clone())));
        }
        if let Some(test) = self.failed_test() {
            let reason = test.failure.as_deref().unwrap_or_default();
            return Some((test.at, Some(format!("it could not be restored in a test: {reason}"))));
        }
        let (plan, last) = plan.zip(self.real_backups().next_back())?;
        // Backups of large services take hours.
        let latest = last.at.after(BackupPlan::span(plan.hours.saturating_mul(2)));
        (now > latest).then_some((last.at, None))
    }
}
