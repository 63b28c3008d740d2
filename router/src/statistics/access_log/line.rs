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
    pub(crate) route: Option<&'request RouteFields>,
    pub(crate) backend: Option<(InstanceId, VersionNumber)>,
    pub(crate) bytes_in: u64,
    pub(crate) bytes_out: u64,
    pub(crate) duration: Duration,
    pub(crate) upstream: Option<Duration>,
    pub(crate) retries: u32,
    pub(crate) refusal: Option<Refusal>,
    pub(crate) is_complete: bool,
}

/// The fields that all lines of one instance type share, which are therefore written only once.
#[derive(Debug)]
pub(crate) struct RouteFields(Box<[u8]>);

impl RouteFields {
    pub(crate) fn new(route: &RouteLabels) -> Self {
        let mut bytes = Vec::new();
        let mut fields = JsonFields(&mut bytes);

        fields.name("workspace").text(&route.workspace);
        fields.name("application").text(&route.application_name);
        // Searches use the ID, because a deleted application's name can be taken again.
        fields.name("application_id").value(route.application);
        fields.name("instance_type").text(route.instance_type.as_str());
        Self(bytes.into())
    }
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

        fields.name("time").plain_text(clock.write(self.time));
        if let Some(id) = self.request_id {
            fields.name("request_id").text(id);
        }
        fields.name("remote").plain_text(self.remote);
        fields.name("scheme").plain_text(self.scheme);
        if let Some(host) = self.host {
            fields.name("host").text(host);
        }
        fields.name("method").plain_text(self.method.as_str());
        fields.name("path").text(path.get(..PATH_MAX_BYTES).unwrap_or(path));
        fields.name("status").value(self.status);

        if let Some(route) = self.route {
            fields.0.extend_from_slice(&route.0);
        }
        if let Some((instance, version)) = self.backend {
            fields.name("version").value(version);
            fields.name("instance").value(instance);
        }

        fields.name("bytes_in").value(self.bytes_in);
        fields.name("bytes_out").value(self.bytes_out);
        fields.name("duration_us").value(microseconds(self.duration));
        if let Some(upstream) = self.upstream {
            fields.name("upstream_us").value(microseconds(upstream));
        }
        fields.name("retries").value(self.retries);
        if let Some(refusal) = self.refusal {
            fields.name("error").plain_text(refusal.code());
        }
        if !self.is_complete {
            fields.name("whole").value(false);
        }

        // The comma before the first field becomes the opening brace.
        lines[start] = b'{';
        lines.extend_from_slice(b"}\n");
    }
}

/// Appends fields of a JSON object, each after a comma.
struct JsonFields<'lines>(&'lines mut Vec<u8>);

impl JsonFields<'_> {
    /// Starts a field. Inlined, because copying a name of a known length takes a third of the time.
    #[inline(always)]
    fn name(&mut self, name: &'static str) -> &mut Self {
        self.0.extend_from_slice(b",\"");
        self.0.extend_from_slice(name.as_bytes());
        self.0.extend_from_slice(b"\":");
        self
    }

    fn value(&mut self, value: impl Serialize) {
        serde_json::to_writer(&mut *self.0, &value).expect("numbers and text have a JSON form");
    }

    fn text(&mut self, text: impl AsRef<[u8]>) {
        let text = text.as_ref();
        let is_plain = |byte: &u8| byte.is_ascii_graphic() & (*byte != b'"') & (*byte != b'\\');
        // Without an early exit, the processor checks many bytes at once.
        if text.iter().fold(true, |are_plain, byte| are_plain & is_plain(byte)) {
            self.plain_text(text);
        } else {
            self.value(String::from_utf8_lossy(text));
        }
    }

    /// Writes a text that never needs escaping, such as an address or a method.
    fn plain_text(&mut self, text: impl AsRef<[u8]>) {
        self.0.push(b'"');
        self.0.extend_from_slice(text.as_ref());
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
            JsonFields(&mut line).name("path").text(text);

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
