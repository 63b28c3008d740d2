//! The changes that an import makes to a dump of PostgreSQL. Statements about accounts, the other server and
//! transactions are left out, and new objects replace existing ones with the same name.
//!
//! A restore keeps the privileges and settings of a backup. Like all its statements, they run as the application.

use std::collections::HashSet;

use super::extensions::Extensions;
use super::lexer::Dialect;
use super::rights::FormerOwner;
use super::statement::{Statement, StatementEnd};
use super::{BEGIN, Decision, LoadPurpose, Rules};

/// A query for the settings that the server knows, for the extensions that are installed or that the application may
/// create, and for the tables of extensions that it may not write to.
pub(crate) const INFO_QUERY: &str = "SELECT 'setting ' || lower(name) FROM pg_settings UNION ALL \
    SELECT 'extension ' || name || ' ' || coalesce(extnamespace::regnamespace::text, '') \
    FROM pg_available_extension_versions v LEFT JOIN pg_extension ON extname = name \
    WHERE extname IS NOT NULL OR NOT superuser OR to_jsonb(v) ->> 'trusted' = 'true' UNION ALL \
    SELECT 'table ' || format('%I.%I', nspname, relname) FROM pg_depend \
    JOIN pg_class c ON classid = 'pg_class'::regclass AND objid = c.oid JOIN pg_namespace n ON n.oid = relnamespace \
    WHERE deptype = 'e' AND relkind = 'r' AND NOT has_table_privilege(c.oid, 'INSERT')";
/// Begins an import. Another session may have left a transaction with a lock open.
pub(crate) const BEGIN_IMPORT: &str =
    "BEGIN READ WRITE; SET client_min_messages = warning; SET statement_timeout = 0; SET lock_timeout = '60s'; ";
/// Defines functions that replace tables and other things.
pub(crate) const FUNCTIONS: &str = include_str!("postgres.sql");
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
/// The errors of a privilege whose object was optional, or belongs to another role.
const NOT_GRANTABLE: &str =
    "undefined_table OR undefined_column OR undefined_function OR invalid_schema_name OR invalid_grant_operation";
/// Statements that create objects, and the function that makes room for each.
const REPLACING_STATEMENTS: &[(&str, &str)] = &[
    ("CREATE AGGREGATE ", "pm_replace_function"),
    ("CREATE DOMAIN ", "pm_replace"),
    ("CREATE FOREIGN TABLE ", "pm_replace"),
    ("CREATE FUNCTION ", "pm_replace_function"),
    ("CREATE MATERIALIZED VIEW ", "pm_replace"),
    ("CREATE PROCEDURE ", "pm_replace_function"),
    ("CREATE SEQUENCE ", "pm_replace"),
    ("CREATE TABLE ", "pm_replace"),
    ("CREATE TYPE ", "pm_replace"),
    ("CREATE UNLOGGED TABLE ", "pm_replace"),
    ("CREATE VIEW ", "pm_replace"),
];
/// Commands of `psql` that change nothing in a database.
const HARMLESS_PSQL_COMMANDS: &[&str] =
    &["\\echo", "\\pset", "\\restrict", "\\set ON_ERROR_STOP", "\\timing", "\\unrestrict"];

/// Quotes a statement.
const DOLLAR_QUOTE_TAG: &[u8] = b"$pm$";

pub(crate) struct Postgres {
    settings: HashSet<String>,
    /// Tables of extensions, such as `spatial_ref_sys` of PostGIS.
    read_only: HashSet<String>,
    /// The number of statements about accounts that were left out.
    skipped_account_statements: usize,
    extensions: Extensions,
    purpose: LoadPurpose,
    /// None unless the dump is a backup.
    owner: Option<FormerOwner>,
    /// The privileges and settings of a backup. They come last, because they could hinder its loading.
    deferred: Vec<u8>,
}

impl Postgres {
    /// The rules for a server with this result of [`INFO_QUERY`].
    pub(crate) fn new(info: &str, purpose: LoadPurpose) -> Self {
        let facts_of =
            |kind: &str| info.lines().filter_map(|fact| fact.strip_prefix(kind)).map(str::to_owned).collect();
        Self {
            settings: facts_of("setting "),
            read_only: facts_of("table "),
            skipped_account_statements: 0,
            extensions: Extensions::new(info),
            purpose,
            owner: None,
            deferred: Vec::new(),
        }
    }

    /// False for `SET transaction_timeout = 0` if the server is too old for that.
    fn has_setting(&self, head: &str) -> bool {
        let keywords: Vec<&str> = head.split(' ').collect();
        match keywords[..] {
            ["SET", name, "=" | "TO", ..] => self.settings.contains(&name.to_ascii_lowercase()),
            _ => true,
        }
    }

    /// The statement for this application. After these errors, the import continues with a warning.
    fn best_effort(&self, statement: &Statement<'_>, errors: &str) -> Vec<u8> {
        let text = match &self.owner {
            Some(owner) => owner.replace_in(statement),
            None => statement.text.to_vec(),
        };
        if statement.end == StatementEnd::Later {
            return text;
        }
        wrap_in_error_handler(text, errors)
    }

    fn is_read_only(&self, table: &[u8]) -> bool {
        let table = String::from_utf8_lossy(table);
        self.read_only.iter().any(|qualified| *qualified == table || qualified.rsplit('.').next() == Some(&*table))
    }
}

impl Rules for Postgres {
    const DIALECT: Dialect = Dialect::Postgres;

