//! The comparison of a new release with the one before it.

use std::collections::BTreeSet;

use common::id::{InstanceTypeName, VersionNumber};
use common::time::Timestamp;
use serde::{Deserialize, Serialize};

/// The progress of comparing the front pages of a new release with the front pages of the current release.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PageCheck {
    /// The types that overlap are compared, and the current pages of the others are requested.
    BeforeSwitch,
    /// The pages of these exclusive types worked. Their new instances get no visitors until their pages work too.
    AfterHandover(BTreeSet<InstanceTypeName>),
    /// No page has broken.
    Passed,
}

/// The reason why an application is closed because of an installer, or why it is not.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum InstallerCheck {
    /// The first release is being routed. Requests wait until the leader has seen its first page.
    Pending,
    /// The first page leads to an installer, so the application needs the login.
    Found,
    /// A user has opened the application anyway. It is not checked again.
    Waived,
}

/// A release whose error rate is compared with that of the release that it has replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReleaseWatch {
    /// The new release.
    pub version: VersionNumber,
    /// The release before it.
    pub baseline: VersionNumber,
    /// The time of the switch.
    pub since: Timestamp,
}

/// The way in which a watched release looks worse than its baseline did before the switch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Symptom {
    /// More of its requests fail.
    Errors,
    /// One of its instances hangs.
    Hang,
}
