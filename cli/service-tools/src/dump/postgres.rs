//! The changes that an import makes to a dump of PostgreSQL. Statements about accounts, the other server and
//! transactions are left out, and new objects replace existing ones with the same name.
//!
//! An import changes the live objects in one transaction, which [`staging`] keeps out of the way of readers.
//! [`restore`] loads the output of `pg_dump` in many, and keeps the privileges and settings of a backup. All
//! statements run as the application.

mod cleaning;
pub(crate) mod restore;
mod rewriting;
mod staging;
mod tasks;
mod triggers;

use std::collections::HashSet;

use common::manifest::service::POSTGRES_BACKUP_START;

use self::cleaning::Cleaning;
use self::rewriting::{quote, refresh, replace, tolerate_existing_schema, warn_on};
use self::staging::preparation::Preparation;
use self::staging::{StagedStatement, Staging};
use self::triggers::Triggers;
use super::extensions::Extensions;
use super::lexer::Dialect;
use super::rights::FormerOwner;
use super::statement::{Statement, StatementEnd};
use super::{BEGIN, Decision, Rules};

/// A query for the settings that the server knows, for the extensions that are installed or that the application may
/// create, for the tables of extensions that it may not write to, for the functions and types, and for whether to
/// stage relations. A range type cannot be replaced while live tables use it, and subscribers lack the staged tables.
pub(crate) const INFO_QUERY: &str = "SET statement_timeout = 0; \
    SELECT 'setting ' || lower(name) FROM pg_settings UNION ALL \
    SELECT 'extension ' || name || ' ' || coalesce(extnamespace::regnamespace::text, '') \
    FROM pg_available_extension_versions v LEFT JOIN pg_extension ON extname = name \
    WHERE extname IS NOT NULL OR NOT superuser OR to_jsonb(v) ->> 'trusted' = 'true' UNION ALL \
    SELECT 'table ' || format('%I.%I', nspname, relname) FROM pg_depend \
    JOIN pg_class c ON classid = 'pg_class'::regclass AND objid = c.oid JOIN pg_namespace n ON n.oid = relnamespace \
    WHERE deptype = 'e' AND relkind = 'r' AND NOT has_table_privilege(c.oid, 'INSERT') UNION ALL \
    SELECT DISTINCT CASE WHEN objid IS NULL THEN 'function ' ELSE 'provided ' END || proname FROM pg_proc p \
    LEFT JOIN pg_depend ON classid = 'pg_proc'::regclass AND objid = p.oid AND deptype = 'e' \
    WHERE p.oid >= 16384 AND NOT pg_is_other_temp_schema(pronamespace) UNION ALL \
    SELECT 'type ' || typname FROM pg_type WHERE oid >= 16384 AND typrelid = 0 AND typcategory <> 'A' UNION ALL \
    SELECT 'staging' WHERE has_database_privilege(current_database(), 'CREATE') \
    AND NOT EXISTS (SELECT FROM pg_type WHERE typtype = 'r' AND oid >= 16384 AND pg_has_role(typowner, 'USAGE')) \
    AND NOT EXISTS (SELECT FROM pg_publication)";
/// Overrides the settings of the application's role that would interrupt a dump, or change its values. Another session
/// may have left a transaction with a lock open.
pub(crate) const PREPARE_SESSION: &str = "SET statement_timeout = 0; \
    SELECT pg_catalog.set_config(name, value, false) FROM pg_catalog.pg_settings JOIN (VALUES \
    ('array_nulls', 'on'), ('client_min_messages', 'warning'), ('default_transaction_read_only', 'off'), \
    ('default_transaction_isolation', 'read committed'), \
    ('idle_in_transaction_session_timeout', '0'), ('idle_session_timeout', '0'), ('lock_timeout', '60s'), \
    ('transaction_timeout', '0'), ('transform_null_equals', 'off')) AS wanted (name, value) USING (name)";
