//! Loads the tables of an import before it changes anything else, so that several connections can build their indexes.
//!
//! ```text
//! types, tables and rows ─► commit ─► indexes and constraints ─► begin ─► all other statements ─► go live ─► commit
//! ```
//! Other connections only see what is committed, and only the staging schemas may be committed before the end. So the
//! other statements of the dump are postponed (`preparation.sql`). If a table needs one of them, such as a function for
//! its default, the preparation ends: the postponed statements run, and the import continues in its one transaction.

use std::collections::HashSet;

use super::names::{self, NameKey, QualifiedName};
use super::{INDEX_STATEMENTS, ROWS_HEAD_TOKENS, Staging, StagingPhase, call, is_identity_sequence};
use crate::dump::Decision;
use crate::dump::postgres::is_one_of;
use crate::dump::postgres::tasks::stage_of;
use crate::dump::statement::{Statement, StatementEnd};

const RUN_POSTPONED: &[u8] = b"SELECT pg_temp.pm_run_postponed(); ";

/// The statements that create a relation which can be prepared.
const TABLE_STATEMENTS: &[&str] =
    &["CREATE SEQUENCE ", "CREATE TABLE ", "CREATE UNLOGGED SEQUENCE ", "CREATE UNLOGGED TABLE "];
/// The statements that complete such a relation.
const COMPLETING_STATEMENTS: &[&str] = &["ALTER SEQUENCE ", "ALTER TABLE ", "SELECT PG_CATALOG . SETVAL "];
/// The statements that change the session. In a backup, some are blocks of code.
const SESSION_STATEMENTS: &[&str] = &["DO LANGUAGE PLPGSQL 'BEGIN SET ", "SELECT PG_CATALOG . SET_CONFIG ", "SET "];
/// The settings that `pg_dump` changes between tables.
const TABLE_SETTINGS: &[&str] = &["SET DEFAULT_TABLE_ACCESS_METHOD ", "SET DEFAULT_WITH_OIDS "];
/// The statements that can wait, because a table that needs their object has its name. That does not hold for a cast,
/// an operator or the configuration of a text search.
const POSTPONED_STATEMENTS: &[&str] = &[
    "ALTER ",
    "COMMENT ",
    "CREATE AGGREGATE ",
    "CREATE COLLATION ",
    "CREATE CONSTRAINT TRIGGER ",
    "CREATE DOMAIN ",
    "CREATE EVENT TRIGGER ",
    "CREATE EXTENSION ",
    "CREATE FUNCTION ",
    "CREATE INDEX ",
    "CREATE MATERIALIZED VIEW ",
    "CREATE OR REPLACE VIEW ",
    "CREATE POLICY ",
    "CREATE PROCEDURE ",
    "CREATE PUBLICATION ",
    "CREATE RULE ",
    "CREATE SCHEMA ",
    "CREATE STATISTICS ",
    "CREATE TRIGGER ",
    "CREATE TYPE ",
    "CREATE UNIQUE INDEX ",
    "CREATE VIEW ",
    "REFRESH ",
    "SELECT PG_CATALOG . SETVAL ",
];
/// The keywords that tie a table to another relation, which notices that.
const TYING_WORDS: [&str; 5] = ["ATTACH", "INHERIT", "INHERITS", "OWNED", "REFERENCES"];
/// The types of strings that name a function.
const FUNCTION_NAME_TYPES: [&str; 2] = ["REGPROC", "REGPROCEDURE"];

/// The time at which a statement runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Timing {
    /// It changes the session now.
    Session,
    /// It changes the session now, and again among the postponed statements.
    Twice,
    /// It creates or completes a staged relation now.
    Relation,
    /// It creates a type in a staging schema now. The type takes its place among the postponed statements.
    Type,
    /// It is postponed, but another connection may try it first.
    Task,
    Postponed,
    /// It ends the preparation.
    AfterPostponed,
}

/// A statement with its names and words.
struct ScannedStatement<'a> {
    statement: &'a Statement<'a>,
    head: &'a str,
    names: Vec<QualifiedName>,
    words: Vec<String>,
}

impl ScannedStatement<'_> {
    fn has_one_of(&self, wanted: &[&str]) -> bool {
        self.words.iter().any(|word| wanted.contains(&word.as_str()))
    }

    fn creates_type(&self) -> bool {
        let follows_name = self.words.get(5..7).unwrap_or_default();
        let is_simple = follows_name == ["AS", "ENUM"] || follows_name == ["AS", "("];
        let has_schema = self.names.first().is_some_and(|name| name.position == 2);
        has_schema && (self.head.starts_with("CREATE DOMAIN ") || (self.head.starts_with("CREATE TYPE ") && is_simple))
    }

    fn builds_index_or_constraint(&self) -> bool {
        is_one_of(self.head, INDEX_STATEMENTS)
            || (self.head.starts_with("ALTER TABLE ") && self.head.contains(" ADD CONSTRAINT "))
    }

    /// The objects that it creates, if it is a definition.
    fn created(&self) -> impl Iterator<Item = &QualifiedName> {
        let own = self.names.first().filter(|_| self.head.starts_with("CREATE "));
        own.into_iter().chain(self.names.iter().filter(|name| is_identity_sequence(name, &self.words)))
    }
}

