//! Checks whether a dump has its end. Half a dump can be valid SQL: a full disk or an interrupted download may cut it
//! between two statements.

/// The first lines of dumps, and the last ones that the same programs write.
const DUMPS: [(&str, &str); 5] = [
    ("-- PostgreSQL database dump", "-- PostgreSQL database dump complete"),
    ("-- PostgreSQL database cluster dump", "-- PostgreSQL database cluster dump complete"),
    ("-- MySQL dump ", "-- Dump completed"),
    ("-- MariaDB dump ", "-- Dump completed"),
    // With `--skip-comments`, and from phpMyAdmin and others, there is only this.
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
        let is_header = |header: &str| match header.ends_with(' ') {
            true => text.starts_with(header),
            false => text.trim_end() == header,
        };
        let matched = DUMPS.iter().find(|(header, _)| is_header(header));
        self.missing.extend(matched.map(|(_, end)| *end));
    }

    /// The missing last line, if any.
    pub(super) fn missing(&self) -> Option<&'static str> {
        self.missing.first().copied()
    }
}
