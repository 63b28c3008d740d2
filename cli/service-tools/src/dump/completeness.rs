//! Checks whether a dump has its end. Half a dump can be valid SQL: a full disk or an interrupted download may cut it
//! between two statements.

/// The first lines of dumps, and the last ones that the same programs write.
const FIRST_AND_LAST_LINES: [(&str, &str); 5] = [
    ("-- PostgreSQL database dump", "-- PostgreSQL database dump complete"),
    ("-- PostgreSQL database cluster dump", "-- PostgreSQL database cluster dump complete"),
    ("-- MySQL dump ", "-- Dump completed"),
    ("-- MariaDB dump ", "-- Dump completed"),
    // Dumps with `--skip-comments`, and those from phpMyAdmin and others, only have these statements as markers.
    ("SET @ OLD_CHARACTER_SET_CLIENT = ", "SET CHARACTER_SET_CLIENT = @ OLD_CHARACTER_SET_CLIENT "),
];

/// The last lines that are still missing. One file may have several dumps.
#[derive(Default)]
pub(super) struct Completeness {
    missing: Vec<&'static str>,
}

impl Completeness {
    /// Sees a comment, or the beginning of a statement.
    pub(super) fn observe(&mut self, text: &str) {
        if let Some(last) = self.missing.iter().rposition(|end| text.starts_with(end)) {
            self.missing.remove(last);
            return;
        }

        let is_header =
            |header: &str| if header.ends_with(' ') { text.starts_with(header) } else { text.trim_end() == header };
        if let Some((_, end)) = FIRST_AND_LAST_LINES.iter().find(|(header, _)| is_header(header)) {
            self.missing.push(*end);
        }
    }

    /// The missing last line, if any.
    pub(super) fn missing_last_line(&self) -> Option<&'static str> {
        self.missing.first().copied()
    }
}
