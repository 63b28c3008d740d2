//! The changes that an import makes to a dump of MySQL or MariaDB: they concern accounts, replication, and names that
//! this server does not know.
//!
//! [`qualifiers`] removes the name of the dump's database. [`table`] remembers the columns of the last table, so that
//! [`values`] can replace the values in its rows that belong to the other server.

mod qualifiers;
mod sequences;
mod table;
#[cfg(test)]
mod tests;
mod values;

use std::collections::{BTreeSet, HashSet};
use std::ops::Range;

use self::qualifiers::Qualifiers;
use self::table::Table;
use self::values::{END_IN_2038, END_IN_2106, ServerTraits, ValueRewriter};
use super::lexer::{Dialect, TokenKind};
use super::script::count_lines;
use super::statement::{HEAD_TOKENS, Statement, Token};
use super::{Decision, Rules};

/// A query for the version, for whether timestamps reach 2106, and for the collations that the server knows.
pub(crate) const INFO_QUERY: &str = "SELECT VERSION(), FROM_UNIXTIME(4294967295) IS NOT NULL; SHOW COLLATION";

/// The text with which `mysqldump` and similar programs turn off the checks of foreign keys.
const DISABLE_FOREIGN_KEYS: &str = "SET @ OLD_FOREIGN_KEY_CHECKS = ";
/// What MariaDB must not check either, once such a dump creates a table: a working database can have old rows that fail
/// a `CHECK`, and tables whose rows could become too large.
const DISABLE_OTHER_CHECKS: &str = "SET check_constraint_checks = 0, innodb_strict_mode = 0";

/// Statements about accounts, replication and the other server.
const SKIPPED_STATEMENTS: &[&str] = &[
    "ALTER USER ",
    "CHANGE MASTER ",
    "CHANGE REPLICATION ",
    "CREATE DATABASE ",
    "CREATE ROLE ",
    "CREATE SCHEMA ",
    "CREATE USER ",
    "DROP DATABASE ",
    "DROP ROLE ",
    "DROP SCHEMA ",
    "DROP USER ",
    "FLUSH PRIVILEGES ",
    "GRANT ",
    "REVOKE ",
    "SET @ @ GLOBAL . GTID_PURGED ",
    "SET @ @ SESSION . SQL_LOG_BIN ",
    "SET @ MYSQLDUMP_TEMP_LOG_BIN ",
    "START SLAVE ",
    "STOP SLAVE ",
];
/// The server's message about a string that is not valid in its character set.
pub(crate) const BAD_STRING_ERROR: &str = "Incorrect string value";
/// The keywords that can follow the definer in a definition.
const OBJECT_KINDS: [&str; 5] = ["EVENT", "FUNCTION", "PROCEDURE", "TRIGGER", "VIEW"];
const SEQUENCE_FUNCTIONS: [&str; 3] = ["LASTVAL", "NEXTVAL", "SETVAL"];
/// MySQL 8 refuses this mode, which has no effect on dumps.
const OLD_MODE: &str = "NO_AUTO_CREATE_USER";
/// Character sets in which a letter may contain the byte of `\`. Only the server recognizes that.
const AMBIGUOUS_CHARACTER_SETS: [&str; 5] = ["BIG5", "CP932", "GB18030", "GBK", "SJIS"];
/// Endings of collations of `utf8mb4`, by what they distinguish. The first are from MySQL 8, then from new and old
/// versions of MariaDB.
const COLLATION_ENDINGS: [(&str, [&str; 4]); 4] = [
    ("_bin", ["0900_bin", "nopad_bin", "bin", "bin"]),
    ("_cs", ["0900_as_cs", "uca1400_nopad_as_cs", "nopad_bin", "bin"]),
    ("_as_ci", ["0900_as_ci", "uca1400_nopad_as_ci", "unicode_520_nopad_ci", "unicode_520_ci"]),
    ("", ["0900_ai_ci", "uca1400_nopad_ai_ci", "unicode_520_nopad_ci", "unicode_520_ci"]),
];
const CHARACTER_SET: &str = "utf8mb4_";

pub(crate) struct Mysql {
    is_mysql_8: bool,
    server: ServerTraits,
    collations: HashSet<String>,
    notices: BTreeSet<String>,
    /// The first line with a string that is not UTF-8.
    non_utf8_line: Option<u64>,
    /// True from the statement that turns off foreign keys until the next table.
    has_checks_to_disable: bool,
    has_stand_ins: bool,
    qualifiers: Qualifiers,
    /// The table that was created last, unless it may have changed since.
    table: Option<Table>,
    /// Set while the rows of a statement have values to replace.
    rewriter: Option<ValueRewriter>,
}

