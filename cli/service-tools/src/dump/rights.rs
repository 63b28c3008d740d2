//! The owner of a PostgreSQL backup. An application that is cloned or undeleted has another role, which takes its place
//! in privileges and policies.

use common::manifest::service::POSTGRES_BACKUP_START;

use super::statement::Statement;

/// The words that precede a role.
const BEFORE_ROLE: [&str; 4] = ["TO", "FROM", "ROLE", ","];

/// The role that owned the database of a backup, as `pg_dump` writes it.
pub(super) struct FormerOwner(Vec<u8>);

impl FormerOwner {
    /// Reads the first statement of a backup. Exports and the backups of earlier releases do not have it.
    pub(super) fn read(statement: &Statement<'_>) -> Option<Self> {
        let literal = statement.text.strip_prefix(POSTGRES_BACKUP_START.as_bytes())?;
        Some(Self(literal.strip_prefix(b"'")?.strip_suffix(b"';")?.to_vec()))
    }

    /// The text of a statement, with the account that loads it in place of this role.
    pub(super) fn replace_in(&self, statement: &Statement<'_>) -> Vec<u8> {
        let pairs = statement.tokens().zip(statement.tokens().skip(1));
        let roles = pairs.filter(|(before, token)| {
            statement.text[token.range.clone()] == self.0
                && BEFORE_ROLE.contains(&statement.word(before).as_str())
                && statement.text.get(token.range.end) != Some(&b'.')
        });
        let edits: Vec<_> = roles.map(|(_, token)| (token.range, "CURRENT_USER".to_owned())).collect();
        statement.replace(&edits)
    }
}
