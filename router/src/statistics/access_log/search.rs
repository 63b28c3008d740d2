//! Finds the requests of one application in the access log.
//!
//! The files are divided into windows. Lines are nearly in the order of their times, so bisection finds the windows of
//! a period, and sorting each window leaves at most the lines around its edges out of order.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Read as _, Seek as _, SeekFrom};
use std::ops::ControlFlow;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::Arc;

use common::api::logs::{LogLine, LogSearch, LoggedRequest, NodeLogSearch};
use common::id::{InstanceId, InstanceTypeName, VersionNumber};
use common::time::{Span, Timestamp};
use logs::{FoundLines, LastLines, Pattern};
use serde::Deserialize;

use super::{FILE_NAME, file};

/// The size of a window: about 3,000 requests.
const WINDOW_BYTES: u64 = 1 << 20;
/// The most that a line is out of order: workers hold lines for a second, and the writer's queue for another.
const REORDER_MAX: Span = Span::seconds(3);

/// A line of the access log, as far as searches need it.
#[derive(Deserialize)]
struct StoredLine {
    time: String,
    instance_type: Option<InstanceTypeName>,
    version: Option<VersionNumber>,
    instance: Option<InstanceId>,
    #[serde(flatten)]
    request: LoggedRequest,
}

/// The lines that begin in [`WINDOW_BYTES`] of a file.
struct Window {
    file: Arc<File>,
    start: u64,
}

/// The requests in the log in `directory` that match.
pub(crate) fn search(directory: &Path, request: NodeLogSearch) -> io::Result<FoundLines> {
    let search = request.search;
    let mut windows = open_windows(directory)?;
    if let Some(until) = search.until {
        let count = windows.partition_point(|window| window.begins_before(until.after(REORDER_MAX)));
        windows.truncate(count);
    }
    let since = search.since.unwrap_or_default().before(REORDER_MAX);
    let too_old = windows.partition_point(|window| window.begins_before(since));
    windows.drain(..too_old.saturating_sub(1));

    let filter = RequestFilter {
        // Quotes in paths and hostnames are escaped, so clients cannot forge this field.
        application: Pattern::new(Some(&format!("\"application_id\":{},", request.application)))?,
        text: Pattern::new(search.grep.as_deref())?,
        search,
    };

    let Some(count) = filter.search.tail else {
        return Ok(Box::new(windows.into_iter().flat_map(move |window| match filter.apply(&window) {
            Ok(lines) => lines.into_iter().map(Some).chain([None]).map(Ok).collect(),
            Err(error) => vec![Err(error)],
        })));
    };

    Ok(LastLines::collect(count, move |last| {
        let Some(window) = windows.pop() else {
            return Ok(ControlFlow::Break(()));
        };
        for line in filter.apply(&window)? {
            last.push(line);
        }
        if window.time().is_some_and(|time| !last.wants(time.after(REORDER_MAX))) {
            windows.clear();
        }
        Ok(ControlFlow::Continue(()))
    }))
}

/// All windows, oldest first. Their files stay open, so a rotation does not disturb the search.
fn open_windows(directory: &Path) -> io::Result<Vec<Window>> {
    let mut windows = Vec::new();
    let mut inodes = Vec::new();
    for path in file::newest_first(&directory.join(FILE_NAME)) {
        let file = match File::open(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            file => Arc::new(file?),
        };
        let metadata = file.metadata()?;
        // A rotation may have just given the previous file this name.
        if inodes.contains(&metadata.ino()) {
            continue;
        }
        inodes.push(metadata.ino());

        let numbers = (0..metadata.len().div_ceil(WINDOW_BYTES)).rev();
        windows.extend(numbers.map(|number| Window { file: Arc::clone(&file), start: number * WINDOW_BYTES }));
    }
    windows.reverse();
    Ok(windows)
}

impl Window {
    /// Reads the lines that begin in the window's first `length` bytes.
    fn read(&self, length: u64) -> io::Result<Vec<u8>> {
        let mut reader = BufReader::new(&*self.file);
        reader.seek(SeekFrom::Start(self.start.saturating_sub(1)))?;
        let mut skipped = 0;
        if self.start > 0 {
            skipped = reader.skip_until(b'\n')?.saturating_sub(1) as u64;
        }

        let mut bytes = Vec::new();
        reader.by_ref().take(length.saturating_sub(skipped)).read_to_end(&mut bytes)?;
        if bytes.last().is_some_and(|last| *last != b'\n') {
            reader.read_until(b'\n', &mut bytes)?;
        }
        Ok(bytes)
    }

    /// The time of the window's first line. If it cannot be read, the search only covers more windows, and then reports
    /// the failure.
    fn time(&self) -> Option<Timestamp> {
        const LINE_MAX_BYTES: u64 = 64 << 10;
        let bytes = self.read(LINE_MAX_BYTES).ok()?;
        bytes.split(|byte| *byte == b'\n').find_map(parse).map(|line| line.time)
    }

