//! Lets the application use its tables while an import loads their replacements.
//!
//! Only tables, views and sequences have locks that readers wait for. So those of the dump are created in schemas of
//! their own, and its statements get the names of these schemas. At the end, `staging.sql` moves them into place.
//!
//! That needs the complete names and the order of `pg_dump`. Before any statement that could notice the difference, the
//! staged relations go live early. The import is then still correct, but readers wait for the rest of it.

mod functions;
mod keys;
mod names;
pub(super) mod preparation;
#[cfg(test)]
mod tests;

use std::collections::HashSet;

use self::functions::{Functions, has_query_in_string};
use self::names::{NameKey, QualifiedName, plain_name};
use super::is_one_of;
use super::rewriting::quote;
use crate::dump::Decision;
use crate::dump::statement::{Statement, StatementEnd};

/// Defines the functions that are called here.
pub(super) const FUNCTIONS: &str = include_str!("staging.sql");
/// The line of `INFO_QUERY` for a database that has nothing that prevents staging.
const STAGING_FACT: &str = "staging";
const GO_LIVE: &[u8] = b"SELECT pg_temp.pm_go_live(); ";

/// The statements that create a relation, whose name follows.
const RELATION_STATEMENTS: &[&str] = &[
    "CREATE FOREIGN TABLE ",
    "CREATE MATERIALIZED VIEW ",
    "CREATE SEQUENCE ",
    "CREATE TABLE ",
    "CREATE UNLOGGED SEQUENCE ",
    "CREATE UNLOGGED TABLE ",
    "CREATE VIEW ",
];
const INDEX_STATEMENTS: &[&str] = &["CREATE INDEX ", "CREATE UNIQUE INDEX "];
/// The statements that add code which runs when rows are stored.
const TRIGGER_STATEMENTS: &[&str] = &["CREATE CONSTRAINT TRIGGER ", "CREATE RULE ", "CREATE TRIGGER "];
/// The other statements that change the first relation that they name.
const CHANGING_STATEMENTS: &[&str] = &[
    "ALTER FOREIGN TABLE ",
    "ALTER INDEX ",
    "ALTER MATERIALIZED VIEW ",
    "ALTER SEQUENCE ",
    "ALTER TABLE ",
    "ALTER VIEW ",
    "CREATE OR REPLACE VIEW ",
    "CREATE POLICY ",
    "REFRESH MATERIALIZED VIEW ",
];
/// The statements with expressions that are computed for the rows of a table.
const COMPUTING_STATEMENTS: &[&str] = &[
    "ALTER DOMAIN ",
    "ALTER TABLE ",
    "CREATE DOMAIN ",
    "CREATE INDEX ",
    "CREATE TABLE ",
    "CREATE UNIQUE INDEX ",
    "CREATE UNLOGGED TABLE ",
];
/// The beginnings of everything that `pg_dump` writes, apart from rows.
const DUMP_STATEMENTS: &[&str] = &["ALTER ", "COMMENT ", "CREATE ", "REFRESH ", "SELECT PG_CATALOG . ", "SET "];
/// An operator can only be replaced once its users are gone. With a search path, names are not complete.
const UNSTAGED_STATEMENTS: &[&str] = &["CREATE OPERATOR ", "DROP OPERATOR ", "SET SEARCH_PATH "];
/// The cleaning of relations and their parts.
const LOCKING_CLEANING: &[&str] = &[
    "ALTER FOREIGN TABLE ",
    "ALTER TABLE ",
    "CREATE OR REPLACE VIEW ",
    "DROP FOREIGN TABLE ",
    "DROP INDEX ",
    "DROP MATERIALIZED VIEW ",
    "DROP POLICY ",
    "DROP RULE ",
    "DROP SEQUENCE ",
    "DROP TABLE ",
    "DROP TRIGGER ",
    "DROP VIEW ",
];
/// The cleaning that would lock the live tables only to fail, because they still use the object.
const FUTILE_CLEANING: &[&str] = &["DROP DOMAIN ", "DROP SCHEMA ", "DROP TYPE "];
/// The types whose values name relations, and so would find the live ones.
const NAMING_TYPES: [&str; 2] = ["REGCLASS", "REGTYPE"];
/// The tokens of `INSERT INTO schema.table`.
const ROWS_HEAD_TOKENS: usize = 5;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum StagingPhase {
    /// Statements work on the live relations.
    #[default]
    Live,
    Staging,
    /// Whatever follows was not written by `pg_dump`.
    AfterDump,
}

