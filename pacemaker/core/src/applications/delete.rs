//! Deleting an application.
//!
//! ```text
//! DeleteApplication ─► a final backup of each service (`services::final_backups`); if one fails, so does the job
//!                   ─► Drain: no version is current, none is wanted; the planner withdraws, drains
//!                      and stops every instance as it does with any instance that is not wanted
//!                   ─► Deregister: hearts have removed the instances
//!                   ─► Services: providers have removed what was made for the application
//!                   ─► the record goes, with claims, crons and versions; the job stays in the history
//! ```
//! The application is busy, and its name and hostnames are taken, until the last entry.

use std::collections::BTreeSet;

use common::id::{ApplicationId, InstanceId, NodeId, VersionNumber};
use common::job::{JobKind, StepName};
use common::protocol::Feature;
use serde::{Deserialize, Serialize};

use super::checks::check_idle;
use crate::limits::DELETED_APPLICATIONS_MAX;
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::applications::{Application, VersionGoal, VersionTarget};
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::state::State;
use crate::transition::Transition;

/// Deletes an application with all its versions. Its instances are stopped when their requests have finished; then its
/// name and hostnames are free again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteApplication {
    /// The application.
    pub application: ApplicationId,
}

impl LogCommand for DeleteApplication {
    const NEEDS: Option<Feature> = None;

    fn audit(&self, state: &State) -> Option<AuditMessage> {
        let current_release = state.describe_current(self.application);
        let text = format!("deleted{current_release}");
        Some(AuditMessage::application(self.application, text))
    }

    /// Only deletions by users begin with backups. The leader deletes previews, whose data is not worth a backup.
    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let application = self.check(change.state)?;
        let has_backups = change.author.is_some() && change.state.check_final_backups(application)?;
        self.begin(change, has_backups.then_some(StepName::BackUp))
    }
}

/// Deletes an application without making final backups.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteWithoutBackup(pub DeleteApplication);

impl LogCommand for DeleteWithoutBackup {
    const NEEDS: Option<Feature> = Some(Feature::TemporaryBackups);

    fn audit(&self, state: &State) -> Option<AuditMessage> {
        let mut entry = self.0.audit(state)?;
        entry.text.push_str(", without a final backup");
        Some(entry)
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        self.0.check(change.state)?;
        self.0.begin(change, None)
    }
}

impl DeleteApplication {
    fn check<'a>(&self, state: &'a State) -> Result<&'a Application, Rejection> {
        let application = state.find_application(self.application)?;
        check_idle(application)?;
        state.check_unborrowed(application, None)?;
        Ok(application)
    }

    /// Begins the deletion without the checks for requests of users, with `first_step` before its other steps.
    pub(crate) fn begin(
        &self,
        change: &mut Transition<'_>,
        first_step: Option<StepName>,
    ) -> Result<Outcome, Rejection> {
        let application = change.state.find_application(self.application)?;
        if application.versions.is_empty() {
            return Err(no_versions(application));
        }

        // A job belongs to a version, so this job shows the version that users know.
        let newest = VersionNumber(application.last_version);
        let target = VersionTarget::new(self.application, application.current.unwrap_or(newest));
        let mut steps = Vec::from_iter(first_step);
        steps.extend([StepName::Drain, StepName::Deregister]);
        if !application.services.is_empty() || !application.services_being_removed.is_empty() {
            steps.push(StepName::Services);
        }

        Ok(change.begin_job(JobKind::Delete, target, &steps))
    }
}

/// An application that only has settings, services or a repository disappears with the last of them.
fn no_versions(application: &Application) -> Rejection {
    RejectionCode::VersionState.with(format!(
        "`{0}` was never deployed, and disappears with its settings, services and repository: \
         `pm env unset {0} NAME`, `pm service delete {0} NAME`, `pm repository disconnect {0}`",
        application.name
    ))
}

impl Transition<'_> {
    /// Sets the goal of everything in an application to absent.
    pub(crate) fn set_goals_to_absent(&mut self, id: ApplicationId) {
        self.remember_deleted(id);
        let Some(application) = self.application(id) else {
            return;
        };

        // Services that are being removed are deleted with the other services.
        let removing = std::mem::take(&mut application.services_being_removed);
        application.services.extend(removing);
        application.current = None;
        application.previous = None;
        application.exclusive_owner = None;
        application.handover = false;
        application.warm = None;
        application.rules.trial = None;

        let versions: Vec<VersionNumber> = application.versions.keys().copied().collect();
        for number in versions {
            self.mark_version_absent(id, number);
        }
        self.retire_crons(id, "the application is being deleted");
        self.end_runs(id);
    }

    /// Drops the record of an application and everything that belongs only to it.
    pub(crate) fn remove_application(&mut self, id: ApplicationId) {
        let Some(application) = self.state.applications.get(&id) else {
            return;
        };

        let serves = application.serves.clone();
        let left_behind: Vec<InstanceId> =
            application.versions.values().flat_map(|version| version.instances.iter().copied()).collect();
        for instance in left_behind {
            self.remove_instance(instance);
        }

        if let Some(serves) = &serves
            && let Some(owner) = self.application(serves.application)
        {
            owner.servers.remove(&serves.service);
        }

        self.state.borrowers.remove(&id);
        self.drop_logs(id);
        self.remove_crons(id);
        self.state.claims.retain(|_, owner| *owner != id);
        self.remove_application_record(id);
    }

    /// Tells the nodes to delete what they keep of an application: its logs, and the files of its services.
    fn drop_logs(&mut self, id: ApplicationId) {
        let index = self.index();
        let Some(application) = self.state.applications.get(&id) else {
            return;
        };

        let log_nodes = application.gone.iter().map(|instance| instance.node);
        let standby = &application.file_standby;
        let copy_nodes = standby.copies().map(|copy| copy.node).chain(standby.former.keys().copied());
        let nodes: BTreeSet<NodeId> = log_nodes.chain(application.data_node).chain(copy_nodes).collect();

        for node in nodes {
            if let Some(node) = self.node(node) {
                node.deleted_applications.push(id);
                let surplus = node.deleted_applications.len().saturating_sub(DELETED_APPLICATIONS_MAX);
                node.deleted_applications.drain(..surplus);
                node.assignment_generation = index;
            }
        }
    }

    fn mark_version_absent(&mut self, id: ApplicationId, number: VersionNumber) {
        use common::api::VersionState::{New, Prepared, Ready, Running};
        if let Some(version) = self.version(id, number) {
            version.goal = VersionGoal::Absent;
            version.state = match version.state {
                New => New,
                Prepared | Ready | Running => Prepared,
            };
        }
    }
}
