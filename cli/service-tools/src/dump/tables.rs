//! Takes some tables out of a dump of a whole database, in one pass. The result is a dump that replaces only these
//! tables when it is imported.

pub(crate) mod mysql;
pub(crate) mod postgres;

use std::io::{Read, Write};

use super::completeness::Completeness;
use super::lexer::{Dialect, TokenKind};
use super::script::{Fragment, Script, ScriptError};
use super::statement::{Statement, StatementEnd};
use crate::error::ToolError;

/// The most tables that an error names.
const LISTED_MAX: usize = 20;

/// Shows each piece of a dump to `visit`. Fails if the end of the dump is missing.
fn read_dump(
    dialect: Dialect,
    input: impl Read,
    mut visit: impl FnMut(&Fragment<'_>) -> Result<(), ToolError>,
) -> Result<(), ToolError> {
    let incomplete = || refused("the dump of the database is incomplete");
    let script_error = |error: ScriptError| match error {
        ScriptError::Input(error) => refused(format!("could not read the dump of the database: {error}")),
        ScriptError::Unfinished(..) => incomplete(),
    };

    let mut script = Script::new(dialect, input);
    let mut completeness = Completeness::default();
    while let Some(fragment) = script.next().map_err(script_error)? {
        match &fragment {
            Fragment::Statement(statement) if statement.end == StatementEnd::AtEndOfScript => return Err(incomplete()),
            Fragment::Statement(statement) => completeness.observe(&statement.head()),
            Fragment::Comment(text) => completeness.observe(&String::from_utf8_lossy(text)),
            Fragment::Space(_) | Fragment::More(_) | Fragment::Command(..) => {}
        }
        visit(&fragment)?;
    }

    if completeness.missing_last_line().is_some() { Err(incomplete()) } else { Ok(()) }
}

/// The keywords and names among the first tokens of a statement, without quotes. Each has the parts between its dots.
fn names(statement: &Statement<'_>, token_count: usize) -> Vec<Vec<String>> {
    let mut names: Vec<Vec<String>> = Vec::new();
    let mut is_after_dot = false;

    for token in statement.tokens().take(token_count) {
        let text = String::from_utf8_lossy(&statement.text[token.range]);
        if matches!(token.kind, TokenKind::Word | TokenKind::Name) {
            match names.last_mut() {
                Some(name) if is_after_dot => name.push(unquoted(&text)),
                Some(_) | None => names.push(vec![unquoted(&text)]),
            }
        }
        is_after_dot = text == ".";
    }
    names
}

/// A name or a string without its quotes, if it has any.
pub(crate) fn unquoted(text: &str) -> String {
    for quote in ["\"", "`", "'"] {
        if let Some(inner) = text.strip_prefix(quote).and_then(|rest| rest.strip_suffix(quote)) {
            return inner.replace(&quote.repeat(2), quote);
        }
    }
    text.to_owned()
}

fn emit(output: &mut impl Write, pieces: &[&[u8]]) -> Result<(), ToolError> {
    pieces
        .iter()
        .try_for_each(|piece| output.write_all(piece))
        .map_err(|error| refused(format!("could not write the dump: {error}")))
}

fn unknown_table(wanted: &str, tables: &[String]) -> ToolError {
    let error = refused(format!("there is no table `{wanted}`"));
    match tables.len() {
        0 => error,
        1..=LISTED_MAX => error.next(format!("choose one of {}", tables.join(", "))),
        _ => error.next("check its spelling, including capital letters"),
    }
}

pub(crate) fn refused(reason: impl Into<String>) -> ToolError {
    ToolError::new("export the tables", reason)
}
