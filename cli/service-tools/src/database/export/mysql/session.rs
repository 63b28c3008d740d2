//! One connection to MySQL, through its own client. That prints a line for each row, with tabs between the values, and
//! with `\0`, `\t`, `\n` and `\\` for the bytes that would be ambiguous.

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, ChildStdout, Stdio};

use crate::database::Database;
use crate::error::ToolError;
use crate::failed;

/// The client prints rows as they arrive, and ends at the first error. After a reconnect, it would have no snapshot.
const CLIENT: &[&str] = &[
    "mysql",
    "--default-character-set=utf8mb4",
    "--max-allowed-packet=1G",
    "--batch",
    "--binary-mode",
    "--quick",
    "--skip-column-names",
    "--skip-force",
    "--skip-reconnect",
    "--unbuffered",
];
/// Turns off the server's defaults that would change or cut the rows. It waits for up to a day while they are stored.
const SETTINGS: &str = "SET SESSION sql_mode = '', time_zone = '+00:00', sql_big_selects = 1, \
    sql_select_limit = 18446744073709551615, net_write_timeout = 86400, wait_timeout = 86400 \
    /*M!100101 , max_statement_time = 0 */ /*!50708 , max_execution_time = 0 */";
/// The line that follows each result. No row looks like it: a row with only one value has a name, or digits, and no
/// name ends with a space.
const END: &str = "end ";
/// The most that is read from the client at once.
const CHUNK_BYTES: usize = 256 * 1024;

/// A running client. Dropping this value ends it.
pub(super) struct Session {
    client: Child,
    /// True until the result of the last statement has been read.
    is_busy: bool,
    output: BufReader<ChildStdout>,
}

impl Session {
    pub(super) fn open(database: &Database) -> Result<Self, ToolError> {
        let mut client = database.spawn(database.command(CLIENT).stdin(Stdio::piped()).stdout(Stdio::piped()))?;
        let output = client.stdout.take().ok_or_else(|| failed("the client has no output"))?;

        let mut session = Self { client, is_busy: false, output: BufReader::with_capacity(CHUNK_BYTES, output) };
        session.query(SETTINGS)?;
        Ok(session)
    }

    /// From now on, tables with transactions show the rows of this moment.
    pub(super) fn begin_snapshot(&mut self) -> Result<(), ToolError> {
        let begin = "SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ; \
                     START TRANSACTION WITH CONSISTENT SNAPSHOT; SAVEPOINT unlocked";
        self.query(begin).map(drop)
    }

    /// Reads from the snapshot, and then unlocks the table, so that migrations need not wait for the whole dump.
    pub(super) fn read_snapshot(
        &mut self,
        select: &str,
        take_row: impl FnMut(&[u8]) -> Result<(), ToolError>,
    ) -> Result<(), ToolError> {
        self.execute(&format!("{select}; ROLLBACK TO SAVEPOINT unlocked"), take_row)
    }

    /// Returns the rows of a query about names.
    pub(super) fn query(&mut self, sql: &str) -> Result<Vec<Vec<String>>, ToolError> {
        let mut rows = Vec::new();
        self.execute(sql, |row| {
            rows.push(String::from_utf8_lossy(row).split('\t').map(unescape).collect());
            Ok(())
        })?;
        Ok(rows)
    }

    fn execute(
        &mut self,
        sql: &str,
        mut take_row: impl FnMut(&[u8]) -> Result<(), ToolError>,
    ) -> Result<(), ToolError> {
        let ended = || failed("mysql has ended; its own output says why");
        self.is_busy = true;
        let input = self.client.stdin.as_mut().ok_or_else(ended)?;
        input.write_all(format!("{sql};\nSELECT '{END}';\n").as_bytes()).map_err(|_| ended())?;

        let mut line = Vec::new();
        loop {
            line.clear();
            self.output.read_until(b'\n', &mut line).map_err(|_| ended())?;
            let row = line.strip_suffix(b"\n").ok_or_else(ended)?;
            if row == END.as_bytes() {
                self.is_busy = false;
                return Ok(());
            }
            take_row(row)?;
        }
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        // The server logs a warning about each client that is killed. But a client that is still printing rows would
        // never notice that `wait` has closed its input.
        if self.is_busy {
            self.client.kill().ok();
        }
        self.client.wait().ok();
    }
}

fn unescape(value: &str) -> String {
    let parts: Vec<String> = value.split(r"\\").map(|part| part.replace(r"\t", "\t").replace(r"\n", "\n")).collect();
    parts.join(r"\")
}
