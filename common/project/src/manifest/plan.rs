//! The plan of a draft: what a person must check, each line with the file that it comes from.

use common::application::keep::KeptPath;
use common::manifest::service;
use common::pattern::pattern;
use common::plan::{PlanItem, PlanTopic};
use common::toolchain::Tool;
use serde_json::Value;

use crate::draft::member::OWN_PROGRAMS;
use crate::draft::{
    APP_PLACEHOLDER, BUILT_SERVER, Command, Draft, GUESS_SUFFIX, IMPORT_CHECK, Process, Program, is_guess,
};

/// The conclusions, the warnings and the notices.
pub(super) fn items(draft: &Draft) -> Vec<PlanItem> {
    let mut plan = concluded_items(draft);
    let named = |text: &String| with_name(text, &draft.name);
    plan.extend(draft.warnings.iter().map(named).map(PlanItem::warning));
    plan.extend(draft.notices.iter().map(named).map(PlanItem::notice));
    plan
}

fn concluded_items(draft: &Draft) -> Vec<PlanItem> {
    let mut plan = Vec::new();
    let mut conclude = |topic, place: &str, text: String| {
        plan.push(PlanItem { topic: Some(topic), ..PlanItem::conclusion(place, text) });
    };
    for tool in draft.tools.values() {
        conclude(PlanTopic::Language, &tool.reason, tool.summary.clone());
    }

    let has_toolchain = |plugin| Tool::of_runtime(plugin).is_some_and(|tool| draft.tools.contains_key(tool.name));
    if let Some(language) = &draft.language
        && !has_toolchain(language.plugin)
    {
        let name = language.plugin.rsplit('.').next().unwrap_or_default();
        let text = format!("{name}, version {}", language.version);
        conclude(PlanTopic::Language, &language.reason, text);
    }

    for (name, reason) in &draft.apt {
        let text = format!("the Debian package `{}`", name.trim_end_matches('?'));
        conclude(PlanTopic::Build, reason, text);
    }
    for (commands, when) in [(&draft.prepare, ""), (&draft.release_commands, " runs before each release")] {
        for command in commands.iter().filter(|command| command.summary != Some("")) {
            conclude(PlanTopic::Build, &command.reason, describe_command(command, when));
        }
    }

    for process in &draft.processes {
        conclude(PlanTopic::Start, &process.reason, describe_process(process));
    }

    for database in &draft.databases {
        let plugin = service::server(database.plugin).map_or(database.plugin, |server| server.shared);
        let title = service::database(plugin).map_or("database", |kind| kind.title);
        let version = String::from_iter(database.version.map(|major| format!(" {major}")));
        let text = format!("`{}` is a {title}{version}", database.name);
        conclude(PlanTopic::Database, &database.reason, text);
        for extension in &database.extensions {
            let text = format!("`{}` has the extension `{extension}`", database.name);
            conclude(PlanTopic::Database, &database.reason, text);
        }
    }

    for (path, reason) in &draft.keep {
        conclude(PlanTopic::Files, reason, describe_kept(path, reason));
    }
    for conclusion in &draft.conclusions {
        conclude(PlanTopic::Other, &conclusion.place, conclusion.text.clone());
    }

    plan
}

/// The command's line in the plan. `when` follows the command itcommand.
fn describe_command(command: &Command, when: &str) -> String {
    // The cache around a command that installs packages, and the preparation of its environment.
    let wrapper = pattern!(r"(?s)^cached .*? -- (?:bash -c '(.*)'|(.*))$");
    let preamble = pattern!(r"^python -m venv \.venv && |^env NODE_ENV=development (?:bash .*?; (.*) 2>&1 .*)?");
    let text = wrapper.replace(&command.text, "${1}${2}");
    let text = preamble.replace(&text, "${1}");
    command.summary.map_or_else(|| format!("`{text}`{when}"), str::to_owned)
}

fn describe_process(process: &Process) -> String {
    let program = describe_program(process);
    process.queues.as_ref().map_or_else(|| program.clone(), |queues| format!("{program}, and takes {queues}"))
}

fn describe_program(process: &Process) -> String {
    let name = &process.name;
    match &process.program {
        Program::Shell(text) => {
            // Matches the commands that we prepend to emulate another platform's environment.
            let preamble = pattern!(r"^(export PORT_\w+=\$PORT; )*(cd (~|~/current|/app/current) && )(exec )?");
            let text = text.strip_prefix(OWN_PROGRAMS).map_or(text.as_str(), |rest| rest.trim_start_matches("exec "));

            if text == BUILT_SERVER {
                return format!("`{name}` runs the server that the build has made");
            }
            if text.starts_with(IMPORT_CHECK)
                && let Some((_, server)) = text.split_once(" exec ")
            {
                return format!("`{name}` runs `{server}`");
            }
            format!("`{name}` runs `{}`", preamble.replace(text, ""))
        }
        Program::Files(root) => format!("the files in `{root}` are served"),
        Program::Pages(root) => format!("PHP serves the pages in `{root}`"),
        Program::Image(keys) => {
            match keys.get("image_template").or_else(|| keys.get("image")).and_then(Value::as_str) {
                Some(image) => format!("`{name}` runs the image {image}"),
                None => format!("`{name}` is built as an image"),
            }
        }
    }
}

/// The line for a kept path.
fn describe_kept(path: &KeptPath, place: &str) -> String {
    let ending = if is_guess(place) { GUESS_SUFFIX } else { "" };
    format!("the application stores data in `{path}`{ending}")
}

/// Replaces the placeholder where it is a whole word, unlike in `APP_KEY`.
fn with_name(notice: &str, name: &str) -> String {
    let is_separator = |character: char| !character.is_ascii_alphanumeric() && character != '_';
    notice
        .split_inclusive(is_separator)
        .map(|part| match part.trim_end_matches(is_separator) {
            APP_PLACEHOLDER => part.replacen(APP_PLACEHOLDER, name, 1),
            _ => part.to_owned(),
        })
        .collect()
}
