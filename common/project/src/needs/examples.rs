//! Names the lines of files such as `.env.example` that the plan does not use.
//!
//! Code can read a variable in ways that no pattern finds, such as a schema, and then fail without saying why.

use std::collections::BTreeSet;

use common::credentials::default_variables;
use common::manifest::variable_name;

use super::variables::{examples, read_file};
use crate::draft::Draft;
use crate::languages::members::EXAMPLE_FILE;
use crate::source::Source;
use crate::source::existing::ExistingApplication;

/// The most variables of a file that the plan names. Laravel's example has about fifty.
const NAMED_MAX: usize = 60;

/// Adds a notice for each example. `read_names` are the variables that the code is known to read.
pub(super) fn name_unused(source: &Source<'_>, read_names: &BTreeSet<String>, draft: &mut Draft) {
    for file in examples(source) {
        // The draft of the whole workspace names these variables, once.
        if draft.inherits_example && file == EXAMPLE_FILE {
            continue;
        }

        let mut names = BTreeSet::from_iter(read_file(source, file).into_iter().map(|variable| variable.name));
        names.retain(|name| {
            variable_name(name).is_ok() && !read_names.contains(name) && !is_provided(name, source.existing, draft)
        });
        let Some(first) = names.first() else {
            continue;
        };

        let listed = Vec::from_iter(names.iter().take(NAMED_MAX).map(String::as_str)).join(", ");
        let rest = match names.len().saturating_sub(NAMED_MAX) {
            0 => String::new(),
            count => format!(" and {count} more"),
        };
        draft.notice(format!(
            "{file}: these variables are not set, because no code was found that reads them: {listed}{rest}; \
             if the application needs one, set it as in `pm env set APP {first}`"
        ));
    }
}

/// True if the application gets a value for a variable, or if its user is asked for one.
fn is_provided(name: &str, existing: &ExistingApplication, draft: &Draft) -> bool {
    let is_of_database = |plugin: &str| default_variables(plugin).any(|variable| variable == name);

    draft.has_variable(name)
        || draft.needs.generated.contains_key(name)
        || draft.needs.required.contains_key(name)
        || draft.databases.iter().any(|database| is_of_database(database.plugin))
        || existing.variables.contains_key(name)
        || existing.service_variables.contains(name)
}
