//! Finds the places where a dump names its own database, as in `shop.orders`. It is loaded into a database with another
//! name, and must not borrow anything from the original.

use std::collections::HashSet;
use std::ops::Range;

use super::{SEQUENCE_FUNCTIONS, plain_name};
use crate::dump::statement::{HEAD_TOKENS, Statement, Token};

/// The beginnings of comments in which `mysqldump` and phpMyAdmin name the database.
const HEADER_COMMENTS: [&str; 2] = ["-- Host: ", "-- Database: "];
/// The beginnings of statements that name the database.
const DATABASE_STATEMENTS: [&str; 3] = ["USE ", "CREATE DATABASE ", "CREATE SCHEMA "];
const IF_NOT_EXISTS: [&str; 3] = ["IF", "NOT", "EXISTS"];
const TABLE_KINDS: [&str; 3] = ["SEQUENCE", "TABLE", "VIEW"];
/// The words that cannot precede a column.
const BEFORE_OBJECT: [&str; 13] = [
    "CALL",
    "EVENT",
    "EXISTS",
    "FUNCTION",
    "INTO",
    "JOIN",
    "PROCEDURE",
    "REFERENCES",
    "SEQUENCE",
    "TABLE",
    "TABLES",
    "TRIGGER",
    "VIEW",
];
/// The tokens that follow a table or a function, but rarely a column.
const AFTER_OBJECT: [&str; 3] = [".", "(", "FOR"];
/// The words that precede a table, but rarely a column.
const BEFORE_TABLE: [&str; 2] = ["FROM", "UPDATE"];
/// The table of a statement with data is among this many tokens: `INSERT IGNORE INTO shop . orders`.
const DATA_HEAD_TOKENS: usize = 6;

/// The names that a dump has introduced so far, in capitals.
#[derive(Default)]
pub(super) struct Qualifiers {
    database: Option<String>,
    /// Its tables, views and sequences.
    tables: HashSet<String>,
}

impl Qualifiers {
    pub(super) fn observe_comment(&mut self, text: &str) {
        if HEADER_COMMENTS.iter().any(|prefix| text.starts_with(prefix))
            && let Some((_, name)) = text.split_once("Database: ")
        {
            self.database = Some(name.trim().trim_matches('`').to_uppercase());
        }
    }

    /// Remembers the database or the table that a statement introduces.
    pub(super) fn observe(&mut self, statement: &Statement<'_>, head: &str) {
        let mut names = statement
            .tokens()
            .take(2 * HEAD_TOKENS)
            .map(|token| plain_name(statement, &token))
            .filter(|name| !IF_NOT_EXISTS.contains(&name.as_str()));

        if let Some(prefix) = DATABASE_STATEMENTS.iter().find(|prefix| head.starts_with(**prefix)) {
            self.database = names.nth(prefix.split_whitespace().count());
        } else if head.starts_with("CREATE ") {
            let rest: Vec<String> = names.skip_while(|name| !TABLE_KINDS.contains(&name.as_str())).collect();
            let table = match &rest[..] {
                [_, _, dot, table, ..] if dot == "." => table,
                [_, table, ..] => table,
                _ => return,
            };
            self.tables.insert(table.clone());
        }
    }

    /// True if the dump has created a table, a view or a sequence with this name.
    pub(super) fn has_table(&self, name: &str) -> bool {
        self.tables.contains(name)
    }

    /// The names of the database in a statement, each with its dot.
    pub(super) fn in_definition(&self, statement: &Statement<'_>, head: &str) -> Vec<Range<usize>> {
        let tokens: Vec<Token> = statement.tokens().collect();
        let words: Vec<String> = tokens.iter().map(|token| plain_name(statement, token)).collect();
        // A server writes the database of a sequence into a column's default, whatever that database is called by now.
        let is_default_sequence = |index: usize| {
            head.starts_with("CREATE TABLE ")
                && matches!(&words[..index], [.., function, open]
                    if SEQUENCE_FUNCTIONS.contains(&function.as_str()) && open == "(")
        };

        (0..words.len().saturating_sub(2))
            .filter(|index| words[index + 1] == ".")
            .filter(|index| self.is_database(&words, *index) || is_default_sequence(*index))
            .map(|index| tokens[index].range.start..tokens[index + 1].range.end)
            .collect()
    }

    /// The name of the database in front of the table that gets rows.
    pub(super) fn in_data(&self, statement: &Statement<'_>) -> Option<Range<usize>> {
        let database = self.database.as_ref()?;
        let tokens: Vec<Token> = statement.tokens().take(DATA_HEAD_TOKENS).collect();
        let dot = tokens.iter().position(|token| &statement.text[token.range.clone()] == b".")?;
        let name = &tokens[dot.checked_sub(1)?];
        (plain_name(statement, name) == *database).then(|| name.range.start..tokens[dot].range.end)
    }

    /// True if the word in front of a dot is the database. A table or an alias may have the same name, so `shop.name`
    /// can also be a column.
    fn is_database(&self, words: &[String], index: usize) -> bool {
        let word = |index: usize| words.get(index).map_or("", String::as_str);
        let before = index.checked_sub(1).map_or("", word);
        if self.database.as_deref() != Some(word(index)) || before == "." {
            return false;
        }
        if BEFORE_OBJECT.contains(&before) || AFTER_OBJECT.contains(&word(index + 3)) {
            return true;
        }

        let is_first_a_table = self.tables.contains(word(index));
        let is_second_a_table = self.tables.contains(word(index + 2));
        if is_first_a_table == is_second_a_table {
            return BEFORE_TABLE.contains(&before);
        }
        is_second_a_table
    }
}
