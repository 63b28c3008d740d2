//! Sorts the statements that follow the rows into the stages of `tasks.sql`.

use super::is_one_of;

const INDEX_STATEMENTS: [&str; 3] = ["CREATE INDEX ", "CREATE UNIQUE INDEX ", "ALTER INDEX "];

/// The `pm_stage` of a statement.
pub(super) fn stage_of(head: &str) -> &'static str {
    let is_key = head.contains(" ADD CONSTRAINT ") && !can_be_not_valid(head);
    if is_key || is_one_of(head, &INDEX_STATEMENTS) { "indexes" } else { "rules" }
}

/// True if the statement adds a check or a foreign key.
pub(super) fn can_be_not_valid(head: &str) -> bool {
    let Some((_, rest)) = head.split_once(" ADD CONSTRAINT ") else {
        return false;
    };
    head.starts_with("ALTER ") && (rest.contains(" CHECK ( ") || rest.contains(" FOREIGN KEY "))
}
