//! Prints the lines of several instances without mixing them.

use std::io::IsTerminal as _;

use common::api::logs::{LogLine, LoggedRequest};
use common::id::{InstanceId, InstanceTypeName, VersionNumber};
use common::log_lines::RawLine;
use common::time::Timestamp;
use jiff::tz::TimeZone;
use serde::Serialize;

use super::{LogsArguments, Source};
use crate::connection::Connection;
use crate::error::{CommandError, CommandResult};

/// The output that is collected before it is written.
const BUFFER_BYTES: usize = 64 * 1024;

/// A line for programs.
#[derive(Serialize)]
struct JsonLine<'a> {
    time: Option<Timestamp>,
    instance: Option<InstanceId>,
    #[serde(rename = "type")]
    instance_type: Option<&'a InstanceTypeName>,
    version: Option<VersionNumber>,
    line: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    request: Option<&'a LoggedRequest>,
}

/// The state of the output so far.
pub(super) struct Screen<'a> {
    pub(super) connection: &'a Connection,
    /// True if each line begins with the name of its instance.
    pub(super) prefixed: bool,
    /// The format of times; none if they are left out.
    time_format: Option<&'static str>,
    zone: TimeZone,
    /// The instance whose last line is still incomplete.
    unfinished: Option<InstanceId>,
    buffer: Vec<u8>,
}

impl<'a> Screen<'a> {
    pub(super) fn new(connection: &'a Connection, arguments: &LogsArguments) -> Self {
        // Scripts that read `pm logs` must not suddenly get another column.
        let time_format = if arguments.timestamps {
            Some("%Y-%m-%dT%H:%M:%S%.3f%:z ")
        } else {
            std::io::stdout().is_terminal().then_some("%Y-%m-%d %H:%M:%S%.3f ")
        };
        Self {
            connection,
            prefixed: false,
            time_format,
            zone: TimeZone::system(),
            unfinished: None,
            buffer: Vec::new(),
        }
    }

    /// Prints output of an instance. The output may lack the end of its line, which the next output continues.
    pub(super) fn print(&mut self, source: &Source, line: &RawLine) -> CommandResult {
        if self.connection.output.is_json() {
            return self.print_json(&JsonLine {
                time: line.time,
                instance: Some(source.instance),
                instance_type: Some(&source.instance_type),
                version: Some(source.version),
                line: String::from_utf8_lossy(&line.bytes).trim_end_matches('\n'),
                request: None,
            });
        }

        if self.unfinished != Some(source.instance) {
            self.begin_line(line.time, || format!("{}.{}", source.instance_type, source.instance));
        }
        self.buffer.extend_from_slice(&line.bytes);
        self.unfinished = (!line.bytes.ends_with(b"\n")).then_some(source.instance);
        self.flush_if_full()
    }

    /// Prints a line that a search found.
    pub(super) fn print_found(&mut self, line: &LogLine) -> CommandResult {
        if self.connection.output.is_json() {
            return self.print_json(&JsonLine {
                time: Some(line.time),
                instance: line.instance,
                instance_type: line.instance_type.as_ref(),
                version: line.version,
                line: &line.line,
                request: line.request.as_ref(),
            });
        }

        self.begin_line(Some(line.time), || line.source());
        self.buffer.extend_from_slice(line.line.as_bytes());
        self.buffer.push(b'\n');
        self.flush_if_full()
    }

    fn print_json(&mut self, line: &JsonLine<'_>) -> CommandResult {
        serde_json::to_writer(&mut self.buffer, line)
            .map_err(|error| CommandError::file("print the result", &error.into()))?;
        self.buffer.push(b'\n');
        self.flush_if_full()
    }

    fn begin_line(&mut self, time: Option<Timestamp>, source: impl FnOnce() -> String) {
        if self.unfinished.take().is_some() {
            self.buffer.push(b'\n');
        }
        if let Some((format, time)) = self.time_format.zip(time) {
            let exact = jiff::Timestamp::from_millisecond(time.0.cast_signed());
            let local = exact.unwrap_or_default().to_zoned_datetime(self.zone.clone());
            self.buffer.extend(local.strftime(format).to_string().bytes());
        }
        if self.prefixed {
            self.buffer.extend(source().bytes().chain(*b" | "));
        }
    }

    /// Ends the incomplete last line of an instance whose log has ended.
    pub(super) fn close(&mut self, instance: InstanceId) {
        if self.unfinished.take_if(|unfinished| *unfinished == instance).is_some() {
            self.buffer.push(b'\n');
        }
    }

    fn flush_if_full(&mut self) -> CommandResult {
        if self.buffer.len() < BUFFER_BYTES {
            return Ok(());
        }
        self.flush()?;
        // The reader has closed stdout, as `head` does, so reading on would be wasted.
        if self.connection.output.is_closed() {
            return Err(CommandError::silent_exit(0));
        }
        Ok(())
    }

    /// Writes what has been collected.
    pub(super) fn flush(&mut self) -> CommandResult {
        let text = std::mem::take(&mut self.buffer);
        self.connection.output.log(&text)
    }
}
