//! The functions of a database and of its dump. A function finds tables by their names when it runs, so it would read
//! the live tables instead of the staged ones.

use std::collections::{HashMap, HashSet};

use super::names::QualifiedName;
use crate::dump::lexer::TokenKind;
use crate::dump::statement::Statement;

/// A function cannot read a table without one of these words, except through another function.
const READING_WORDS: [&[u8]; 3] = [b"execute", b"from", b"table"];

/// The known functions, by their names without a schema.
#[derive(Debug, Default)]
pub(super) struct Functions {
    of_extensions: HashSet<Vec<u8>>,
    /// The application's functions in the database, whose code is unknown.
    live: HashSet<Vec<u8>>,
    /// The words in the definitions of the dump's functions, in lower case.
    of_dump: HashMap<Vec<u8>, HashSet<Vec<u8>>>,
}

impl Functions {
    /// Reads the lines `function NAME` and `provided NAME`.
    pub(super) fn new(info: &str) -> Self {
        let names_of = |kind: &str| -> HashSet<Vec<u8>> {
            info.lines().filter_map(|fact| fact.strip_prefix(kind)).map(|name| name.as_bytes().to_vec()).collect()
        };
        Self { of_extensions: names_of("provided "), live: names_of("function "), of_dump: HashMap::new() }
    }

    /// Remembers the function that a statement creates, if any.
    pub(super) fn observe(&mut self, statement: &Statement<'_>, head: &str, names: &[QualifiedName]) {
        let is_function = ["CREATE AGGREGATE ", "CREATE FUNCTION ", "CREATE PROCEDURE "]
            .iter()
            .any(|prefix| head.starts_with(prefix));
        if is_function && let Some(function) = names.first() {
            self.of_dump.entry(function.name.clone()).or_default().extend(lowercase_words(statement.text));
        }
    }

    pub(super) fn has(&self, name: &[u8]) -> bool {
        self.of_extensions.contains(name) || self.live.contains(name) || self.of_dump.contains_key(name)
    }

    /// True for a function of the application, unless its code shows that it reads no table.
    pub(super) fn may_read_tables(&self, name: &[u8]) -> bool {
        let Some(words) = self.of_dump.get(name) else {
            return self.live.contains(name);
        };

        let mut others = self.live.iter().chain(self.of_dump.keys()).filter(|other| other.as_slice() != name);
        READING_WORDS.iter().any(|word| words.contains(*word))
            || others.any(|other| words.contains(&other.to_ascii_lowercase()))
    }
}

/// True if a string in the statement may be a query. Functions such as `crosstab` and `ts_stat` execute their argument.
pub(super) fn has_query_in_string(statement: &Statement<'_>) -> bool {
    statement
        .tokens()
        .filter(|token| token.kind == TokenKind::String)
        .flat_map(|token| lowercase_words(&statement.text[token.range]))
        .any(|word| READING_WORDS.map(<[u8]>::to_vec).contains(&word))
}

fn lowercase_words(text: &[u8]) -> Vec<Vec<u8>> {
    text.split(|byte| byte.is_ascii() && !byte.is_ascii_alphanumeric() && *byte != b'_')
        .map(<[u8]>::to_ascii_lowercase)
        .collect()
}
