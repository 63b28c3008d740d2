//! Searches in the logs of an application, and the times of lines.

use std::collections::BTreeSet;
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Endpoint, Json, NoQuery, Text};
use crate::application::LogRetention;
use crate::id::{ApplicationId, InstanceId, InstanceTypeName, NodeId, VersionNumber};
use crate::time::Timestamp;

/// Search the logs of all instances and versions, or the routers' logs. The response has one [`LogEntry`] per line.
pub const SEARCH: Endpoint<ApplicationId, LogSearch, (), Text> = Endpoint::get(
    "/v1/applications/{application}/logs",
    "search the logs",
    "Search an application's logs or requests. Each line of the response is a JSON object, oldest first: \
     a line with `time`, `instance`, `type`, `version` and `line`, or a `warning` about logs that are missing",
)
.long_running();

/// Search the logs that a heart stores.
pub const HEART_SEARCH: Endpoint<(), NoQuery, Json<NodeLogSearch>, Text> =
    Endpoint::post("/v1/heart/logs/search", "search the logs", "Search the logs on a node");

/// Search a router's access log.
pub const ROUTER_SEARCH: Endpoint<(), NoQuery, Json<NodeLogSearch>, Text> =
    Endpoint::post("/v1/router/logs/search", "search the requests", "Search a router's access log");

/// List the logs that a heart stores, for the pacemaker that copies them.
pub const HEART_LIST: Endpoint<(), LogListQuery, (), Json<LogList>> =
    Endpoint::get("/v1/heart/logs", "list the logs", "List the logs on a node");

/// `PM-Log-Times`. In a request for an instance's log, it is the most times that the response may have; the response is
/// cut to fit. In the response, it has the [`LogTimes`].
pub const LOG_TIMES: &str = "pm-log-times";
/// The most times in a response: they fit into the 16 KiB that HTTP libraries allow for headers.
pub const TIMES_MAX: usize = 700;
/// The number of times that clients ask for: they fit into the 4 KiB that proxies allow for headers.
pub const CLIENT_TIMES_MAX: usize = 250;
/// The largest [`LogSearch::tail`], because these lines are held in memory.
pub const TAIL_MAX: u32 = 10_000;
/// The longest text to search for, in bytes.
pub const GREP_MAX_BYTES: usize = 1024;

/// The lines to search for.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LogSearch {
    /// The earliest time.
    pub since: Option<Timestamp>,
    /// The first time that is too late.
    pub until: Option<Timestamp>,
    /// Text that lines must contain, in any letter case.
    pub grep: Option<String>,
    /// Return only lines from this instance type.
    #[serde(rename = "type", skip_serializing_if = "Option::is_none")]
    pub instance_type: Option<InstanceTypeName>,
    /// Return only lines from this instance.
    pub instance: Option<InstanceId>,
    /// Only this many lines, the newest ones; at most 10,000.
    pub tail: Option<u32>,
    /// `true`: search the routers' logs of requests.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub requests: bool,
    /// The ID of a request: returns the request, and what its instance logged at that time.
    pub request: Option<String>,
}

impl LogSearch {
    /// True if a time is between `since` and `until`.
    pub fn covers(&self, time: Timestamp) -> bool {
        self.since.is_none_or(|since| since <= time) && self.until.is_none_or(|until| time < until)
    }

    /// True if the lines of this instance and type are wanted.
    pub fn selects(&self, instance: Option<InstanceId>, instance_type: Option<&InstanceTypeName>) -> bool {
        (self.instance.is_none() || self.instance == instance)
            && (self.instance_type.is_none() || self.instance_type.as_ref() == instance_type)
    }
}

/// A search as a pacemaker passes it on to a node.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct NodeLogSearch {
    /// The application whose logs to search.
    pub application: ApplicationId,
    /// The lines to search for.
    pub search: LogSearch,
    /// In a search of copies, the nodes to leave out because they have answered themselves.
    #[serde(default)]
    pub except: BTreeSet<NodeId>,
}

/// One line of the response to a search.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
pub enum LogEntry {
    /// A line of a log.
    Line(Box<LogLine>),
    /// The result may be incomplete.
    Warning {
        /// The logs that are missing, and why.
        warning: String,
    },
}

/// A line that an instance wrote, or a request.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LogLine {
    /// When the line was written or the request ended, by the clock of its node.
    pub time: Timestamp,
    /// The instance; none for a request that reached no instance.
    pub instance: Option<InstanceId>,
    /// The instance's type, if known.
    #[serde(rename = "type", skip_serializing_if = "Option::is_none")]
    pub instance_type: Option<InstanceTypeName>,
    /// The instance's version, if known.
    pub version: Option<VersionNumber>,
    /// The position of the line in the instance's log.
    pub offset: Option<u64>,
    /// The text, without its line ending.
    pub line: String,
    /// The details of a request.
    pub request: Option<LoggedRequest>,
}

