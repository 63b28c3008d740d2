//! Loads the output of `pg_dump` into an empty database, rows first.
//!
//! ```text
//! definitions ─► checks are dropped ─► rows ─► delayed rows ─► indexes ─► rules ─► statistics ─► privileges
//! ```
//! The rules are checks, foreign keys, triggers, policies, the contents of materialized views, and all the rest.
//!
//! Each statement has its own transaction, because one transaction can lock only some thousand tables and indexes. The
//! server runs each as a task (`tasks.sql`), whose failure ends up in the report, and does not stop the others.
//! `rows.sql` takes care of whatever could refuse a row. Only rows that cannot be read at all end the restore. Other
//! connections try the tasks of large tables first.
//!
//! Whatever follows the dump in its file, such as another dump with the data, is imported into the finished database.

use common::api::backups::TestDepth;

use super::rewriting::{quote, tolerate_existing_schema};
use super::staging::Staging;
use super::tasks::{can_be_not_valid, stage_of};
use super::{FOOTER, Postgres, is_one_of, is_optional, preceded_by};
use crate::dump::lexer::Dialect;
use crate::dump::statement::{Statement, StatementEnd};
use crate::dump::{Decision, LoadPurpose, Rules};

/// The commands that precede the dump. Only the last commit waits for the disk, which covers all earlier ones.
pub(crate) const BEGIN_RESTORE: [&str; 2] = ["SET synchronous_commit = off", include_str!("rows.sql")];
/// The most failed statements that the server reports.
const FAILURES_MAX: usize = 5_000;
/// Statements that cannot wait for their turn as tasks: they change the session, or belong to large objects.
const IMMEDIATE_STATEMENTS: [&str; 4] =
    ["SET ", "SELECT PG_CATALOG . LO_CREATE ", "SELECT PG_CATALOG . LOWRITE ", "SELECT PG_CATALOG . LO_UNLINK "];

/// The stages whose tasks other connections may try.
pub(crate) const PARALLEL_STAGES: [&str; 3] = ["indexes", "rules", "statistics"];
/// Runs the tasks that are left after these stages.
const LAST_TASKS: &str = "CALL pg_temp.pm_run('privileges', 'privileges');";

/// The part of the file that a restore has reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RestorePhase {
    Definitions,
    Rows,
    /// The statements that `pg_dump` has ordered are over.
    Ended,
    /// The tasks have run, and the transaction for the rest of the file has begun.
    Importing,
}

/// The rules of a restore. They leave out the same statements as those of an import.
pub(crate) struct RowsFirst {
    import: Postgres,
    purpose: LoadPurpose,
    phase: RestorePhase,
}

impl RowsFirst {
    pub(crate) fn new(mut import: Postgres, purpose: LoadPurpose) -> Self {
        // No application reads this database yet.
        import.staging = Staging::default();
        Self { import, purpose, phase: RestorePhase::Definitions }
    }

    /// True if the [`PARALLEL_STAGES`] must follow the dump. If more follows in its file, they have run already.
    pub(crate) const fn has_open_stages(&self) -> bool {
        !matches!(self.phase, RestorePhase::Importing)
    }

    const fn has_ended(&self) -> bool {
        matches!(self.phase, RestorePhase::Ended | RestorePhase::Importing)
    }

    /// Follows a decision of the import's rules, and begins the import with its first statement.
    fn import_rest(&mut self, decision: Decision, statement: &Statement<'_>) -> Decision {
        if self.phase == RestorePhase::Importing {
            return decision;
        }

        self.phase = RestorePhase::Ended;
        let text: &[u8] = match &decision {
            Decision::Keep => statement.text,
            Decision::Replace(text) => text,
            Decision::LeaveOut | Decision::Database(_) => return decision,
        };
        self.phase = RestorePhase::Importing;
        let stages = PARALLEL_STAGES.map(|stage| format!("CALL pg_temp.pm_before_{stage}(); ")).concat();
        Decision::Replace([format!("{stages}{LAST_TASKS} BEGIN; ").as_bytes(), text].concat())
    }

    /// Runs a definition at once, and anything that follows the rows in its stage. `kind` is a `pm_kind`.
    fn task(&self, kind: &str, head: &str, statement: &[u8]) -> Decision {
        if self.phase == RestorePhase::Definitions {
            return call(&format!("pm_now('{kind}', "), statement);
        }

        let stage = stage_of(head);
        call(&format!("pm_later('{stage}', '{kind}', "), statement)
    }

    /// Privileges and settings come last, because they could hinder the rest. A test could not count its rows.
    fn privilege(&self, statement: &Statement<'_>) -> Decision {
        let is_for_reader = self.import.owner.as_ref().is_some_and(|owner| owner.is_for_read_only_account(statement));
        if self.purpose != LoadPurpose::Restore || is_for_reader {
            return Decision::LeaveOut;
        }
        call("pm_later('privileges', 'optional', ", &self.import.for_this_owner(statement))
    }

