//! Protocol versions, which let different releases work together while a cluster is upgraded machine by machine.
//!
//! The protocol version increases whenever the log, or a rule of `apply`, may contain something that older programs do
//! not support. The replicated state records the version *in force*: the newest one that every pacemaker supports.
//! Features of later versions are refused until then. Code never compares with a number: it asks for a [`Feature`].

mod features;

use derive_more::Display;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use self::features::Feature;

/// The protocol version, which determines the commands, fields and rules that a program supports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
// Generated clients have a class with this name.
#[schemars(rename = "Release")]
#[derive(Display)]
pub struct ProtocolVersion(pub u32);

impl ProtocolVersion {
    /// The first version, which programs do not send.
    pub const FIRST: Self = Self(1);
    /// The version of this program.
    pub const CURRENT: Self = Self(8);
    /// The version of the last release, which is the oldest that this program works with.
    pub const PREVIOUS: Self = Self(7);

    /// True if programs with this version have a feature.
    pub fn supports(self, feature: Feature) -> bool {
        self >= feature.since()
    }

    /// True for the first version. It is omitted in messages, so that older programs can read them.
    pub fn is_first(&self) -> bool {
        *self == Self::FIRST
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
