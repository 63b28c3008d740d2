//! Rewrites single statements of a dump, so that they replace existing objects or tolerate errors.

use super::is_one_of;
use crate::dump::statement::Statement;

/// The errors of a cleaning statement whose object is missing, inherited or in use.
const CLEANING_ERRORS: &str =
    "syntax_error_or_access_rule_violation OR invalid_schema_name OR dependent_objects_still_exist";
/// Statements that create objects, and the function that makes room for each.
const REPLACING_STATEMENTS: &[(&str, &str)] = &[
    ("CREATE AGGREGATE ", "pm_replace_function"),
    ("CREATE COLLATION ", "pm_replace_other"),
    ("CREATE CONVERSION ", "pm_replace_other"),
    ("CREATE DOMAIN ", "pm_replace"),
    ("CREATE FOREIGN TABLE ", "pm_replace"),
    ("CREATE FUNCTION ", "pm_replace_function"),
    ("CREATE MATERIALIZED VIEW ", "pm_replace"),
    ("CREATE PROCEDURE ", "pm_replace_function"),
    ("CREATE SEQUENCE ", "pm_replace"),
    ("CREATE STATISTICS ", "pm_replace_other"),
    ("CREATE TABLE ", "pm_replace"),
    ("CREATE TEXT SEARCH CONFIGURATION ", "pm_replace_other"),
    ("CREATE TEXT SEARCH DICTIONARY ", "pm_replace_other"),
    ("CREATE TYPE ", "pm_replace"),
    ("CREATE UNLOGGED TABLE ", "pm_replace"),
    ("CREATE VIEW ", "pm_replace"),
];

/// A statement of `pg_dump --clean` that ignores failures, and drops no table before its latest rows are kept.
pub(super) fn clean(statement: &Statement<'_>, head: &str) -> Vec<u8> {
    let handler = format!("{CLEANING_ERRORS} THEN NULL");
    let Some(rest) =
        head.strip_prefix("DROP TABLE ").filter(|rest| !rest.contains(" , ") && !rest.ends_with(" CASCADE "))
    else {
        return with_handler(statement.text, &handler);
    };

    let table = statement.name(if rest.starts_with("IF EXISTS ") { 4 } else { 2 });
    let parts: [&[u8]; 3] = [b"PERFORM pg_temp.pm_clean_table(", &quote(&table), b")"];
    with_handler(&parts.concat(), &handler)
}

/// Refreshes a materialized view. If its tables force policies, it gets what the application's own refresh would.
pub(super) fn refresh(statement: &Statement<'_>) -> Vec<u8> {
    let handler =
        b" EXCEPTION WHEN insufficient_privilege THEN RAISE WARNING 'refresh your materialized views, because one may \
          lack rows: %', SQLERRM; SET LOCAL row_security = on; ";
    let attempts = [b"BEGIN SET LOCAL row_security = off; ", statement.text, handler, statement.text, b" END"];
    // A policy may need a setting of the application's sessions.
    warn_on("data_exception OR raise_exception OR object_not_in_prerequisite_state", &attempts.concat())
}

/// Wraps statements, so that a missing privilege, a missing object and these other errors only cause a warning.
pub(super) fn warn_on(errors: &str, statements: &[u8]) -> Vec<u8> {
    // A postponed statement has its line in this setting.
    let handler = format!(
        "insufficient_privilege OR undefined_object OR {errors} THEN \
         RAISE WARNING '%left out: %', concat(current_setting('pm.location', true)), SQLERRM"
    );
    with_handler(statements, &handler)
}

/// Wraps statements in a block that catches errors. `handler` follows `EXCEPTION WHEN`.
fn with_handler(statements: &[u8], handler: &str) -> Vec<u8> {
    let text = statements.strip_suffix(b";").unwrap_or(statements);
    let block: [&[u8]; 5] = [b" BEGIN ", text, b"; EXCEPTION WHEN ", handler.as_bytes(), b"; END "];
    [b"DO ", &quote(&block.concat())[..], b";"].concat()
}

/// The text as a string, between two tags that it does not contain. No setting changes what such a string means.
pub(super) fn quote(text: &[u8]) -> Vec<u8> {
    let mut opening = b"$pm".to_vec();
    while text.windows(opening.len()).any(|window| window == opening) {
        opening.push(b'_');
    }
    [&opening[..], b"$", text, &opening, b"$"].concat()
}

/// A `CREATE SCHEMA` that also works if the schema exists.
pub(super) fn tolerate_existing_schema(statement: &Statement<'_>, head: &str) -> Option<Vec<u8>> {
    let needs_condition = head.starts_with("CREATE SCHEMA ") && !head.contains(" IF NOT EXISTS ");
    needs_condition.then(|| statement.insert(1, " IF NOT EXISTS"))
}

/// Makes room for the object that the statement creates, if any. `verb` calls the function that does so.
pub(super) fn replace(statement: &Statement<'_>, head: &str, verb: &str) -> Option<Vec<u8>> {
    let (prefix, function) = REPLACING_STATEMENTS.iter().find(|(prefix, _)| head.starts_with(prefix))?;
    // Statistics need no name.
    if is_one_of(&head[prefix.len()..], &["IF NOT EXISTS ", "ON ", "( "]) {
        return None;
    }

    let name = statement.name(prefix.split_whitespace().count());
    let name_parts = name.split(|byte| *byte == b'\'').collect::<Vec<_>>();
    let escaped_name = name_parts.join(&b"''"[..]);
    let kind = match *function {
        "pm_replace_other" => format!(", '{}'", prefix.trim_start_matches("CREATE ").trim_end()),
        _ => String::new(),
    };
    let text = match *function {
        "pm_replace_function" => statement.insert(0, " OR REPLACE"),
        _ => statement.text.to_vec(),
    };

    let call = format!("{verb} pg_temp.{function}('");
    Some([call.as_bytes(), &escaped_name, b"'", kind.as_bytes(), b"); ", &text].concat())
}
