//! The further databases of Rails, such as those for its cache and its queue, and the key of its credentials.

use common::pattern::{capture, pattern};

use super::{Storage, Survey};
use crate::draft::Draft;
use crate::draft::database::Database;

const DATABASE_FILE: &str = "config/database.yml";
const MASTER_KEY: &str = "RAILS_MASTER_KEY";
/// The encrypted credentials in the order in which Rails looks for them, each with the file that has its key.
const CREDENTIALS: [(&str, &str); 2] = [
    ("config/credentials/production.yml.enc", "config/credentials/production.key"),
    ("config/credentials.yml.enc", "config/master.key"),
];

/// Asks for the key of the credentials if Rails cannot start without it, and otherwise names it.
pub(super) fn add_master_key(survey: &Survey<'_>, draft: &mut Draft) {
    if survey.existing.variables.contains_key(MASTER_KEY) {
        return;
    }
    let Some((file, key_file)) = CREDENTIALS.into_iter().find(|(file, _)| survey.source.has(file)) else {
        return;
    };

    // This replaces the warning about the same secret in Kamal's file.
    if !draft.has_variable(MASTER_KEY) {
        draft.unset(MASTER_KEY);
    }

    if survey.source.has(key_file) {
        return;
    }

    let remedy = format!("run `pm env set APP {MASTER_KEY}`, and enter the content of {key_file}");
    if let Some(setting) = survey.code.find(pattern!(r"require_master_key *= *true")) {
        draft.needs.required.insert(MASTER_KEY.to_owned(), setting.place());
    } else if let Some(read) = survey.code.find(pattern!(r"\bapplication\.credentials\b")) {
        draft.warn(format!("{} reads {file}, which is empty without its key: {remedy}", read.place()));
    } else {
        draft.notice(format!("{file} cannot be read without its key: if the application needs it, {remedy}"));
    }
}

/// Adds a service for each entry of `production` after the first. In one database, Rails would skip their schemas.
pub(super) fn add_databases(survey: &Survey<'_>, storage: Storage, draft: &mut Draft) {
    let Storage::Service(plugin) = storage else {
        return;
    };
    if survey.uses("Rails").is_none() || survey.existing.kept.is_some() {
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
