//! Protocol versions, which let different releases work together while a cluster is upgraded machine by machine.
//!
//! The protocol version increases whenever the log, or a rule of `apply`, may contain something that older programs do
//! not support. The replicated state records the version *in force*: the newest one that every pacemaker supports.
//! Features of later versions are refused until then. Code never compares with a number: it asks for a [`Feature`].
//!
//! A program works only with its own version and with [the previous one](ProtocolVersion::PREVIOUS). Older data still
//! opens, but the cluster changes nothing until it has adopted one of these two versions.

mod features;

use derive_more::Display;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use self::features::Feature;

/// The upgrade step for a cluster that is too old for a rolling upgrade. It completes a message that has named the
/// old program.
pub const RESTART_TOGETHER: &str = "stop the agents on all machines (`systemctl stop paasmaker`), install the new pm on \
     each machine, and then start them again, the pacemakers last";

/// The protocol version, which determines the commands, fields and rules that a program supports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
// Generated clients have a class with this name.
#[schemars(rename = "Release")]
#[derive(Display)]
pub struct ProtocolVersion(pub u32);

impl ProtocolVersion {
    /// The version under which every log begins.
    pub const FIRST: Self = Self(1);
    /// The version of this program.
    pub const CURRENT: Self = Self(8);
    /// The version of the last release, which is the oldest that this program works with.
    pub const PREVIOUS: Self = Self(7);

    /// True if programs with this version have a feature.
    pub fn supports(self, feature: Feature) -> bool {
        self >= feature.since()
    }

    /// True if this program refuses to work with programs of this version.
    pub fn is_too_old(self) -> bool {
        self < Self::PREVIOUS
    }

    /// Parses [`PROTOCOL_HEADER`](crate::api::PROTOCOL_HEADER), which the first release does not send.
    pub fn from_header(value: Option<&str>) -> Self {
        value.and_then(|text| text.parse().ok()).map_or(Self::FIRST, Self)
    }
}

impl Default for ProtocolVersion {
    fn default() -> Self {
        Self::FIRST
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_protocol_version_defaults_to_the_first() {
        assert_eq!(ProtocolVersion::from_header(None), ProtocolVersion::FIRST);
        assert_eq!(ProtocolVersion::from_header(Some("two")), ProtocolVersion::FIRST);

        let header = ProtocolVersion::CURRENT.to_string();
        assert_eq!(ProtocolVersion::from_header(Some(&header)), ProtocolVersion::CURRENT);
    }
}
