//! Finds the workspace without which a directory cannot be built.

use std::fs;
use std::path::{Path, PathBuf};

use super::manifest::{MANIFEST_FILE, may_be_ours};
use super::recognition::list;

/// The most directories between a workspace and its member, as in `apps/backend/api`.
const DEPTH_MAX: usize = 3;

/// The top of the workspace, and the member's path in it. The search does not leave `limit`, if that is given.
pub(crate) fn find(directory: &Path, limit: Option<&Path>) -> Option<(PathBuf, String)> {
    let directory = directory.canonicalize().ok()?;
    let limit = match limit {
        Some(limit) => limit.canonicalize().ok()?,
        None => PathBuf::new(),
    };
    let tops = directory.ancestors().skip(1).take(DEPTH_MAX);
    tops.take_while(|top| top.starts_with(&limit)).find_map(|top| {
        let member = directory.strip_prefix(top).ok()?.to_str()?;
        let read = |path: &str| common::text::decode(&fs::read(top.join(path)).ok()?).ok();
        let has_manifest = [top, &directory].iter().any(|owner| may_be_ours(&owner.join(MANIFEST_FILE)));
        (!has_manifest
            && ["package.json", "uv.lock"].iter().any(|file| top.join(file).exists())
            && project::needs_workspace(&list(top), &read, member))
        .then(|| (top.to_owned(), member.to_owned()))
    })
}