/// The objects that an import has created ahead of its other statements.
#[derive(Debug, Default)]
pub(in crate::dump::postgres) struct Preparation {
    is_active: bool,
    has_postponed: bool,
    /// The names of the database's types, such as those of extensions.
    live_types: HashSet<Vec<u8>>,
    /// The prepared tables and sequences.
    relations: HashSet<NameKey>,
    types: HashSet<NameKey>,
    /// The objects that a postponed statement creates or changes.
    unfinished: HashSet<NameKey>,
}

impl Preparation {
    /// Reads the lines `type NAME` of `INFO_QUERY`.
    pub(in crate::dump::postgres) fn new(info: &str, staging: &Staging) -> Self {
        let live_types = info.lines().filter_map(|fact| Some(fact.strip_prefix("type ")?.as_bytes().to_vec()));
        Self { is_active: staging.phase == StagingPhase::Staging, live_types: live_types.collect(), ..Self::default() }
    }

    pub(in crate::dump::postgres) const fn is_active(&self) -> bool {
        self.is_active
    }

    /// The statement that runs what is postponed, if anything is.
    pub(in crate::dump::postgres) const fn last_statement(&self) -> &'static [u8] {
        if self.has_postponed { RUN_POSTPONED } else { b"" }
    }

    /// Ends the preparation before a statement runs.
    pub(in crate::dump::postgres) fn end_before(&mut self, statement: &Statement<'_>, decision: Decision) -> Decision {
        let before = std::mem::take(self).last_statement();
        if before.is_empty() {
            return decision;
        }
        Decision::Replace([before, text_of(statement, &decision).unwrap_or_default()].concat())
    }

    /// Postpones what was decided about a statement.
    pub(in crate::dump::postgres) fn postpone(&mut self, statement: &Statement<'_>, decision: Decision) -> Decision {
        if !self.is_active {
            return decision;
        }
        text_of(statement, &decision).map_or(Decision::LeaveOut, |text| Decision::Replace(self.later(statement, text)))
    }

    /// Lets rows through if their table is prepared, and ends the preparation otherwise.
    pub(in crate::dump::postgres) fn schedule_rows(
        &mut self,
        statement: &Statement<'_>,
        staging: &Staging,
        decision: Decision,
    ) -> Decision {
        if !self.is_active {
            return decision;
        }

        let names = names::find(statement, ROWS_HEAD_TOKENS);
        let is_ready = names.first().is_some_and(|table| staging.is_staged(table) && self.is_ready(table));
        if is_ready { decision } else { self.end_before(statement, decision) }
    }

    /// Chooses when any other statement runs. `decision` is for its place in the dump, and `staging` has seen it.
    pub(in crate::dump::postgres) fn schedule(
        &mut self,
        statement: &Statement<'_>,
        head: &str,
        staging: &mut Staging,
        decision: Decision,
    ) -> Decision {
        if !self.is_active {
            return decision;
        }

        let words = statement.tokens().map(|token| statement.word(&token)).collect();
        let scanned = ScannedStatement { statement, head, names: names::find(statement, usize::MAX), words };
        let timing = self.timing_of(&scanned, staging);
        if matches!(timing, Timing::Task | Timing::Postponed) && !head.starts_with("COMMENT ") {
            self.unfinished.extend(scanned.names.first().map(QualifiedName::key));
        }

        match timing {
            Timing::Session => decision,
            Timing::Twice => Decision::Replace([statement.text, &self.later(statement, statement.text)].concat()),
            Timing::Relation => {
                self.relations.extend(scanned.created().map(QualifiedName::key));
                Decision::Replace(self.prepare(&scanned, staging))
            }
            Timing::Type => Decision::Replace(self.prepare_type(&scanned, staging)),
            Timing::Task => {
                self.has_postponed = true;
                let text = text_of(statement, &decision).unwrap_or_default();
                let line = statement.line.to_string();
                Decision::Replace(call("pm_postpone_task", &[line.as_bytes(), stage_of(head).as_bytes(), text]))
            }
            Timing::Postponed => self.postpone(statement, decision),
            Timing::AfterPostponed => self.end_before(statement, decision),
        }
    }

    fn timing_of(&self, scanned: &ScannedStatement<'_>, staging: &Staging) -> Timing {
        let head = scanned.head;
        if scanned.statement.end != StatementEnd::AtDelimiter {
            return Timing::AfterPostponed;
        }

        let is_staging = staging.phase == StagingPhase::Staging;
        if is_staging && is_one_of(head, TABLE_SETTINGS) {
            return Timing::Twice;
        }
        if is_staging && is_one_of(head, SESSION_STATEMENTS) && !self.has_postponed {
            return Timing::Session;
        }

        let target = scanned.names.first().filter(|name| staging.is_staged(name));
        if scanned.builds_index_or_constraint() {
            let is_prepared = target.is_some_and(|table| self.relations.contains(&table.key()));
            return if is_prepared && self.can_try(scanned) { Timing::Task } else { Timing::Postponed };
        }

        // A partition gets its triggers from a postponed statement that only names its parent.
        let is_ready = target.is_some_and(|name| self.is_ready(name)) && !scanned.has_one_of(&["TRIGGER"]);
        let completes = is_one_of(head, COMPLETING_STATEMENTS) && is_ready;
        let creates = is_one_of(head, TABLE_STATEMENTS) && target.is_some();
        if (creates || completes) && self.can_prepare(scanned, staging) {
            return Timing::Relation;
        }
        if is_staging && scanned.creates_type() && self.can_prepare(scanned, staging) {
            return Timing::Type;
        }

        // A dump names the objects of such an extension without a schema.
        let extends_catalog =
            head.starts_with("CREATE EXTENSION ") && head.contains(" PG_CATALOG ") && !head.contains(" PLPGSQL ");
        if is_one_of(head, POSTPONED_STATEMENTS) && !extends_catalog {
            Timing::Postponed
        } else {
            Timing::AfterPostponed
        }
    }

    /// True for a prepared relation that waits for no postponed statement.
    fn is_ready(&self, name: &QualifiedName) -> bool {
        self.relations.contains(&name.key()) && !self.unfinished.contains(&name.key())
    }

    /// True if everything that a definition names exists already, and no live relation would notice it.
    fn can_prepare(&self, scanned: &ScannedStatement<'_>, staging: &Staging) -> bool {
        let created: Vec<NameKey> = scanned.created().map(QualifiedName::key).collect();
        let ties_relations = scanned.has_one_of(&TYING_WORDS);

        let exists = |name: &QualifiedName| {
            let key = name.key();
            if self.unfinished.contains(&key) {
                return false;
            }

            let is_prepared = created.contains(&key) || self.relations.contains(&key) || self.types.contains(&key);
            let is_live = self.live_types.contains(&name.name) || staging.functions.has(&name.name);
            is_prepared || name.schema == b"pg_catalog" || (is_live && !ties_relations)
        };
        // An operator may come from a postponed extension, and has no name that could be looked up.
        let has_unknown_needs = scanned.has_one_of(&FUNCTION_NAME_TYPES) || scanned.has_one_of(&["OPERATOR"]);
        scanned.names.iter().all(exists) && !has_unknown_needs
    }

    /// True if an index or a constraint cannot get the live predecessor of an object that the dump replaces.
    fn can_try(&self, scanned: &ScannedStatement<'_>) -> bool {
        let ties_relations = scanned.has_one_of(&TYING_WORDS);
        let is_final = |name: &QualifiedName| {
            let key = name.key();
            let is_replaced = self.unfinished.contains(&key) || self.types.contains(&key);
            self.relations.contains(&key) || !(is_replaced || ties_relations)
        };
        scanned.names.iter().all(is_final) && !scanned.has_one_of(&FUNCTION_NAME_TYPES)
    }

    /// A definition in which the prepared relations and types have their staging schemas.
    fn prepare(&self, scanned: &ScannedStatement<'_>, staging: &mut Staging) -> Vec<u8> {
        let statement = scanned.statement;
        let schema = scanned.created().next().map(|name| staging.create_schema(statement, name));

        let is_prepared =
            |name: &&QualifiedName| self.relations.contains(&name.key()) || self.types.contains(&name.key());
        let text = staging.rename_all(statement, scanned.names.iter().filter(is_prepared));
        [schema.unwrap_or_default(), text.unwrap_or_else(|| statement.text.to_vec())].concat()
    }

    /// Creates a type in its staging schema, and postpones its move to the place where functions expect it.
    fn prepare_type(&mut self, scanned: &ScannedStatement<'_>, staging: &mut Staging) -> Vec<u8> {
        let statement = scanned.statement;
        self.types.extend(scanned.created().map(QualifiedName::key));
        let definition = self.prepare(scanned, staging);

        [definition, self.later(statement, &call("pm_place_type", &[&statement.name(2)]))].concat()
    }

    /// The call that postpones a text in the place of a statement.
    fn later(&mut self, statement: &Statement<'_>, text: &[u8]) -> Vec<u8> {
        self.has_postponed = true;
        call("pm_postpone", &[statement.line.to_string().as_bytes(), text])
    }
}

/// The text that a decision sends, if any.
fn text_of<'a>(statement: &Statement<'a>, decision: &'a Decision) -> Option<&'a [u8]> {
    match decision {
        Decision::Keep => Some(statement.text),
        Decision::Replace(text) => Some(text),
        Decision::LeaveOut | Decision::Database(_) => None,
    }
}