    /// The statement that must precede the next rows.
    fn before_rows(&mut self) -> &'static [u8] {
        if self.phase != RestorePhase::Definitions {
            return b"";
        }
        self.phase = RestorePhase::Rows;
        b"CALL pg_temp.pm_before_rows(); "
    }

    /// Lets the server choose the table of a `COPY`.
    fn copy(&mut self, statement: &Statement<'_>) -> Decision {
        let mut tokens = statement.tokens().skip(1).take_while(|token| statement.word(token) != "FROM");
        let name: Vec<_> = tokens.by_ref().take_while(|token| statement.word(token) != "(").collect();
        let (Some(first), Some(last)) = (name.first(), name.last()) else {
            return Decision::Keep;
        };
        let name = first.range.start..last.range.end;

        let text_columns: Vec<Vec<u8>> = tokens
            .map(|token| &statement.text[token.range])
            .filter(|word| !matches!(*word, b"," | b")"))
            .map(|column| [column, b" text"].concat())
            .collect();

        let parts: [&[u8]; 7] = [
            self.before_rows(),
            b"CALL pg_temp.pm_choose_table(",
            &quote(&statement.text[name.clone()]),
            b", ",
            &quote(&text_columns.join(&b", "[..])),
            br", NULL) \gset \\ ",
            &statement.replace(&[(name, ":pm_table".to_owned())]),
        ];
        Decision::Replace(parts.concat())
    }
}

impl Rules for RowsFirst {
    const DIALECT: Dialect = Dialect::Postgres;

    fn decide(&mut self, statement: &Statement<'_>, head: &str) -> Result<Decision, String> {
        // A script that turns triggers off relies on the order of its statements.
        if self.has_ended() || self.import.triggers.decide(statement, head).is_some() {
            let decision = self.import.decide(statement, head)?;
            return Ok(self.import_rest(decision, statement));
        }

        if self.import.cleaning.includes(statement, head) {
            return Ok(Decision::LeaveOut);
        }
        if self.import.is_backup_privilege(statement, head) {
            return Ok(self.privilege(statement));
        }
        if self.import.is_left_out(statement, head)? {
            return Ok(Decision::LeaveOut);
        }

        // A statement of megabytes is passed on in pieces, so it cannot be quoted.
        if statement.end == StatementEnd::Later || is_one_of(head, &IMMEDIATE_STATEMENTS) {
            return Ok(Decision::Keep);
        }
        if head.starts_with("COPY ") {
            return Ok(self.copy(statement));
        }

        // A large object stays open only within a transaction.
        if head.starts_with("SELECT PG_CATALOG . LO_OPEN ") {
            return Ok(Decision::Replace([b"BEGIN; ", statement.text].concat()));
        }
        if head.starts_with("SELECT PG_CATALOG . LO_CLOSE ") {
            return Ok(Decision::Replace([statement.text, b" COMMIT;"].concat()));
        }

        if head.starts_with("REFRESH MATERIALIZED VIEW ") {
            let has_rows = self.purpose != LoadPurpose::Test(TestDepth::Schema);
            return Ok(if has_rows { self.task("refresh", head, statement.text) } else { Decision::LeaveOut });
        }
        if is_optional(head) {
            self.import.extensions.observe(head);
            return Ok(self.task("optional", head, &self.import.for_this_owner(statement)));
        }
        if let Some(text) = tolerate_existing_schema(statement, head) {
            return Ok(self.task("required", head, &text));
        }

        let kind = if can_be_not_valid(head) { "constraint" } else { "required" };
        Ok(self.task(kind, head, statement.text))
    }

    fn decide_command(&self, line: &str) -> Result<Decision, String> {
        self.import.decide_command(line)
    }

    fn decide_data(&mut self, statement: &Statement<'_>) -> Decision {
        if self.has_ended() {
            let decision = self.import.decide_data(statement);
            return self.import_rest(decision, statement);
        }
        preceded_by(self.before_rows(), statement)
    }

    fn observe_comment(&mut self, text: &str) {
        if text.starts_with(FOOTER) && !self.has_ended() {
            self.phase = RestorePhase::Ended;
        }
    }

    fn last_statements(&self) -> Vec<u8> {
        let finish = match self.phase {
            RestorePhase::Importing => self.import.last_statements(),
            _ => format!("\n{LAST_TASKS}").into_bytes(),
        };
        let show_rows = if self.purpose == LoadPurpose::Restore { "" } else { "CALL pg_temp.pm_show_all_rows();" };
        let statements = format!(
            r"
            {show_rows}
            SET client_encoding = 'UTF8';
            \pset format unaligned \pset tuples_only on \out
            SELECT pg_temp.pm_report({FAILURES_MAX});
            SET synchronous_commit = on;
            DROP TABLE pg_temp.pm_delayed;
            "
        );
        [finish, statements.into_bytes()].concat()
    }

    fn notices(&self) -> Vec<String> {
        self.import.notices()
    }
}

/// Calls a procedure of `tasks.sql`, whose last argument is a statement.
fn call(beginning: &str, statement: &[u8]) -> Decision {
    let parts: [&[u8]; 4] = [b"CALL pg_temp.", beginning.as_bytes(), &quote(statement), b");"];
    Decision::Replace(parts.concat())
}
