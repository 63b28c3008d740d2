//! The record of a safe update: see `definition::update`.

use common::id::{JobId, VersionNumber};
use serde::{Deserialize, Serialize};

/// A deployment that backs up the data first. It outlives its job while the data goes back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Update {
    /// The job of the deployment.
    pub job: JobId,
    /// The new version.
    pub version: VersionNumber,
    /// The update's progress.
    pub stage: UpdateStage,
    /// The number of the set of backups, once it is ordered.
    pub set: Option<u64>,
}

/// The stages of an update, in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum UpdateStage {
    /// The new version is built and installed, while the old one runs.
    Preparing,
    /// No further crons fire, and the update waits for running crons and one-off commands to end.
    Waiting,
    /// All processes stop.
    Stopping,
    /// The set is being made.
    BackingUp,
    /// The release commands run.
    Migrating,
    /// The new version starts, and is checked.
    Starting,
    /// The new version has failed, and its processes stop.
    Reverting,
    /// The set is being restored.
    Restoring,
}
