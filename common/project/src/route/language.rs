//! Chooses the language of a project that has a `package.json` beside the files of another language.
//!
//! Such a file usually only builds assets, so the other language comes first. Node.js takes its place if it has more
//! evidence of a server.

use common::manifest::runtime;

use super::LANGUAGES;
use crate::draft::{Draft, Language, Process, Program};
use crate::evidence::dependencies::Dependencies;
use crate::languages::node::{self, candidate};
use crate::source::Source;

/// Python's packages for servers that a script starts itself.
const PYTHON_SERVERS: &str =
    "django|flask|fastapi|starlette|aiohttp|tornado|bottle|sanic|quart|cherrypy|gradio|dash|nicegui|uvicorn|waitress";

/// Adds the project's language; returns false if it has none.
pub(super) fn add(source: &Source<'_>, draft: &mut Draft) -> bool {
    let Some((language, server)) = other_language(source) else { return add_first(source, draft) };

    let prefers_node = if draft.needs_server() {
        has_better_node_server(source, server.as_ref(), draft)
    } else {
        draft.processes.iter().all(|process| candidate::is_node_process(source, process))
    };
    if prefers_node {
        draft.warn(format!(
            "{} is not used, because the project runs the Node.js program of {}: if that program needs both \
             languages, run `pm init` and add the other build to the manifest",
            language.reason,
            node::FILE
        ));
        return node::add(source, draft);
    }

    add_first(source, draft);
    if draft.processes.iter().any(|process| candidate::is_node_process(source, process)) {
        node::add_packages_unless_built(source, draft);
    }
    true
}

fn add_first(source: &Source<'_>, draft: &mut Draft) -> bool {
    LANGUAGES.iter().any(|add| add(source, draft))
}

/// The language that comes before the project's `package.json`, and the server that its rules find.
fn other_language(source: &Source<'_>) -> Option<(Language, Option<Process>)> {
    if !source.has(node::FILE) || source.member.is_some() {
        return None;
    }

    let mut trial = Draft::new("");
    add_first(source, &mut trial);
    let language = trial.language.filter(|language| language.plugin != runtime::NODE)?;
    Some((language, trial.processes.into_iter().next()))
}

/// True if Node.js has more evidence of a server than the other language. Warns if both have good evidence.
fn has_better_node_server(source: &Source<'_>, other_server: Option<&Process>, draft: &mut Draft) -> bool {
    let Some(server) = candidate::find(source) else { return false };
    // The declared workers need the other language.
    let can_change = draft.processes.iter().all(|process| candidate::is_node_process(source, process));

    let Some(other_server) = other_server else {
        let configured = source.existing.start_command.as_ref();
        return can_change && configured.is_none_or(|command| candidate::runs_node(source, command));
    };
    if !server.has_server_package {
        return false;
    }
    if can_change && is_plain_script(source, other_server) {
        return true;
    }

    draft.warn(format!(
        "both {} and {} have a server, and only the first runs: to run the second instead, write a Procfile with \
         `web: {}`",
        other_server.reason,
        node::FILE,
        server.command
    ));
    false
}

/// True for a Python script such as `main.py`, if only its name suggests a server.
fn is_plain_script(source: &Source<'_>, process: &Process) -> bool {
    let is_script = matches!(&process.program, Program::Shell(command) if command.starts_with("python "));
    let reads_port = source.text(&process.reason).is_some_and(|text| text.contains("PORT"));
    is_script && !reads_port && !Dependencies::python(source).has(PYTHON_SERVERS)
}
