//! `app.json`: variables and process counts for the initial setup, as on Heroku.

use common::cron::Schedule;
use common::manifest::service::REDIS;
use serde_json::{Map, Value};

use crate::languages::frameworks::SECRET_LENGTH;
use crate::languages::python::settings_with;
use crate::plan::draft::database::Database;
use crate::plan::draft::{Cron, Draft, label};
use crate::plan::rules::Rule;
use crate::{Source, needs};

const FILE: &str = "app.json";
/// Keys without an equivalent in a manifest, or with a different one.
const UNSUPPORTED: [(&str, &str); 4] = [
    (
        "scripts",
        "run a command with `pm run APP -- COMMAND`, or before each release with `application.release`",
    ),
    ("healthchecks", "write `health: {path: …}` in the manifest"),
    (
        "buildpacks",
        "the project's files determine how it is built",
    ),
    ("stack", "programs use the operating system of the nodes"),
];

/// Adds the content of the file, if it exists.
pub(crate) fn add(source: &Source<'_>, draft: &mut Draft) {
    let Some(text) = source.text(FILE) else {
        return;
    };
    let Ok(Value::Object(all)) = serde_json::from_str(&text) else {
        draft.notice(format!("{FILE} is not a JSON object, and is left out"));
        return;
    };
    add_variables(source, &all, &text, draft);
    let formation = all.get("formation").and_then(Value::as_object);
    for process in &mut draft.processes {
        let mut formation = formation.into_iter().flatten();
        let declared = formation.find(|(name, _)| label(name) == process.name);
        let quantity = declared.and_then(|(_, declared)| declared.get("quantity"));
        let quantity = quantity.and_then(|number| {
            number
                .as_u64()
                .or_else(|| number.as_str()?.trim().parse().ok())
        });
        if let Some(quantity) = quantity.and_then(|quantity| u32::try_from(quantity).ok()) {
            process.quantity = Some(quantity);
        }
    }
    add_crons(&all, draft);
    add_addons(&all, &locate(&text, "addons"), draft);
    // Such settings choose SQLite here, whatever the variables say.
    let ignores_url = settings_with(source, "\"DYNO\"").is_some()
        || ["DATABASE_URL", "dj_database_url", "django_heroku", "env.db"]
            .iter()
            .all(|sign| settings_with(source, sign).is_none());
    if source.has("manage.py") && ignores_url {
        for database in draft
            .databases
            .iter_mut()
            .filter(|one| one.reason.starts_with(FILE))
        {
            database.is_used = false;
        }
    }
    for (key, reason) in UNSUPPORTED {
        if all.contains_key(key) {
            let location = locate(&text, key);
            draft.notice(format!("{location}: `{key}` is not carried over: {reason}"));
        }
    }
}

/// Adds the variables of `env`. `text` is the file.
fn add_variables(source: &Source<'_>, all: &Map<String, Value>, text: &str, draft: &mut Draft) {
    for (name, value) in all
        .get("env")
        .and_then(Value::as_object)
        .into_iter()
        .flatten()
    {
        if let Some(existing) = source
            .existing
            .filter(|_| value.get("generator").is_some_and(|kind| kind == "secret"))
        {
            needs::generate(existing, (name, SECRET_LENGTH), &locate(text, name), draft);
            continue;
        }
        let is_open = value.get("value").is_none_or(|value| value == "");
        if let Some(existing) = source.existing
            && source.follows(Rule::DeclaredVariables)
            && is_open
            && value
                .get("required")
                .is_some_and(|is_required| is_required == true)
        {
            if !existing.variables.contains_key(name) && !existing.service_variables.contains(name)
            {
                draft
                    .needs
                    .required
                    .insert(name.clone(), locate(text, name));
            }
            continue;
        }
        let value = match value.as_object() {
            Some(declared) => declared.get("value"),
            None => Some(value),
        };
        match value {
            Some(Value::String(text)) => {
                draft.set(name, text);
            }
            Some(value @ (Value::Number(_) | Value::Bool(_))) => {
                draft.set(name, value.to_string());
            }
            Some(Value::Null | Value::Array(_) | Value::Object(_)) | None => draft.warn(format!( "{}: `{name}` has no value: unless it is already set, run `pm env set APP {name}`, with --generate for a random value",
                locate(text, name)
            )),
        }
    }
}

/// Add-ons are written `heroku-postgresql:essential-0`, or `{"plan": …, "as": "PREFIX"}`.
fn add_addons(all: &Map<String, Value>, reason: &str, draft: &mut Draft) {
    for addon in all
        .get("addons")
        .and_then(Value::as_array)
        .into_iter()
        .flatten()
    {
        let plan = addon
            .as_str()
            .or_else(|| addon.get("plan")?.as_str())
            .unwrap_or_default();
        let product = plan.split(':').next().unwrap_or_default();
        if product == "scheduler" {
            draft.notice(format!("{reason}: the jobs of the add-on `scheduler` are not in the project: add them with `pm cron add APP`"));
            continue;
        }
        let Some(plugin) = Database::plugin_of(product) else {
            draft.warn(format!("{reason}: the add-on `{product}` does not exist here: set its variables with `pm env set APP`"));
            continue;
        };
        let default_name = if plugin == REDIS { "cache" } else { "db" };
        let prefix = addon.get("as").and_then(Value::as_str);
        let is_taken = draft
            .databases
            .iter()
            .any(|other| other.name == default_name);
        let mut database = Database::new(
            if is_taken {
                prefix.unwrap_or(product)
            } else {
                default_name
            },
            plugin,
            reason,
        );
        let addon_prefix = match product {
            "cleardb" => Some("CLEARDB_DATABASE".to_owned()),
            _ if product.starts_with("heroku-") => None,
            _ => Some(product.to_ascii_uppercase().replace('-', "_")),
        };
        if let Some(prefix) = prefix.or(addon_prefix.as_deref()) {
            let ending = if product == "mongolab" { "URI" } else { "URL" };
            database.set(&format!("{prefix}_{ending}"), "{url}");
        }
        // A compose file may have named the same database.
        match draft
            .databases
            .iter_mut()
            .find(|other| other.plugin == plugin && !other.reason.starts_with(FILE))
        {
            Some(same) => {
                same.env.extend(database.env);
                same.is_used = true;
            }
            None => draft.databases.push(database),
        }
    }
}

/// The file, with the first line that contains a key. JSON parsers do not report lines.
fn locate(text: &str, key: &str) -> String {
    let key = Value::from(key).to_string();
    let line = text.lines().position(|line| line.contains(&key));
    let line = line.map_or(1, |line| line.saturating_add(1));
    format!("{FILE}:{line}")
}

/// The crons of Dokku, which runs them in the application.
fn add_crons(all: &Map<String, Value>, draft: &mut Draft) {
    let crons = all.get("cron").and_then(Value::as_array);
    for cron in crons.into_iter().flatten() {
        let text = |key| cron.get(key).and_then(Value::as_str).unwrap_or_default();
        let (runspec, command) = (text("schedule"), text("command"));
        if Schedule::parse(runspec).is_err() || command.is_empty() {
            draft.notice(format!(
                "{FILE}: `{runspec} {command}` is not a valid cron, and is left out"
            ));
        } else if let Some(process) = draft.processes.first_mut() {
            process.crons.push(Cron {
                runspec: runspec.to_owned(),
                command: command.to_owned(),
                reason: FILE.to_owned(),
            });
        }
    }
}
