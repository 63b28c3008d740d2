//! `Procfile`: one process per line, as on Heroku and with foreman.

use common::pattern::pattern;

use crate::draft::programs::with_exec;
use crate::draft::{Command, Draft, Process, Program, WEB};
use crate::evidence::dependencies::Dependencies;
use crate::languages::php;
use crate::source::Source;

pub(crate) const FILE: &str = "Procfile";
/// The names of release commands, on Heroku and on Divio.
const RELEASE_COMMAND_NAMES: [&str; 2] = ["release", "migrate"];
/// Heroku's web servers for PHP. The last argument is the directory.
const PHP_SERVERS: [&str; 2] = ["heroku-php-apache2", "heroku-php-nginx"];
/// Sourced before each process, as on Heroku.
const PROFILE_FILE: &str = ".profile";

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

        if RELEASE_COMMAND_NAMES.contains(&name) {
            if let Some(earlier) = draft.release_commands.pop() {
                draft.notice(format!("{}: `{}` is replaced by {location}", earlier.reason, earlier.text));
            }
            // On Heroku, only the last command of a pipe decides the exit code, so `yes | …` may end with a broken
            // pipe.
            let command =
                if command.contains('|') { format!("set +o pipefail; {command}") } else { command.to_owned() };
            draft.release_commands.push(Command::new(command, &location));
            continue;
        }

        let mut process = process(source, name, command, &location);
        process.is_worker = process.name != WEB;
        // As on Heroku, processes other than `web` do not run until they are scaled.
        process.quantity = process.is_worker.then_some(0);

        // If a name is repeated, the last line is used.
        if let Some(index) = names.iter().position(|earlier| *earlier == name) {
            names.remove(index);
            draft.processes.remove(index);
        }
        names.push(name);
        draft.add_process(process);
        if draft.has_too_many_processes() {
            break;
        }
    }

    draft.lacks_web = omits_server(source, &draft.processes);
    !(draft.processes.is_empty() && draft.release_commands.is_empty())
}

/// True if the project has a web framework, but the Procfile has only workers, and none of them is the application
/// itself. A chat bot, for example, often has `worker: node index.js` and a page for its monitoring.
fn omits_server(source: &Source<'_>, processes: &[Process]) -> bool {
    let application = pattern!(concat!(
        r"gunicorn|uvicorn|daphne|puma|rackup|server\b|PORT|(npm|yarn|pnpm|bun)( run)? start(:prod)?$|node \.$|",
        r"(node|tsx|python3?|ruby) (\./)?(src/|dist/)?(app|main|index|bot|run|web)(\.\w+)?$",
    ));
    let is_background = |process: &Process| {
        process.is_worker && matches!(&process.program, Program::Shell(command) if !application.is_match(command))
    };
    let has_framework = || {
        source.has("config.ru")
            || source.has("bin/rails")
            || source.has("artisan")
            || Dependencies::python(source).has("django|flask|fastapi")
            || Dependencies::node(source).has("express|fastify|koa|hono|next|nuxt|@nestjs/core|@sveltejs/kit")
    };

    !processes.is_empty() && processes.iter().all(is_background) && has_framework()
}

fn process(source: &Source<'_>, name: &str, command: &str, reason: &str) -> Process {
    let (setup, last_step) = command.rsplit_once("&&").unwrap_or(("", command));
    let last_step = last_step.trim();
    let first_word = last_step.split_whitespace().next().unwrap_or_default();
    let program = first_word.rsplit('/').next().unwrap_or(first_word);
    let is_page_server = PHP_SERVERS.contains(&program) || last_step.trim_matches('"').starts_with("php-fpm");

    if is_page_server {
        let root =
            directory_argument(last_step).or_else(|| php::root(source).map(|root| root.directory)).unwrap_or(".");
        let root = root.trim_end_matches('/');
        let mut process = Process::new(name, Program::Pages(root.to_owned()), reason);
        // The platform replaces a web server that is started in the background.
        let setup = setup.trim();
        if !setup.is_empty() && !setup.contains("nginx") {
            process.startup(setup, reason);
        }
        return process;
    }

    let command = if source.has(PROFILE_FILE) {
        format!(". ./{PROFILE_FILE}; {}", with_exec(command))
    } else {
        command.to_owned()
    };
    Process::new(name, Program::Shell(command), reason)
}

/// The directory that the command of a PHP web server names: its last argument that does not belong to an option.
fn directory_argument(command: &str) -> Option<&str> {
    if command.contains("php-fpm") {
        return None;
    }

    let mut directory = None;
    let mut words = command.split_whitespace().skip(1);
    while let Some(word) = words.next() {
        // Options for configuration files of Apache, nginx and PHP, each with a value.
        if word.starts_with('-') {
            words.next();
        } else {
            directory = Some(word);
        }
    }
    directory
}

/// The name of a process, and its command.
fn read(line: &str) -> Option<(&str, &str)> {
    let (name, command) = line.split_once(':').or_else(|| line.split_once(' '))?;
    let is_allowed = |character: char| character.is_ascii_alphanumeric() || "-_".contains(character);
    let name = name.trim();
    let command = command.trim();
    if name.is_empty() || command.is_empty() || !name.chars().all(is_allowed) {
        return None;
    }
    Some((name, command))
}
