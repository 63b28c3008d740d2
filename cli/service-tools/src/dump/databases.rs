//! The databases that a dump names. The import is into another one, so these names are left out, and only one of the
//! databases may have content.

#[derive(Default)]
pub(super) struct Databases {
    current: String,
    /// The first one with content.
    used: Option<String>,
}

impl Databases {
    /// What follows belongs to this database.
    pub(super) fn change(&mut self, name: &str) {
        self.current = name.trim_matches(['\'', '"', '`']).to_owned();
    }

    /// Records that the current database has content. Fails if it is the second one.
    pub(super) fn use_current(&mut self) -> Result<(), String> {
        let used = self.used.get_or_insert_with(|| self.current.clone());
        match *used == self.current {
            true => Ok(()),
            false => Err(format!(
                "the dump has several databases, `{used}` and `{}`: make a dump of a single one, and import that",
                self.current
            )),
        }
    }
}