/// A statement, as it must be executed.
#[derive(Debug, Default)]
pub(super) struct StagedStatement {
    /// The statements that precede it.
    pub(super) before: Vec<u8>,
    /// Its text, if that has changed.
    pub(super) text: Option<Vec<u8>>,
}

/// The staged relations of an import.
#[derive(Debug, Default)]
pub(super) struct Staging {
    phase: StagingPhase,
    /// The schemas of the staged relations. A position is the number of a staging schema.
    schemas: Vec<Vec<u8>>,
    /// The schemas and names of the staged relations, including indexes.
    relations: HashSet<NameKey>,
    functions: Functions,
    has_postponed_cleaning: bool,
    /// True if a foreign key between a staged and a live table waits for the end.
    has_waiting_keys: bool,
    has_triggers: bool,
    /// True if a view calls a function that may read tables.
    has_reading_views: bool,
}

impl Staging {
    /// The staging for the output of `pg_dump`, on a server with this result of `INFO_QUERY`.
    pub(super) fn new(info: &str) -> Self {
        let is_possible = info.lines().any(|fact| fact == STAGING_FACT);
        let phase = if is_possible { StagingPhase::Staging } else { StagingPhase::Live };
        Self { phase, functions: Functions::new(info), ..Self::default() }
    }

    /// Notes that the last line of `pg_dump` has passed.
    pub(super) fn end_dump(&mut self) {
        if self.phase == StagingPhase::Staging {
            self.phase = StagingPhase::AfterDump;
        }
    }

