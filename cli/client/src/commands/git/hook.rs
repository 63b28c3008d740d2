//! `pm git receive`: the hook of a push. It deploys a branch, and accepts the push if that succeeds.

use std::path::PathBuf;
use std::process::{Command, Stdio};

use clap::Args;
use common::id::ApplicationName;
use common::repository::ProjectFolder;

use super::receiver::{
    APPLICATION_VARIABLE, BRANCH_VARIABLE, CURRENT_COMMIT_VARIABLE, FOLDER_VARIABLE, PUSH_OPTIONS, REPOSITORY_VARIABLE,
    UNKNOWN_COMMIT_VARIABLE, UNKNOWN_DESCRIPTION,
};
use super::{DEFAULT_BRANCHES, capture_stdout, failed};
use crate::commands::deploy::{Deployment, superseded_error};
use crate::connection::access::GlobalArguments;
use crate::error::CommandResult;
use crate::projects::source::{Repository, Source};
use crate::terminal::progress::write_stderr;

/// Git writes zeros for a branch that is deleted or does not exist yet.
const NULL_DIGIT: char = '0';

/// A branch that is being pushed, as git describes it.
#[derive(Debug, Args)]
pub(crate) struct PushedArguments {
    /// Its full name.
    reference: String,
    /// The commit before the push.
    old: String,
    /// The commit after the push.
    new: String,
}

/// Deploys a branch that is being pushed, and accepts the push if that succeeds. Tags are accepted without any effect.
pub(super) async fn run(pushed: &PushedArguments, global: &GlobalArguments) -> CommandResult {
    let action = "accept the push";
    let variable = |name: &str| std::env::var(name).map_err(|_| failed(action, &"this command is only for `git push`"));
    let repository = variable(REPOSITORY_VARIABLE)?;
    let application = variable(APPLICATION_VARIABLE)?;

    let Some(name) = pushed.reference.strip_prefix("refs/heads/") else {
        let (_, name) = pushed.reference.rsplit_once('/').unwrap_or_default();
        write_stderr(&format!(
            "notice: `{name}` is not a branch, so nothing was deployed; \
             to deploy it, run git push REMOTE '{name}^{{}}:main'"
        ));
        return Ok(());
    };
    check_branch(name, action)?;
    check_commit(pushed, action)?;

    let application = ApplicationName::parse(&application).map_err(|error| failed(action, &error))?;
    let repository = Repository {
        path: PathBuf::from(repository),
        // Git keeps the new objects separate until the push is accepted.
        quarantine: std::env::var_os("GIT_QUARANTINE_PATH").map(PathBuf::from),
    };
    let mut source = Source::from_commit(&repository, &pushed.new, application.as_str())?;
    let folder = serde_json::from_str(&variable(FOLDER_VARIABLE)?).map_err(|error| failed(action, &error))?;
    let folder = ProjectFolder { directory: push_option("dir="), manifest: push_option("manifest=") }.or(folder);

    let mut deployment = Deployment {
        // Of two simultaneous pushes, the second does not know about the first.
        base_commit: if is_replacing() { None } else { std::env::var(CURRENT_COMMIT_VARIABLE).ok() },
        ..Deployment::of_folder(&application, &mut source, &folder)?
    };
    if push_option("replan").is_some_and(|rest| rest.is_empty()) {
        deployment.replan();
    }

    let mut global = global.clone();
    global.review.agrees = push_option("yes").is_some_and(|rest| rest.is_empty());
    let deployed = deployment.run(&global).await;
    deployed.map_err(|error| error.consent_with(&format!("git push --push-option=yes REMOTE {name}")))
}

fn check_branch(name: &str, action: &str) -> CommandResult {
    let branch = std::env::var(BRANCH_VARIABLE).ok();
    let is_deployed = match &branch {
        Some(branch) => branch == name,
        None => DEFAULT_BRANCHES.contains(&name),
    };
    if is_deployed {
        return Ok(());
    }

    let branch = branch.as_deref().unwrap_or(DEFAULT_BRANCHES[0]);
    let next = format!("push it to `{branch}`: git push REMOTE {name}:{branch}");
    Err(failed(action, &format!("this remote does not deploy the branch `{name}`")).next(next))
}

fn check_commit(pushed: &PushedArguments, action: &str) -> CommandResult {
    let is_null = |commit: &str| commit.chars().all(|digit| digit == NULL_DIGIT);
    if is_null(&pushed.new) {
        let reason = "a deployed branch cannot be deleted";
        return Err(failed(action, &reason).next("`pm app delete` deletes the application"));
    }

    let kind = capture_stdout(hook_git(&["cat-file", "-t", &pushed.new]), action)?;
    if kind != "commit" {
        let reason = format!("it is a {kind}, not a commit");
        return Err(failed(action, &reason).next("push the commit that it refers to: git push REMOTE 'TAG^{}:main'"));
    }

    // The command fails if the branch does not exist yet.
    let rev_parse = hook_git(&["rev-parse", "--quiet", "--verify", &pushed.reference]);
    let current = capture_stdout(rev_parse, action).unwrap_or_default();
    let is_new_branch = is_null(&pushed.old) && current.is_empty();
    if current != pushed.old && !is_new_branch {
        return Err(superseded_error(action));
    }

    let Ok(unknown_commit) = std::env::var(UNKNOWN_COMMIT_VARIABLE) else {
        return Ok(());
    };
    // If the current commit belongs to the history of the new commit, the push has brought it along.
    let comparison = hook_git(&["merge-base", "--is-ancestor", &unknown_commit, &pushed.new]);
    if is_replacing() || capture_stdout(comparison, action).is_ok() {
        return Ok(());
    }

    let unknown_commit = std::env::var(UNKNOWN_DESCRIPTION).unwrap_or(unknown_commit);
    let reason = format!("the pushed commit does not include the current one, {unknown_commit}");
    Err(failed(action, &reason)
        .next("fetch and merge that commit first, or replace it: git push --force --push-option=replace REMOTE BRANCH"))
}

/// Runs git with the environment of the hook, in which it sees the pushed objects.
fn hook_git(arguments: &[&str]) -> Command {
    let mut command = Command::new("git");
    command.args(arguments).stderr(Stdio::null());
    command
}

/// True if the user pushed with `--push-option=replace`.
fn is_replacing() -> bool {
    push_option("replace").is_some_and(|rest| rest.is_empty())
}

/// The rest of the last push option that begins with `prefix`.
fn push_option(prefix: &str) -> Option<String> {
    let options = std::fs::read_to_string(PUSH_OPTIONS).ok()?;
    options.lines().rev().find_map(|option| option.strip_prefix(prefix)).map(str::to_owned)
}