/// The commands that define the functions of an import.
pub(crate) const IMPORT_FUNCTIONS: [&str; 8] = [
    include_str!("postgres/tasks.sql"),
    staging::FUNCTIONS,
    include_str!("postgres/staging/keys.sql"),
    include_str!("postgres/staging/preparation.sql"),
    include_str!("postgres/overwritten.sql"),
    include_str!("postgres/replace.sql"),
    include_str!("postgres/statistics.sql"),
    triggers::FUNCTIONS,
];
/// Waits until no other import is running, and then drops the staged relations that an import has left.
pub(crate) const DROP_STAGED: &str = include_str!("postgres/staging/leftovers.sql");
/// Lets a statement continue if its client is killed.
pub(crate) const OUTLIVE_CLIENT: &str = "SELECT pg_catalog.set_config(name, '0', false) FROM pg_catalog.pg_settings \
    WHERE name = 'client_connection_check_interval';";
/// The patterns of `pg_dump` for the schemas of an import. They are not part of the application's data.
pub(crate) const IMPORT_SCHEMAS: [&str; 3] = ["pm_staged_[0-9]+", "pm_replaced_[0-9]+", "pm_overwritten"];
/// The line with which `pg_dump` and `pg_restore` begin.
const HEADER: &str = "-- PostgreSQL database dump";
/// The line with which they end.
const FOOTER: &str = "-- PostgreSQL database dump complete";
/// An export has a statement and an empty comment before that line.
const HEADER_LINES_MAX: usize = 5;
/// Statements about privileges, which a backup keeps.
const PRIVILEGE_STATEMENTS: &[&str] = &["ALTER DEFAULT PRIVILEGES ", "GRANT ", "REVOKE "];

/// Statements about owners and rights. Everything that is imported belongs to the application.
const ACCOUNT_STATEMENTS: &[&str] = &[
    "ALTER DEFAULT PRIVILEGES ",
    "ALTER GROUP ",
    "ALTER ROLE ",
    "ALTER USER ",
    "CREATE GROUP ",
    "CREATE ROLE ",
    "CREATE USER ",
    "DROP ROLE ",
    "DROP USER ",
    "GRANT ",
    "REASSIGN OWNED ",
    "RESET SESSION AUTHORIZATION ",
    "REVOKE ",
    "SECURITY LABEL ",
    "SET SESSION AUTHORIZATION ",
];
/// Statements about the other server, the database as a whole, or the session. Functions in indexes and constraints
/// may need the search path that `pg_dump` empties; the dump itself does not, because all its names include the
/// schema.
const SKIPPED_STATEMENTS: &[&str] = &[
    "ALTER DATABASE ",
    "ALTER TABLESPACE ",
    "COMMENT ON DATABASE ",
    "COMMENT ON EXTENSION ",
    "CREATE DATABASE ",
    "CREATE TABLESPACE ",
    "DROP DATABASE ",
    "DROP EXTENSION IF EXISTS ",
    "DROP TABLESPACE ",
    "SELECT PG_CATALOG . SET_CONFIG ( 'search_path' , '' ",
    "SET DEFAULT_TABLESPACE ",
    "SET LOCK_TIMEOUT ",
];
/// Statements that may need an administrator, an account of the other server, or an empty schema. Most applications
/// work without them.
const OPTIONAL_STATEMENTS: &[&str] = &[
    "ALTER EVENT TRIGGER ",
    "ALTER PUBLICATION ",
    "ALTER SUBSCRIPTION ",
    "COMMENT ON EVENT TRIGGER ",
    "COMMENT ON POLICY ",
    "CREATE EVENT TRIGGER ",
    "CREATE EXTENSION ",
    "CREATE FOREIGN DATA WRAPPER ",
    "CREATE POLICY ",
    "CREATE PUBLICATION ",
    "CREATE SERVER ",
    "CREATE SUBSCRIPTION ",
    "CREATE USER MAPPING ",
    "DROP SCHEMA ",
];
/// The errors of optional statements.
const OPTIONAL_STATEMENT_ERRORS: &str =
    "feature_not_supported OR undefined_file OR duplicate_object OR dependent_objects_still_exist";
/// Statements about views, which may use an extension that was left out.
const VIEW_STATEMENTS: &[&str] = &["COMMENT ON COLUMN ", "COMMENT ON VIEW ", "CREATE VIEW "];
const VIEW_ERRORS: &str = "undefined_table OR undefined_function OR invalid_schema_name";
/// Statements that create objects for which there is no such function: operators, and the functions of a range type.
const UNREPLACED_STATEMENTS: &[&str] = &["CREATE OPERATOR ", "CREATE TYPE "];
/// Commands of `psql` that change nothing in a database.
const HARMLESS_PSQL_COMMANDS: &[&str] =
    &["\\echo", "\\pset", "\\restrict", "\\set ON_ERROR_STOP", "\\timing", "\\unrestrict"];

