//! `nixpacks.toml`: the commands, variables and Debian packages of a language's build.

use super::add_build;
use crate::draft::programs::program;
use crate::draft::{Command, Draft, apt};
use crate::formats::document::Declaration;
use crate::source::Source;

pub(super) const FILE: &str = "nixpacks.toml";
/// The item of a list that stands for what Nixpacks would have put there.
const DEFAULTS_PLACEHOLDER: &str = "...";

/// Adds whatever the file of a platform has not declared.
pub(super) fn add(source: &Source<'_>, root: &Declaration, draft: &mut Draft) {
    for (variable, value) in root.texts("variables.*") {
        draft.env.entry(variable.key.clone()).or_insert_with(|| value.to_owned());
    }

    let items = |path| root.texts(path).filter(|(_, item)| *item != DEFAULTS_PLACEHOLDER);
    for (item, name) in items("phases.*.aptPkgs") {
        apt::add(name, &item.place, source, draft);
    }

    let platform_build = std::mem::take(&mut draft.declared_build);
    let mut steps = Vec::from_iter(items("phases.setup.cmds").chain(items("phases.install.cmds")));
    if platform_build.is_empty() {
        steps.extend(root.texts("phases.build.cmds"));
        if root.get("phases.build.cmds").is_none() && !steps.is_empty() {
            steps.push((root, DEFAULTS_PLACEHOLDER));
        }
    }

    // Any declared command replaces the script `build` of Node.js, so the defaults must call it.
    let package = Declaration::open(source, "package.json");
    let has_script = package.is_ok_and(|package| package.get("scripts.build").is_some());
    for (item, command) in steps {
        if command != DEFAULTS_PLACEHOLDER {
            add_build(source, command, &item.place, draft);
        } else if has_script {
            let build = Command::new("npm run build", "package.json");
            draft.declared_build.push(build);
        }
    }
    draft.declared_build.extend(platform_build);

    if draft.has_no_processes()
        && let Some(command) = root.text("start.cmd")
        && !command.trim().is_empty()
    {
        draft.serve(program(None, command), FILE);
    }
}
