//! Finds the workspace without which a directory cannot be built.

use std::fs;
use std::path::{Path, PathBuf};

use super::manifest::{MANIFEST_FILE, may_be_ours};
use super::recognition::list;

/// The most directories between a workspace and its member, as in `apps/backend/api`.
const DEPTH_MAX: usize = 3;

/// A directory that is a member of a workspace.
pub(crate) struct WorkspaceMember {
    /// The top of the workspace.
    pub(crate) top: PathBuf,
    /// The member's path in the workspace.
    pub(crate) member: String,
}

/// Finds the workspace of a directory. The search does not leave `limit`, if that is given.
pub(crate) fn find(directory: &Path, limit: Option<&Path>) -> Option<WorkspaceMember> {
    let directory = directory.canonicalize().ok()?;
    let limit = match limit {
        Some(limit) => limit.canonicalize().ok()?,
        None => PathBuf::new(),
    };

    directory.ancestors().skip(1).take(DEPTH_MAX).take_while(|top| top.starts_with(&limit)).find_map(|top| {
        let member = directory.strip_prefix(top).ok()?.to_str()?;
        let read = |path: &str| common::text::decode(&fs::read(top.join(path)).ok()?).ok();
        let has_manifest = [top, &directory].iter().any(|owner| may_be_ours(&owner.join(MANIFEST_FILE)));
        let needs_workspace = !has_manifest
            && ["package.json", "uv.lock"].iter().any(|file| top.join(file).exists())
            && project::needs_workspace(&list(top), &read, member);
        needs_workspace.then(|| WorkspaceMember { top: top.to_owned(), member: member.to_owned() })
    })
}
