//! Crons as the manifest describes them, with defaults filled in.

use std::str::FromStr;

use derive_more::Display;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::cron::{Schedule, Zone};
use crate::id::{CronName, InstanceTypeName, NameError};
use crate::secret::Secret;
use crate::time::Span;

/// A request to a running instance of the current version, or a command in a new instance, on a schedule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CronSpec {
    /// The name, unique within its instance type; the uri or the command by default.
    pub name: CronName,
    /// The schedule.
    pub runspec: Schedule,
    /// The path to request, with a leading slash; empty for a command.
    pub uri: String,
    /// The command to run instead of a request, as written in the manifest. It is split into words and executed
    /// without a shell.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub command: Option<String>,
    /// The user name for HTTP basic authentication.
    #[serde(default)]
    pub username: Option<String>,
    /// The password for HTTP basic authentication.
    #[serde(default)]
    pub password: Option<Secret>,
    /// The method of the request.
    pub method: CronMethod,
    /// The time zone of `runspec`.
    pub timezone: Zone,
    /// How long one attempt may take.
    pub timeout: Span,
    /// What happens if the cron is due while it is still running.
    pub overlap: Overlap,
    /// What happens to runs that were missed because the cluster had no leader.
    pub missed: MissedPolicy,
    /// How many times a failed run is retried.
    pub retries: u32,
    /// True if the manifest says `wake: false`: the cron does not keep its type awake, and wakes it only once a day.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lets_sleep: bool,
}

/// The HTTP method of a cron's request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "UPPERCASE")]
#[derive(Display)]
#[display("{}", self.as_str())]
pub enum CronMethod {
    /// The default.
    Get,
    /// HEAD: the response has no body.
    Head,
    /// POST with an empty body.
    Post,
    /// PUT with an empty body.
    Put,
    /// PATCH with an empty body.
    Patch,
    /// DELETE with an empty body.
    Delete,
}

impl CronMethod {
    /// The name of the method in HTTP.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Get => "GET",
            Self::Head => "HEAD",
            Self::Post => "POST",
            Self::Put => "PUT",
            Self::Patch => "PATCH",
            Self::Delete => "DELETE",
        }
    }
}

/// What happens if a cron is due while it is still running.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Overlap {
    /// Both runs continue.
    Allow,
    /// The new run is skipped; the default.
    Forbid,
    /// The old run is ended before the new one starts.
    Replace,
}

/// What happens to runs that were missed because the cluster had no leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum MissedPolicy {
    /// Missed runs are recorded as skipped; the default.
    Skip,
    /// A single run makes up for all that were missed.
    Once,
}

/// Identifies a cron of an application, whichever version is current. Its text is `TYPE/NAME`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(try_from = "String", into = "String")]
#[derive(Display)]
#[display("{instance_type}/{name}")]
pub struct CronKey {
    /// The instance type that it belongs to.
    pub instance_type: InstanceTypeName,
    /// The cron's name within the instance type. It may contain slashes, unlike the name of a type.
    pub name: CronName,
}

impl FromStr for CronKey {
    type Err = NameError;

    fn from_str(text: &str) -> Result<Self, NameError> {
        let (instance_type, name) = text.split_once('/').unwrap_or((text, ""));
        Ok(Self { instance_type: InstanceTypeName::parse(instance_type)?, name: CronName::parse(name)? })
    }
}

crate::try_from_string!(CronKey);

impl From<CronKey> for String {
    fn from(key: CronKey) -> Self {
        key.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_is_split_at_its_first_slash() {
        let key: CronKey = "web//tasks/clean".parse().unwrap();

        assert_eq!(key.instance_type.as_str(), "web");
        assert_eq!(key.name.as_str(), "/tasks/clean");
        assert_eq!(key.to_string(), "web//tasks/clean");

        for text in ["", "web", "web/", "/clean", "a_b/clean"] {
            assert!(text.parse::<CronKey>().is_err(), "{text}");
        }
    }

    #[test]
    fn methods_are_written_as_in_http() {
        for method in [CronMethod::Get, CronMethod::Head, CronMethod::Delete] {
            assert_eq!(serde_json::to_value(method).unwrap(), serde_json::Value::from(method.as_str()));
        }
    }
}
