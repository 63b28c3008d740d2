//! Stages the foreign keys between a table of the dump and a live table, as in the export of single tables. Checking
//! such a key reads all rows of a table, so `keys.sql` does that before and after the tables are locked.

use super::names::QualifiedName;
use super::{Staging, call};
use crate::dump::statement::{Statement, StatementEnd};

/// The beginning of the statements with which an export points the key of another table at its own table.
const ALTER_OTHER_TABLE: &str = "ALTER TABLE IF EXISTS ";

impl Staging {
    /// The replacement of a statement about such a key. None for any other statement.
    pub(super) fn stage_key(
        &mut self,
        statement: &Statement<'_>,
        head: &str,
        names: &[QualifiedName],
    ) -> Option<Vec<u8>> {
        if statement.end == StatementEnd::Later || self.schemas.is_empty() {
            return None;
        }
        let text = || self.rename(statement, names).unwrap_or_else(|| statement.text.to_vec());

        let is_other_table = |table: &QualifiedName| head.starts_with(ALTER_OTHER_TABLE) && !self.is_staged(table);
        let drops_old_key =
            head.contains(" DROP CONSTRAINT IF EXISTS ") && matches!(names, [table] if is_other_table(table));
        // The comment may be about a key that does not exist yet.
        let is_comment = self.has_waiting_keys && head.starts_with("COMMENT ON CONSTRAINT ");
        if drops_old_key || is_comment {
            return Some(call("pm_clean_later", &[&text()]));
        }

        let [table, referenced] = names else {
            return None;
        };
        let adds_key = head.starts_with("ALTER TABLE ") && head.contains(" FOREIGN KEY ");
        let crosses = if self.is_staged(referenced) { is_other_table(table) } else { self.is_staged(table) };
        if !adds_key || !crosses {
            return None;
        }

        let text = text();
        let renamed = Statement { text: &text, ..*statement };
        let key = 1 + renamed.tokens().position(|token| renamed.word(&token) == "CONSTRAINT")?;
        self.has_waiting_keys = true;
        Some(call("pm_stage_key", &[&renamed.name(table.position), &renamed.name(key), &text]))
    }
}