    /// A window without a line is the end of a file, and counts as its predecessor.
    fn begins_before(&self, time: Timestamp) -> bool {
        let earlier = || Self { file: Arc::clone(&self.file), start: self.start.saturating_sub(WINDOW_BYTES) };
        let start_time = self.time().or_else(|| earlier().time());
        start_time.is_none_or(|start_time| start_time < time)
    }
}

/// Selects the requests of a search.
struct RequestFilter {
    application: Pattern,
    text: Pattern,
    search: LogSearch,
}

impl RequestFilter {
    fn apply(&self, window: &Window) -> io::Result<Vec<LogLine>> {
        let bytes = window.read(WINDOW_BYTES)?;
        let mut lines: Vec<_> = self.application.lines_in(&bytes).filter_map(|range| parse(&bytes[range])).collect();
        lines.retain(|line| {
            self.search.covers(line.time)
                && self.search.selects(line.instance, line.instance_type.as_ref())
                && self.text.matches(line.line.as_bytes())
        });
        lines.sort_by_key(|line| line.time);
        Ok(lines)
    }
}

/// Parses a log line. Returns `None` if it is still being written, or was truncated because the disk was full.
fn parse(bytes: &[u8]) -> Option<LogLine> {
    let stored: StoredLine = serde_json::from_slice(bytes).ok()?;
    Some(LogLine {
        time: Timestamp::parse(&stored.time)?,
        line: format_line(&stored),
        instance: stored.instance,
        instance_type: stored.instance_type,
        version: stored.version,
        offset: None,
        request: Some(stored.request),
    })
}

/// The request as one line for people and `grep`.
fn format_line(stored: &StoredLine) -> String {
    let request = &stored.request;
    let instance = stored.instance_type.as_ref().zip(stored.instance);
    let instance = instance.map(|(name, instance)| format!(" instance={name}.{instance}"));
    let error = request.error.as_ref().map(|code| format!(" error={code}"));

    let text = format!(
        "{} {}{} status={}{} time={}ms bytes={}{} from={} id={}",
        request.method,
        request.host,
        request.path,
        request.status,
        error.unwrap_or_default(),
        request.duration_us.div_ceil(1000),
        request.bytes_out,
        instance.unwrap_or_default(),
        request.remote,
        request.request_id,
    );

    // Anyone can send a request, and this text is shown on terminals.
    text.replace(char::is_control, "?")
}

#[cfg(test)]
mod tests {
    use common::id::ApplicationId;

    use super::*;

    /// Requests of two applications, 100 per second, in a rotated file and the current one.
    fn log() -> tempfile::TempDir {
        let directory = tempfile::tempdir().unwrap();
        let line = |number: u64| {
            format!(
                "{{\"time\":\"{}\",\"request_id\":\"r{number}\",\"remote\":\"192.0.2.7:1\",\"method\":\"GET\",\
                 \"path\":\"/\\\"application_id\\\":1,/{:0>200}\",\"status\":200,\"application_id\":{},\
                 \"bytes_out\":3,\"duration_us\":7}}\n",
                Timestamp(number * 10),
                number,
                [1, 11][usize::from(number % 2 == 1)],
            )
        };
        for (name, numbers) in [("access.log.1", 0..7000), ("access.log", 7000..12_000)] {
            let text: String = numbers.map(line).collect();
            std::fs::write(directory.path().join(name), text + "{\"time\":").unwrap();
        }
        directory
    }

    fn found_numbers(log: &tempfile::TempDir, wanted: LogSearch) -> Vec<u64> {
        let request = NodeLogSearch { application: ApplicationId(1), search: wanted, except: [].into() };
        let lines = search(log.path(), request).unwrap();
        lines.filter_map(Result::unwrap).map(|line| line.time.0 / 10).collect()
    }

    #[test]
    fn each_request_of_the_application_is_found_once_and_in_order() {
        let log = log();
        let even = |numbers: std::ops::Range<u64>| numbers.step_by(2).collect::<Vec<_>>();
        let period =
            LogSearch { since: Some(Timestamp(60_000)), until: Some(Timestamp(105_000)), ..LogSearch::default() };
        let last = LogSearch { tail: Some(2000), ..period.clone() };
        let by_id = LogSearch { grep: Some("ID=R11998".to_owned()), ..LogSearch::default() };

        assert_eq!(found_numbers(&log, LogSearch::default()), even(0..12_000));
        assert_eq!(found_numbers(&log, period), even(6000..10_500));
        assert_eq!(found_numbers(&log, last), even(6500..10_500));
        assert_eq!(found_numbers(&log, by_id), [11_998]);
    }
}