    /// The statement that puts everything in place, if anything is waiting.
    pub(super) const fn last_statement(&self) -> &'static [u8] {
        if self.is_waiting() { GO_LIVE } else { b"" }
    }

    /// Ends the staging, and returns the statement for that.
    pub(super) fn go_live(&mut self) -> StagedStatement {
        let before = self.last_statement().to_vec();
        *self = Self::default();
        StagedStatement { before, text: None }
    }

    /// Decides about a statement of `pg_dump --clean`, whose `text` already ignores failures.
    pub(super) fn clean(&mut self, head: &str, text: Vec<u8>) -> Decision {
        if self.phase != StagingPhase::Staging || is_one_of(head, UNSTAGED_STATEMENTS) {
            return Decision::Replace([self.go_live().before, text].concat());
        }
        if is_one_of(head, FUTILE_CLEANING) {
            return Decision::LeaveOut;
        }
        if !is_one_of(head, LOCKING_CLEANING) {
            return Decision::Replace(call("pm_clean_without_waiting", &[&text]));
        }

        self.has_postponed_cleaning = true;
        Decision::Replace(call("pm_clean_later", &[&text]))
    }

    /// True while relations that the dump has dropped still exist, and so may hold on to their functions.
    pub(super) const fn has_postponed_cleaning(&self) -> bool {
        self.has_postponed_cleaning
    }

    /// Stages a `COPY`, or a statement that only has data.
    pub(super) fn stage_rows(&mut self, statement: &Statement<'_>) -> StagedStatement {
        if self.phase != StagingPhase::Staging {
            return self.go_live();
        }

        let names = names::find(statement, ROWS_HEAD_TOKENS);
        let adds_rows = statement.starts_with_verb("COPY ") || statement.starts_with_verb("INSERT ");
        if !adds_rows || self.has_triggers || !names.first().is_some_and(|table| self.is_staged(table)) {
            return self.go_live();
        }
        StagedStatement { before: Vec::new(), text: self.rename(statement, &names) }
    }

    /// Stages any other statement.
    pub(super) fn stage(&mut self, statement: &Statement<'_>, head: &str) -> StagedStatement {
        if self.phase != StagingPhase::Staging {
            return self.go_live();
        }
        // Backups begin with blocks of code.
        if !is_one_of(head, DUMP_STATEMENTS) {
            return if self.is_waiting() { self.go_live() } else { StagedStatement::default() };
        }

        let names = names::find(statement, usize::MAX);
        let words: Vec<String> = statement.tokens().map(|token| statement.word(&token)).collect();
        self.functions.observe(statement, head, &names);
        if let Some(text) = self.stage_key(statement, head, &names) {
            return StagedStatement { before: Vec::new(), text: Some(text) };
        }

        let is_unstaged = statement.end == StatementEnd::Later || is_one_of(head, UNSTAGED_STATEMENTS);
        if is_unstaged
            || self.changes_live_relation(head, &names)
            || self.finds_relations_by_name(head, &names, &words)
            || self.is_ambiguous(statement, head, &names)
        {
            return self.go_live();
        }

        self.has_triggers |= is_one_of(head, TRIGGER_STATEMENTS);
        self.has_reading_views |= self.is_reading_view(statement, head, &names);
        let before = self.add_relations(statement, head, &names, &words);
        StagedStatement { before, text: self.rename(statement, &names) }
    }

    const fn is_waiting(&self) -> bool {
        self.has_postponed_cleaning || !self.schemas.is_empty()
    }

    fn is_staged(&self, name: &QualifiedName) -> bool {
        self.relations.contains(&name.key())
    }

    /// True if the statement creates a view that finds tables by their names when it runs.
    fn is_reading_view(&self, statement: &Statement<'_>, head: &str, names: &[QualifiedName]) -> bool {
        if !head.starts_with("CREATE ") || !head.contains(" VIEW ") {
            return false;
        }
        has_query_in_string(statement) || names.iter().any(|name| self.functions.may_read_tables(&name.name))
    }

    /// True if the statement needs the postponed cleaning, or may create a relation where it cannot be staged.
    fn changes_live_relation(&self, head: &str, names: &[QualifiedName]) -> bool {
        if is_one_of(head, RELATION_STATEMENTS) {
            return created_relation(head, names).is_none() || head.contains(" PARTITION OF ");
        }
        // A sequence and its table must be in the same schema.
        if head.starts_with("ALTER SEQUENCE ") && !names.iter().all(|name| self.is_staged(name)) {
            return true;
        }

        let has_target = [CHANGING_STATEMENTS, INDEX_STATEMENTS, TRIGGER_STATEMENTS]
            .iter()
            .any(|statements| is_one_of(head, statements));
        has_target && !names.first().is_some_and(|target| self.is_staged(target))
    }

    /// True if the statement makes the server look up names that are not in its text, and so cannot be changed.
    fn finds_relations_by_name(&self, head: &str, names: &[QualifiedName], words: &[String]) -> bool {
        if head.starts_with("REFRESH ") {
            return self.has_reading_views;
        }

        let is_naming_column = |pair: &[String]| pair[0] != ":" && NAMING_TYPES.contains(&pair[1].as_str());
        let defines_columns = is_one_of(head, COMPUTING_STATEMENTS) || head.starts_with("CREATE TYPE ");
        if defines_columns && words.windows(2).any(is_naming_column) {
            return true;
        }

        is_one_of(head, COMPUTING_STATEMENTS)
            && names.iter().any(|name| name.is_computed && self.functions.may_read_tables(&name.name))
    }

    /// True if the name of a staged relation could also mean a function, or a column of an alias.
    fn is_ambiguous(&self, statement: &Statement<'_>, head: &str, names: &[QualifiedName]) -> bool {
        let created = created_relation(head, names);
        let mut staged = names.iter().filter(|name| self.is_staged(name)).chain(created);
        let has_query = statement.tokens().any(|token| statement.word(&token) == "SELECT");

        staged.any(|name| {
            // `public` is more likely a column than an alias.
            let may_be_alias = has_query && name.schema != b"public" && names::is_used_alone(statement, &name.schema);
            may_be_alias || self.functions.has(&name.name)
        })
    }

    /// Remembers the relations that a statement creates. Returns the statement that creates their schema, if it is new.
    fn add_relations(
        &mut self,
        statement: &Statement<'_>,
        head: &str,
        names: &[QualifiedName],
        words: &[String],
    ) -> Vec<u8> {
        let Some(first) = names.first() else {
            return Vec::new();
        };

        // An index is in the schema of its table, and a key has an index with the same name.
        let index = if is_one_of(head, INDEX_STATEMENTS) {
            words.iter().position(|word| word == "INDEX")
        } else if head.starts_with("ALTER TABLE ") {
            let is_key = |parts: &[String]| matches!(parts[2].as_str(), "PRIMARY" | "UNIQUE" | "EXCLUDE");
            words.windows(3).position(|parts| parts[0] == "CONSTRAINT" && is_key(parts))
        } else {
            None
        };
        if let Some(token) = index.and_then(|keyword| statement.tokens().nth(keyword + 1)) {
            self.relations.insert((first.schema.clone(), plain_name(&statement.text[token.range])));
        }

        let created = created_relation(head, names);
        for relation in names.iter().filter(|name| is_identity_sequence(name, words)).chain(created) {
            self.relations.insert(relation.key());
        }

        if created.is_none() || self.schemas.contains(&first.schema) {
            return Vec::new();
        }
        self.create_schema(statement, first)
    }

    /// The statement that creates the staging schema for a name, unless that exists.
    fn create_schema(&mut self, statement: &Statement<'_>, name: &QualifiedName) -> Vec<u8> {
        let number = self.schemas.iter().position(|schema| *schema == name.schema).unwrap_or_else(|| {
            self.schemas.push(name.schema.clone());
            self.schemas.len() - 1
        });
        let schema = &statement.text[name.schema_range.clone()];
        [call("pm_stage_schema", &[schema, staging_schema(number).as_bytes()]), b" ".to_vec()].concat()
    }

    /// The text of a statement with the staging schemas. None if it names no staged relation.
    fn rename(&self, statement: &Statement<'_>, names: &[QualifiedName]) -> Option<Vec<u8>> {
        self.rename_all(statement, names.iter().filter(|name| self.is_staged(name)))
    }

    /// The text of a statement in which these names have their staging schemas. None if there are no such names.
    fn rename_all<'a>(
        &self,
        statement: &Statement<'_>,
        names: impl Iterator<Item = &'a QualifiedName>,
    ) -> Option<Vec<u8>> {
        let edits: Vec<_> =
            names.filter_map(|name| Some((name.schema_range.clone(), self.staging_schema_of(name)?))).collect();
        (!edits.is_empty()).then(|| statement.replace(&edits))
    }

    fn staging_schema_of(&self, name: &QualifiedName) -> Option<String> {
        self.schemas.iter().position(|schema| *schema == name.schema).map(staging_schema)
    }
}

