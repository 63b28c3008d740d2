//! Recognizes the statements that `pg_dump --clean` writes before everything else, to remove the dump's objects.
//!
//! They often fail: `pg_dump` drops constraints that partitions have inherited, and simplifies views that do not exist.

use crate::dump::statement::Statement;

/// The statements that may precede and interrupt the cleaning.
const NEUTRAL_STATEMENTS: [&str; 3] = ["SET ", "SELECT ", "DO "];

/// The position in a dump, relative to its cleaning.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cleaning {
    /// `pg_dump` has not created anything yet.
    Possible,
    /// Whatever is dropped from now on, the author of the script wants it gone.
    Over,
}

impl Cleaning {
    /// Sees each statement, and returns true if it belongs to the cleaning.
    pub(super) fn includes(&mut self, statement: &Statement<'_>, head: &str) -> bool {
        if *self == Self::Over || NEUTRAL_STATEMENTS.iter().any(|prefix| head.starts_with(prefix)) {
            return false;
        }

        let is_cleaning = head.starts_with("DROP ")
            || head.starts_with("CREATE OR REPLACE VIEW ")
            || (head.starts_with("ALTER ") && drops_part(statement));
        if !is_cleaning {
            *self = Self::Over;
        }
        is_cleaning
    }
}

/// True if the statement drops a constraint or a default.
fn drops_part(statement: &Statement<'_>) -> bool {
    let words: Vec<String> = statement.tokens().map(|token| statement.word(&token)).collect();
    words.windows(2).any(|pair| pair == ["DROP", "CONSTRAINT"] || pair == ["DROP", "DEFAULT"])
}
