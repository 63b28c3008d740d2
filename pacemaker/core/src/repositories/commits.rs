//! Compares the commits of the branch with the live release.

use common::repository::Fetched;

use crate::records::applications::Application;
use crate::records::repositories::{BRANCH, DeployedCommit};

/// The commit that the branch last deployed. Older programs recorded it only among the fetches.
pub fn deployed_commit(application: &Application) -> Option<DeployedCommit> {
    let repository = application.repository.as_ref()?;
    repository.watch.deployed.clone().or_else(|| {
        repository
            .fetches
            .iter()
            .rev()
            .filter(|fetch| fetch.pull_request == BRANCH)
            .find_map(|fetch| deployed_by(application, &fetch.fetched))
    })
}

/// The commit and the code that a fetch has made live; none if it failed.
pub(super) fn deployed_by(application: &Application, fetched: &Fetched) -> Option<DeployedCommit> {
    Some(DeployedCommit {
        commit: fetched.revision.as_ref()?.commit.clone(),
        release: application.versions.get(&fetched.version?)?.revision.clone(),
    })
}

/// True if the live release was built from this commit, or has the same files in the application's folder.
pub fn is_live(application: &Application, commit: &str) -> bool {
    let Some(live) = application.current_version() else {
        return false;
    };

    let is_built_from_commit =
        live.revision.as_ref().is_some_and(|revision| revision.commit == commit && !revision.is_changed);
    let has_same_files =
        deployed_commit(application).is_some_and(|last| last.commit == commit && last.release == live.revision);
    is_built_from_commit || has_same_files
}

/// True if a rollback or a manual deployment has replaced what the branch last deployed.
pub fn is_branch_replaced(application: &Application) -> bool {
    if application.repository.is_none() || application.current.is_none() {
        return false;
    }

    match deployed_commit(application) {
        Some(last) => !is_live(application, &last.commit),
        None => application.previous > application.current,
    }
}

/// True if deploying this commit again would undo a rollback or a manual deployment.
pub fn is_overruled(application: &Application, commit: &str) -> bool {
    let was_rolled_back = application
        .versions
        .values()
        .filter(|version| version.auto_rollback_reason.is_some())
        .filter_map(|version| version.revision.as_ref())
        .any(|revision| revision.commit == commit);
    is_branch_replaced(application) || was_rolled_back
}
