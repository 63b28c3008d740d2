//! The databases that a dump names. The import goes into a different database, so these names are left out, and only
//! one of the named databases may have content.

#[derive(Default)]
pub(super) struct Databases {
    current: String,
    /// The first database with content.
    used: Option<String>,
}

impl Databases {
    /// Records that the following statements belong to the database `name`.
    pub(super) fn switch_to(&mut self, name: &str) {
        self.current = name.trim_matches(['\'', '"', '`']).to_owned();
    }

    /// Records that the current database has content. Fails if another database has content already.
    pub(super) fn use_current(&mut self) -> Result<(), String> {
        let used = self.used.get_or_insert_with(|| self.current.clone());
        if *used == self.current {
            Ok(())
        } else {
            Err(format!(
                "the dump has several databases, `{used}` and `{}`: make a dump of a single one, and import that",
                self.current
            ))
        }
    }
}
