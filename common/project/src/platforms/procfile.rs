//! `Procfile`: one process per line, as on Heroku and with foreman.

use crate::Source;
use crate::languages::php;
use crate::plan::draft::write::with_exec;
use crate::plan::draft::{Command, Draft, Process, Program, WEB};

pub(crate) const FILE: &str = "Procfile";
/// The names of release commands, on Heroku and on Divio.
const RELEASE: [&str; 2] = ["release", "migrate"];
/// Heroku's web servers for PHP. The last argument is the directory.
const PHP_SERVERS: [&str; 2] = ["heroku-php-apache2", "heroku-php-nginx"];
/// Sourced before each process, as on Heroku.
const PROFILE: &str = ".profile";

/// Adds the processes of a Procfile; returns false if it is missing or empty.
pub(crate) fn add(source: &Source<'_>, draft: &mut Draft) -> bool {
    let Some(text) = source.text(FILE) else {
        return false;
    };
    let mut names = Vec::new();
    for (number, line) in (1_u32..).zip(text.lines()) {
        let line = line.trim();
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let location = format!("{FILE}:{number}");
        let Some((name, command)) = read(line) else {
            draft.notice(format!("{location}: `{line}` is not a line such as `web: COMMAND`, and is left out"));
            continue;
        };
        if RELEASE.contains(&name) {
            if let Some(before) = draft.release.pop() {
                draft.notice(format!("{}: `{}` is replaced by {location}", before.reason, before.text));
            }
            // On Heroku, the last command of a pipe decides, so `yes | …` may end with a broken pipe.
            let command = match command.contains('|') {
                true => format!("set +o pipefail; {command}"),
                false => command.to_owned(),
            };
            draft.release.push(Command::new(command, &location));
            continue;
        }
        let mut process = process(source, name, command, &location);
        process.is_worker = process.name != WEB;
        // As on Heroku, processes other than `web` do not run until they are scaled.
        process.quantity = process.is_worker.then_some(0);
        // If a name is repeated, the last line is used.
        if let Some(before) = names.iter().position(|known| *known == name) {
            names.remove(before);
            draft.processes.remove(before);
        }
        names.push(name);
        draft.add_process(process);
        if draft.has_too_many_processes() {
            break;
        }
    }
    !(draft.processes.is_empty() && draft.release.is_empty())
}

fn process(source: &Source<'_>, name: &str, command: &str, reason: &str) -> Process {
    let (before, last) = command.rsplit_once("&&").unwrap_or(("", command));
    let last = last.trim();
    let mut words = last.split_whitespace();
    let first = words.next().unwrap_or_default();
    let program = first.rsplit('/').next().unwrap_or(first);
    let is_page_server = PHP_SERVERS.contains(&program) || last.trim_matches('"').starts_with("php-fpm");
    if is_page_server {
        let mut named = None;
        while let Some(word) = words.next().filter(|_| !last.contains("php-fpm")) {
            // Options for configuration files of Apache, nginx and PHP, each with a value.
            if word.starts_with('-') {
                words.next();
            } else {
                named = Some(word);
            }
        }
        let root = named.or_else(|| php::root(source).map(|(_, root)| root)).unwrap_or(".");
        let root = root.trim_end_matches('/');
        let mut process = Process::new(name, Program::Pages(root.to_owned()), reason);
        // The platform replaces a web server that is started in the background.
        let before = before.trim();
        if !before.is_empty() && !before.contains("nginx") {
            process.startup(before, reason);
        }
        return process;
    }
    let command = match source.has(PROFILE) {
        true => format!(". ./{PROFILE}; {}", with_exec(command)),
        false => command.to_owned(),
    };
    Process::new(name, Program::Shell(command), reason)
}

/// The name of a process, and its command.
fn read(line: &str) -> Option<(&str, &str)> {
    let (name, command) = line.split_once(':').or_else(|| line.split_once(' '))?;
    let is_allowed = |character: char| character.is_ascii_alphanumeric() || "-_".contains(character);
    let (name, command) = (name.trim(), command.trim());
    if name.is_empty() || command.is_empty() || !name.chars().all(is_allowed) {
        return None;
    }
    Some((name, command))
}
