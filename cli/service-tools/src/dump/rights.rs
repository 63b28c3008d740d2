//! The owner of a PostgreSQL backup. An application that is cloned has another role, which takes its place in
//! privileges and policies.

use common::manifest::service::{POSTGRES_BACKUP_START, READ_ONLY_SUFFIX};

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

    /// True for a privilege that the platform has set for the read-only account of this owner. It sets them again
    /// after a restore, and the account of a clone has another name.
    pub(super) fn is_for_read_only_account(&self, statement: &Statement<'_>) -> bool {
        let account = [unquoted(&self.0), READ_ONLY_SUFFIX.as_bytes()].concat();
        let names_account = statement.tokens().any(|token| unquoted(&statement.text[token.range]) == account);

        // The account must not create large objects, and only a superuser can change that.
        names_account || statement.head().contains(" ON FUNCTION PG_CATALOG . LO_")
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

fn unquoted(name: &[u8]) -> &[u8] {
    name.strip_prefix(b"\"").and_then(|rest| rest.strip_suffix(b"\"")).unwrap_or(name)
}