impl Mysql {
    /// The rules for a server with this result of [`INFO_QUERY`].
    pub(crate) fn new(info: &str) -> Self {
        let mut lines = info.lines();
        let version = lines.next().unwrap_or_default();
        let is_mariadb = version.contains("MariaDB");
        let end_time = if version.ends_with("\t1") { END_IN_2106 } else { END_IN_2038 };
        let major = version.split('.').next().and_then(|major| major.parse::<u32>().ok());
        let names = lines.filter_map(|fact| fact.split('\t').next());

        Self {
            is_mysql_8: !is_mariadb && major >= Some(8),
            server: ServerTraits { is_mariadb, end_time },
            collations: names.map(str::to_owned).collect(),
            notices: BTreeSet::new(),
            non_utf8_line: None,
            has_checks_to_disable: false,
            has_stand_ins: false,
            qualifiers: Qualifiers::default(),
            table: None,
            rewriter: None,
        }
    }

    /// The statements without which the server might refuse a table or its rows.
    fn prepare_table(&mut self, statement: &Statement<'_>) -> String {
        let mut statements = sequences::create_stand_ins(statement, &self.qualifiers);
        self.has_stand_ins |= !statements.is_empty();

        if std::mem::take(&mut self.has_checks_to_disable) {
            let delimiter = String::from_utf8_lossy(&statement.lexer.delimiter);
            statements += &format!("{DISABLE_OTHER_CHECKS}{delimiter} ");
        }
        statements
    }

    /// True for a trigger that uses a column which its table has lost. A server keeps such a trigger, but refuses to
    /// create it.
    fn is_broken_trigger(&mut self, statement: &Statement<'_>) -> bool {
        let Some(notice) = self.table.as_ref().and_then(|table| table.describe_broken_trigger(statement)) else {
            return false;
        };
        self.notices.insert(notice);
        true
    }

    /// MariaDB lists some collations without their character set.
    fn has_collation(&self, suffix: &str) -> bool {
        let name = format!("{CHARACTER_SET}{suffix}");
        self.collations.contains(&name) || self.collations.contains(suffix)
    }

    /// The most similar collation, if the server does not have this one.
    fn similar_collation(&mut self, name: &str) -> Option<String> {
        let suffix = name.strip_prefix(CHARACTER_SET)?;
        if self.has_collation(suffix) {
            return None;
        }

        let (_, candidates) = COLLATION_ENDINGS.iter().find(|(end, _)| suffix.ends_with(end))?;
        let similar_suffix = candidates.iter().find(|suffix| self.has_collation(suffix))?;
        let similar = format!("{CHARACTER_SET}{similar_suffix}");

        self.notices.insert(format!("the server has no collation `{name}`: used `{similar}` instead"));
        Some(similar)
    }

    /// The names and modes in a statement that this server does not know, and what to write instead.
    fn replacements(&mut self, statement: &Statement<'_>, head: &str) -> Vec<(Range<usize>, String)> {
        let is_setting = head.starts_with("SET ");
        let mut replacements = Vec::new();

        for token in statement.tokens() {
            let word = String::from_utf8_lossy(&statement.text[token.range.clone()]);
            let replacement = match token.kind {
                TokenKind::Word => self.similar_collation(&word.to_ascii_lowercase()),
                TokenKind::String if is_setting && self.is_mysql_8 && word.contains(OLD_MODE) => {
                    let modes: Vec<&str> =
                        word.trim_matches('\'').split(',').filter(|mode| *mode != OLD_MODE).collect();
                    Some(format!("'{}'", modes.join(",")))
                }
                TokenKind::String if is_setting => {
                    self.similar_collation(word.trim_matches('\'')).map(|collation| format!("'{collation}'"))
                }
                _ => None,
            };
            if let Some(replacement) = replacement {
                replacements.push((token.range, replacement));
            }
        }

        replacements
    }
}

impl Rules for Mysql {
    const DIALECT: Dialect = Dialect::Mysql;

