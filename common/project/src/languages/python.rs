//! Python: packages installed by pip or uv in a virtual environment, and the web server for the framework.

pub(crate) mod installation;
mod poetry;
pub(crate) mod server;
mod wheels;

use common::manifest::runtime;

use self::installation::{GROUPS_INSTALL, Installation, UV_INSTALL, UV_SYNC};
use crate::draft::{Command, Draft, Program};
use crate::evidence::dependencies::{Dependencies, Dependency, production_groups, requirements_file};
use crate::formats::toml::toml_text;
use crate::languages::node;
use crate::languages::version::VersionSource;
use crate::source::Source;

pub(crate) use server::flask_application;

const VERSION_SOURCE: VersionSource =
    VersionSource { plugin: runtime::PYTHON, files: &[".python-version", "runtime.txt"], numbers: 2 };
/// Files that only Python projects have, and the commands that install their packages.
const INSTALL_COMMANDS: [(&str, &str); 6] = [
    ("uv.lock", UV_SYNC),
    ("requirements.txt", ".venv/bin/pip install -r requirements.txt"),
    (
        "Pipfile.lock",
        "python -m venv /tmp/pipenv && /tmp/pipenv/bin/pip install pipenv && VIRTUAL_ENV=$PWD/.venv \
         /tmp/pipenv/bin/pipenv sync",
    ),
    (
        poetry::LOCK_FILE,
        "python -m venv /tmp/poetry && /tmp/poetry/bin/pip install poetry && VIRTUAL_ENV=$PWD/.venv \
         /tmp/poetry/bin/poetry install --only main --no-root --compile",
    ),
    ("pyproject.toml", ".venv/bin/pip install ."),
    ("setup.py", ".venv/bin/pip install ."),
];

/// The lock file of PDM, and the command that installs its packages.
const PDM: (&str, &str) = (
    "pdm.lock",
    "python -m venv /tmp/pdm && /tmp/pdm/bin/pip install pdm && VIRTUAL_ENV=$PWD/.venv /tmp/pdm/bin/pdm sync \
     --prod --no-self",
);

