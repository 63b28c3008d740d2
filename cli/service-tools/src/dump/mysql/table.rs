//! The columns of the table that a dump has just created. Its rows and triggers follow.

use super::{SEQUENCE_FUNCTIONS, plain_name};
use crate::dump::lexer::TokenKind;
use crate::dump::statement::{HEAD_TOKENS, Statement, Token};

/// The beginnings of the statements that dumps have between a table and its rows or triggers.
const HARMLESS_STATEMENTS: [&str; 6] = ["ALTER DATABASE ", "COMMIT ", "LOCK ", "SET ", "START ", "UNLOCK "];
/// The first words of the parts of a table that are not columns.
const OTHER_PARTS: [&str; 11] =
    ["CHECK", "CONSTRAINT", "FOREIGN", "FULLTEXT", "INDEX", "KEY", "PERIOD", "PRIMARY", "SPATIAL", "UNIQUE", "VECTOR"];

/// The source of a column's values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ColumnRole {
    Ordinary,
    Generated,
    /// The time until which a row of a table `WITH SYSTEM VERSIONING` was current.
    RowEnd,
}

pub(super) struct Column {
    /// In capitals.
    pub(super) name: String,
    pub(super) role: ColumnRole,
    /// False if a row only has the column when its statement names it.
    pub(super) is_visible: bool,
}

pub(super) struct Table {
    /// In capitals.
    pub(super) name: String,
    pub(super) columns: Vec<Column>,
    /// True if the default of a column uses a sequence.
    pub(super) uses_sequence: bool,
}

/// True for a statement that leaves the columns of all tables as they are.
pub(super) fn keeps_columns(statement: &Statement<'_>, head: &str) -> bool {
    let is_about_keys = head.ends_with(" DISABLE KEYS ") || head.ends_with(" ENABLE KEYS ");
    HARMLESS_STATEMENTS.iter().any(|prefix| head.starts_with(prefix)) || is_about_keys || is_trigger(statement)
}

fn is_trigger(statement: &Statement<'_>) -> bool {
    let mut words = statement.tokens().take(HEAD_TOKENS).map(|token| statement.word(&token));
    words.next().is_some_and(|verb| verb == "CREATE") && words.any(|word| word == "TRIGGER")
}

impl Table {
    /// The table that a statement creates. None unless it is written as a server writes it, with all names in quotes.
    pub(super) fn created_by(statement: &Statement<'_>, head: &str) -> Option<Self> {
        if !head.starts_with("CREATE TABLE `") {
            return None;
        }
        let words: Vec<String> = statement.tokens().map(|token| statement.word(&token)).collect();
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        let [_, _, name, "(", body @ ..] = &words[..] else { return None };
        if words.contains(&"SELECT") {
            return None;
        }

        let mut columns = Vec::new();
        for part in split_parts(body) {
            match part.first()? {
                name if name.starts_with('`') => columns.push(Column::new(name, &part)),
                word if OTHER_PARTS.contains(word) => {}
                _ => return None,
            }
        }

        let has_row_end = columns.iter().any(|column| column.role == ColumnRole::RowEnd);
        if has_pair(&words, ["SYSTEM", "VERSIONING"]) && !has_row_end {
            for (name, role) in [("ROW_START", ColumnRole::Ordinary), ("ROW_END", ColumnRole::RowEnd)] {
                columns.push(Column { name: name.to_owned(), role, is_visible: false });
            }
        }

        let uses_sequence = words.iter().any(|word| SEQUENCE_FUNCTIONS.contains(word));
        Some(Self { name: name.trim_matches('`').to_uppercase(), columns, uses_sequence })
    }

    pub(super) fn column(&self, name: &str) -> Option<&Column> {
        self.columns.iter().find(|column| column.name == name)
    }

    /// The message for the user, if a statement creates a trigger of this table that uses a column which it lacks.
    pub(super) fn describe_broken_trigger(&self, statement: &Statement<'_>) -> Option<String> {
        if !is_trigger(statement) {
            return None;
        }
        let tokens: Vec<Token> = statement.tokens().collect();
        let token_after = |word: &str| tokens.iter().skip_while(|token| statement.word(token) != word).nth(1);
        let table = token_after("ON").filter(|table| plain_name(statement, table) == self.name)?;

        let missing = tokens.windows(4).find_map(|window| {
            let [before, row, dot, column] = window else { return None };
            let is_of_row = ["NEW", "OLD"].contains(&statement.word(row).as_str())
                && statement.word(dot) == "."
                && statement.word(before) != ".";
            (is_of_row && self.lacks_column(statement, column)).then_some(column)
        })?;

        let [trigger, column, table] = [token_after("TRIGGER")?, missing, table]
            .map(|token| String::from_utf8_lossy(&statement.text[token.range.clone()]).replace('`', ""));
        Some(format!("left out the trigger `{trigger}`, which no longer works: `{table}` has no column `{column}`"))
    }

    /// False in any doubt: the token may be only a part of a name, or the server may compare its letters differently.
    fn lacks_column(&self, statement: &Statement<'_>, token: &Token) -> bool {
        let name = plain_name(statement, token);
        let is_whole_name = matches!(token.kind, TokenKind::Word | TokenKind::Name)
            && statement.text.get(token.range.end) != Some(&b'$');
        is_whole_name && name.is_ascii() && name != "_ROWID" && self.column(&name).is_none()
    }
}

impl Column {
    fn new(name: &str, definition: &[&str]) -> Self {
        let role = if has_pair(definition, ["ROW", "END"]) {
            ColumnRole::RowEnd
        } else if has_pair(definition, ["AS", "("]) {
            ColumnRole::Generated
        } else {
            ColumnRole::Ordinary
        };
        Self { name: name.trim_matches('`').to_uppercase(), role, is_visible: !definition.contains(&"INVISIBLE") }
    }
}

/// The columns, keys and checks of a table. Of what they have in parentheses, only the opening one is left.
fn split_parts<'a>(body: &[&'a str]) -> Vec<Vec<&'a str>> {
    let mut parts = Vec::new();
    let mut part = Vec::new();
    let mut depth = 0_usize;

    for word in body {
        match (depth, *word) {
            (0, ")") => break,
            (0, ",") => parts.push(std::mem::take(&mut part)),
            (0, word) => part.push(word),
            _ => {}
        }
        match *word {
            "(" => depth += 1,
            ")" => depth -= 1,
            _ => {}
        }
    }

    parts.push(part);
    parts
}

fn has_pair(words: &[&str], pair: [&str; 2]) -> bool {
    words.windows(2).any(|window| window == pair)
}
