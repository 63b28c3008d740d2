//! Cuts the statements in PostgreSQL's log at their first value, and drops repeated messages about the same wait.
//!
//! Viewers may read logs but not data, and many drivers put parameters into the text of a statement.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, PipeWriter, Read as _, Write};
use std::sync::mpsc::{Receiver, channel};
use std::thread;
use std::time::Duration;

/// The text of a statement, or a row that is being loaded, follows each of these labels.
const LABELS: [&str; 5] = [" ms  ", "STATEMENT:  ", "SQL statement ", " prepare: ", ":  COPY "];
/// The rest of a line is dropped, because a statement can have a gigabyte.
const LINE_MAX_BYTES: u64 = 16 << 10;
/// The wait for the last lines of a server, which say why it has ended.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(200);

/// The labels of the lines that add to the message before them.
const DETAIL_LABELS: [&str; 4] = ["DETAIL:  ", "CONTEXT:  ", "STATEMENT:  ", "QUERY:  "];
/// The most waits that are remembered: more than a server has connections.
const WAITS_MAX: usize = 1_000;

/// A thread that copies a log to standard error. Its channel closes when the log ends.
#[derive(Debug)]
pub(super) struct LogFilter(Receiver<io::Result<()>>);

impl LogFilter {
    /// Returns the filter, and the server's standard error.
    pub(super) fn start() -> io::Result<(Self, PipeWriter)> {
        let (log, writer) = io::pipe()?;
        let (sender, ended) = channel();
        thread::Builder::new().spawn(move || sender.send(copy(BufReader::new(log), io::stderr())))?;
        Ok((Self(ended), writer))
    }
}

impl Drop for LogFilter {
    fn drop(&mut self) {
        // This only waits for the last lines. A failure to copy them could not be logged.
        drop(self.0.recv_timeout(DRAIN_TIMEOUT));
    }
}

/// The lock that each process was last reported to wait for.
///
/// A session checks every second whether its client is still there, and PostgreSQL then reports its wait again.
#[derive(Default)]
struct LockWaits {
    waits: BTreeMap<String, LockWait>,
    is_in_repetition: bool,
}

struct LockWait {
    lock: String,
    seconds: u64,
}

impl LockWaits {
    /// True for the lines of a message that repeats a wait.
    fn is_repetition(&mut self, line: &str) -> bool {
        let is_detail = line.starts_with('\t') || DETAIL_LABELS.iter().any(|label| line.contains(label));
        if !is_detail {
            self.is_in_repetition = parse_wait(line).is_some_and(|(process, wait)| self.record(process, wait));
        }
        self.is_in_repetition
    }

    /// Returns true if the process was already in this wait.
    fn record(&mut self, process: &str, wait: LockWait) -> bool {
        // The first report of a wait comes after a second.
        let earlier = self.waits.get(process);
        let has_continued = earlier
            .is_some_and(|earlier| earlier.lock == wait.lock && earlier.seconds <= wait.seconds && wait.seconds > 1);

        if self.waits.len() >= WAITS_MAX {
            self.waits.clear();
        }
        self.waits.insert(process.to_owned(), wait);
        has_continued
    }
}

/// Reads `LOG:  process 7 still waiting for ShareLock on transaction 9 after 1000.1 ms`.
fn parse_wait(line: &str) -> Option<(&str, LockWait)> {
    let (_, message) = line.split_once("LOG:  process ")?;
    let (process, rest) = message.split_once(" still waiting for ")?;
    let (lock, duration) = rest.rsplit_once(" after ")?;
    let (milliseconds, _) = duration.split_once('.')?;
    let seconds = milliseconds.parse::<u64>().ok()? / 1_000;
    Some((process, LockWait { lock: lock.to_owned(), seconds }))
}

