//! Copies a dump to the client of a database. Rules for PostgreSQL and MySQL say which statements are left out or
//! written differently. Rows are copied as they are, apart from values that only the server may compute.
//!
//! To read how: [`lexer`] recognizes strings and comments, [`script`] puts statements together, [`copy`] asks the rules
//! in [`postgres`] and [`mysql`], and [`completeness`] says whether the end is there.

mod completeness;
mod databases;
mod extensions;
mod lexer;
pub(super) mod mysql;
pub(super) mod postgres;
mod rights;
mod script;
mod statement;
pub(super) mod tables;

use std::io::{self, Read, Write};

use common::api::backups::TestDepth;

use self::completeness::Completeness;
use self::databases::Databases;
use self::lexer::Dialect;
use self::script::{Fragment, Script, ScriptError, count_lines};
use self::statement::{Statement, StatementEnd};

/// The beginnings of statements that only have data. Rules never see them.
const DATA_STATEMENTS: [&str; 4] = ["INSERT ", "REPLACE ", "UPDATE ", "DELETE "];
/// How transactions begin, and how they end.
const BEGIN: [&str; 2] = ["BEGIN ", "START TRANSACTION "];
const TRANSACTION_END_STATEMENTS: [&str; 3] = ["COMMIT ", "END ", "ROLLBACK "];
/// The beginnings of statements that are also in dumps of databases without tables.
const PREAMBLE_STATEMENTS: [&str; 2] = ["SET ", "CREATE EXTENSION "];

/// The reason for loading a dump.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LoadPurpose {
    /// The dump is added to a database, which keeps its own settings.
    Import,
    /// The dump becomes the whole database.
    Restore,
    /// The dump's rows are counted, so nothing may hide them.
    Test(TestDepth),
}

/// What to do with a piece of a dump.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Decision {
    Keep,
    LeaveOut,
    Replace(Vec<u8>),
    /// Leave the piece out. What follows belongs to this database.
    Database(String),
}

/// The changes that an import makes to dumps of one kind of database.
pub(super) trait Rules {
    const DIALECT: Dialect;
    /// False to leave out all statements that only have data.
    const HAS_ROWS: bool = true;

    /// Decides how to import `statement`. `head` is its [`Statement::head`]. An error says why the statement cannot be
    /// imported.
    fn decide(&mut self, statement: &Statement<'_>, head: &str) -> Result<Decision, String>;

    /// Decides about a line for the client.
    fn decide_command(&self, line: &str) -> Result<Decision, String>;

    /// Decides about a statement that only has data.
    fn decide_data(&mut self, _statement: &Statement<'_>) -> Decision {
        Decision::Keep
    }

    /// Decides about more of the previous statement, or its rows.
    fn decide_more(&mut self, _text: &[u8]) -> Decision {
        Decision::Keep
    }

    /// Sees a comment between statements.
    fn observe_comment(&mut self, _text: &str) {}

    /// Further information about an error of the server.
    fn explain(&self, _reason: &str) -> Option<String> {
        None
    }

    /// The statements that follow a dump whose end has been checked.
    fn last_statements(&self) -> Vec<u8> {
        Vec::new()
    }

    /// The messages for the user after a successful import.
    fn notices(&self) -> Vec<String>;
}

/// Wraps other rules, and leaves out all rows.
pub(super) struct SchemaOnly<'a, R>(pub(super) &'a mut R);

impl<R: Rules> Rules for SchemaOnly<'_, R> {
    const DIALECT: Dialect = R::DIALECT;
    const HAS_ROWS: bool = false;

    fn decide(&mut self, statement: &Statement<'_>, head: &str) -> Result<Decision, String> {
        // `lowrite` writes a piece of a large object.
        if head.starts_with("COPY ") || head.starts_with("SELECT PG_CATALOG . LOWRITE ") {
            return Ok(Decision::LeaveOut);
        }
        self.0.decide(statement, head)
    }

    fn decide_command(&self, line: &str) -> Result<Decision, String> {
        self.0.decide_command(line)
    }

    fn observe_comment(&mut self, text: &str) {
        self.0.observe_comment(text);
    }

    fn notices(&self) -> Vec<String> {
        self.0.notices()
    }
}

/// Why a dump was not copied to its end.
#[derive(Debug)]
pub(super) enum CopyError {
    /// The dump cannot be imported.
    Refused(String),
    /// The client has ended, and printed why.
    ClientEnded,
}

