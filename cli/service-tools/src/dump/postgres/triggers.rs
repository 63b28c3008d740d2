//! Dumps of data turn off all triggers, so that their rows can come in any order. Only a superuser may do that, because
//! foreign keys are triggers too. An import drops the foreign keys instead, and adds them again at its end.

use super::rewriting::quote;
use crate::dump::Decision;
use crate::dump::statement::Statement;

/// Defines the functions that are called here.
pub(super) const FUNCTIONS: &str = include_str!("triggers.sql");

/// The state of `session_replication_role`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Triggers {
    #[default]
    Active,
    /// The dump has turned them off, but some may be active: new ones, or all if no rows have followed yet.
    ToSuspend,
    Suspended,
}

impl Triggers {
    /// Sees each statement that has no rows, and replaces those that turn triggers off or on.
    pub(super) fn decide(&mut self, statement: &Statement<'_>, head: &str) -> Option<Decision> {
        if head.starts_with("SET ") && head.contains(" SESSION_REPLICATION_ROLE ") {
            let is_replica = head.to_ascii_uppercase().replace(['\'', '"'], "").contains(" REPLICA ");
            *self = if is_replica { Self::ToSuspend } else { Self::Active };
            return Some(if is_replica { Decision::LeaveOut } else { enable_all() });
        }

        let is_reset = head.starts_with("RESET SESSION_REPLICATION_ROLE ") || head.starts_with("RESET ALL ");
        if is_reset && *self != Self::Active {
            *self = Self::Active;
            return Some(enable_all());
        }

        if *self == Self::Suspended && (head.starts_with("CREATE ") || head.starts_with("ALTER ")) {
            *self = Self::ToSuspend;
        }
        decide_for_table(statement, head)
    }

    /// The statement that must precede the next rows.
    pub(super) fn before_rows(&mut self) -> &'static [u8] {
        if *self != Self::ToSuspend {
            return b"";
        }
        *self = Self::Suspended;
        b"SELECT pg_temp.pm_disable_all_triggers(); "
    }
}

fn enable_all() -> Decision {
    Decision::Replace(b"SELECT pg_temp.pm_resume(with_keys => false);".to_vec())
}

/// Replaces `ALTER TABLE … DISABLE TRIGGER ALL` and its opposite.
fn decide_for_table(statement: &Statement<'_>, head: &str) -> Option<Decision> {
    let rest = head.strip_prefix("ALTER TABLE ")?;
    let is_disabling = rest.ends_with(" DISABLE TRIGGER ALL ");
    if !is_disabling && !rest.ends_with(" ENABLE TRIGGER ALL ") {
        return None;
    }

    let all = statement.tokens().last()?;
    let for_own_triggers = statement.replace(&[(all.range, "USER".to_owned())]);
    if !is_disabling {
        // A table with deferred checks cannot be altered.
        return Some(Decision::Replace([b"SET CONSTRAINTS ALL IMMEDIATE; ", &for_own_triggers[..]].concat()));
    }

    let options = rest.split(' ').take_while(|word| matches!(*word, "IF" | "EXISTS" | "ONLY")).count();
    let table = quote(&statement.name(2 + options));
    let parts: [&[u8]; 4] = [b"SELECT pg_temp.pm_suspend_keys_of(", &table, b"); ", &for_own_triggers];
    Some(Decision::Replace(parts.concat()))
}
