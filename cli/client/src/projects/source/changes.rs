//! Finds the files that a branch has changed since it left another branch.

use std::path::{Path, PathBuf};

use super::{RemoteRevision, output_of};
use crate::error::CommandResult;
use crate::projects::git_command::git;

/// The commits that are fetched to find where two branches part. Beyond that, the comparison fails.
const HISTORY_COMMITS: u32 = 500;

/// The changes of a branch.
#[derive(Debug)]
pub(crate) struct BranchChanges {
    /// The newest commit of the branch.
    pub(crate) commit: String,
    /// The files that it has added, changed or removed, relative to the repository.
    pub(crate) paths: Vec<PathBuf>,
}

impl RemoteRevision<'_> {
    /// The changes of the branch that is checked out in a shallow clone, since it left this revision's branch.
    pub(crate) fn changes_in(&self, clone: &Path) -> CommandResult<BranchChanges> {
        let run = |arguments: &[&str]| {
            let mut command = git();
            self.credentials.add_to(&mut command);
            command.arg("-C").arg(clone).args(arguments);
            output_of(command, "git", "compare the branches")
        };

        let base = self.branch.map_or_else(|| "HEAD".to_owned(), |branch| format!("refs/heads/{branch}"));
        let fetch = ["fetch", "--quiet", "--no-recurse-submodules", "--filter=blob:none"];
        let depth = format!("--depth={HISTORY_COMMITS}");
        run(&[&fetch[..], &[&depth, "origin"]].concat())?;
        run(&[&fetch[..], &[&depth, "origin", &base]].concat())?;

        let names = run(&["diff", "--name-only", "--no-renames", "-z", "FETCH_HEAD...HEAD"])?;
        Ok(BranchChanges {
            commit: run(&["rev-parse", "HEAD"])?.trim().to_owned(),
            paths: names.split_terminator('\0').map(PathBuf::from).collect(),
        })
    }
}