    fn decide(&mut self, statement: &Statement<'_>, head: &str) -> Result<Decision, String> {
        self.rewriter = None;
        self.qualifiers.observe(statement, head);
        if !table::keeps_columns(statement, head) {
            self.table = Table::created_by(statement, head);
        }

        if SKIPPED_STATEMENTS.iter().any(|prefix| head.starts_with(prefix)) || self.is_broken_trigger(statement) {
            return Ok(Decision::LeaveOut);
        }
        // The server would refuse rows for the locked table, because its sequence is not locked.
        if head.starts_with("LOCK TABLES ") && self.table.as_ref().is_some_and(|table| table.uses_sequence) {
            return Ok(Decision::LeaveOut);
        }
        if head.starts_with("USE ") {
            return Ok(Decision::Database(String::from_utf8_lossy(&statement.name(1)).into_owned()));
        }

        let character_set = ["SET NAMES ", "SET CHARACTER_SET_CLIENT = "]
            .iter()
            .find_map(|prefix| head.strip_prefix(prefix))
            .unwrap_or_default()
            .trim();
        if AMBIGUOUS_CHARACTER_SETS.contains(&character_set) {
            return Err(format!(
                "the dump is in {character_set}: make it again with `mysqldump --default-character-set=utf8mb4`"
            ));
        }

        let mut changes = self.replacements(statement, head);
        changes.extend(definer_or_database(statement).map(|range| (range, String::new())));
        changes.extend(self.qualifiers.in_definition(statement, head).into_iter().map(|range| (range, String::new())));
        self.has_checks_to_disable |= self.server.is_mariadb && head.starts_with(DISABLE_FOREIGN_KEYS);
        if head.starts_with("CREATE TABLE ") {
            let preparation = self.prepare_table(statement);
            changes.extend((!preparation.is_empty()).then_some((0..0, preparation)));
        }
        if changes.is_empty() {
            return Ok(Decision::Keep);
        }

        changes.sort_by_key(|(range, _)| range.start);
        changes.dedup_by_key(|(range, _)| range.start);
        Ok(Decision::Replace(statement.replace(&changes)))
    }

    fn decide_data(&mut self, statement: &Statement<'_>) -> Decision {
        if self.non_utf8_line.is_none() && str::from_utf8(statement.text).is_err() {
            self.non_utf8_line = non_utf8_line(statement);
        }

        let unqualified = self.qualifiers.in_data(statement).map(|range| statement.replace(&[(range, String::new())]));
        let statement = Statement { text: unqualified.as_deref().unwrap_or(statement.text), ..*statement };

        self.rewriter = self.table.as_ref().and_then(|table| ValueRewriter::new(&statement, table, self.server));
        match &mut self.rewriter {
            Some(rewriter) => Decision::Replace(rewriter.rewrite(statement.text)),
            None => unqualified.map_or(Decision::Keep, Decision::Replace),
        }
    }

    fn decide_more(&mut self, text: &[u8]) -> Decision {
        self.rewriter.as_mut().map_or(Decision::Keep, |rewriter| Decision::Replace(rewriter.rewrite(text)))
    }

    fn observe_comment(&mut self, text: &str) {
        self.qualifiers.observe_comment(text);
    }

    fn decide_command(&self, line: &str) -> Result<Decision, String> {
        Ok(Decision::Replace(format!("{line}\n").into_bytes()))
    }

    fn explain(&self, reason: &str) -> Option<String> {
        if !reason.contains(BAD_STRING_ERROR) {
            return None;
        }

        let line = self.non_utf8_line?;
        Some(format!(
            "the dump is not in the character set that it names: line {line} has the first string that is not UTF-8"
        ))
    }

    fn last_statements(&self) -> Vec<u8> {
        if self.has_stand_ins { sequences::drop_stand_ins().into_bytes() } else { Vec::new() }
    }

    fn notices(&self) -> Vec<String> {
        self.notices.iter().cloned().collect()
    }
}

/// Where a definition names the account that created it, or a statement names its database.
fn definer_or_database(statement: &Statement<'_>) -> Option<Range<usize>> {
    let tokens: Vec<Token> = statement.tokens().take(HEAD_TOKENS).collect();
    let keywords: Vec<String> = tokens.iter().map(|token| statement.word(token)).collect();
    let keywords: Vec<&str> = keywords.iter().map(String::as_str).collect();

    if let ["ALTER", "DATABASE", name, ..] = keywords[..]
        && name.starts_with('`')
    {
        return Some(tokens[2].range.clone());
    }

    let is_definition = matches!(keywords.first(), Some(&("ALTER" | "CREATE")));
    let definer = keywords.windows(2).position(|pair| pair == ["DEFINER", "="])?;
    let is_before_object = !keywords[..definer].iter().any(|word| OBJECT_KINDS.contains(word));
    let last = match keywords.get(definer + 3) {
        Some(&"@") => definer + 4,
        _ => definer + 2,
    };

    let range = tokens[definer].range.start..tokens.get(last)?.range.end;
    (is_definition && is_before_object).then_some(range)
}

/// A token as a name that can be compared: in capitals, and without its quotes.
fn plain_name(statement: &Statement<'_>, token: &Token) -> String {
    statement.word(token).trim_matches('`').to_uppercase()
}

/// The line of the first string that is not UTF-8, apart from strings that are marked as `_binary`.
fn non_utf8_line(statement: &Statement<'_>) -> Option<u64> {
    let mut is_binary = false;
    let invalid_string = statement.tokens().find(|token| {
        let text = &statement.text[token.range.clone()];
        let is_invalid = !is_binary && token.kind == TokenKind::String && str::from_utf8(text).is_err();
        is_binary = text.eq_ignore_ascii_case(b"_binary");
        is_invalid
    })?;
    Some(statement.line + count_lines(&statement.text[..invalid_string.range.start]) as u64)
}
