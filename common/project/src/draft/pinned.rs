//! Gives a draft the running values that pins keep.

use std::collections::BTreeMap;

use common::application::keep::KeptPath;
use common::toolchain::Tool;
use serde_json::Value;

use super::{Command, Draft, DraftTool, Process, Program};
use crate::source::pins::{Pin, Subject};

/// The place in the plan that a pinned value comes from.
const REASON: &str = "the running release";

/// Replaces the concluded values, and lists the pins in the plan.
pub(crate) fn apply(draft: &mut Draft, pins: &[Pin]) {
    // The language comes first, because a restored type runs with it.
    for pin in pins {
        let running = pin.running.as_ref();
        match &pin.subject {
            Subject::Language => running.into_iter().for_each(|language| restore_language(draft, language)),
            Subject::Type(name) => restore_type(draft, name, running),
            Subject::Crons(name) => with_process(draft, name, |process| restore_crons(process, running)),
            Subject::Volumes(name) => with_process(draft, name, |process| restore_volumes(process, running)),
            Subject::Release => restore_release(draft, running),
            Subject::KeptPath(path) => restore_kept_path(draft, path, running),
            // `needs::django` and `needs::secret_key` have written the build accordingly.
            Subject::Uploads | Subject::SecretKey => {}
            Subject::Variable(name) => restore_variable(draft, name, running),
        }

        // Tasks may wait for a type that does not run, so that pin is printed by every deployment.
        if matches!(pin.subject, Subject::Type(_)) && running.is_none() {
            draft.warn(pin.describe());
        } else {
            draft.notice(pin.describe());
        }
    }
}

fn with_process(draft: &mut Draft, name: &str, change: impl FnMut(&mut Process)) {
    draft.processes.iter_mut().filter(|process| process.name == name).for_each(change);
}

fn restore_language(draft: &mut Draft, running: &Value) {
    let text = |key: &str| running.get(key).and_then(Value::as_str);
    let Some((plugin, version)) = text("plugin").zip(text("version")) else {
        return;
    };

    let of_processes = draft.processes.iter_mut().filter_map(|process| process.language.as_mut());
    for language in draft.language.iter_mut().chain(of_processes).filter(|language| language.plugin == plugin) {
        version.clone_into(&mut language.version);
        REASON.clone_into(&mut language.reason);
    }

    let Some(tool) = Tool::of_runtime(plugin) else {
        return;
    };
    draft.tools.remove(tool.name);
    if let Some(wanted) = text("tool") {
        let summary = format!("{} `{wanted}`", tool.title);
        draft.tools.insert(tool.name, DraftTool { wanted: wanted.to_owned(), reason: REASON.to_owned(), summary });
    }
}

fn restore_type(draft: &mut Draft, name: &str, running: Option<&Value>) {
    let Some(running) = running else {
        draft.processes.retain(|process| process.name != name);
        let is_about_type = |text: &str| text.contains(&format!("`{name}`")) || text.contains(&format!(" {name}=1"));
        draft.conclusions.retain(|conclusion| !is_about_type(&conclusion.text));
        draft.warnings.retain(|warning| warning.starts_with("pinned: ") || !is_about_type(warning));
        return;
    };
    if draft.processes.iter().all(|process| process.name != name) {
        let restored = with_language(draft, running.clone());
        draft.pinned_types.push(restored);
        draft.explain(REASON, format!("`{name}` runs as before"));
        return;
    }

    with_process(draft, name, |process| {
        process.is_worker = running.get("standalone") == Some(&Value::Bool(true));
        process.quantity = running.get("quantity").and_then(Value::as_u64).and_then(|number| number.try_into().ok());
        process.keys.remove("public");
        process.keys.extend(running.get("public").map(|value| ("public", value.clone())));
    });
}

/// A type of the running manifest in the version of the language that the release is built with.
fn with_language(draft: &Draft, mut instance_type: Value) -> Value {
    if let Some(language) = &draft.language
        && let Some(runtime) = instance_type.get_mut("runtime").and_then(Value::as_object_mut)
        && runtime.get("plugin").and_then(Value::as_str) == Some(language.plugin)
    {
        runtime.insert("version".to_owned(), language.version.as_str().into());
    }
    instance_type
}

fn restore_crons(process: &mut Process, running: Option<&Value>) {
    process.crons.clear();
    let Some(running) = running else {
        return;
    };

    process.keys.extend(running.get("crons").map(|crons| ("crons", crons.clone())));
    for (name, value) in running.get("env").and_then(Value::as_object).into_iter().flatten() {
        process.env.entry(name.clone()).or_insert_with(|| value.as_str().unwrap_or_default().to_owned());
    }
}

fn restore_volumes(process: &mut Process, running: Option<&Value>) {
    if let Program::Image(keys) = &mut process.program {
        keys.remove("volumes");
        keys.extend(running.map(|volumes| ("volumes", volumes.clone())));
    }
}

fn restore_release(draft: &mut Draft, running: Option<&Value>) {
    let value = |key: &str| running?.get(key);
    let commands = value("commands").and_then(Value::as_array).into_iter().flatten().filter_map(Value::as_str);

    draft.release_commands = commands.map(|text| Command::new(text, REASON)).collect();
    draft.release_type = value("instance").and_then(Value::as_str).map(str::to_owned);
}

fn restore_kept_path(draft: &mut Draft, path: &str, running: Option<&Value>) {
    let is_other = |kept: &KeptPath| kept.to_string().trim_end_matches('/') != path;
    draft.keep.retain(|(kept, _)| is_other(kept));
    draft.needs.image_databases.retain(is_other);
    draft.needs.guessed_paths.remove(path);

    match running.and_then(|text| serde_json::from_value::<KeptPath>(text.clone()).ok()) {
        Some(kept) if kept.is_in_image() => draft.needs.image_databases.push(kept),
        Some(kept) => draft.keep.push((kept, REASON.to_owned())),
        None => {}
    }
}

fn restore_variable(draft: &mut Draft, key: &str, running: Option<&Value>) {
    let name = key.rsplit('/').next().unwrap_or(key);
    let line_start = format!("{name} is `");
    draft.conclusions.retain(|conclusion| !conclusion.text.starts_with(&line_start));

    let restore = |env: &mut BTreeMap<String, String>| {
        env.remove(name);
        env.extend(running.and_then(Value::as_str).map(|value| (name.to_owned(), value.to_owned())));
    };
    match key.split_once('/') {
        Some((type_name, _)) => with_process(draft, type_name, |process| restore(&mut process.env)),
        None => restore(&mut draft.env),
    }
}
