//! The further databases of Rails, such as those for its cache and its queue.

use super::{Storage, Survey};
use crate::pattern::{capture, pattern};
use crate::plan::draft::Draft;
use crate::plan::draft::database::Database;
use crate::plan::rules::Rule;

const DATABASE_FILE: &str = "config/database.yml";

/// Adds a service for each entry of `production` after the first. In one database, Rails would skip their schemas.
pub(super) fn add_databases(survey: &Survey<'_>, storage: Storage, draft: &mut Draft) {
    let Storage::Service(plugin) = storage else {
        return;
    };
    if !survey.source.follows(Rule::FrameworkSettings)
        || survey.uses("Rails").is_none()
        || survey.existing.kept.is_some()
    {
        return;
    }

    // The file has Ruby in it, and need not be YAML before the Ruby has run.
    let text = survey.source.text(DATABASE_FILE).unwrap_or_default().replace('\r', "") + "\n";
    let production = capture(pattern!(r"(?m)^production:.*\n((?:[ \t#].*\n|\n)*)"), &text).unwrap_or_default();
    let entries: Vec<[&str; 2]> = pattern!(r"(?m)^  (\w+): *(?:&\w+ *)?\n((?:    .*\n)*)")
        .captures_iter(production)
        .map(|entry| entry.extract().1)
        .collect();
    if entries.iter().all(|[name, _]| *name != "primary") {
        return;
    }

    let scheme = draft.databases.iter().find_map(|database| database.env.get("DATABASE_URL").cloned());
    for [name, settings] in entries {
        if name == "primary" || pattern!(r"replica: *true|sqlite|url:").is_match(settings) {
            continue;
        }
        let mut database = Database::new(&format!("db-{name}"), plugin, DATABASE_FILE);
        database.set(&format!("{}_DATABASE_URL", name.to_ascii_uppercase()), scheme.as_deref().unwrap_or("{url}"));
        draft.databases.push(database);
    }
}
