//! The actions that the planner proposes.
//!
//! An action takes effect only through the log, so it may be stale by the time it is applied. Each action therefore
//! carries what it was planned against (a generation, a step, a state), and `apply` checks that
//! again. A stale action changes nothing, and [`Outcome::Acted`](crate::command::Outcome::Acted) reports it.

use common::assignment::PackageReference;
use common::grace::ShorteningReason;
use common::id::{ApplicationId, Generation, InstanceId, InstanceTypeName, JobId, NodeId, VersionNumber};
use common::instance::{Failure, InstanceGoal};
use common::job::StepName;
use common::node::Role;
use common::time::Timestamp;
use common::toolchain::ToolSpec;
use serde::{Deserialize, Serialize};

use crate::records::instances::ObservedState;

/// One action that the planner proposes. It takes effect only through the log.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Action {
    /// Marks a role of a node that has been silent for longer than the TTL. The instances of a silent heart become
    /// lost; nothing waits for a silent router. Fenced by the role not being silent already.
    MarkSilent {
        /// The node.
        node: NodeId,
        /// The role: heart or router.
        role: Role,
        /// The time of a heart's last report, if this leader has received a report.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        reported: Option<Timestamp>,
    },
    /// Marks a silent role that has reported again. Fenced by the role being silent.
    MarkHeard {
        /// The node.
        node: NodeId,
        /// The role: heart or router.
        role: Role,
    },
    /// Records a change that a heart reported of an instance. Routes and the job follow in the same entry.
    Observe {
        /// The instance.
        instance: InstanceId,
        /// Fence: the instance's generation.
        generation: Generation,
        /// The assignment that the heart had when it reported this.
        assignment: Generation,
        /// The reported state.
        seen: ObservedState,
    },
    /// Forgets an instance that was removed from its heart's assignment, once the heart has deleted it.
    Forget {
        /// The instance.
        instance: InstanceId,
        /// Fence: the instance's generation.
        generation: Generation,
    },
    /// Presumes that a lost instance of an exclusive type has stopped: it has been cut off for so long that its heart
    /// has stopped it.
    PresumeStopped {
        /// The instance.
        instance: InstanceId,
        /// Fence: the instance's generation.
        generation: Generation,
    },
    /// Chooses the node that builds a job's version.
    AssignBuild {
        /// The job, which must be at the step `Prepare`.
        job: JobId,
        /// The new builder.
        node: NodeId,
        /// Fence: the previous builder, which is lost.
        instead_of: Option<NodeId>,
    },
    /// Records the toolchains that a builder has chosen, which are in the store.
    PinTools {
        /// The job, which must be at the step `Prepare`.
        job: JobId,
        /// Fence: the builder.
        node: NodeId,
        /// The choices. For a choice without a toolchain, the release uses the nodes' program.
        tools: Vec<ToolSpec>,
    },
    /// Records that a builder has built the package and that it is in the store.
    FinishBuild {
        /// The job, which must be at the step `Prepare`.
        job: JobId,
        /// Fence: the builder.
        node: NodeId,
        /// The built package.
        package: PackageReference,
    },
    /// Records that a build failed, which fails the job.
    FailBuild {
        /// The job, which must be at the step `Prepare`.
        job: JobId,
        /// Fence: the builder.
        node: NodeId,
        /// Why it failed.
        failure: Failure,
    },
    /// Places a new instance on a node. Fenced by an instance being missing and the node being able to run it.
    Place {
        /// The application.
        application: ApplicationId,
        /// The version.
        version: VersionNumber,
        /// The instance type.
        instance_type: InstanceTypeName,
        /// The node.
        node: NodeId,
    },
    /// Tells a heart to start an instance, or to stop it and keep it. An instance is stopped only after it has been
    /// withdrawn and its requests have drained.
    SetGoal {
        /// The instance.
        instance: InstanceId,
        /// Fence: the instance's generation.
        generation: Generation,
        /// The new goal.
        goal: InstanceGoal,
    },
    /// Removes an instance from the routing table, because it is about to be stopped or removed.
    Withdraw {
        /// The instance.
        instance: InstanceId,
        /// Fence: the instance's generation.
        generation: Generation,
    },
    /// Starts the drain limit of an instance: every live router has acknowledged that it left the table, but some
    /// requests to it are still running.
    BeginDrain {
        /// The instance.
        instance: InstanceId,
        /// Fence: the instance's generation.
        generation: Generation,
    },
    /// Returns a withdrawn instance to the routing table, because it is wanted again before it was stopped.
    Restore {
        /// The instance.
        instance: InstanceId,
        /// Fence: the instance's generation.
        generation: Generation,
    },
    /// Removes an instance from its node's assignment: the heart stops it and deletes its directory.
    Unassign {
        /// The instance.
        instance: InstanceId,
        /// Fence: the instance's generation.
        generation: Generation,
    },
    /// Gives workers only a short time more to finish. Fenced by each of them still finishing.
    ShortenGrace {
        /// The workers.
        instances: Vec<InstanceId>,
        /// Why they do not get their whole grace period.
        reason: ShorteningReason,
    },
    /// Completes a step that waited for something outside the state, such as acknowledgments of routers or drained
    /// requests. The job continues.
    CompleteStep {
        /// The job.
        job: JobId,
        /// Fence: `Route`, `Promote` or `Drain`, whichever is the current step.
        step: StepName,
    },
    /// Returns to the previous version, because the current version keeps crashing.
    #[serde(rename = "Retreat")]
    AutoRollback {
        /// The application.
        application: ApplicationId,
        /// Fence: the version that is current.
        from: VersionNumber,
    },
    /// Ends the watch window of the previous version: it is stopped if it runs, and stays registered.
    EndWarm {
        /// The application.
        application: ApplicationId,
        /// Fence: the previous version.
        version: VersionNumber,
        /// Fence: the end of the watch window.
        until: Timestamp,
    },
}
