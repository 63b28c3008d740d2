//! Workspaces of uv. All members share one virtual environment at the top, and each application becomes a type.

use std::collections::BTreeSet;

use common::launch::quoted;
use common::pattern::{capture, pattern};

use crate::draft::{Command, Draft, Process, Program, label};
use crate::languages::members::{self, Patterns, within};
use crate::languages::python::installation::{Installation, UV_SYNC};
use crate::languages::python::{self, server};
use crate::needs;
use crate::source::Source;

const PYPROJECT_FILE: &str = "pyproject.toml";

/// Adds a workspace whose top has no program; returns false for other projects.
pub(crate) fn add(source: &Source<'_>, draft: &mut Draft) -> bool {
    // `uv init` leaves a `main.py` at the top, which needs no server's package.
    let has_own_server = || server::find(source).is_some_and(|server| !server.package.is_empty());
    if source.member.is_none() && !draft.has_no_processes() {
        return false;
    }
    let Some(workspace) = Workspace::find(source) else {
        return false;
    };
    if source.member.is_none() && has_own_server() {
        return false;
    }

    python::add_language(source, draft);
    let command = format!("{UV_SYNC} --all-packages --python .venv");
    let servers = Vec::from_iter(workspace.servers.iter().copied());
    Installation { file: "uv.lock", command: &command, servers: &servers }.add(source, draft);
    draft.set("VIRTUAL_ENV", "/app/.venv");

    workspace.add(source, draft);
    true
}

/// True if a member uses other members, so that it cannot be installed on its own.
pub(crate) fn uses_members(paths: &BTreeSet<String>, read: &dyn Fn(&str) -> Option<String>, directory: &str) -> bool {
    let text = read(&format!("{directory}/{PYPROJECT_FILE}")).unwrap_or_default();
    pattern!(r"\bworkspace *= *true").is_match(&text)
        && directories(paths, read).iter().any(|member| member == directory)
}

/// The directories of the members.
fn directories(paths: &BTreeSet<String>, read: &dyn Fn(&str) -> Option<String>) -> Vec<String> {
    let text = if paths.contains("uv.lock") { read(PYPROJECT_FILE).unwrap_or_default() } else { String::new() };
    let list = |key| crate::formats::toml::toml_list(&text, &["tool", "uv", "workspace", key]);
    let included = list("members");
    let excluded = list("exclude");
    let patterns = Patterns::new(&included, &excluded);

    paths
        .iter()
        .filter_map(|path| path.strip_suffix(PYPROJECT_FILE)?.strip_suffix('/'))
        .filter(|directory| patterns.matches(directory))
        .map(str::to_owned)
        .collect()
}

/// The applications of a workspace whose top has no program.
struct Workspace {
    applications: BTreeSet<String>,
    /// The packages of the web servers that they need.
    servers: BTreeSet<&'static str>,
}

impl Workspace {
    /// Finds the applications; none if there are none.
    fn find(source: &Source<'_>) -> Option<Self> {
        let mut workspace = Self { applications: BTreeSet::new(), servers: BTreeSet::new() };
        for directory in directories(source.paths, source.read) {
            let is_wanted = source.member.map_or_else(|| !members::is_aside(&directory), |member| member == directory);
            if is_wanted && let Some(server) = within(source, &directory, |source| program(source, &directory)) {
                workspace.servers.insert(server.package);
                workspace.applications.insert(directory);
            }
        }
        (!workspace.applications.is_empty()).then_some(workspace)
    }

    /// Adds the types and the needs of the applications.
    fn add(&self, source: &Source<'_>, draft: &mut Draft) {
        for directory in &self.applications {
            let mut member_draft = members::new_draft(source, directory, draft);
            member_draft.prefix = format!("{directory}/");
            within(source, directory, |source| {
                let process = program(source, directory)
                    .map(|server| Process::new("web", Program::Shell(server.command), &server.reason));
                member_draft.processes.extend(process);
                if source.has("manage.py") {
                    member_draft.release_commands.push(Command::new("python manage.py migrate --noinput", "manage.py"));
                }
                needs::add(source, &mut member_draft);
            });

            for process in &mut member_draft.processes {
                process.name = label(members::type_name(source, directory));
                process.is_worker = is_worker(directory);
            }
            draft.add_member(directory, member_draft);
        }
        members::finish(source, PYPROJECT_FILE, &self.applications, draft);
    }
}

fn is_worker(directory: &str) -> bool {
    members::is_worker(directory.rsplit('/').next().unwrap_or_default())
}

/// The program of a member: its web server, or the first script of a worker.
fn program(source: &Source<'_>, directory: &str) -> Option<server::WebServer> {
    let text = source.text(PYPROJECT_FILE).unwrap_or_default();
    let script = capture(pattern!(r#"(?m)^\[project\.scripts\]\s+"?([\w.-]+)"? *="#), &text);
    if let Some(script) = script
        && is_worker(directory)
    {
        return Some(server::WebServer { command: quoted(script), package: "", reason: PYPROJECT_FILE.to_owned() });
    }
    // A library may have a `main.py` too.
    server::find(source).filter(|server| !server.command.starts_with("python ") || is_worker(directory))
}