/// The position of a line among the lines of all logs. Positions are compared field by field, from the top.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LinePosition {
    time: Timestamp,
    instance: Option<InstanceId>,
    offset: Option<u64>,
}

impl LogLine {
    /// The key by which lines are merged.
    pub const fn position(&self) -> LinePosition {
        LinePosition { time: self.time, instance: self.instance, offset: self.offset }
    }

    /// The writer of the line: `web.7`, or `router`.
    pub fn source(&self) -> String {
        match (&self.request, &self.instance_type, self.instance) {
            (Some(_), _, _) | (None, _, None) => "router".to_owned(),
            (None, Some(name), Some(instance)) => format!("{name}.{instance}"),
            (None, None, Some(instance)) => format!("instance.{instance}"),
        }
    }
}

/// A request, with the names of the access log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LoggedRequest {
    /// The value of `X-Request-Id`.
    #[serde(default)]
    pub request_id: String,
    /// The client's address and port.
    pub remote: String,
    /// The hostname as the client wrote it.
    #[serde(default)]
    pub host: String,
    /// The HTTP method.
    pub method: String,
    /// The path, without the query.
    pub path: String,
    /// The status of the response.
    pub status: u16,
    /// The size of the response's body.
    pub bytes_out: u64,
    /// The time until the end of the response, in microseconds.
    pub duration_us: u64,
    /// The code of the error, if the router generated the response.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// The logs to list.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct LogListQuery {
    /// Leave out instances that were removed before this time.
    #[serde(default)]
    pub since: Timestamp,
}

/// The logs on a node.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct LogList {
    /// The `since` for the next request.
    pub next: Timestamp,
    /// Each log with its length.
    pub logs: Vec<(LogOwner, u64)>,
}

/// The instance that a log belongs to. This is stored next to the log, because it outlives the instance.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LogOwner {
    /// The application.
    pub application: ApplicationId,
    /// The instance.
    pub instance: InstanceId,
    /// The instance's type; unknown if an older `pm` removed the instance.
    pub instance_type: Option<InstanceTypeName>,
    /// The instance's version; unknown in the same case.
    pub version: Option<VersionNumber>,
    /// The limits of that version.
    pub retention: LogRetention,
    /// True once the instance has run for a while. Only then do its limits replace those of older instances, so that a
    /// failed deployment removes nothing.
    pub is_settled: bool,
    /// True for the command of a cron. The limits apply separately to these logs, so that a frequent cron does not
    /// push out the output of instances.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_command: bool,
    /// For a copy, the node with the original.
    pub node: Option<NodeId>,
}

/// The times of a part of a log: from each offset on, output was written at that time. Sorted by offset.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogTimes(pub Vec<(u64, Timestamp)>);

impl LogTimes {
    /// The time at which the byte at `offset` was written; none if there are no times.
    pub fn at(&self, offset: u64) -> Option<Timestamp> {
        let later = self.0.partition_point(|(from, _)| *from <= offset);
        self.0.get(later.saturating_sub(1)).map(|(_, time)| *time)
    }

    /// Reads the form that [`Display`](fmt::Display) writes, up to the first invalid pair.
    pub fn parse(text: &str) -> Self {
        let times = text.split(',').scan((0_u64, 0_u64), |(offset, time), pair| {
            let (bytes, ms) = pair.split_once(':')?;
            *offset = offset.checked_add(bytes.parse().ok()?)?;
            *time = time.checked_add_signed(ms.parse().ok()?)?;
            Some((*offset, Timestamp(*time)))
        });
        Self(times.collect())
    }
}

/// Writes `OFFSET:MILLISECONDS` pairs with commas, each relative to the one before: `120:1766376000000,35:10`.
impl fmt::Display for LogTimes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut separator = "";
        let mut last_offset = 0;
        let mut last_time = 0;
        for &(offset, Timestamp(time)) in &self.0 {
            let ms = time.wrapping_sub(last_time).cast_signed();
            write!(f, "{separator}{}:{ms}", offset.saturating_sub(last_offset))?;
            separator = ",";
            last_offset = offset;
            last_time = time;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_round_trip_through_the_header_even_if_the_clock_went_back() {
        let times = LogTimes(vec![(120, Timestamp(5000)), (155, Timestamp(4000))]);

        let header = times.to_string();

        assert_eq!(header, "120:5000,35:-1000");
        assert_eq!(LogTimes::parse(&header), times);
        assert_eq!(times.at(154), Some(Timestamp(5000)));
        assert_eq!(times.at(155), Some(Timestamp(4000)));
        assert_eq!(LogTimes::parse("").at(0), None);
    }
}
