//! Takes tables out of a dump of MySQL, with their rows and triggers.
//!
//! Indexes, foreign keys and the counter are part of a table's definition. Views and the keys of other tables refer to
//! a table by its name, so they need no change. MariaDB's sequences belong to no table, and are left out.

use std::io::{Read, Write};

use super::{emit, names, read_dump, unknown_table, unquoted};
use crate::dump::lexer::Dialect;
use crate::dump::script::Fragment;
use crate::dump::statement::{HEAD_TOKENS, Statement};
use crate::error::ToolError;

/// The lines by which an import recognizes a dump, and its end.
const FIRST_LINE: &[u8] = b"-- MySQL dump of some tables";
const LAST_LINE: &[u8] = b"\n-- Dump completed\n";
/// The comment that names the database. An import removes that name from triggers and defaults.
const DATABASE_COMMENT: &[u8] = b"-- Host: ";
/// Statements that only concern the session.
const SESSION_STATEMENTS: [&str; 3] = ["COMMIT ", "SET ", "START TRANSACTION "];
/// Statements that continue with the name of their table.
const TABLE_STATEMENTS: [&str; 4] = ["ALTER TABLE ", "INSERT IGNORE INTO ", "INSERT INTO ", "REPLACE INTO "];

/// True if a user has asked for this table, with or without quotes.
pub(crate) fn is_wanted(table: &str, wanted: &[String]) -> bool {
    wanted.iter().any(|name| name == table || unquoted(name) == table)
}

/// Writes a dump of the wanted tables.
pub(crate) fn extract(input: impl Read, wanted: &[String], output: &mut impl Write) -> Result<(), ToolError> {
    let mut tables: Vec<String> = Vec::new();
    let mut is_keeping = false;

    emit(output, &[FIRST_LINE])?;
    read_dump(Dialect::Mysql, input, |fragment| match fragment {
        Fragment::Statement(statement) => {
            // The stand-in for a view is in a conditional comment, and so does not begin like this.
            if statement.starts_with_verb("CREATE TABLE ") {
                let table = name_after(statement, &statement.head(), "CREATE TABLE ").unwrap_or_default();
                is_keeping = is_wanted(&table, wanted);
                if is_keeping {
                    emit(output, &[format!("\nDROP TABLE IF EXISTS `{}`;", table.replace('`', "``")).as_bytes()])?;
                }
                tables.push(table);
            } else {
                is_keeping = is_needed(statement, tables.last(), wanted);
            }
            if is_keeping { emit(output, &[b"\n", statement.text]) } else { Ok(()) }
        }
        Fragment::More(text) if is_keeping => emit(output, &[text]),
        Fragment::Command(text, _) => emit(output, &[b"\n", text]),
        Fragment::Comment(text) if text.starts_with(DATABASE_COMMENT) => emit(output, &[b"\n", text]),
        Fragment::More(_) | Fragment::Comment(_) | Fragment::Space(_) => Ok(()),
    })?;

    let is_found = |name: &String| tables.iter().any(|table| is_wanted(table, std::slice::from_ref(name)));
    match wanted.iter().find(|name| !is_found(name)) {
        Some(name) => Err(unknown_table(name, &tables)),
        None => emit(output, &[LAST_LINE]),
    }
}

/// True if the wanted tables need a statement that follows the definition of `last_table`.
fn is_needed(statement: &Statement<'_>, last_table: Option<&String>, wanted: &[String]) -> bool {
    let head = statement.head();
    if SESSION_STATEMENTS.iter().any(|prefix| head.starts_with(prefix)) {
        return true;
    }

    // A trigger has the text that its author typed, but always follows its table.
    if head.starts_with("CREATE ") && head.contains(" TRIGGER ") {
        return last_table.is_some_and(|table| is_wanted(table, wanted));
    }

    let table = TABLE_STATEMENTS.iter().find_map(|prefix| name_after(statement, &head, prefix));
    table.is_some_and(|table| is_wanted(&table, wanted))
}

/// The table whose name follows these keywords. None if the statement begins with others.
fn name_after(statement: &Statement<'_>, head: &str, keywords: &str) -> Option<String> {
    let condition_length = if head.strip_prefix(keywords)?.starts_with("IF NOT EXISTS ") { 3 } else { 0 };
    let position = keywords.split_whitespace().count() + condition_length;
    names(statement, HEAD_TOKENS).into_iter().nth(position)?.pop()
}

#[cfg(test)]
mod tests {
    use super::*;

    const DUMP: &str = "/*!40101 ALTER DATABASE CHARACTER SET latin1 */;\n-- MariaDB dump 10.19\n\
        /*!40101 SET NAMES utf8mb4 */;\nDROP TABLE IF EXISTS `a``b`;\nCREATE TABLE `a``b` (`c` text);\n\
        INSERT INTO `a``b` (`c`) VALUES\n('\nCREATE TABLE `other` (c int);\n');\nDELIMITER ;;\n\
        /*!50003 CREATE*/ /*!50003 TRIGGER one BEFORE INSERT ON `a``b` FOR EACH ROW SET @a = 1 */;;\nDELIMITER ;\n\
        DROP TABLE IF EXISTS `z`;\nCREATE TABLE `z` (`c` text);\nINSERT INTO `z` (`c`) VALUES ('a`b');\n\
        /*!50003 CREATE*/ /*!50003 TRIGGER two BEFORE INSERT ON z FOR EACH ROW SET @a = 1 */;\n-- Dump completed\n";

    fn extracted(dump: &str, table: &str) -> Result<String, ToolError> {
        let mut output = Vec::new();
        extract(dump.as_bytes(), &[table.to_owned()], &mut output)?;
        Ok(String::from_utf8_lossy(&output).into_owned())
    }

    #[test]
    fn table_comes_with_its_rows_and_triggers_only() {
        let expected = "-- MySQL dump of some tables\n/*!40101 SET NAMES utf8mb4 */;\nDROP TABLE IF EXISTS `a``b`;\n\
            CREATE TABLE `a``b` (`c` text);\nINSERT INTO `a``b` (`c`) VALUES\n('\nCREATE TABLE `other` (c int);\n');\n\
            DELIMITER ;;\n\n\
            /*!50003 CREATE*/ /*!50003 TRIGGER one BEFORE INSERT ON `a``b` FOR EACH ROW SET @a = 1 */;;\n\
            DELIMITER ;\n\n-- Dump completed\n";

        for name in ["a`b", "`a``b`"] {
            assert_eq!(extracted(DUMP, name).unwrap(), expected);
        }
    }

    #[test]
    fn unknown_table_and_truncated_dump_are_refused() {
        let truncated = DUMP.strip_suffix("-- Dump completed\n").unwrap();

        assert_eq!(extracted(DUMP, "other").unwrap_err().next.as_deref(), Some("choose one of a`b, z"));
        assert!(extracted(truncated, "z").unwrap_err().reason.contains("incomplete"));
    }
}
