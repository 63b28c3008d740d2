//! Extensions of PostgreSQL that a dump creates, but that only the manifest can add to a database.

use std::collections::HashMap;

use common::manifest::extensions::EXTENSIONS;

/// Compares the extensions of a dump with those of the database.
#[derive(Debug, Default)]
pub(super) struct Extensions {
    /// The schema of each installed extension; empty for extensions that the application may create.
    usable: HashMap<String, String>,
    /// Advice for the user about each difference.
    pub(super) advice: Vec<String>,
    /// True if the dump has an extension that no manifest can add, such as one of its former provider.
    pub(super) has_unavailable: bool,
}

impl Extensions {
    /// Reads the lines `extension NAME SCHEMA`.
    pub(super) fn new(facts: &str) -> Self {
        let usable = facts.lines().filter_map(|fact| {
            let (name, schema) = fact.strip_prefix("extension ")?.split_once(' ')?;
            Some((name.to_owned(), schema.to_owned()))
        });
        Self { usable: usable.collect(), ..Self::default() }
    }

    /// Sees the beginning of a statement.
    pub(super) fn observe(&mut self, head: &str) {
        let Some(rest) = head.strip_prefix("CREATE EXTENSION ") else {
            return;
        };
        let rest = rest.trim_start_matches("IF NOT EXISTS ").replace('"', "").to_ascii_lowercase();
        let mut tokens = rest.split(' ');
        let name = tokens.next().unwrap_or_default();
        if !EXTENSIONS.contains(&name) {
            self.has_unavailable |= !self.usable.contains_key(name);
            return;
        }

        let dump_schema = tokens.skip_while(|word| *word != "schema").nth(1);
        match (self.usable.get(name), dump_schema) {
            (None, _) => self.advice.push(format!(
                "the dump has the extension `{name}`, which the database lacks: add `extensions: [{name}]` to the \
                 service in manifest.yml and deploy, or run `pm service create APP SERVICE --extension {name}`"
            )),
            (Some(schema), Some(dump_schema)) if !schema.is_empty() && schema != dump_schema => {
                self.advice.push(format!(
                    "the dump has the extension `{name}` in the schema `{dump_schema}`, but the database has it in \
                     `{schema}`: if the dump uses it, replace `{dump_schema}.` with `{schema}.` there"
                ));
            }
            (Some(_), _) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn advice_is_given_for_listed_extensions_that_are_missing_or_elsewhere() {
        let mut extensions = Extensions::new("extension postgis public\nextension uuid-ossp \n");

        for head in [
            "CREATE EXTENSION IF NOT EXISTS POSTGIS WITH SCHEMA PUBLIC ",
            "CREATE EXTENSION IF NOT EXISTS \"uuid-ossp\" WITH SCHEMA HEROKU_EXT ",
            "CREATE EXTENSION IF NOT EXISTS PG_STAT_STATEMENTS WITH SCHEMA HEROKU_EXT ",
            "CREATE EXTENSION IF NOT EXISTS POSTGIS WITH SCHEMA HEROKU_EXT ",
            "CREATE EXTENSION VECTOR ",
        ] {
            extensions.observe(head);
        }

        let [elsewhere, missing] = &extensions.advice[..] else {
            panic!("{extensions:?}");
        };
        assert!(elsewhere.contains("replace `heroku_ext.` with `public.`"));
        assert!(missing.contains("`extensions: [vector]`"));
    }
}
