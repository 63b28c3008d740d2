//! Follows a command through the scripts of `package.json` and the shell files that it calls.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use common::pattern::pattern;
use serde_json::Value;

use crate::evidence::dockerfile;
use crate::formats::dockerfile::{read, shell};
use crate::source::Source;

const PACKAGE_FILE: &str = "package.json";
/// The most scripts that are read for one command. Real projects have up to a handful.
const SCRIPTS_MAX: usize = 32;

/// A shell file, or a script of `package.json`.
pub(crate) struct Script {
    /// The file that contains it.
    pub(crate) path: String,
    pub(crate) lines: Vec<ScriptLine>,
}

/// A line that is neither a comment nor a message.
#[derive(Clone)]
pub(crate) struct ScriptLine {
    pub(crate) text: String,
    /// True if the line, or the call of its script, may depend on a condition.
    pub(crate) is_conditional: bool,
}

/// The scripts that a command calls, directly or through other scripts. The nearest come first.
pub(crate) fn called_by(source: &Source<'_>, command: &str) -> Vec<Script> {
    // A missing or invalid package.json has no scripts.
    let package: Value = serde_json::from_str(&source.text(PACKAGE_FILE).unwrap_or_default()).unwrap_or_default();
    let mut pending = VecDeque::from(read_lines(command));
    let mut seen = BTreeSet::new();
    let mut scripts = Vec::new();
    let files = paths_by_name(source);

    while let Some(caller) = pending.pop_front() {
        let mut called = package_scripts(&package, &caller.text);
        called.extend(shell_files(source, &files, &caller.text));

        for (path, text) in called {
            if scripts.len() == SCRIPTS_MAX {
                return scripts;
            }
            let mut lines = read_lines(&text);
            if !seen.insert((path.clone(), text)) {
                continue;
            }

            for line in &mut lines {
                line.is_conditional |= caller.is_conditional;
            }
            pending.extend(lines.iter().cloned());
            scripts.push(Script { path, lines });
        }
    }
    scripts
}

/// The shell files that the image runs when it starts, beginning with its entry point.
pub(crate) fn of_image(source: &Source<'_>) -> Vec<Script> {
    let arguments = ["ENTRYPOINT", "CMD"].into_iter().filter_map(|name| dockerfile::last_arguments(source, name));
    let command = Vec::from_iter(arguments.map(|text| shell(&text))).join(" ");
    let words = Vec::from_iter(command.split(' ').map(|word| copied_file(source, word).unwrap_or_else(|| word.into())));

    let mut scripts = called_by(source, &words.join(" "));
    scripts.retain(|script| script.path != PACKAGE_FILE);
    scripts
}

/// The project's file that the Dockerfile copies to a path, perhaps under another name.
fn copied_file(source: &Source<'_>, target: &str) -> Option<String> {
    let instructions = read(&dockerfile::built_text(source));
    instructions.iter().rev().filter(|instruction| instruction.name == "COPY").find_map(|instruction| {
        let (origins, destination) = instruction.rest.rsplit_once(' ')?;
        let origin = origins.rsplit(' ').next()?.trim_start_matches("./");
        (destination == target && source.has(origin)).then(|| origin.to_owned())
    })
}

fn read_lines(text: &str) -> Vec<ScriptLine> {
    let comment_or_message = pattern!(r"^\s*(#|$|(echo|printf) [^&;|`(>]*$)");
    let branch = pattern!(r"^\s|\b(if|then|else|case|test) |\bif-env\b|\|\||\] *&&");
    let early_end = pattern!(r"\b(exec|exit)\b");

    let mut may_have_ended = false;
    let mut lines = Vec::new();
    for line in text.lines().filter(|line| !comment_or_message.is_match(line)) {
        let is_conditional = may_have_ended || branch.is_match(line);
        may_have_ended |= is_conditional && early_end.is_match(line);
        lines.push(ScriptLine { text: line.to_owned(), is_conditional });
    }
    lines
}

/// The file and the text of each script of `package.json` that a line runs.
fn package_scripts(package: &Value, line: &str) -> Vec<(String, String)> {
    let calls = pattern!(r"\b(?:(?:npm|yarn|pnpm|bun) +(?:run(?:-script)? +)?|npm:)([\w:.-]+)");
    let mut scripts = Vec::new();
    for call in calls.captures_iter(line) {
        for prefix in ["pre", "", "post"] {
            let script = package.pointer(&format!("/scripts/{prefix}{}", &call[1])).and_then(Value::as_str);
            scripts.extend(script.map(|text| (PACKAGE_FILE.to_owned(), text.to_owned())));
        }
    }
    scripts
}

/// The path and the text of each shell file that a line names.
fn shell_files(source: &Source<'_>, files: &PathsByName<'_>, line: &str) -> Vec<(String, String)> {
    pattern!(r"[\w./-]+")
        .find_iter(line)
        .map(|word| word.as_str())
        .filter(|word| word.contains('/') || word.ends_with(".sh") || word.ends_with("entrypoint"))
        .filter_map(|word| closest_path(files, word))
        .filter_map(|path| Some((path.clone(), source.text(path)?)))
        .filter(|(path, text)| path.ends_with(".sh") || pattern!(r"^#!.*sh\b").is_match(text))
        .collect()
}

/// The file whose path ends most like `written`. The beginnings differ, because scripts change their directory, and
/// images move files.
fn closest_path<'a>(files: &PathsByName<'a>, written: &str) -> Option<&'a String> {
    let shared_names =
        |path: &str| path.rsplit('/').zip(written.rsplit('/')).take_while(|(left, right)| left == right).count();

    files
        .get(file_name(written))?
        .iter()
        .copied()
        .min_by_key(|path| (std::cmp::Reverse(shared_names(path)), path.matches('/').count()))
}

/// The project's paths, by the name of their file.
type PathsByName<'a> = BTreeMap<&'a str, Vec<&'a String>>;

fn paths_by_name<'a>(source: &Source<'a>) -> PathsByName<'a> {
    let mut files = PathsByName::new();
    for path in source.paths {
        files.entry(file_name(path)).or_default().push(path);
    }
    files
}

fn file_name(path: &str) -> &str {
    path.rsplit_once('/').map_or(path, |(_, name)| name)
}