/// The author of a script.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Author {
    /// The script creates objects, fills them, and then adds indexes and constraints.
    PgDump,
    /// Any statement may depend on all earlier ones.
    Unknown,
}

impl Author {
    /// Reads the beginning of a script.
    pub(crate) fn of(head: &[u8]) -> Self {
        let head = String::from_utf8_lossy(head);
        let has_header = head.lines().take(HEADER_LINES_MAX).any(|line| line == HEADER);
        if has_header || head.starts_with(POSTGRES_BACKUP_START) { Self::PgDump } else { Self::Unknown }
    }
}

pub(crate) struct Postgres {
    settings: HashSet<String>,
    /// Tables of extensions, such as `spatial_ref_sys` of PostGIS.
    read_only: HashSet<String>,
    /// The number of statements about accounts that were left out.
    skipped_account_statements: usize,
    extensions: Extensions,
    /// None unless the dump is a backup.
    owner: Option<FormerOwner>,
    cleaning: Cleaning,
    triggers: Triggers,
    staging: Staging,
    preparation: Preparation,
    /// The statement that compares the loaded rows with their source, if that is known.
    comparison: Vec<u8>,
}

impl Postgres {
    /// The rules for a server with this result of [`INFO_QUERY`].
    pub(crate) fn new(info: &str, author: Author) -> Self {
        let facts_of =
            |kind: &str| info.lines().filter_map(|fact| fact.strip_prefix(kind)).map(str::to_owned).collect();
        Self {
            settings: facts_of("setting "),
            read_only: facts_of("table "),
            skipped_account_statements: 0,
            extensions: Extensions::new(info),
            owner: None,
            cleaning: if author == Author::PgDump { Cleaning::Possible } else { Cleaning::Over },
            triggers: Triggers::default(),
            staging: if author == Author::PgDump { Staging::new(info) } else { Staging::default() },
            preparation: Preparation::default(),
            comparison: Vec::new(),
        }
    }

    /// Loads the tables before anything else, so that other connections can build their indexes.
    pub(crate) fn prepare_tables(&mut self, info: &str) {
        self.preparation = Preparation::new(info, &self.staging);
    }

    /// True if the statements so far have only changed the staging schemas, and so may be committed.
    pub(crate) const fn is_preparing(&self) -> bool {
        self.preparation.is_active()
    }

