//! Compares the branch with the live release, and explains a difference.

use common::api::ProblemCode;
use common::forge::held::{HeldCommit, HoldCause};
use common::forge::verdict::Verdict;
use common::id::ApplicationId;
use common::launch::quoted;
use pacemaker_core::State;
use pacemaker_core::records::applications::Application;
use pacemaker_core::records::repositories::{BRANCH, Repository};
use pacemaker_core::repositories::commits::{self, deployed_commit};
use pacemaker_core::repositories::watch::last_error;

use crate::previews::queue::describe_wait;

/// Why the newest commit of an application's branch is not live. None if it is live, or is being deployed.
pub fn held_commit(state: &State, application: ApplicationId) -> Option<HeldCommit> {
    let application = state.applications().get(&application)?;
    let repository = application.repository.as_deref()?;
    if repository.wanted.contains_key(&BRANCH) {
        let reason = format!("the newest commit waits for {}", describe_wait(state, application, BRANCH)?);
        return Some(HeldCommit { commit: None, cause: HoldCause::Waiting, reason, next: None });
    }

    let name = state.application_argument(application.id);
    unreadable(repository, &name)
        .or_else(|| held_back(application, repository, &name))
        .or_else(|| failed_deployment(application, repository, &name))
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
        let connect = connect_command(name, url);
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
        None => (deployed_commit(application)?.commit, Verdict::Deploy),
    };
    if commits::is_live(application, &commit) {
        return None;
    }

    let mut next = format!("`pm repository fetch {name}` deploys it anyway");
    let (cause, reason) = match verdict {
        Verdict::Wait(names) if names.is_empty() => (Waiting, "is waiting for its first check".to_owned()),
        Verdict::Wait(names) => (Waiting, format!("is waiting for its checks: {names}")),
        Verdict::Failed(names) => (FailedChecks, format!("has failed its checks: {names}")),
        Verdict::TimedOut(names) => (FailedChecks, format!("has checks that did not end within two hours: {names}")),
        Verdict::Unchecked => {
            let connect = connect_command(name, &repository.url);
            next += &format!("; if you have removed CI, run `{connect} --wait-for-checks=false`");
            if repository.folder.directory.is_some() {
                // In a monorepo, CI often skips the commits for other folders. These are not worth a notification.
                (Waiting, "has no checks, perhaps because it only changes other folders".to_owned())
            } else {
                (FailedChecks, "has no checks".to_owned())
            }
        }
        Verdict::Deploy if last_error(repository).is_some() => return None,
        Verdict::Deploy | Verdict::Earlier if commits::is_overruled(application, &commit) => {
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
    let error = last_error(repository)?;
    let head = repository.watch.head.as_ref();
    if head.is_some_and(|head| commits::is_live(application, &head.commit)) {
        return None;
    }

    let needs_consent = error.code == ProblemCode::ConsentRequired;
    let outcome = if needs_consent {
        "has stopped"
    } else if error.code == ProblemCode::ApprovalRequired.as_str() {
        "needs an approval, and then `pm repository fetch`"
    } else {
        "failed"
    };
    let reason = error.why.lines().next().unwrap_or_default();
    let next = if needs_consent {
        format!("`pm repository fetch {name} --yes` agrees, and deploys the newest commit")
    } else {
        format!("`pm repository fetch {name}` tries again")
    };

    Some(HeldCommit {
        commit: head.map(|head| head.commit.clone()),
        cause: HoldCause::FailedDeployment,
        reason: format!("the last deployment {outcome}: {reason}"),
        next: Some(next),
    })
}

/// The command that connects to `url`.
fn connect_command(name: &str, url: &str) -> String {
    format!("pm repository connect {name} {}", quoted(url))
}
