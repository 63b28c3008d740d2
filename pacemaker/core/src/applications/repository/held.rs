//! Compares the branch with the live release, and explains a difference.

use common::api::ProblemCode;
use common::forge::held::{HeldCommit, HoldCause};
use common::forge::verdict::Verdict;
use common::id::ApplicationId;
use common::launch::quoted;
use common::repository::Fetched;

use crate::records::applications::Application;
use crate::records::repositories::{BRANCH, DeployedCommit, Repository};
use crate::state::State;

impl State {
    /// Why the newest commit of an application's branch is not live. None if it is live, or is being deployed.
    pub fn held_commit(&self, application: ApplicationId) -> Option<HeldCommit> {
        let application = self.applications.get(&application)?;
        let repository = application.repository.as_deref()?;
        if repository.wanted.contains_key(&BRANCH) {
            return None;
        }

        let name = self.application_argument(application.id);
        unreadable(repository, &name)
            .or_else(|| held_back(application, repository, &name))
            .or_else(|| failed_deployment(application, repository, &name))
    }
}

fn unreadable(repository: &Repository, name: &str) -> Option<HeldCommit> {
    let (since, error) = repository.watch.failing.as_ref()?;
    let mut reason = format!("the repository has been unreadable since {since}: {error}");
    let mut next = format!("`pm repository credentials {name}` renews the credentials");
    let cause = if repository.watch.findings.is_refused {
        HoldCause::RefusedToken
    } else if let Some(url) = &repository.watch.findings.renamed_to {
        // As long as the forge redirects, a new name holds nothing back.
        reason += &format!("; it was renamed to {url}");
        let connect = connect_command(repository, name, url);
        next = format!("`{connect}` uses the new address; if it is private, add `--user NAME`");
        HoldCause::Renamed
    } else {
        next = format!("`pm repository fetch {name}` tries to deploy now, without checks");
        HoldCause::Unreadable
    };

    Some(HeldCommit { commit: None, cause, reason, next: Some(next) })
}

fn held_back(application: &Application, repository: &Repository, name: &str) -> Option<HeldCommit> {
    use HoldCause::{FailedChecks, FailedDeployment, ForcePush, Rollback, Waiting};

    let (commit, verdict) = match repository.watch.head.clone() {
        Some(head) => (head.commit, head.verdict),
        None => (application.deployed_commit()?.commit, Verdict::Deploy),
    };
    if application.is_live(&commit) {
        return None;
    }

    let mut next = format!("`pm repository fetch {name}` deploys it anyway");
    let (cause, reason) = match verdict {
        Verdict::Wait(names) if names.is_empty() => (Waiting, "is waiting for its first check".to_owned()),
        Verdict::Wait(names) => (Waiting, format!("is waiting for its checks: {names}")),
        Verdict::Failed(names) => (FailedChecks, format!("has failed its checks: {names}")),
        Verdict::TimedOut(names) => (FailedChecks, format!("has checks that did not end within two hours: {names}")),
        Verdict::Unchecked => {
            let connect = connect_command(repository, name, &repository.url);
            next += &format!("; if you have removed CI, run `{connect} --wait-for-checks=false`");
            let reason = "has no checks, and may include commits that have not passed theirs";
            (FailedChecks, reason.to_owned())
        }
        Verdict::Deploy if repository.last_error().is_some() => return None,
        Verdict::Deploy | Verdict::Earlier if application.is_overruled(&commit) => {
            let reason = "was replaced in a rollback or a manual deployment";
            (Rollback, reason.to_owned())
        }
        Verdict::Earlier => {
            let reason = "is an earlier commit that a force-push has brought back";
            (ForcePush, reason.to_owned())
        }
        Verdict::Deploy => (FailedDeployment, "could not be deployed".to_owned()),
    };

    Some(HeldCommit { reason: format!("commit {commit:.7} {reason}"), commit: Some(commit), cause, next: Some(next) })
}

fn failed_deployment(application: &Application, repository: &Repository, name: &str) -> Option<HeldCommit> {
    let error = repository.last_error()?;
    let head = repository.watch.head.as_ref();
    if head.is_some_and(|head| application.is_live(&head.commit)) {
        return None;
    }

    let outcome = if error.code == ProblemCode::ApprovalRequired.as_str() {
        "needs an approval, and then `pm repository fetch`"
    } else {
        "failed"
    };
    let reason = error.why.lines().next().unwrap_or_default();

    Some(HeldCommit {
        commit: head.map(|head| head.commit.clone()),
        cause: HoldCause::FailedDeployment,
        reason: format!("the last deployment {outcome}: {reason}"),
        next: Some(format!("`pm repository fetch {name}` tries again")),
    })
}

/// The command that connects to `url`, with the options that would otherwise be reset.
fn connect_command(repository: &Repository, name: &str, url: &str) -> String {
    let mut command = format!("pm repository connect {name} {}", quoted(url));
    let folder = &repository.folder;
    for (flag, value) in [("dir", &folder.directory), ("manifest", &folder.manifest)] {
        if let Some(value) = value.as_deref().map(quoted) {
            command += &format!(" --{flag}={value}");
        }
    }

    if url != repository.url && repository.watch.waits_for_checks {
        command += " --wait-for-checks";
    }
    if repository.has_previews {
        command += " --pull-requests";
    }

    command
}

impl Application {
    /// The commit that the branch last deployed. Older programs recorded it only among the fetches.
    pub(super) fn deployed_commit(&self) -> Option<DeployedCommit> {
        let repository = self.repository.as_ref()?;
        repository.watch.deployed.clone().or_else(|| {
            repository
                .fetches
                .iter()
                .rev()
                .filter(|fetch| fetch.pull_request == BRANCH)
                .find_map(|fetch| self.deployed_by(&fetch.fetched))
        })
    }

    /// The commit and the code that a fetch has made live; none if it failed.
    pub(super) fn deployed_by(&self, fetched: &Fetched) -> Option<DeployedCommit> {
        Some(DeployedCommit {
            commit: fetched.revision.as_ref()?.commit.clone(),
            release: self.versions.get(&fetched.version?)?.revision.clone(),
        })
    }

    /// True if the live release was built from this commit, or has the same files in the application's folder.
    pub(super) fn is_live(&self, commit: &str) -> bool {
        let Some(live) = self.current_version() else {
            return false;
        };

        let is_built_from_commit =
            live.revision.as_ref().is_some_and(|revision| revision.commit == commit && !revision.is_changed);
        let has_same_files =
            self.deployed_commit().is_some_and(|last| last.commit == commit && last.release == live.revision);
        is_built_from_commit || has_same_files
    }

    /// True if a rollback or a manual deployment has replaced what the branch last deployed.
    pub fn is_branch_replaced(&self) -> bool {
        if self.repository.is_none() || self.current.is_none() {
            return false;
        }

        match self.deployed_commit() {
            Some(last) => !self.is_live(&last.commit),
            None => self.previous > self.current,
        }
    }

    /// True if deploying this commit again would undo a rollback or a manual deployment.
    pub(super) fn is_overruled(&self, commit: &str) -> bool {
        let was_rolled_back = self
            .versions
            .values()
            .filter(|version| version.auto_rollback_reason.is_some())
            .filter_map(|version| version.revision.as_ref())
            .any(|revision| revision.commit == commit);
        self.is_branch_replaced() || was_rolled_back
    }
}
