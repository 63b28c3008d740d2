//! Deleting an application.
//!
//! ```text
//! DeleteApplication ─► a final backup of each service (`backups::final_backups`); if one fails, so does the job
//!                   ─► Drain: no version is current, none is wanted; the planner withdraws, drains
//!                      and stops every instance as it does with any instance that is not wanted
//!                   ─► Deregister: hearts have removed the instances
//!                   ─► Services: providers have removed what was made for the application
//!                   ─► the record goes, with claims, crons and versions; the job stays in the history
//! ```
//! The application is busy, and its name and hostnames are taken, until the last entry. If it has written files that
//! are not kept yet, `deployment::keep_in_place` begins the deletion instead.

use std::collections::BTreeSet;

use common::id::{ApplicationId, InstanceId, NodeId, VersionNumber};
use common::job::{JobKind, StepName};
use serde::{Deserialize, Serialize};

use crate::applications::checks::check_idle;
use crate::crons::versions;
use crate::jobs::lifecycle::begin_job;
use crate::limits::DELETED_APPLICATIONS_MAX;
use crate::log_command::{AuditMessage, LogCommand};
use crate::lookups::backups::check_final_backups;
use crate::lookups::{releases, services};
use crate::records::applications::{Application, VersionTarget};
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
    fn audit(&self, state: &State) -> Option<AuditMessage> {
        let current_release = releases::describe_current(state, self.application);
        let text = format!("deleted{current_release}");
        Some(AuditMessage::application(self.application, text))
    }

    /// Only deletions by users begin with backups. The leader deletes previews, whose data is not worth a backup.
    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let application = self.check(change.state)?;
        let has_backups = change.author.is_some() && check_final_backups(change.state, application)?;
        self.begin(change, has_backups.then_some(StepName::BackUp).as_slice())
    }
}

/// Deletes an application without making final backups.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteWithoutBackup(pub DeleteApplication);

impl LogCommand for DeleteWithoutBackup {
    fn audit(&self, state: &State) -> Option<AuditMessage> {
        let mut entry = self.0.audit(state)?;
        entry.text.push_str(", without a final backup");
        Some(entry)
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        self.0.check(change.state)?;
        self.0.begin(change, &[])
    }
}

impl DeleteApplication {
    pub(crate) fn check<'a>(&self, state: &'a State) -> Result<&'a Application, Rejection> {
        let application = state.find_application(self.application)?;
        check_idle(application)?;
        services::check_unborrowed(state, application, None)?;
        Ok(application)
    }

    /// Begins the deletion without the checks for requests of users, with `first_steps` before its other steps.
    pub(crate) fn begin(&self, change: &mut Transition<'_>, first_steps: &[StepName]) -> Result<Outcome, Rejection> {
        let application = change.state.find_application(self.application)?;
        if application.versions.is_empty() {
            return Err(no_versions(application));
        }

        // A job belongs to a version, so this job shows the version that users know.
        let newest = VersionNumber(application.last_version);
        let target = VersionTarget::new(self.application, application.current.unwrap_or(newest));
        let mut steps = first_steps.to_vec();
        steps.extend([StepName::Drain, StepName::Deregister]);
        if !application.services.is_empty() || !application.services_being_removed.is_empty() {
            steps.push(StepName::Services);
        }

        Ok(begin_job(change, JobKind::Delete, target, &steps))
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

/// Drops the record of an application and everything that belongs only to it.
pub(crate) fn remove_application(change: &mut Transition<'_>, id: ApplicationId) {
    let Some(application) = change.state.applications.get(&id) else {
        return;
    };

    let serves = application.serves.clone();
    let left_behind: Vec<InstanceId> =
        application.versions.values().flat_map(|version| version.instances.iter().copied()).collect();
    for instance in left_behind {
        change.remove_instance(instance);
    }

    if let Some(serves) = &serves
        && let Some(owner) = change.application(serves.application)
    {
        owner.servers.remove(&serves.service);
    }

    change.state.borrowers.remove(&id);
    drop_logs(change, id);
    versions::remove_crons(change, id);
    change.state.claims.retain(|_, owner| *owner != id);
    change.remove_application_record(id);
}

/// Tells the nodes to delete what they keep of an application: its logs, and the files of its services.
fn drop_logs(change: &mut Transition<'_>, id: ApplicationId) {
    let index = change.index();
    let Some(application) = change.state.applications.get(&id) else {
        return;
    };

    let log_nodes = application.gone.iter().map(|instance| instance.node);
    let standby = &application.file_standby;
    let copy_nodes = standby.copies().map(|copy| copy.node).chain(standby.former.keys().copied());
    let nodes: BTreeSet<NodeId> = log_nodes.chain(application.data_node).chain(copy_nodes).collect();

    for node in nodes {
        if let Some(node) = change.node(node) {
            node.deleted_applications.push(id);
            let surplus = node.deleted_applications.len().saturating_sub(DELETED_APPLICATIONS_MAX);
            node.deleted_applications.drain(..surplus);
            node.assignment_generation = index;
        }
    }
}
