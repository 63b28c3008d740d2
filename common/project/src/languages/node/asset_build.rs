//! The builds of a project's assets, if the script `build` at its top does not make them.

use std::collections::BTreeSet;

use common::pattern::pattern;
use serde_json::Value;

use super::{FILE, committed, script};
use crate::draft::Draft;
use crate::evidence::dockerfile;
use crate::languages::members::is_aside;
use crate::source::Source;

/// The most frontends that are checked for a missing build.
const FRONTENDS_MAX: usize = 10;

/// The script `build`, or else a script such as `build:css` if it is clear which.
pub(super) fn find<'a>(source: &Source<'_>, package: &'a Value) -> Option<&'a str> {
    if script(package, "build").is_some() {
        return Some("build");
    }

    let candidates = candidates(package);
    let dockerfile = dockerfile::built_text(source);
    let mut runs = pattern!(r"(?m)^[^#\n]*\b(?:npm|yarn|pnpm|bun) (?:run )?(build[\w:-]+)").captures_iter(&dockerfile);
    let of_dockerfile = runs.find_map(|run| candidates.iter().find(|name| **name == &run[1]));
    let of_production = || candidates.iter().find(|name| pattern!(r"^build.(prod|production|all)$").is_match(name));
    let sole = || match candidates.as_slice() {
        [name] if builds_assets(package, name) => Some(name),
        _ => None,
    };

    of_dockerfile.or_else(of_production).or_else(sole).copied()
}

/// True for a script that is named after assets, and that ends by itself.
fn builds_assets(package: &Value, name: &str) -> bool {
    let assets = pattern!(r"^build.(s?css|sass|js|assets|static|styles?|tailwind|frontend|client)$");
    let watches = pattern!(r"--watch\b| -w\b").is_match(script(package, name).unwrap_or_default());
    assets.is_match(name) && !watches
}

/// Names the scripts among which [`find`] could not choose.
pub(super) fn name_unused(package: &Value, draft: &mut Draft) {
    let candidates = candidates(package);
    if !candidates.is_empty() {
        draft.warn(format!(
            "{FILE} has no script `build`, so the build leaves out `{}`: if the site needs that, add a script \
             `build`",
            candidates.join("`, `")
        ));
    }
}

/// Names the frontends that are outside of the `built` directories, and have no committed result. They are not built,
/// because a frontend deep inside a package usually needs the project's own command around its script.
pub(super) fn name_unbuilt_frontends(source: &Source<'_>, built: &[&str], draft: &mut Draft) {
    let frontend =
        pattern!(r"(^|/)(frontend|client|ui|web|webapp|assets|static_src|theme|vue3?)/([\w-]+/)?package\.json$");
    let foreign = pattern!(r"(^|/)(docs?|static|vendor|node_modules)/");
    let is_built = |path: &str| built.iter().any(|directory| path.starts_with(&format!("{directory}/")));
    let files =
        source.find(|path| frontend.is_match(path) && !foreign.is_match(path) && !is_aside(path) && !is_built(path));

    for file in files.take(FRONTENDS_MAX) {
        let Some((directory, _)) = file.rsplit_once('/') else { continue };
        let package: Value = serde_json::from_str(&source.text(file).unwrap_or_default()).unwrap_or_default();
        if script(&package, "build").is_some() && committed::committed_result(source, directory).is_none() {
            draft.warn(format!(
                "{file}: the plan does not run its script `build`: if the site needs this frontend, build it in the \
                 script `build` of a {FILE} at the top of the project"
            ));
        }
    }
}

/// The subdirectories with a `package.json` that the project's Dockerfile enters.
pub(super) fn directories_of_dockerfile<'a>(source: &Source<'a>) -> BTreeSet<&'a str> {
    let dockerfile = dockerfile::built_text(source);
    if !pattern!(r"\b(npm|yarn|pnpm|bun)\b.* build\b").is_match(&dockerfile) {
        return BTreeSet::new();
    }

    let entered = pattern!(r"(?m)^[^#\n]*(?:\bcd|--prefix|--cwd)[ =](?:\./)?([\w-]+(?:/[\w-]+)*)");
    entered
        .captures_iter(&dockerfile)
        .filter_map(|change| source.paths.get(&format!("{}/{FILE}", &change[1])))
        .filter_map(|file| file.strip_suffix(FILE)?.strip_suffix('/'))
        .collect()
}

/// The packages that the project's Dockerfile installs globally, and that a command runs.
pub(super) fn global_tools(source: &Source<'_>, command: &str) -> Vec<String> {
    let dockerfile = dockerfile::built_text(source);
    let installations = pattern!(r"\bnpm (?:i|install) (?:-g|--global)((?: +[a-z][\w.-]*(?:@[\w.]+)?)+)");
    let is_run = |package: &&str| command.split(' ').any(|word| package.split('@').next() == Some(word));

    installations
        .captures_iter(&dockerfile)
        .flat_map(|installation| installation[1].split(' ').filter(is_run).map(str::to_owned).collect::<Vec<_>>())
        .filter(|package| !package.is_empty())
        .collect()
}

fn candidates(package: &Value) -> Vec<&str> {
    let other_purpose = pattern!(r"docs?\b|storybook|test|dev|watch|electron|mobile|android|ios\b|desktop|extension");
    let names = package.get("scripts").and_then(Value::as_object).into_iter().flat_map(|scripts| scripts.keys());

    names
        .map(String::as_str)
        .filter(|name| pattern!(r"^build[:-]").is_match(name) && !other_purpose.is_match(name))
        .collect()
}