    /// The statement that checks the numbers of rows. It must be in the transaction that has loaded them.
    pub(crate) fn take_comparison(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.comparison)
    }

    /// Lets the import fail unless its tables get these numbers of rows. `counts` is a JSON object with their names.
    pub(crate) fn expect_rows(&mut self, counts: &str) {
        let parts: [&[u8]; 3] = [b"SELECT pg_temp.pm_compare_rows(", &quote(counts.as_bytes()), b"); "];
        self.comparison = parts.concat();
    }

    /// True for the privileges and settings of a backup, which only a restore keeps.
    fn is_backup_privilege(&self, statement: &Statement<'_>, head: &str) -> bool {
        let is_setting = head.starts_with("DO '") || head.starts_with("DO E");
        self.owner.is_some()
            && (is_setting || is_one_of(head, PRIVILEGE_STATEMENTS))
            && statement.end != StatementEnd::Later
    }

    /// True for statements about accounts, the other server and transactions. Remembers what they say.
    fn is_left_out(&mut self, statement: &Statement<'_>, head: &str) -> Result<bool, String> {
        if is_optional(head) {
            return Ok(false);
        }
        if let Some(owner) = FormerOwner::read(statement) {
            self.owner = Some(owner);
            return Ok(true);
        }

        if is_one_of(head, ACCOUNT_STATEMENTS) || (head.starts_with("ALTER ") && changes_owner(statement)) {
            self.skipped_account_statements += 1;
            return Ok(true);
        }
        if is_one_of(head, &["ABORT ", "ROLLBACK "]) && !head.starts_with("ROLLBACK TO ") {
            return Err("an import is one transaction, of which no part can be undone".to_owned());
        }

        let is_transaction = is_one_of(head, &BEGIN) || is_one_of(head, &["COMMIT ", "END "]);
        let is_read_only = head.starts_with("COPY ") && self.is_read_only(&statement.name(1));
        Ok(is_transaction || is_read_only || is_one_of(head, SKIPPED_STATEMENTS) || !self.has_setting(head))
    }

    /// False for `SET transaction_timeout = 0` if the server is too old for that.
    fn has_setting(&self, head: &str) -> bool {
        let keywords: Vec<&str> = head.split(' ').collect();
        match keywords[..] {
            ["SET", name, "=" | "TO", ..] => self.settings.contains(&name.to_ascii_lowercase()),
            _ => true,
        }
    }

    /// The text of a statement, with this application in place of the backup's owner.
    fn for_this_owner(&self, statement: &Statement<'_>) -> Vec<u8> {
        match &self.owner {
            Some(owner) => owner.replace_in(statement),
            None => statement.text.to_vec(),
        }
    }

    /// Decides about a statement that neither cleans nor has rows.
    fn decide_definition(&mut self, statement: &Statement<'_>, head: &str) -> Decision {
        let staged = self.staging.stage(statement, head);
        if head.starts_with("CREATE FUNCTION ") && self.staging.has_postponed_cleaning() {
            return with_staging(staged, statement, staging::create_function);
        }

        with_staging(staged, statement, |statement| {
            let text = self
                .best_effort(statement, head)
                .or_else(|| tolerate_existing_schema(statement, head))
                .or_else(|| replace(statement, head, "SELECT"));
            text.map_or(Decision::Keep, Decision::Replace)
        })
    }

    /// Wraps a statement that may fail, so that the import continues.
    fn best_effort(&mut self, statement: &Statement<'_>, head: &str) -> Option<Vec<u8>> {
        if statement.end == StatementEnd::Later {
            return None;
        }

        if is_optional(head) {
            self.extensions.observe(head);
            return Some(warn_on(OPTIONAL_STATEMENT_ERRORS, &self.for_this_owner(statement)));
        }
        if self.extensions.has_unavailable && is_one_of(head, VIEW_STATEMENTS) {
            let text = replace(statement, head, "PERFORM").unwrap_or_else(|| statement.text.to_vec());
            return Some(warn_on(VIEW_ERRORS, &text));
        }
        (self.owner.is_some() && head.starts_with("REFRESH MATERIALIZED VIEW ")).then(|| refresh(statement))
    }

    fn is_read_only(&self, table: &[u8]) -> bool {
        let table = String::from_utf8_lossy(table);
        self.read_only.iter().any(|qualified| *qualified == table || qualified.rsplit('.').next() == Some(&*table))
    }
}

impl Rules for Postgres {
    const DIALECT: Dialect = Dialect::Postgres;

    fn decide(&mut self, statement: &Statement<'_>, head: &str) -> Result<Decision, String> {
        let is_cleaning = self.cleaning.includes(statement, head) && statement.end != StatementEnd::Later;
        if let Some(decision) = self.triggers.decide(statement, head) {
            let decision = with_staging(self.staging.go_live(), statement, |_| decision);
            return Ok(self.preparation.end_before(statement, decision));
        }
        if self.is_backup_privilege(statement, head) || self.is_left_out(statement, head)? {
            return Ok(Decision::LeaveOut);
        }

        // Whatever the cleaning cannot drop is replaced later.
        if is_cleaning {
            let decision = self.staging.clean(head, rewriting::clean(statement, head));
            return Ok(self.preparation.postpone(statement, decision));
        }
        if head.starts_with("COPY ") {
            return Ok(self.decide_data(statement));
        }

        let decision = self.decide_definition(statement, head);
        Ok(self.preparation.schedule(statement, head, &mut self.staging, decision))
    }

    fn decide_data(&mut self, statement: &Statement<'_>) -> Decision {
        let staged = self.staging.stage_rows(statement);
        let decision = with_staging(staged, statement, |statement| preceded_by(self.triggers.before_rows(), statement));
        self.preparation.schedule_rows(statement, &self.staging, decision)
    }

    fn observe_comment(&mut self, text: &str) {
        if text.starts_with(FOOTER) {
            self.staging.end_dump();
        }
    }

