//! Lets later builds reuse the packages that a `RUN` installs, as they would reuse its layer.

use common::manifest::runtime;
use common::pattern::pattern;

use crate::draft::Draft;
use crate::languages::node::installation::reusable_command;
use crate::languages::python::installation::Installation;
use crate::source::Source;

/// Adds a command that does nothing but install the project's packages. Returns false for any other command.
pub(super) fn add_reusable(source: &Source<'_>, draft: &mut Draft, command: &str, reason: &str) -> bool {
    match draft.language.as_ref().map(|language| language.plugin) {
        Some(runtime::NODE) => {
            let Some(reusable) = reusable_command(source, command) else { return false };
            draft.prepare(reusable, reason);
        }
        Some(runtime::PYTHON) => {
            let Some(file) = requirements_file(source, command) else { return false };
            let command = &format!(".venv/bin/pip install -r {file}");
            Installation { file, command, servers: &[] }.add(source, draft);
        }
        _ => return false,
    }
    true
}

/// The file of a plain `pip install -r`. The options that it may have make no difference in a new environment.
fn requirements_file<'a>(source: &Source<'_>, command: &'a str) -> Option<&'a str> {
    let plain = pattern!(
        r"^(?:python3? -m )?pip3? install(?: --no-cache-dir| --upgrade| -U)* -r (?:\./)?([\w./-]+)(?: --no-cache-dir)?$"
    );
    let (_, [file]) = plain.captures(command.trim())?.extract();
    source.has(file).then_some(file)
}
