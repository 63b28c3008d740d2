//! Databases next to the live one, in the same server: they are being loaded, or a restore or an import has replaced them.
//!
//! ```text
//! shop_db_5_a1b2            live
//! shop_db_5_a1b2_new_17664  a backup or an import is being loaded into it, or it is a copy
//! shop_db_5_a1b2_new_0      a backup is being tested in it
//! shop_db_5_a1b2_old_17664  replaced by what was loaded under this number, and kept
//! ```
//! The names show how far a restore has got, so that the next leader can finish it. The numbers are milliseconds since
//! 1970.

use common::manifest::service::staging_database;
pub(crate) use common::server_copies::SideDatabase;

use super::account::Account;

/// After this many milliseconds, a load was abandoned: its leader died, and it was not repeated. It is longer than the
/// week for which a copy stays loaded.
const ABANDONED_AFTER: u64 = 10 * 24 * 60 * 60 * 1_000;

/// The number under which tests of backups load their data. It is always the same, so that a test deletes what an
/// interrupted test has left. No order has this number.
pub(crate) const TEST_LOAD_NUMBER: u64 = 0;

/// The data that becomes live, and what happens to the data that it replaces.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Swap {
    pub(crate) from: SideDatabase,
    /// The number under which the replaced data is kept.
    pub(crate) keep: u64,
    /// True if only tables of the same names are replaced.
    pub(crate) is_part: bool,
}

impl Account {
    /// The name of a database next to the live one.
    pub(super) fn side_name(&self, data: SideDatabase) -> String {
        match data {
            SideDatabase::Loaded(number) => staging_database(&self.name, number),
            SideDatabase::Kept(number) => format!("{}_old_{number}", self.name),
        }
    }

    /// Reads the name of a database next to the live one. The names of other applications may begin in the same way.
    pub(super) fn data_of(&self, database: &str) -> Option<SideDatabase> {
        let rest = database.strip_prefix(&self.name)?;
        let number = |rest: &str| rest.parse().ok();
        match rest.strip_prefix("_new_") {
            Some(rest) => number(rest).map(SideDatabase::Loaded),
            None => rest.strip_prefix("_old_").and_then(number).map(SideDatabase::Kept),
        }
    }

    /// Selects the databases next to the live one.
    pub(super) fn side_names(&self, databases: Vec<String>) -> impl Iterator<Item = String> {
        databases.into_iter().filter(|name| self.data_of(name).is_some())
    }

    /// Selects the databases that must be deleted before something is loaded under this number: half-finished earlier
    /// attempts, and abandoned loads.
    pub(super) fn leftovers(&self, databases: Vec<String>, number: u64) -> impl Iterator<Item = String> {
        databases.into_iter().filter(move |name| match self.data_of(name) {
            Some(SideDatabase::Loaded(load_number)) => {
                load_number == number || load_number.saturating_add(ABANDONED_AFTER) < number
            }
            Some(SideDatabase::Kept(_)) | None => false,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn account() -> Account {
        Account {
            name: "shop_db_5_a1b2".to_owned(),
            login: String::new(),
            password: common::secret::Secret::new(String::new()),
            hostname: String::new(),
            port: 0,
            uses_tls: false,
            connections: None,
        }
    }

    #[test]
    fn unrelated_databases_are_never_mistaken_for_leftovers() {
        let now = 1_766_000_000_000;
        let names = [
            "shop_db_5_a1b2",
            "shop_db_5_a1b2_new_1766000000000",
            "shop_db_5_a1b2_new_1765999999999",
            "shop_db_5_a1b2_new_1700000000000",
            "shop_db_5_a1b2_old_1700000000000",
            "shop_db_5_a1b2_new_x_9_a1b2",
            "blog_db_6_a1b2_new_1700000000000",
        ];
        let names = names.map(str::to_owned).to_vec();
        let account = account();

        let leftovers: Vec<String> = account.leftovers(names.clone(), now).collect();
        let side_names: Vec<String> = account.side_names(names.clone()).collect();

        assert_eq!(leftovers, [names[1].clone(), names[3].clone()]);
        assert_eq!(side_names, names[1..5]);
    }
}