/// The facts about a Python project. `server` finds its program.
struct Facts {
    /// The file with the project's packages, and the command that installs them.
    packages: Option<(&'static str, String)>,
    is_django: bool,
}

fn detect(source: &Source<'_>) -> Option<Facts> {
    (is_project(source) && source.member.is_none()).then(|| Facts {
        packages: packages(source),
        is_django: source.has("manage.py") && server::django(source).is_some(),
    })
}

/// Adds a Python project; returns false for other projects.
pub(crate) fn add(source: &Source<'_>, draft: &mut Draft) -> bool {
    let Some(facts) = detect(source) else {
        return false;
    };

    add_language(source, draft);
    let server = if draft.needs_server() { server::find(source) } else { None };

    if source.has("bin/pre_compile") {
        draft.prepare("bash bin/pre_compile", "bin/pre_compile");
    }
    if let Some((file, install)) = &facts.packages {
        let server_package = server.as_ref().map_or("", |server| server.package);
        let servers = if names_package(source, server_package) { None } else { Some(server_package) };
        Installation { file, command: install, servers: servers.as_slice() }.add(source, draft);
        if *file == poetry::LOCK_FILE {
            poetry::add_own_commands(source, draft);
        }

        // Some server configurations refer to this variable.
        draft.set("VIRTUAL_ENV", "/app/.venv");
    }

    node::add_assets(source, draft);
    node::add_other_assets(source, draft);
    draft.build_as_declared();
    if facts.is_django && draft.needs_server() && draft.release_commands.is_empty() {
        let migrate = "python manage.py migrate --noinput";
        draft.release_commands.push(Command::new(migrate, "manage.py"));
    }

    add_django_steps(source, draft);
    if source.has("bin/post_compile") {
        draft.prepare("bash bin/post_compile", "bin/post_compile");
    }

    if let Some(server) = server {
        draft.serve(Program::Shell(server.command), &server.reason);
    }
    true
}

/// Adds the version of Python, and its variables.
pub(crate) fn add_language(source: &Source<'_>, draft: &mut Draft) {
    let reason = packages(source).map_or("manage.py", |(file, _)| file);
    draft.language = Some(VERSION_SOURCE.language(source, draft, declared_version(source), reason));
    wheels::fit(source, reason, draft);
    draft.set("PYTHONUNBUFFERED", "1");
}

/// Adds the build steps and the notices that Django's settings call for.
fn add_django_steps(source: &Source<'_>, draft: &mut Draft) {
    if let Some(path) = settings_with(source, "\"DYNO\"") {
        draft.notice(format!(
            "{path} checks `DYNO`, which only Heroku sets: for the same behavior as there, such as redirects to \
             HTTPS, run `pm env set APP DYNO=web.1`"
        ));
    }

    if source.has("manage.py") && settings_with(source, "STATIC_ROOT").is_some() {
        draft.prepare("python manage.py collectstatic --noinput", "manage.py");
    }

    if let Some(path) = settings_with(source, "COMPRESS_OFFLINE = True")
        && source.has("manage.py")
        && !source.has("bin/post_compile")
    {
        // Production may not use these settings, so a failure does not stop the build.
        draft.script(
            "python manage.py compress --force || echo 'could not compress: pages that need that will fail'",
            path,
            "`python manage.py compress`",
        );
    }
}

/// True if the project has files that only Python projects have.
pub(crate) fn is_project(source: &Source<'_>) -> bool {
    packages(source).is_some() || source.has("manage.py") || source.has(".python-version")
}

/// The file with the project's packages, and the command that installs them.
fn packages(source: &Source<'_>) -> Option<(&'static str, String)> {
    let first_listed = INSTALL_COMMANDS.into_iter().find(|(file, _)| source.has(file));
    let is_locked = first_listed.is_some_and(|(file, _)| file.ends_with(".lock"));
    let is_application = || {
        source.text("pyproject.toml").is_some_and(|text| text.contains("[project]") && !text.contains("[build-system]"))
    };

    match requirements_file(source) {
        // uv would download the exact version in `.python-version`.
        _ if source.has("uv.lock") => first_listed.map(|(file, install)| (file, format!("{install} --python .venv"))),
        _ if !is_locked && source.has(PDM.0) && source.toolchains.is_some() => Some((PDM.0, PDM.1.to_owned())),
        _ if is_locked => first_listed.map(|(file, install)| (file, install.to_owned())),
        Some(file) => {
            let limits = wheels::constraints(source, file);
            Some((file, format!(".venv/bin/pip install -r {file}{limits}")))
        }
        // pip would try to build a package from `pyproject.toml`.
        None if is_application() => Some(("pyproject.toml", UV_INSTALL.to_owned())),
        None => install_groups(source).or_else(|| first_listed.map(|(file, install)| (file, install.to_owned()))),
    }
}

/// The file and the command for a project that only has dependency groups.
fn install_groups(source: &Source<'_>) -> Option<(&'static str, String)> {
    let groups = production_groups(source);
    if groups.is_empty() {
        return None;
    }
    Some(("pyproject.toml", format!("{GROUPS_INSTALL} --group {}", groups.join(" --group "))))
}

/// The version of Python in the file that describes the project.
fn declared_version(source: &Source<'_>) -> Option<(String, &'static str)> {
    let project = source.text("pyproject.toml").and_then(|text| required_version(&text));
    project.map(|range| (range, "pyproject.toml")).or_else(|| {
        source.toolchains?;
        let series = toml_text(&source.text("Pipfile")?, &["requires", "python_version"])?;
        Some((series, "Pipfile"))
    })
}

/// The version of Python that a project asks for.
fn required_version(project: &str) -> Option<String> {
    toml_text(project, &["project", "requires-python"])
        .or_else(|| toml_text(project, &["tool", "poetry", "dependencies", "python"]))
}

/// The Django settings file that contains this text outside comments.
pub(crate) fn settings_with<'a>(source: &Source<'a>, wanted: &str) -> Option<&'a str> {
    source
        .paths
        .iter()
        .filter(|path| path.contains("settings") && path.ends_with(".py"))
        .find(|path| {
            let text = (source.read)(path).unwrap_or_default();
            text.lines().map(str::trim_start).any(|line| !line.starts_with('#') && line.contains(wanted))
        })
        .map(String::as_str)
}

fn names_package(source: &Source<'_>, name: &str) -> bool {
    let is_installed = |dependency: &Dependency| {
        !["pyproject.toml", "Pipfile", "setup.cfg", "setup.py"].contains(&dependency.file.as_str())
    };
    Dependencies::python(source).get(name).is_some_and(is_installed)
}