impl From<io::Error> for CopyError {
    /// Writes to the client fail if it has ended.
    fn from(_: io::Error) -> Self {
        Self::ClientEnded
    }
}

impl From<ScriptError> for CopyError {
    fn from(error: ScriptError) -> Self {
        Self::Refused(match error {
            ScriptError::Input(error) => format!("could not read the input: {error}"),
            ScriptError::Unfinished(what, line) => {
                format!("the dump is incomplete: it ends within {what} that begins in line {line}")
            }
        })
    }
}

/// Copies a dump, and fails if its end is missing. Line numbers do not change, because the client's errors refer to
/// them.
pub(super) fn copy<R: Rules>(input: impl Read, rules: &mut R, output: &mut impl Write) -> Result<(), CopyError> {
    let mut script = Script::new(R::DIALECT, input);
    let mut progress = ImportProgress::default();

    while let Some(fragment) = script.next()? {
        let decision = progress.decide(&fragment, rules).map_err(CopyError::Refused)?;
        let text = match &decision {
            Decision::Keep => fragment.text(),
            Decision::Replace(text) => text,
            Decision::LeaveOut | Decision::Database(_) => &vec![b'\n'; count_lines(fragment.text())],
        };
        output.write_all(text)?;

        if let Fragment::Statement(statement) = fragment
            && statement.end == StatementEnd::AtEndOfScript
        {
            let delimiter = [b"\n", &statement.lexer.delimiter[..]].concat();
            output.write_all(&delimiter)?;
        }
    }

    progress.finish().map_err(CopyError::Refused)
}

/// The state of an import.
#[derive(Default)]
struct ImportProgress {
    completeness: Completeness,
    databases: Databases,
    /// The line of a `BEGIN` without its `COMMIT`.
    open_transaction: Option<u64>,
    has_statements: bool,
    /// True if the last statement was left out, and its rows must be too.
    is_skipping: bool,
}

impl ImportProgress {
    fn decide<R: Rules>(&mut self, fragment: &Fragment<'_>, rules: &mut R) -> Result<Decision, String> {
        let (decision, line) = match fragment {
            Fragment::Space(_) => return Ok(Decision::Keep),
            Fragment::More(text) if !self.is_skipping => return Ok(rules.decide_more(text)),
            Fragment::More(_) => return Ok(Decision::LeaveOut),
            Fragment::Comment(text) => {
                let text = String::from_utf8_lossy(text);
                self.completeness.observe(&text);
                rules.observe_comment(&text);
                return Ok(Decision::LeaveOut);
            }
            Fragment::Command(text, line) => {
                let text = String::from_utf8_lossy(text);
                (rules.decide_command(text.trim()), *line)
            }
            Fragment::Statement(statement) => (self.decide_statement(statement, rules), statement.line),
        };

        let decision = decision.map_err(|reason| format!("line {line}: {reason}"))?;
        self.is_skipping = decision == Decision::LeaveOut;
        if let Decision::Database(name) = &decision {
            self.databases.switch_to(name);
        }
        Ok(decision)
    }

    fn decide_statement<R: Rules>(&mut self, statement: &Statement<'_>, rules: &mut R) -> Result<Decision, String> {
        self.has_statements = true;
        let is_data = DATA_STATEMENTS.iter().any(|verb| statement.starts_with_verb(verb));
        let head = if is_data { String::new() } else { statement.head() };
        let has_prefix = |prefix: &&str| head.starts_with(*prefix);

        // A single line that a person typed also works without a semicolon.
        let last_line = statement.line + count_lines(statement.text.trim_ascii_end()) as u64;
        if statement.end == StatementEnd::AtEndOfScript && last_line > 1 {
            return Err(
                "the dump is incomplete: it ends within this statement. If that is all of it, add a `;`".to_owned()
            );
        }

        if is_data {
            self.databases.use_current()?;
            return Ok(if R::HAS_ROWS { rules.decide_data(statement) } else { Decision::LeaveOut });
        }

        self.completeness.observe(&head);
        if BEGIN.iter().any(has_prefix) {
            self.open_transaction = Some(statement.line);
        } else if TRANSACTION_END_STATEMENTS.iter().any(has_prefix) {
            self.open_transaction = None;
        }

        let decision = rules.decide(statement, &head)?;
        let is_used = matches!(decision, Decision::Keep | Decision::Replace(_));
        if is_used && !PREAMBLE_STATEMENTS.iter().any(has_prefix) {
            self.databases.use_current()?;
        }

        Ok(decision)
    }

