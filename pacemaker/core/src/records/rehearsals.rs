//! The records of a running rehearsal, and of its login: see `procedures::rehearsing`.

use common::api::rehearsals::Rehearsal;
use common::id::{ApplicationId, ServiceName};
use common::job::JobFailure;
use common::protocol::Feature;
use common::time::{Span, Timestamp};
use serde::{Deserialize, Serialize};

use crate::records::settings::Sealed;

/// The choices of the user who asks for a rehearsal. The fields are those of
/// [`RehearsalOptions`](common::api::rehearsals::RehearsalOptions).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RehearsalOrder {
    /// Further paths to request.
    pub paths: Vec<String>,
    /// The command to run in the copy.
    pub command: Option<SealedCommand>,
    /// The longest life of the copy.
    pub time_limit: Option<Span>,
    /// The duration from which a lock is a problem.
    pub lock_limit: Option<Span>,
    /// The tables and columns that the migration changes on purpose.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub accepted: Vec<String>,
}

impl RehearsalOrder {
    /// The feature that a command with this order uses.
    pub(crate) fn needs(&self) -> Option<Feature> {
        (!self.accepted.is_empty()).then_some(Feature::RehearsalEvidence)
    }
}

/// A [`RehearsalLogin`](common::api::rehearsals::RehearsalLogin) as it is stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SealedLogin {
    /// The name of the header.
    pub header: String,
    /// The value of the header.
    pub value: Sealed,
}

/// A one-off command, as in [`StartRun`](crate::command::StartRun).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SealedCommand {
    /// The program without its arguments, which may contain secrets.
    pub program: String,
    /// The program and its arguments.
    pub words: Sealed,
}

/// A rehearsal that is in progress.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunningRehearsal {
    /// The application in production.
    pub original: ApplicationId,
    /// The user's choices.
    pub order: RehearsalOrder,
    /// The current stage.
    pub stage: RehearsalStage,
    /// The temporary application, and the time at which it was created.
    pub copy: Option<(ApplicationId, Timestamp)>,
    /// The services that are still to be restored, the next one last.
    pub(crate) unrestored: Vec<ServiceName>,
    /// The failure that has ended the trial early.
    pub failure: Option<StageFailure>,
    /// The results so far.
    pub report: Rehearsal,
}

impl RunningRehearsal {
    /// The temporary application, once it has been created.
    pub fn copy_id(&self) -> Option<ApplicationId> {
        self.copy.map(|(id, _)| id)
    }
}

/// The reasons why a trial ends early.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StageFailure {
    /// The job that a stage had begun has failed.
    Failed(RehearsalStage, Box<JobFailure>),
    /// The rehearsal was aborted, refused or stopped, for this reason.
    Interrupted(String),
}

/// The stages of a rehearsal, in their order. A proof of recovery has none from `Migrating` to `VisitingNew`, and
/// no `RollingBack`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum RehearsalStage {
    /// The new release is built.
    Building,
    /// The leader waits for other rehearsals, checks the room, and chooses the data and the pages.
    Planning,
    /// The copy gets its empty services and the current release, which does not run yet.
    Creating,
    /// The services get their data, one after another.
    Restoring,
    /// The current release starts.
    Starting,
    /// The leader requests the pages from the current release.
    VisitingBefore,
    /// The new release commands run, and the leader samples their locks.
    Migrating,
    /// The leader requests the pages from the current release again.
    VisitingMigrated,
    /// The new release replaces the current release in the copy.
    Switching,
    /// The leader requests the pages from the new release.
    VisitingNew,
    /// The leader chooses a node for the user's command.
    PlacingCommand,
    /// The user's command runs.
    RunningCommand,
    /// The current release replaces the new release again, to show that it starts on the migrated data.
    RollingBack,
    /// The leader gives the verdict.
    Concluding,
    /// The copy is deleted.
    Deleting,
}
