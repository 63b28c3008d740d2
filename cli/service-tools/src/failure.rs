//! Shortens the errors of a client. It may print the whole failed statement, with megabytes of data; users should see
//! the reason first, then the beginning of the statement.

use std::fmt;
use std::io::{self, BufRead, Read};

/// The most bytes of a line that are kept.
const LINE_BYTES: u64 = 1_000;
/// The most bytes of the reason that are shown. Servers write less, unless the reason contains a value.
const REASON_BYTES: usize = 1_500;
const STATEMENT_CHARACTERS: usize = 200;
/// MariaDB's client prints this above and below the statement.
const SEPARATOR_LINE: &str = "--------------";
/// `psql` prints this before the statement, and nothing after it.
const STATEMENT_PREFIX: &str = "STATEMENT:  ";
const WARNING_PREFIX: &str = "WARNING:  ";
/// Text that the import itself adds to a dump.
const HELPER_PREFIX: &str = "pg_temp.pm_";

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct ClientFailure {
    /// The line number in the dump, as text.
    location: String,
    reason: String,
    statement: String,
}

impl ClientFailure {
    /// Reads everything that a client writes to standard error, and passes its warnings on at once.
    pub(super) fn read(mut from: impl BufRead, mut warn: impl FnMut(&str)) -> io::Result<Self> {
        let mut failure = Self::default();
        let mut is_in_statement = false;
        let mut is_in_final_statement = false;

        while let Some(line) = read_line(&mut from)? {
            let (location, text) = split_location(&line);
            if !is_in_final_statement && let Some(first_line) = text.strip_prefix(STATEMENT_PREFIX) {
                failure.statement = first_line.to_owned();
                is_in_statement = true;
                is_in_final_statement = true;
            } else if is_in_final_statement {
                failure.add_to_statement(text);
            } else if text == SEPARATOR_LINE {
                is_in_statement = !is_in_statement;
            } else if text.starts_with("ERROR") {
                failure.location = location;
                failure.reason = text.trim_start_matches("ERROR:  ").to_owned();
                is_in_statement = false;
            } else if is_in_statement {
                failure.add_to_statement(text);
            } else if let Some(warning) = text.strip_prefix(WARNING_PREFIX) {
                // The warning of a postponed statement has its own line.
                let location = if warning.starts_with("line ") { "" } else { &location };
                warn(&format!("{location}{warning}"));
            } else if failure.reason.len() < REASON_BYTES && !text.contains("pg_temp") {
                failure.reason = format!("{}\n{text}", failure.reason);
            }
        }

        Ok(failure)
    }

    fn add_to_statement(&mut self, line: &str) {
        if self.statement.len() < STATEMENT_CHARACTERS * 4 {
            self.statement = format!("{}\n{line}", self.statement);
        }
    }

    pub(super) fn reason(&self) -> &str {
        self.reason.trim()
    }
}

impl fmt::Display for ClientFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let statement = self.statement.trim();
        if statement.contains(HELPER_PREFIX) {
            return f.write_str(self.reason());
        }

        write!(f, "{}{}", self.location, self.reason())?;
        let mut excerpt: String = statement.chars().take(STATEMENT_CHARACTERS).collect();
        if excerpt.len() < statement.len() {
            excerpt.push('…');
        }
        if excerpt.is_empty() { Ok(()) } else { write!(f, "\nin: {excerpt}") }
    }
}

/// The beginning of the next line; `None` at the end.
fn read_line(from: &mut impl BufRead) -> io::Result<Option<String>> {
    let mut line = Vec::new();
    Read::take(&mut *from, LINE_BYTES).read_until(b'\n', &mut line)?;
    if line.last().is_some_and(|last| *last != b'\n') {
        from.skip_until(b'\n')?;
    }

    if line.is_empty() {
        return Ok(None);
    }
    Ok(Some(String::from_utf8_lossy(&line).trim_end().to_owned()))
}

/// Replaces a prefix such as `psql:<stdin>:12: ` with `line 12: `.
fn split_location(line: &str) -> (String, &str) {
    let location = line.strip_prefix("psql:<stdin>:").and_then(|rest| rest.split_once(": "));
    match location {
        Some((number, text)) => (format!("line {number}: "), text),
        None => (String::new(), line),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(stderr: &str) -> (String, Vec<String>) {
        let mut warnings = Vec::new();
        let failure = ClientFailure::read(stderr.as_bytes(), |warning| {
            warnings.push(warning.to_owned());
        })
        .unwrap();
        (failure.to_string(), warnings)
    }

    #[test]
    fn the_reason_comes_first_and_the_statement_is_short() {
        let data = "x".repeat(5_000_000);
        let statement = format!("INSERT INTO people VALUES (1, '\nERROR 1 in the text\n{data}\n{data}')");
        let mysql = format!(
            "--------------\n{statement}\n--------------\n\nERROR 1062 (23000) at line 7: Duplicate entry '1'\n"
        );
        let psql = format!(
            "psql:<stdin>:3: WARNING:  left out: role \"anon\" does not exist\n\
             psql:<stdin>:7: ERROR:  duplicate key\nDETAIL:  Key (id)=(1) already exists.\n\
             psql:<stdin>:7: STATEMENT:  {statement}\n"
        );

        let (mysql, _) = read(&mysql);
        let (psql, warnings) = read(&psql);

        assert!(
            mysql.starts_with("ERROR 1062 (23000) at line 7: Duplicate entry '1'\nin: INSERT INTO people"),
            "{mysql}"
        );
        assert!(
            psql.starts_with("line 7: duplicate key\nDETAIL:  Key (id)=(1) already exists.\nin: INSERT INTO people"),
            "{psql}"
        );
        assert!(mysql.len() < 400 && psql.len() < 400);
        assert_eq!(warnings, ["line 3: left out: role \"anon\" does not exist"]);
    }
}