    /// Fails if the end of the dump is missing.
    fn finish(&self) -> Result<(), String> {
        if let Some(end) = self.completeness.missing_last_line() {
            return Err(format!("the dump is incomplete: `{end}`, its last line, is missing"));
        }
        if let Some(line) = self.open_transaction {
            return Err(format!("the dump is incomplete: the transaction of line {line} has no `COMMIT`"));
        }
        if self.has_statements { Ok(()) } else { Err("there is no SQL in the input".to_owned()) }
    }
}

#[cfg(test)]
mod tests {
    use super::mysql::Mysql;
    use super::postgres::{Author, Postgres};
    use super::*;

    const MARIADB: &str =
        "10.11.19-MariaDB\nutf8mb4_general_ci\tutf8mb4\nuca1400_nopad_ai_ci\tNULL\nutf8mb4_bin\tutf8mb4\n";
    const MYSQL_8: &str =
        "8.0.44\nutf8mb4_general_ci\tutf8mb4\nutf8mb4_0900_ai_ci\tutf8mb4\nutf8mb4_0900_as_cs\tutf8mb4\n";
    const POSTGRES: &str = "setting lock_timeout\nsetting row_security\ntable public.spatial_ref_sys\n";

    /// The text for the client and the messages for the user; or why the dump is refused.
    fn import(mut rules: impl Rules, dump: &str) -> Result<(String, Vec<String>), String> {
        let mut output = Vec::new();
        match copy(dump.as_bytes(), &mut rules, &mut output) {
            Ok(()) => Ok((String::from_utf8_lossy(&output).into_owned(), rules.notices())),
            Err(CopyError::Refused(reason)) => Err(reason),
            Err(CopyError::ClientEnded) => panic!("it takes everything"),
        }
    }

    /// The lines that PostgreSQL gets.
    fn postgres(dump: &str) -> Vec<String> {
        let (sql, _) = import(Postgres::new(POSTGRES, Author::Unknown), dump).unwrap();
        assert_eq!(sql.matches('\n').count(), dump.matches('\n').count(), "lines keep their numbers");
        sql.lines().filter(|line| !line.trim().is_empty()).map(str::to_owned).collect()
    }

    fn mysql(server: &str, dump: &str) -> String {
        import(Mysql::new(server), dump).unwrap().0
    }

    #[test]
    fn schema_only_import_skips_rows_and_nothing_else() {
        let dump = "CREATE INDEX a ON b (c);\nCOPY public.b (c) FROM stdin;\n1\n\\.\nINSERT INTO b VALUES (2);\n\
                    ALTER TABLE b ADD CHECK (c > 0);\n";

        let (sql, _) = import(SchemaOnly(&mut Postgres::new(POSTGRES, Author::Unknown)), dump).unwrap();

        assert_eq!(sql, "CREATE INDEX a ON b (c);\n\n\n\n\nALTER TABLE b ADD CHECK (c > 0);\n");
    }

    fn refused<T>(result: Result<T, String>) -> String {
        result.err().unwrap_or_else(|| "accepted".to_owned())
    }

    #[test]
    fn text_that_looks_like_statements_is_never_changed() {
        let text = "\nALTER TABLE a OWNER TO b;\nGRANT ALL ON a TO b;\nSET transaction_timeout = 0;\nCOMMIT;\n\
                    CREATE DEFINER=`root`@`%` VIEW v;\nUSE a;\n-- MySQL dump 10\nutf8mb4_0900_ai_ci\n";
        let rows = format!("INSERT INTO a VALUES\n('{text}'),\n('{text}');\n");
        let copy = format!("COPY a (t) FROM stdin;{text}\\.\n");
        let body = format!("CREATE TABLE IF NOT EXISTS a (t text DEFAULT '{text}');\nDO $a${text}$a$;\n");

        for dump in [&rows, &copy, &body] {
            let (sql, notices) = import(Postgres::new(POSTGRES, Author::Unknown), dump).unwrap();
            assert_eq!((&sql, notices), (dump, Vec::new()));
        }

        let procedure = format!("CREATE PROCEDURE a() SELECT '{text}';\n");
        for dump in [&rows, &procedure] {
            assert_eq!(&mysql(MARIADB, dump), dump);
        }
    }

