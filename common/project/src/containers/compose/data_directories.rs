//! The directories that a compose file keeps for the project's own image, when only that image runs.

use std::path::Path;

use common::application::image::{absolute_path, is_disposable};
use common::manifest::tree::{Entry, Node};

use super::own_variables::beside;
use super::{is_public, load, other_directory, product_of, services_of, variables};
use crate::Source;
use crate::containers::docker;
use crate::pattern::pattern;
use crate::plan::draft::Draft;

/// Adds the data directories of the service that runs the project's image, and the variables that point into them.
pub(crate) fn add_volumes(source: &Source<'_>, draft: &mut Draft) {
    let Some((file, Ok(root))) = load(source) else {
        return;
    };

    let is_own = |entry: &&Entry| {
        let image = super::image_of(entry);
        let is_built = entry.value.get("build").is_some() && other_directory(&entry.value).is_none();
        is_built || product_of(image).eq_ignore_ascii_case(&draft.name)
    };
    let Some(service) = services_of(&root).iter().filter(is_own).min_by_key(|entry| !is_public(&entry.value)) else {
        return;
    };

    let reason = format!("{file}:{}", service.position.line);
    for path in add_mounts(source, &service.value, &reason, draft) {
        for (name, value) in variables(service.value.get("environment")) {
            if let Some(value) = value
                && !value.contains('$')
                && is_below(&value, &path)
            {
                draft.env.entry(name).or_insert(value);
            }
        }
    }
}

/// Adds the data directories of a service, and returns them.
pub(super) fn add_mounts(source: &Source<'_>, service: &Node, reason: &str, draft: &mut Draft) -> Vec<String> {
    let mounts = service.get("volumes").into_iter().flat_map(Node::items);
    let paths = Vec::from_iter(mounts.filter_map(|mount| data_directory(source, reason, mount)));
    for path in &paths {
        draft.explain(reason, format!("the application stores data in `{path}`"));
        draft.disks.push(path.clone());
    }
    paths
}

/// True for a path or the URL of a file in a directory.
pub(crate) fn is_below(value: &str, directory: &str) -> bool {
    Path::new(&*pattern!(r"^(sqlite[\w+]*|file):/*/").replace(value, "/")).starts_with(directory)
}

/// The path of a mount in the container, unless it is for code, configuration or the machine's own files.
fn data_directory(source: &Source<'_>, place: &str, mount: &Node) -> Option<String> {
    let (from, to) = match mount.text() {
        // The default of a variable has a colon too.
        Some(text) => text.rsplit_once(":/").map(|(from, to)| (from, format!("/{to}")))?,
        None => (mount.get("source")?.text()?, mount.get("target")?.text()?.to_owned()),
    };
    let (to, options) = to.split_once(':').unwrap_or((&to, ""));

    // The paths of a file in a folder are relative to that folder.
    let local = if place.contains('/') { beside(place, from) } else { None };
    let local = local.as_deref().unwrap_or(from).trim_start_matches("./");
    let prefix = format!("{}/", local.trim_end_matches('/'));
    let is_project_file =
        |path: &String| path.strip_prefix(&prefix).is_some_and(|name| !pattern!(r"(^|/)\.\w+$").is_match(name));

    let is_read_only = options.split(',').any(|option| option == "ro");
    let project_or_system = pattern!(r"^\.{0,2}/?$|^\$\{?PWD\}?/?$|^/(etc|dev|proc|sys|run|var/run)/");
    let not_for_data = pattern!(
        r"\w\.\w+$|/\.env$|node_modules|venv|static|/(bundle|gems|vendor|deps|_?build|dist|target|\.\w+)/?$|/logs?/?$|[$]"
    );
    if is_read_only
        || project_or_system.is_match(from)
        || not_for_data.is_match(to)
        || is_disposable(to)
        || source.paths.iter().any(is_project_file)
    {
        return None;
    }

    absolute_path(to).filter(|path| Some(path) != docker::working_directory(source).as_ref())
}
