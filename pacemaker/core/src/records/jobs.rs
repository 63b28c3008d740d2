//! The record of a job.

use common::api::VersionState;
use common::api::stories::JobStory;
use common::id::{Generation, InstanceTypeName, NodeId, ServiceName};
use common::job::{Job, JobState, StepName};
use common::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::records::applications::{VersionGoal, VersionTarget};
use crate::records::definitions::DefinitionUndo;
use crate::records::services::ServiceReference;
use crate::records::settings::Sealed;

/// Changes the steps of a deployment so that all slow work is done before the application stops.
pub(crate) fn add_backup_step(steps: &mut Vec<StepName>) {
    let release = steps.iter().copied().find(|step| *step == StepName::Release);
    steps.retain(|step| *step != StepName::Release);
    let start = steps.partition_point(|step| *step < StepName::Start);
    steps.splice(start..start, [StepName::BackUp].into_iter().chain(release));
}

/// A job, and what is needed to undo it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct JobRecord {
    /// The part that the API shows.
    pub job: Job,
    /// The generation of its last change.
    pub generation: Generation,
    /// The version's goal before the job.
    pub goal_before: VersionGoal,
    /// The version's state before the job.
    pub state_before: VersionState,
    /// The present builder, if any.
    pub builder: Option<NodeId>,
    /// The one-off command, while it runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run: Option<Run>,
    /// Set while it brings a new definition.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub undo: Option<Box<DefinitionUndo>>,
    /// The facts that it began with.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub story: Option<Box<JobStory>>,
    /// The backups before its release commands. None until the leader has looked at them, or a user has declined them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<ReleaseBackup>,
}

/// The progress of the backups that a job makes before its release commands.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReleaseBackup {
    /// The request has asked to go without them.
    Declined,
    /// The job has found files, and the current release restarts to move them to the kept paths, which backups read.
    CarryingOver,
    /// They are being made.
    Ordered {
        /// The time of the orders.
        at: Timestamp,
        /// The services that are backed up.
        services: Vec<ServiceReference>,
    },
    /// The release commands may run.
    Ended {
        /// True if the request has asked to go without backups, which includes those of files that the job finds.
        was_declined: bool,
    },
}

impl JobRecord {
    /// The current step: the first that has not succeeded, while the job runs.
    pub fn step(&self) -> Option<StepName> {
        if self.job.state.is_final() {
            return None;
        }
        self.job.steps.iter().find(|step| step.state != JobState::Succeeded).map(|step| step.name)
    }

    /// The version that it concerns.
    pub(crate) fn target(&self) -> VersionTarget {
        VersionTarget::new(self.job.application, self.job.version_number)
    }
}

/// The one-off command of a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    /// The instance type whose environment it gets.
    pub instance_type: InstanceTypeName,
    /// As in [`StartRun`](crate::command::StartRun).
    pub command: Option<Sealed>,
}

/// The work that a running job on data stands for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataJob {
    /// The service, as its users know it.
    pub service: ServiceName,
    /// The service that has the order. For the move of a database, that is its server's directory.
    pub orders: ServiceReference,
    /// The number of the order; none for a point-in-time recovery.
    pub order: Option<u64>,
}