    #[test]
    fn postgres_import_strips_statements_specific_to_the_source_server() {
        let dump = "\\restrict a\nSET lock_timeout = 0;\nSET row_security = off;\nSET transaction_timeout = 0;\n\
            SELECT pg_catalog.set_config('search_path', '', false);\n\
            CREATE ROLE admin;\nCREATE DATABASE shop WITH TEMPLATE = template0;\nALTER DATABASE shop OWNER TO admin;\n\
            \\connect -reuse-previous=on \"dbname='shop'\"\nSET default_tablespace = 'fast';\n\
            ALTER FUNCTION public.f(a integer, b text)\n  OWNER TO admin;\n\
            REVOKE ALL ON SCHEMA public FROM PUBLIC;\nGRANT SELECT ON TABLE public.a TO admin;\n\
            ALTER DEFAULT PRIVILEGES FOR ROLE admin GRANT ALL ON TABLES TO b;\n\
            COMMENT ON EXTENSION postgis IS 'shapes\nand places';\n\
            BEGIN;\nSELECT pg_catalog.lo_open('1', 131072);\nCOMMIT;\n\
            COPY public.spatial_ref_sys (srid) FROM stdin;\n1\n\\.\nSELECT 1;\n";
        let expected = ["SET row_security = off;", "SELECT pg_catalog.lo_open('1', 131072);", "SELECT 1;"];

        assert_eq!(postgres(dump), expected);
    }

    #[test]
    fn postgres_import_replaces_existing_objects() {
        let dump = "CREATE SCHEMA app;\nCREATE TABLE app.\"it's\" ();\nCREATE FUNCTION f(int) RETURNS int;\n\
            CREATE TABLE IF NOT EXISTS b ();\nCREATE TEMPORARY TABLE c ();\nCREATE OR REPLACE VIEW v AS SELECT 1;\n";
        let expected = [
            "CREATE SCHEMA IF NOT EXISTS app;",
            "SELECT pg_temp.pm_replace('app.\"it''s\"'); CREATE TABLE app.\"it's\" ();",
            "SELECT pg_temp.pm_replace_function('f'); CREATE OR REPLACE FUNCTION f(int) RETURNS int;",
            "CREATE TABLE IF NOT EXISTS b ();",
            "CREATE TEMPORARY TABLE c ();",
            "CREATE OR REPLACE VIEW v AS SELECT 1;",
        ];

        assert_eq!(postgres(dump), expected);
    }

    #[test]
    fn statements_that_need_other_roles_or_a_superuser_may_fail() {
        let policy = "CREATE POLICY readers ON people FOR SELECT TO anon USING (true);";
        let [sql] = &postgres(policy)[..] else {
            panic!("one line");
        };
        assert!(sql.starts_with("DO $pm$ BEGIN CREATE POLICY") && sql.contains("(true); EXCEPTION WHEN"), "{sql}");
    }

    #[test]
    fn mysql_import_strips_accounts_databases_and_replication() {
        let dump = "SET @MYSQLDUMP_TEMP_LOG_BIN = @@SESSION.SQL_LOG_BIN;\nSET @@SESSION.SQL_LOG_BIN= 0;\n\
             SET @@GLOBAL.GTID_PURGED=/*!80000 '+'*/ '1a:1-2,\n3c:1-5';\n\
             CREATE DATABASE /*!32312 IF NOT EXISTS*/ `shop`;\nUSE `shop`;\n\
             ALTER DATABASE `shop` CHARACTER SET latin1 ;\nDELIMITER ;;\r\n\
             /*!50003 CREATE*/ /*!50017 DEFINER=`shop`@`%`*/ /*!50003 TRIGGER `t` AFTER INSERT ON a SET @b = \
             'DEFINER=`a`@`b`' */;;\n\
             CREATE DEFINER=root@localhost PROCEDURE `p`() SQL SECURITY DEFINER SELECT 1 ;;\nDELIMITER ;\n";
        let expected = "\n\n\n\n\n\nALTER DATABASE  CHARACTER SET latin1 ;\nDELIMITER ;;\n\
            /*!50003 CREATE*/ /*!50017 */ /*!50003 TRIGGER `t` AFTER INSERT ON a SET @b = 'DEFINER=`a`@`b`' */;;\n\
            CREATE  PROCEDURE `p`() SQL SECURITY DEFINER SELECT 1 ;;\nDELIMITER ;\n";

        assert_eq!(mysql(MARIADB, dump), expected);
    }

