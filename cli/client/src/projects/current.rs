//! Finds the application that a directory belongs to.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use common::api::ApplicationView;

use super::manifest;
use super::origin::Project;
use crate::error::{CommandError, CommandResult};

const ACTION: &str = "find the application of this directory";

/// The application of the nearest project: the application that was deployed from the project, or else the name that
/// `pm deploy` would use. `existing` are the applications of the workspace.
pub(crate) fn find_application(start: &Path, existing: &[ApplicationView]) -> CommandResult<Option<String>> {
    let is_top = |path: &&Path| path.join(".git").exists() || path.join(".hg").exists();
    let top = start.ancestors().find(is_top);
    // Any user can leave a manifest in a directory such as /tmp.
    let is_shared = |path: &Path| path.metadata().is_ok_and(|metadata| metadata.mode() & 0o1000 != 0);
    let is_inside = |path: &&Path| top.is_none_or(|top| path.starts_with(top)) && !is_shared(path);
    let find = |name: &str| existing.iter().find(|view| view.name.eq_ignore_ascii_case(name));

    for directory in start.ancestors().take_while(is_inside) {
        let origins: Vec<_> = project(directory).origins().collect();
        let is_from_here = |view: &&ApplicationView| view.origins.iter().any(|origin| origins.contains(origin));
        let deployed: Vec<&str> = existing.iter().filter(is_from_here).map(|view| view.name.as_str()).collect();
        // A manifest with a wrong file name is reported, because the search would continue in another project.
        if !matches!(manifest::find(ACTION, directory), Ok(None)) {
            let name = default_name(directory)?;
            let is_ours = find(&name).map(|view| project(directory).matches_origins(&view.origins));
            if deployed.is_empty() || is_ours == Some(true) {
                return Ok((is_ours != Some(false)).then_some(name));
            }
        }
        if !deployed.is_empty() {
            return choose(directory, &deployed).map(Some);
        }
    }

    Ok(std::iter::once(start).chain(top).filter(is_inside).find_map(|directory| {
        let name = default_name(directory).ok()?;
        // Another project may have a directory of the same name.
        find(&name).is_none_or(|view| project(directory).matches_origins(&view.origins)).then_some(name)
    }))
}

/// Chooses among the applications that were deployed from one project.
fn choose(directory: &Path, deployed: &[&str]) -> CommandResult<String> {
    if let [only] = deployed {
        return Ok((*only).to_owned());
    }
    default_name(directory).ok().filter(|name| deployed.contains(&name.as_str())).ok_or_else(|| {
        let reason = format!("several were deployed from it: {}", deployed.join(", "));
        CommandError::usage(ACTION, reason).next("name one of them in the command")
    })
}

/// The name that `pm deploy` uses.
fn default_name(directory: &Path) -> CommandResult<String> {
    let manifest = manifest::read(ACTION, directory, None)?;
    Ok(manifest.checked.spec.application.to_string())
}

fn project(directory: &Path) -> Project<'_> {
    Project { directory, named: directory }
}
