//! The installation of a Python project's packages, which later builds reuse.
//!
//! If the project is a package itself, or has local packages, each later build repeats the installation in the reused
//! environment. pip and uv then replace only the project's own code.

use common::launch::quoted;
use common::pattern::pattern;

use crate::draft::Draft;
use crate::evidence::dependencies::included;
use crate::languages::members::is_aside;
use crate::source::Source;

/// The command that installs the packages of `uv.lock`.
pub(crate) const UV_SYNC: &str = ".venv/bin/pip install uv && .venv/bin/uv sync --frozen --no-dev --compile-bytecode";
/// The command that installs the packages of `pyproject.toml`, but not the project itself.
pub(super) const UV_INSTALL: &str =
    ".venv/bin/pip install uv && .venv/bin/uv pip install --python .venv -r pyproject.toml --compile-bytecode";
/// The beginning of the command that installs dependency groups, which pip knows from version 25.1 on.
pub(super) const GROUPS_INSTALL: &str = ".venv/bin/pip install --upgrade pip && .venv/bin/pip install";

/// The beginning of the commands that use uv, which then stays in the environment.
const GET_UV: &str = ".venv/bin/pip install uv && ";
/// Unlike pip, uv needs this option to compile the packages. Otherwise, each start of an instance would compile what it
/// imports. A reused environment is compiled already.
const COMPILE_OPTION: &str = " --compile-bytecode";

/// The installation of a project's packages in `.venv`.
pub(crate) struct Installation<'a> {
    /// The file with the packages.
    pub(crate) file: &'a str,
    /// The command that installs them in an existing environment.
    pub(crate) command: &'a str,
    /// The packages of the web servers that the project does not list. A server that needs none has an empty name.
    pub(crate) servers: &'a [&'a str],
}

impl Installation<'_> {
    /// Adds its commands. They run when the files change, and after a day if versions are not pinned.
    pub(crate) fn add(&self, source: &Source<'_>, draft: &mut Draft) {
        let file = self.file;
        let mut commands = format!("python -m venv .venv && {}", self.command);
        for package in self.servers.iter().filter(|package| !package.is_empty()) {
            commands = format!("{commands} && .venv/bin/pip install {package}");
        }

        // Poetry would not replace its copy of a local package.
        let text = source.text(file).unwrap_or_default();
        if file == "poetry.lock" && pattern!(r"(?m)^develop = false").is_match(&text) && text.contains("\"directory\"")
        {
            return draft.prepare(commands, file);
        }

        let own_code = self.command_for_own_code(source, &text);
        let inputs = self.inputs(source, own_code.is_some()).join(" ");
        draft.prepare(format!("cached .venv {inputs} -- bash -c '{commands}'"), file);
        if let Some(command) = own_code {
            let install_again = format!("rm -rf .venv; bash -c '{commands}'");
            draft.arrange(format!("[ \"${{CACHE_HIT:-}}\" != true ] || {command} || {{ {install_again}; }}"), file);
        }
    }

    /// The command that replaces the project's own code in a reused environment; none if that has no such code.
    fn command_for_own_code(&self, source: &Source<'_>, text: &str) -> Option<String> {
        let repeated = self.command.trim_start_matches(GET_UV).replace(COMPILE_OPTION, "");
        if self.file == "uv.lock" {
            let local =
                pattern!(r#"(?m)^name = "([\w.-]+)"\s+(?:version = \S+\s+)?source = \{ (?:editable|directory|path) "#);
            let options =
                String::from_iter(local.captures_iter(text).map(|found| format!(" --reinstall-package {}", &found[1])));
            return (!options.is_empty()).then(|| format!("{repeated} --inexact{options}"));
        }

        let has_own_code = if ["pyproject.toml", "setup.py"].contains(&self.file) {
            let only_lists_packages = self.command == UV_INSTALL || self.command.starts_with(GROUPS_INSTALL);
            !only_lists_packages || pattern!(r"tool\.uv|file:|\bdynamic *=").is_match(text)
        } else {
            let local = pattern!(
                r"(?mx)
                ^\s*(-e|--editable|\.|[\w.-]+/|[\w.-]+\.(whl|zip|tar\.gz)\b)
                | ^\s*(-f|--find-links)[\s=]+[\w.-]+(/|\s|$)
                | ^[^\#\n]*\bfile:"
            );
            let lists = included(source, self.file);
            !self.file.ends_with(".lock")
                && lists.iter().filter_map(|file| source.text(file)).any(|text| local.is_match(&text))
        };
        has_own_code.then_some(repeated)
    }

    /// The arguments of `cached`.
    fn inputs(&self, source: &Source<'_>, has_own_code: bool) -> Vec<String> {
        let mut files = included(source, self.file);
        let is_pinned = files.iter().all(|file| pins_versions(source, file));
        let has_unlocked_code = has_own_code && !self.file.ends_with(".lock");
        if has_unlocked_code {
            // A package can read its requirements from any of these, and pip does not replace a wheel of the same version.
            let list = pattern!(r"(^|/)(pyproject\.toml|setup\.(py|cfg))$|requirements.*\.(txt|in)$|\.whl$");
            let lists = source.find(|path| list.is_match(path) && !is_aside(path));
            let others = Vec::from_iter(lists.filter(|path| !files.contains(path)).cloned());
            files.extend(others);
        }

        let mut inputs: Vec<String> = files.iter().map(|file| quoted(file)).collect();
        if has_unlocked_code {
            inputs.push("--daily --ignore-other-files".to_owned());
        } else if !is_pinned {
            inputs.push("--daily".to_owned());
        }
        inputs
    }
}

/// True for a lock file, and for a list of requirements in which each has an exact version.
fn pins_versions(source: &Source<'_>, file: &str) -> bool {
    if file.ends_with(".lock") {
        return true;
    }

    let text = source.text(file).unwrap_or_default();
    let exact = pattern!(r"^[^;#]*==[^*;#]*($|[;#])");
    let is_requirement = |line: &&str| line.starts_with(char::is_alphanumeric);
    file != "pyproject.toml" && text.lines().map(str::trim).filter(is_requirement).all(|line| exact.is_match(line))
}