    #[test]
    fn unsupported_collations_and_modes_are_substituted() {
        let table = |collation: &str| {
            format!("CREATE TABLE `a` (`b` text COMMENT 'utf8mb4_0900_ai_ci') COLLATE={collation};\n")
        };
        let mode = |modes: &str| format!("/*!50003 SET sql_mode = '{modes}' */ ;\n");

        let (sql, notices) = import(Mysql::new(MARIADB), &table("utf8mb4_0900_ai_ci")).unwrap();

        assert_eq!(sql, table("utf8mb4_uca1400_nopad_ai_ci"));
        assert_eq!(
            notices,
            ["the server has no collation `utf8mb4_0900_ai_ci`: used `utf8mb4_uca1400_nopad_ai_ci` instead"]
        );
        assert_eq!(mysql(MARIADB, &table("utf8mb4_0900_as_cs")), table("utf8mb4_bin"));
        assert_eq!(mysql(MYSQL_8, &table("utf8mb4_uca1400_ai_ci")), table("utf8mb4_0900_ai_ci"));
        let modes = mode("ANSI,NO_AUTO_CREATE_USER,NO_ZERO_DATE");
        assert_eq!(mysql(MYSQL_8, &modes), mode("ANSI,NO_ZERO_DATE"));
        assert_eq!(mysql(MARIADB, &modes), modes);
    }

    #[test]
    fn truncated_dump_is_refused() {
        let postgres = |dump: &str| refused(import(Postgres::new(POSTGRES, Author::Unknown), dump));
        let mysql = |dump: &str| refused(import(Mysql::new(MARIADB), dump));
        let begin = "-- PostgreSQL database dump\n";
        let end = "-- PostgreSQL database dump complete\n";
        let end_is_missing =
            "the dump is incomplete: `-- PostgreSQL database dump complete`, its last line, is missing";

        assert_eq!(postgres(&format!("--\r\n{begin}SELECT 1;\n")), end_is_missing);
        assert_eq!(postgres(&format!("{begin}SELECT 1;\n{begin}SELECT 1;\n{end}")), end_is_missing);
        assert_eq!(postgres(&format!("{begin}SELECT 1;\n{end}{begin}SELECT 1;\n{end}")), "accepted");
        assert!(postgres("BEGIN;\nDELETE FROM a;\n").contains("line 1 has no `COMMIT`"));
        assert!(postgres("SELECT 1;\nDELETE FROM a").contains("line 2: the dump is incomplete"));
        assert_eq!(postgres("DELETE FROM a\n"), "accepted", "typed in one line");
        assert!(mysql("-- MariaDB dump 10.19\nSELECT 1;\n").contains("`-- Dump completed`"));

        // Like a dump with `--skip-comments`, which leaves out the comments in the first and last lines.
        let set = "/*!40101 SET @OLD_CHARACTER_SET_CLIENT=@@CHARACTER_SET_CLIENT */;\n";
        let reset = "/*!40101 SET CHARACTER_SET_CLIENT=@OLD_CHARACTER_SET_CLIENT */;\n";
        assert!(mysql(&format!("{set}SELECT 1;\n")).contains("incomplete"));
        assert_eq!(mysql(&format!("{set}SELECT 1;\n{reset}")), "accepted");
    }

    #[test]
    fn a_dump_of_several_databases_is_refused() {
        let postgres =
            "CREATE ROLE a;\n\\connect template1\nSET lock_timeout = 0;\n\\connect shop\nCREATE TABLE a ();\n";
        assert_eq!(refused(import(Postgres::new(POSTGRES, Author::Unknown), postgres)), "accepted");

        let reason = refused(import(
            Postgres::new(POSTGRES, Author::Unknown),
            &format!("{postgres}\\connect blog\nCREATE TABLE a ();\n"),
        ));
        assert!(reason.contains("line 7: the dump has several databases, `shop` and `blog`"), "{reason}");

        let mysql = "USE `shop`;\nINSERT INTO a VALUES (1);\nUSE `blog`;\nINSERT INTO a VALUES (1);\n";
        let reason = refused(import(Mysql::new(MARIADB), mysql));
        assert!(reason.contains("`shop` and `blog`"), "{reason}");
    }
}
