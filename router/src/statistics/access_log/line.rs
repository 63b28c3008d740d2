//! One line of the access log: a JSON object. The path is logged without its query, which may contain secrets.

use std::time::{Duration, SystemTime};

use common::id::{InstanceId, VersionNumber};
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
    pub(crate) remote: &'request str,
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
        let since_epoch = time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        let second = since_epoch.as_secs();
        if self.second != Some(second) {
            self.second = Some(second);
            self.text = Timestamp(second.saturating_mul(1000)).to_string();
            self.text.pop();
            self.length = self.text.len();
        }

        self.text.truncate(self.length);
        let millis = since_epoch.subsec_millis();
        if millis > 0 {
            let digits = [millis / 100, millis / 10 % 10, millis % 10];
            let last = digits.iter().rposition(|digit| *digit > 0).unwrap_or(0);
            self.text.push('.');
            self.text.extend(digits.iter().take(last + 1).filter_map(|digit| char::from_digit(*digit, 10)));
        }

        self.text.push('Z');
        &self.text
    }
}

impl Line<'_> {
    /// Appends the line to the batch, without absent fields. Derived serialization would escape every name again, which
    /// took an eighth of a request's instructions.
    pub(super) fn write(&self, clock: &mut Clock, lines: &mut Vec<u8>) {
        let microseconds = |duration: Duration| u64::try_from(duration.as_micros()).unwrap_or(u64::MAX);
        let path = self.uri.path();
        let start = lines.len();
        let mut fields = JsonFields(lines);

        fields.write_text("time", clock.write(self.time));
        if let Some(id) = self.request_id {
            fields.write_text("request_id", id);
        }
        fields.write_text("remote", self.remote);
        fields.write_text("scheme", self.scheme);
        if let Some(host) = self.host {
            fields.write_text("host", host);
        }
        fields.write_text("method", self.method.as_str());
        fields.write_text("path", path.get(..PATH_MAX_BYTES).unwrap_or(path));
        fields.write_value("status", self.status);

        if let Some(route) = self.route {
            fields.write_text("workspace", &route.workspace);
            fields.write_text("application", &route.application_name);
            // Searches use the ID, because a deleted application's name can be taken again.
            fields.write_value("application_id", route.application);
            fields.write_text("instance_type", route.instance_type.as_str());
        }
        if let Some((instance, version)) = self.backend {
            fields.write_value("version", version);
            fields.write_value("instance", instance);
        }

        fields.write_value("bytes_in", self.bytes_in);
        fields.write_value("bytes_out", self.bytes_out);
        fields.write_value("duration_us", microseconds(self.duration));
        if let Some(upstream) = self.upstream {
            fields.write_value("upstream_us", microseconds(upstream));
        }
        fields.write_value("retries", self.retries);
        if let Some(refusal) = self.refusal {
            fields.write_text("error", refusal.code());
        }
        if !self.is_complete {
            fields.write_value("whole", false);
        }

        // The comma before the first field becomes the opening brace.
        lines[start] = b'{';
        lines.extend_from_slice(b"}\n");
    }
}

/// Appends fields of a JSON object, each after a comma.
struct JsonFields<'lines>(&'lines mut Vec<u8>);

impl JsonFields<'_> {
    fn name(&mut self, name: &'static str) {
        self.0.extend_from_slice(b",\"");
        self.0.extend_from_slice(name.as_bytes());
        self.0.extend_from_slice(b"\":");
    }

    fn write_value(&mut self, name: &'static str, value: impl Serialize) {
        self.name(name);
        serde_json::to_writer(&mut *self.0, &value).expect("numbers and text have a JSON form");
    }

    fn write_text(&mut self, name: &'static str, text: impl AsRef<[u8]>) {
        let text = text.as_ref();
        let is_plain = |byte: &u8| byte.is_ascii_graphic() & (*byte != b'"') & (*byte != b'\\');
        // Without an early exit, the processor checks many bytes at once.
        if !text.iter().fold(true, |are_plain, byte| are_plain & is_plain(byte)) {
            return self.write_value(name, String::from_utf8_lossy(text));
        }

        self.name(name);
        self.0.push(b'"');
        self.0.extend_from_slice(text);
        self.0.push(b'"');
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_one_json_object_without_the_query() {
        let uri = Uri::from_static("/secret?token=x");
        let host = HeaderValue::from_static("a.test");
        let line = Line {
            time: SystemTime::UNIX_EPOCH,
            remote: "192.0.2.7:1234",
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
    fn any_byte_is_written_as_the_json_library_writes_it() {
        for byte in 0..=u8::MAX {
            let text = [b'a', byte, b'z'];
            let mut line = Vec::new();
            JsonFields(&mut line).write_text("path", text);

            let expected = serde_json::json!(String::from_utf8_lossy(&text));
            assert_eq!(line, format!(",\"path\":{expected}").into_bytes());
        }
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
