//! The plan of a draft: what a person must check, each line with the file that it comes from.

use common::application::keep::KeptPath;
use common::manifest::service;
use common::plan::{PlanItem, PlanTopic};
use common::toolchain::Tool;
use serde_json::Value;

use super::member::OWN_PROGRAMS;
use super::{APP_PLACEHOLDER, BUILT_SERVER, Command, Draft, GUESS_SUFFIX, IMPORT_CHECK, Process, Program};
use crate::pattern::pattern;

impl Draft {
    /// The conclusions, the warnings and the notices.
    pub(super) fn plan(&self) -> Vec<PlanItem> {
        let mut plan = self.concluded_items();
        let named = |text: &String| with_name(text, &self.name);
        plan.extend(self.warnings.iter().map(named).map(PlanItem::warning));
        plan.extend(self.notices.iter().map(named).map(PlanItem::notice));
        plan
    }

    fn concluded_items(&self) -> Vec<PlanItem> {
        let mut plan = Vec::new();
        let mut conclude = |topic, place: &str, text: String| {
            plan.push(PlanItem { topic: Some(topic), ..PlanItem::conclusion(place, text) });
        };
        for tool in self.tools.values() {
            conclude(PlanTopic::Language, &tool.reason, tool.summary.clone());
        }

        let has_toolchain = |plugin| Tool::of_runtime(plugin).is_some_and(|tool| self.tools.contains_key(tool.name));
        if let Some(language) = &self.language
            && !has_toolchain(language.plugin)
        {
            let name = language.plugin.rsplit('.').next().unwrap_or_default();
            let text = format!("{name}, version {}", language.version);
            conclude(PlanTopic::Language, &language.reason, text);
        }

        for (name, reason) in &self.apt {
            let text = format!("the Debian package `{}`", name.trim_end_matches('?'));
            conclude(PlanTopic::Build, reason, text);
        }
        for (commands, when) in [(&self.prepare, ""), (&self.release_commands, " runs before each release")] {
            for command in commands.iter().filter(|command| command.summary != Some("")) {
                conclude(PlanTopic::Build, &command.reason, command.describe(when));
            }
        }

        for process in &self.processes {
            conclude(PlanTopic::Start, &process.reason, process.describe());
        }

        for database in &self.databases {
            let plugin = service::server(database.plugin).map_or(database.plugin, |server| server.shared);
            let title = service::database(plugin).map_or("database", |kind| kind.title);
            let version = String::from_iter(database.version.map(|major| format!(" {major}")));
            let text = format!("`{}` is a {title}{version}", database.name);
            conclude(PlanTopic::Database, &database.reason, text);
        }

        for (path, reason) in &self.keep {
            conclude(PlanTopic::Files, reason, describe_kept(path, reason));
        }
        for conclusion in &self.conclusions {
            conclude(PlanTopic::Other, &conclusion.place, conclusion.text.clone());
        }

        plan
    }
}

impl Command {
    /// The command's line in the plan. `when` follows the command itself.
    fn describe(&self, when: &str) -> String {
        // The cache around a command that installs packages, and the preparation of its environment.
        let wrapper = pattern!(r"(?s)^cached .*? -- (?:bash -c '(.*)'|(.*))$");
        let preamble = pattern!(r"^python -m venv \.venv && |^env NODE_ENV=development (?:bash .*?; (.*) 2>&1 .*)?");
        let command = wrapper.replace(&self.text, "${1}${2}");
        let command = preamble.replace(&command, "${1}");
        self.summary.map_or_else(|| format!("`{command}`{when}"), str::to_owned)
    }
}

impl Process {
    fn describe(&self) -> String {
        let name = &self.name;
        match &self.program {
            Program::Shell(text) => {
                // Matches the commands that we prepend to emulate another platform's environment.
                let preamble = pattern!(r"^(export PORT_\w+=\$PORT; )*(cd (~|~/current|/app/current) && )(exec )?");
                let text =
                    text.strip_prefix(OWN_PROGRAMS).map_or(text.as_str(), |rest| rest.trim_start_matches("exec "));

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
}

/// True for a line of code, which only suggests a path, unlike a whole file or another platform's file.
pub(crate) fn is_guess(place: &str) -> bool {
    pattern!(r"\.([cm]?[jt]sx?|py|rb|php):\d+$").is_match(place)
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
