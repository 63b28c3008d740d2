//! `railway.json`: the commands of one service.

use serde_json::{Value, json};

use super::{add_build, add_disk, image_of, program};
use crate::Source;
use crate::containers::docker;
use crate::plan::draft::{Command, Draft, Process, WEB};

pub(super) const FILE: &str = "railway.json";
/// The keys of `build` and `deploy` that have no meaning here, or whose effect is automatic.
const IGNORED_KEYS: [&str; 8] = [
    "builder",
    "watchPatterns",
    "runtime",
    "region",
    "healthcheckTimeout",
    "restartPolicyType",
    "restartPolicyMaxRetries",
    "sleepApplication",
];

pub(super) fn add(source: &Source<'_>, draft: &mut Draft) {
    let root: Value = match serde_json::from_str(&source.text(FILE).unwrap_or_default()) {
        Ok(root) => root,
        Err(error) => return draft.leave_out(format!("{FILE} is not valid JSON: {error}")),
    };
    let image = image_of(draft);
    let text_at = |pointer: &str| root.pointer(pointer).and_then(Value::as_str);
    // Its commands are for the image only if Railway builds that too.
    let has_commands =
        image.is_none() || text_at("/build/builder").is_none_or(|builder| builder == "DOCKERFILE");
    if let Some(command) = text_at("/deploy/startCommand")
        && has_commands
    {
        draft.processes.retain(|process| process.is_worker);
        draft
            .processes
            .insert(0, Process::new(WEB, program(image.as_ref(), command), FILE));
    }
    let sections = ["build", "deploy"]
        .into_iter()
        .filter_map(|name| root.get(name)?.as_object());
    for (key, value) in sections.flatten().filter(|(_, value)| !value.is_null()) {
        let web = draft.processes.first_mut();
        match (key.as_str(), value.as_str(), web) {
            ("startCommand", ..) if has_commands => {}
            ("buildCommand", Some(command), _) if image.is_none() => {
                add_build(source, command, FILE, draft);
            }
            ("preDeployCommand", command, _) if has_commands => {
                let listed = value
                    .as_array()
                    .into_iter()
                    .flatten()
                    .filter_map(Value::as_str);
                draft.release.extend(
                    listed
                        .chain(command)
                        .map(|command| Command::new(command, FILE)),
                );
            }
            ("requiredMountPath", Some(path), _) => add_disk(path, FILE, draft),
            ("healthcheckPath", Some(path), Some(web)) if path.starts_with('/') => {
                web.keys.insert("health", json!({ "path": path }));
            }
            ("dockerfilePath", Some(path), _) if path.ends_with(&docker::built_file(source)) => {}
            (key, ..) if IGNORED_KEYS.contains(&key) => {}
            (key, ..) => draft.notice(format!("{FILE}: `{key:.80}` is not carried over")),
        }
    }
}