/// Creates a function, even if a live relation still uses an old function that cannot be replaced in place.
pub(super) fn create_function(statement: &Statement<'_>) -> Decision {
    Decision::Replace(call("pm_create_function", &[&statement.name(2), &statement.insert(0, " OR REPLACE")]))
}

/// The statement that calls a function of the import with these strings.
fn call(function: &str, arguments: &[&[u8]]) -> Vec<u8> {
    let arguments: Vec<Vec<u8>> = arguments.iter().map(|argument| quote(argument)).collect();
    [format!("SELECT pg_temp.{function}(").as_bytes(), &arguments.join(&b", "[..]), b");"].concat()
}

/// True for the name that an identity column gives its sequence.
fn is_identity_sequence(name: &QualifiedName, words: &[String]) -> bool {
    words[..name.position].ends_with(&["SEQUENCE", "NAME"].map(String::from))
}

fn staging_schema(number: usize) -> String {
    format!("pm_staged_{number}")
}

/// The relation that a statement creates, if its complete name directly follows the keywords.
fn created_relation<'a>(head: &str, names: &'a [QualifiedName]) -> Option<&'a QualifiedName> {
    let keywords = RELATION_STATEMENTS.iter().find(|keywords| head.starts_with(**keywords))?;
    names.first().filter(|name| name.position == keywords.split_whitespace().count())
}