    fn decide_command(&self, line: &str) -> Result<Decision, String> {
        if HARMLESS_PSQL_COMMANDS.iter().any(|command| line.starts_with(command)) {
            return Ok(Decision::LeaveOut);
        }

        let (command, argument) = line.split_once(' ').unwrap_or((line, ""));
        match command {
            "\\c" | "\\connect" => {
                let name = argument
                    .trim_start_matches("-reuse-previous=on ")
                    .trim_matches(['"', '\''])
                    .trim_start_matches("dbname='");
                Ok(Decision::Database(name.to_owned()))
            }
            "\\encoding" => {
                let encoding = argument.replace('\'', "");
                let set = format!("SET client_encoding = '{encoding}';\n");
                Ok(Decision::Replace(set.into_bytes()))
            }
            _ => Err(format!(
                "`{line}` is a command of psql, not SQL: `pm service shell` takes a script with such commands"
            )),
        }
    }

    fn explain(&self, reason: &str) -> Option<String> {
        let advice = &self.extensions.advice;
        if !advice.is_empty() && reason.contains("does not exist") {
            return Some(advice.join("\n"));
        }

        let advice = if reason.contains("pg_largeobject_metadata_oid_index") {
            "the database already has a large object with the same number. To replace it, make the dump again with \
             `pg_dump --clean --if-exists`"
        } else if reason.contains("max_locks_per_transaction") {
            "an import is one transaction, which cannot lock so many tables and indexes. `pm service restore --file` \
             has no such limit, but replaces the whole database"
        } else if reason.contains("already exists") && is_one_of(reason.split_once("\nin: ")?.1, UNREPLACED_STATEMENTS)
        {
            "an import cannot replace this by itself. Make the dump again with `pg_dump --clean --if-exists`"
        } else {
            return None;
        };
        Some(advice.to_owned())
    }

    fn last_statements(&self) -> Vec<u8> {
        let parts: [&[u8]; 8] = [
            b"\n",
            self.preparation.last_statement(),
            &self.comparison,
            b"UPDATE pg_temp.pm_import SET is_ending = true; ",
            self.staging.last_statement(),
            b"SELECT pg_temp.pm_analyze_changes(), pg_temp.pm_resume(with_keys => true), pg_temp.pm_check_replaced();\n",
            OUTLIVE_CLIENT.as_bytes(),
            // The server gets both statements at once, so no kill comes between them.
            b"COMMIT \\; SELECT pg_temp.pm_finish();\n",
        ];
        parts.concat()
    }

    fn notices(&self) -> Vec<String> {
        let mut notices = self.extensions.advice.clone();
        let accounts = match self.skipped_account_statements {
            0 => return notices,
            1 => "1 statement".to_owned(),
            several => format!("{several} statements"),
        };
        notices.push(format!("left out {accounts} about owners and rights: everything belongs to the application"));
        notices
    }
}

fn is_one_of(head: &str, statements: &[&str]) -> bool {
    statements.iter().any(|prefix| head.starts_with(prefix))
}

fn is_optional(head: &str) -> bool {
    is_one_of(head, OPTIONAL_STATEMENTS)
}

/// Puts statements before another. Usually there are none, and then its rows are not copied once more.
fn preceded_by(statements: &[u8], statement: &Statement<'_>) -> Decision {
    if statements.is_empty() { Decision::Keep } else { Decision::Replace([statements, statement.text].concat()) }
}

/// Lets `decide` see a statement with the names of staged relations, and puts the staging's own statements before it.
fn with_staging(
    staged: StagedStatement,
    statement: &Statement<'_>,
    decide: impl FnOnce(&Statement<'_>) -> Decision,
) -> Decision {
    let StagedStatement { before, text } = staged;
    let statement = Statement { text: text.as_deref().unwrap_or(statement.text), ..*statement };

    match decide(&statement) {
        decision if before.is_empty() && text.is_none() => decision,
        Decision::Keep => Decision::Replace([&before[..], statement.text].concat()),
        Decision::Replace(replacement) => Decision::Replace([before, replacement].concat()),
        Decision::LeaveOut | Decision::Database(_) => Decision::Replace(before),
    }
}

/// True for `ALTER … OWNER TO …`.
fn changes_owner(statement: &Statement<'_>) -> bool {
    let keywords: Vec<String> = statement.tokens().map(|token| statement.word(&token)).collect();
    matches!(&keywords[..], [.., owner, to, _] if owner == "OWNER" && to == "TO")
}
