//! Log drains, as pacemakers assign them and hearts report them.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::id::{ApplicationId, InstanceId, LogDrainId};
use crate::secret::Secret;
use crate::time::Timestamp;

/// The parameter of a syslog URL with the structured data of each message, in which some providers expect a token.
pub const STRUCTURED_DATA: &str = "structured_data";

/// The protocol of a drain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DrainScheme {
    /// Syslog over TLS.
    SyslogTls,
    /// Syslog over plain TCP.
    Syslog,
    /// JSON lines over HTTPS.
    Https,
    /// JSON lines over plain HTTP.
    Http,
}

impl DrainScheme {
    /// Parses the scheme of a URL.
    pub fn parse(scheme: &str) -> Option<Self> {
        match scheme {
            "syslog+tls" => Some(Self::SyslogTls),
            "syslog" => Some(Self::Syslog),
            "https" => Some(Self::Https),
            "http" => Some(Self::Http),
            _ => None,
        }
    }

    /// True if the receiver must present a trusted certificate.
    pub fn has_tls(self) -> bool {
        matches!(self, Self::SyslogTls | Self::Https)
    }
}

/// A drain to which a node sends the output of an application's instances.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AssignedLogDrain {
    /// The ID of the drain.
    pub id: LogDrainId,
    /// The application whose output it gets.
    pub application: ApplicationId,
    /// The receiver's URL.
    pub url: Secret,
    /// The newest instance when the drain was added. Later ones are sent from their first line.
    pub newest_instance: InstanceId,
    /// When the drain was added. Instances that existed then are sent from this time on.
    pub added: Timestamp,
}

/// The output that a drain has received, is waiting for, or has lost.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LogDrainStatus {
    /// The lines that the receiver has accepted.
    pub sent_lines: u64,
    /// The output that has not been sent yet.
    pub waiting_bytes: u64,
    /// The output that was deleted before it could be sent, or that the receiver rejected as invalid.
    pub lost_bytes: u64,
    /// The failed attempts since the last success.
    pub failures: u32,
    /// The last error, even if later attempts have succeeded.
    pub last_error: Option<LogDrainError>,
}

/// A failed attempt to send lines.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LogDrainError {
    /// When it failed.
    pub at: Timestamp,
    /// Why it failed.
    pub message: String,
}
