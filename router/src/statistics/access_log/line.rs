//! One line of the access log: a JSON object. The path is logged without its query, which may contain secrets.

use std::borrow::Cow;
use std::net::SocketAddr;
use std::time::{Duration, SystemTime};

use common::id::{ApplicationId, InstanceId, VersionNumber};
use common::time::Timestamp;
use http::{HeaderValue, Method, Uri};
use serde::Serialize;

use crate::http::refusal::Refusal;
use crate::statistics::RouteLabels;

/// Longer paths are truncated.
const PATH_MAX_BYTES: usize = 2_048;

/// The facts of one request.
#[derive(Debug)]
pub(crate) struct Line<'request> {
    pub(crate) time: SystemTime,
    pub(crate) remote: SocketAddr,
    /// `http` or `https`.
    pub(crate) scheme: &'static str,
    pub(crate) method: &'request Method,
    pub(crate) uri: &'request Uri,
    pub(crate) host: Option<&'request HeaderValue>,
    pub(crate) request_id: Option<&'request HeaderValue>,
    pub(crate) status: u16,
    pub(crate) route: Option<&'request RouteLabels>,
    pub(crate) backend: Option<(InstanceId, VersionNumber)>,
    pub(crate) bytes_in: u64,
    pub(crate) bytes_out: u64,
    pub(crate) duration: Duration,
    pub(crate) upstream: Option<Duration>,
    pub(crate) retries: u32,
    pub(crate) refusal: Option<Refusal>,
    pub(crate) is_complete: bool,
}

/// The serialized form of a line, without absent fields.
#[serde_with::skip_serializing_none]
#[derive(Serialize)]
struct SerializedLine<'line> {
    time: &'line str,
    request_id: Option<&'line str>,
    remote: SocketAddr,
    scheme: &'static str,
    host: Option<Cow<'line, str>>,
    method: &'line str,
    path: &'line str,
    status: u16,
    workspace: Option<&'line str>,
    application: Option<&'line str>,
    /// Searches use this, because a deleted application's name can be taken again.
    application_id: Option<ApplicationId>,
    instance_type: Option<&'line str>,
    version: Option<VersionNumber>,
    instance: Option<InstanceId>,
    bytes_in: u64,
    bytes_out: u64,
    duration_us: u64,
    upstream_us: Option<u64>,
    retries: u32,
    error: Option<&'static str>,
    #[serde(skip_serializing_if = "is_true")]
    whole: bool,
}

#[expect(
    clippy::trivially_copy_pass_by_ref,
    reason = "the signature that serde asks for"
)]
fn is_true(value: &bool) -> bool {
    *value
}

/// Formats times. Most lines fall within the same second as the previous one, so only the last digits change.
#[derive(Debug, Default)]
pub(super) struct Clock {
    second: Option<u64>,
    /// The time up to the second, without the `Z`.
    text: String,
    /// The length of that part of the text.
    length: usize,
}

impl Clock {
    /// Formats a time like [`Timestamp`].
    fn write(&mut self, time: SystemTime) -> &str {
        let since = time.duration_since(SystemTime::UNIX_EPOCH);
        let since = since.unwrap_or_default();
        let second = since.as_secs();
        if self.second != Some(second) {
            self.second = Some(second);
            self.text = Timestamp(second.saturating_mul(1000)).to_string();
            self.text.pop();
            self.length = self.text.len();
        }
        self.text.truncate(self.length);
        let millis = since.subsec_millis();
        if millis > 0 {
            let digits = [millis / 100, millis / 10 % 10, millis % 10];
            let last = digits.iter().rposition(|digit| *digit > 0).unwrap_or(0);
            self.text.push('.');
            let digits = digits.iter().take(last + 1);
            self.text
                .extend(digits.filter_map(|digit| char::from_digit(*digit, 10)));
        }
        self.text.push('Z');
        &self.text
    }
}

impl Line<'_> {
    /// Appends the line to the batch.
    pub(super) fn write(&self, clock: &mut Clock, lines: &mut Vec<u8>) {
        let before = lines.len();
        if let Err(error) = serde_json::to_writer(&mut *lines, &self.written(clock)) {
            tracing::error!(%error, "could not serialize an access log line");
            lines.truncate(before);
            return;
        }
        lines.push(b'\n');
    }

    fn written<'line>(&'line self, clock: &'line mut Clock) -> SerializedLine<'line> {
        let us = |duration: Duration| u64::try_from(duration.as_micros()).unwrap_or(u64::MAX);
        let path = self.uri.path();
        SerializedLine {
            time: clock.write(self.time),
            request_id: self.request_id.and_then(|id| id.to_str().ok()),
            remote: self.remote,
            scheme: self.scheme,
            host: self
                .host
                .map(|host| String::from_utf8_lossy(host.as_bytes())),
            method: self.method.as_str(),
            path: path.get(..PATH_MAX_BYTES).unwrap_or(path),
            status: self.status,
            workspace: self.route.map(|labels| labels.workspace.as_str()),
            application: self.route.map(|labels| labels.application_name.as_str()),
            application_id: self.route.map(|labels| labels.application),
            instance_type: self.route.map(|labels| labels.instance_type.as_str()),
            version: self.backend.map(|(_, version)| version),
            instance: self.backend.map(|(instance, _)| instance),
            bytes_in: self.bytes_in,
            bytes_out: self.bytes_out,
            duration_us: us(self.duration),
            upstream_us: self.upstream.map(us),
            retries: self.retries,
            error: self.refusal.map(Refusal::code),
            whole: self.is_complete,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_one_json_object_without_the_query() {
        let (uri, host) = (
            Uri::from_static("/secret?token=x"),
            HeaderValue::from_static("a.test"),
        );
        let line = Line {
            time: SystemTime::UNIX_EPOCH,
            remote: SocketAddr::from(([192, 0, 2, 7], 1234)),
            scheme: "https",
            method: &Method::GET,
            uri: &uri,
            host: Some(&host),
            request_id: None,
            status: 404,
            route: None,
            backend: None,
            bytes_in: 0,
            bytes_out: 3,
            duration: Duration::from_micros(7),
            upstream: None,
            retries: 0,
            refusal: Some(Refusal::NoRoute),
            is_complete: true,
        };
        let mut lines = Vec::new();
        line.write(&mut Clock::default(), &mut lines);

        assert_eq!(
            String::from_utf8(lines).unwrap(),
            "{\"time\":\"1970-01-01T00:00:00Z\",\"remote\":\"192.0.2.7:1234\",\"scheme\":\"https\",\"host\":\"a.test\",\
             \"method\":\"GET\",\"path\":\"/secret\",\"status\":404,\"bytes_in\":0,\"bytes_out\":3,\
             \"duration_us\":7,\"retries\":0,\"error\":\"no_route\"}\n"
        );
    }

    #[test]
    fn times_use_the_standard_timestamp_format() {
        let mut clock = Clock::default();
        for ms in [0, 1, 10, 100, 123, 999, 1_000, 1_500, 1_766_376_000_120] {
            let time = SystemTime::UNIX_EPOCH + Duration::from_millis(ms);
            assert_eq!(clock.write(time), Timestamp(ms).to_string());
        }
    }
}