fn copy(mut log: impl BufRead, mut output: impl Write) -> io::Result<()> {
    let mut is_statement = false;
    let mut is_cut = false;
    let mut waits = LockWaits::default();
    loop {
        let mut bytes = Vec::new();
        (&mut log).take(LINE_MAX_BYTES).read_until(b'\n', &mut bytes)?;
        let is_long = match bytes.last() {
            None => return Ok(()),
            Some(last) => *last != b'\n' && log.skip_until(b'\n')? > 0,
        };

        let line = String::from_utf8_lossy(&bytes);
        // PostgreSQL indents the further lines of a message. If a statement fills the pipe, another process can
        // interrupt it, and its rest arrives as a line without a severity.
        let is_further_line = line.starts_with('\t') || !line.contains(":  ");
        let continues = is_statement && is_further_line;
        if continues && is_cut {
            continue;
        }

        let label = LABELS.iter().filter_map(|label| line.find(*label)).min();
        let start = if continues { Some(0) } else { label };
        let end = start.and_then(|start| Some(start + first_value(&line[start..])?));
        is_statement = start.is_some();
        is_cut = end.is_some() || is_long;

        if waits.is_repetition(&line) {
            continue;
        }

        let kept_text = line[..end.unwrap_or(line.len())].trim_end_matches('\n');
        let text = format!("{kept_text}{}\n", if is_cut { "…" } else { "" });
        // The next line may succeed, as after a full disk.
        output.write_all(text.as_bytes()).unwrap_or_default();
    }
}

/// The position of the first string or number after the first character. `$1` and `table2` are neither.
fn first_value(text: &str) -> Option<usize> {
    let position = text.bytes().zip(text.bytes().skip(1)).position(|pair| match pair {
        (b'$', next) => !next.is_ascii_digit(),
        (previous, b'0'..=b'9') => !previous.is_ascii_alphanumeric() && previous != b'_',
        (_, next) => next == b'\'',
    })?;
    Some(position + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn filtered(log: &str) -> String {
        let mut output = Vec::new();
        copy(log.as_bytes(), &mut output).unwrap();
        String::from_utf8(output).unwrap()
    }

    #[test]
    fn statements_end_at_their_first_value() {
        for (statement, expected) in [
            ("SELECT a_1 FROM t2 WHERE b = $12", "SELECT a_1 FROM t2 WHERE b = $12"),
            ("ALTER ROLE é PASSWORD 'secret'", "ALTER ROLE é PASSWORD …"),
            ("SELECT\n\t4111,\n\tmore", "SELECT\n\t…"),
            ("SELECT $é$first\n\tsecond$é$", "SELECT $…"),
        ] {
            for label in ["[7] LOG:  duration: 1001.5 ms  statement: ", "[7] STATEMENT:  ", "[7] DETAIL:  prepare: "] {
                let log = |text: &str| format!("{label}{text}\n[7] FATAL:  'a'\n\t12\n");

                assert_eq!(filtered(&log(statement)), log(expected));
            }
        }
    }

    /// F17
    #[test]
    fn wait_for_a_lock_is_logged_once() {
        let wait = |process: u32, milliseconds: u32| {
            format!(
                "[{process}] LOG:  process {process} still waiting for ShareLock on transaction 9 after \
                 {milliseconds}.1 ms\n[{process}] DETAIL:  Process holding the lock: 5.\n\
                 [{process}] STATEMENT:  UPDATE orders\n\tSET total = total\n"
            )
        };
        let end = "[7] LOG:  process 7 acquired ShareLock on transaction 9 after 3100.2 ms\n[7] STATEMENT:  UPDATE\n";

        let log = [wait(7, 1_000), wait(7, 2_001), wait(8, 1_000), wait(7, 3_002), end.to_owned(), wait(7, 1_000)];

        assert_eq!(filtered(&log.concat()), [wait(7, 1_000), wait(8, 1_000), end.to_owned(), wait(7, 1_000)].concat());
    }

    #[test]
    fn rest_of_an_interrupted_statement_is_dropped() {
        let log = "STATEMENT:  SELECT 'a[8] LOG:  other\nsecret'\nLOG:  next\n";

        assert_eq!(filtered(log), "STATEMENT:  SELECT …\nLOG:  next\n");
    }

    #[test]
    fn row_that_waits_for_a_lock_is_dropped() {
        let log = "CONTEXT:  COPY users, line 1: \"secret\"\n";

        assert_eq!(filtered(log), "CONTEXT:  COPY users, line …\n");
    }

    #[test]
    fn value_that_begins_beyond_the_limit_of_a_line_is_dropped() {
        let log = format!("STATEMENT:  {}'a\n\tsecret'\nLOG:  next\n", "x".repeat(20_000));

        assert!(filtered(&log).ends_with("x…\nLOG:  next\n"));
    }
}
