//! `app.json`: variables and process counts for the initial setup, as on Heroku.

use serde_json::{Map, Value};

use super::Source;
use super::draft::{Cron, Draft, label};
use crate::cron::Schedule;

const FILE: &str = "app.json";
/// Keys without an equivalent in a manifest, or with a different one.
const UNCARRIED: [(&str, &str); 5] = [
    (
        "addons",
        "`pm service create APP db --plugin paasmaker.service.postgres` creates a database, even before the first deployment; for other add-ons, set the variables with `pm env set APP`",
    ),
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
pub(super) fn add(source: &Source<'_>, draft: &mut Draft) {
    let Some(text) = source.text(FILE) else {
        return;
    };
    let Ok(Value::Object(all)) = serde_json::from_str(&text) else {
        draft.notice(format!("{FILE} is not a JSON object, and is left out"));
        return;
    };
    for (name, value) in all
        .get("env")
        .and_then(Value::as_object)
        .into_iter()
        .flatten()
    {
        let value = match value.as_object() {
            Some(told) => told.get("value"),
            None => Some(value),
        };
        match value {
            Some(Value::String(text)) => {
                draft.set(name, text);
            }
            Some(value @ (Value::Number(_) | Value::Bool(_))) => {
                draft.set(name, value.to_string());
            }
            Some(Value::Null | Value::Array(_) | Value::Object(_)) | None => draft.notice(format!(
                "{}: `{name}` has no value: unless it is already set, run `pm env set APP {name}`, with --generate for a random value",
                place(&text, name)
            )),
        }
    }
    let formation = all.get("formation").and_then(Value::as_object);
    for process in &mut draft.processes {
        let mut formation = formation.into_iter().flatten();
        let told = formation.find(|(name, _)| label(name) == process.name);
        let quantity = told.and_then(|(_, told)| told.get("quantity"));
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
    for (key, why) in UNCARRIED {
        if all.contains_key(key) {
            let place = place(&text, key);
            draft.notice(format!("{place}: `{key}` is not carried over: {why}"));
        }
    }
}

/// The file, with the first line that contains a key. JSON parsers do not report lines.
fn place(text: &str, key: &str) -> String {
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
                why: FILE.to_owned(),
            });
        }
    }
}