    fn decide(&mut self, statement: &Statement<'_>, head: &str) -> Result<Decision, String> {
        let is_one_of = |list: &[&str]| list.iter().any(|prefix| head.starts_with(prefix));

        if is_one_of(OPTIONAL_STATEMENTS) {
            self.extensions.observe(head);
            return Ok(Decision::Replace(self.best_effort(statement, OPTIONAL_STATEMENT_ERRORS)));
        }

        if let Some(owner) = FormerOwner::read(statement) {
            self.owner = Some(owner);
            return Ok(Decision::LeaveOut);
        }

        let is_setting = head.starts_with("DO '") || head.starts_with("DO E");
        let is_deferrable = (is_setting || is_one_of(PRIVILEGE_STATEMENTS)) && statement.end != StatementEnd::Later;
        if self.owner.is_some() && is_deferrable {
            if self.purpose != LoadPurpose::Import {
                self.deferred.extend(self.best_effort(statement, NOT_GRANTABLE));
            }
            return Ok(Decision::LeaveOut);
        }
        if self.owner.is_some() && head.starts_with("REFRESH MATERIALIZED VIEW ") {
            return Ok(Decision::Replace(refresh(statement)));
        }

        let is_about_accounts =
            is_one_of(ACCOUNT_STATEMENTS) || (head.starts_with("ALTER ") && changes_owner(statement));
        if is_about_accounts {
            self.skipped_account_statements += 1;
            return Ok(Decision::LeaveOut);
        }

        if is_one_of(&["ABORT ", "ROLLBACK "]) && !head.starts_with("ROLLBACK TO ") {
            return Err("an import is one transaction, of which no part can be undone".to_owned());
        }
        let is_transaction = is_one_of(&BEGIN) || is_one_of(&["COMMIT ", "END "]);
        if is_transaction || is_one_of(SKIPPED_STATEMENTS) || !self.has_setting(head) {
            return Ok(Decision::LeaveOut);
        }
        if head.starts_with("COPY ") && self.is_read_only(&statement.name(1)) {
            return Ok(Decision::LeaveOut);
        }

        if head.starts_with("CREATE SCHEMA ") && !head.contains(" IF NOT EXISTS ") {
            return Ok(Decision::Replace(statement.insert(1, " IF NOT EXISTS")));
        }

        let replacing = REPLACING_STATEMENTS.iter().find(|(prefix, _)| head.starts_with(prefix));
        Ok(match replacing {
            Some((prefix, _)) if head[prefix.len()..].starts_with("IF NOT EXISTS ") => Decision::Keep,
            Some((prefix, function)) => replace(statement, prefix, function),
            None => Decision::Keep,
        })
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

        let is_taken = reason.contains("pg_largeobject_metadata_oid_index");
        is_taken.then(|| {
            "the database already has a large object with the same number. To replace it, make the dump again with \
             `pg_dump --clean --if-exists`"
                .to_owned()
        })
    }

    fn last_statements(&self) -> Vec<u8> {
        let end: &[u8] = match self.purpose {
            LoadPurpose::Import | LoadPurpose::Restore => b"\nCOMMIT;\n",
            LoadPurpose::Test(_) => b"\nROLLBACK TO loaded; SELECT pg_temp.pm_show_all_rows(); COMMIT;\n",
        };
        [b"\nSELECT pg_temp.pm_drop_replaced(); SAVEPOINT loaded;\n", &self.deferred[..], end].concat()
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

/// True for `ALTER … OWNER TO …`.
fn changes_owner(statement: &Statement<'_>) -> bool {
    let keywords: Vec<String> = statement.tokens().map(|token| statement.word(&token)).collect();
    matches!(&keywords[..], [.., owner, to, _] if owner == "OWNER" && to == "TO")
}

/// Refreshes a materialized view. If its tables force policies, it gets what the application's own refresh would.
fn refresh(statement: &Statement<'_>) -> Vec<u8> {
    let handler =
        b" EXCEPTION WHEN insufficient_privilege THEN RAISE WARNING 'refresh your materialized views, because one may \
          lack rows: %', SQLERRM; SET LOCAL row_security = on; ";
    let attempts = [b"BEGIN SET LOCAL row_security = off; ", statement.text, handler, statement.text, b" END"];
    // A policy may need a setting of the application's sessions.
    wrap_in_error_handler(attempts.concat(), "data_exception OR raise_exception OR object_not_in_prerequisite_state")
}

/// Wraps statements, so that a missing privilege, a missing object and these other errors only cause a warning.
fn wrap_in_error_handler(statements: Vec<u8>, errors: &str) -> Vec<u8> {
    if statements.windows(DOLLAR_QUOTE_TAG.len()).any(|text| text == DOLLAR_QUOTE_TAG) {
        return statements;
    }

    let text = statements.strip_suffix(b";").unwrap_or(&statements);
    let handler = format!(
        "; EXCEPTION WHEN insufficient_privilege OR undefined_object OR {errors} THEN RAISE WARNING 'left out: \
         %', SQLERRM; END "
    );
    [b"DO ", DOLLAR_QUOTE_TAG, b" BEGIN ", text, handler.as_bytes(), DOLLAR_QUOTE_TAG, b";"].concat()
}

/// Makes room for the object that the statement creates.
fn replace(statement: &Statement<'_>, prefix: &str, function: &str) -> Decision {
    let name = statement.name(prefix.split_whitespace().count());
    let name_parts = name.split(|byte| *byte == b'\'').collect::<Vec<_>>();
    let escaped_name = name_parts.join(&b"''"[..]);
    let call = [b"SELECT pg_temp.", function.as_bytes(), b"('", &escaped_name, b"'); "];

    let text = match function {
        "pm_replace_function" => statement.insert(0, " OR REPLACE"),
        _ => statement.text.to_vec(),
    };
    Decision::Replace([call.concat(), text].concat())
}
