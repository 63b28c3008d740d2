//! `pm git receive`: the hook of a push. It deploys a branch, and accepts the push if that succeeds.

use std::path::PathBuf;
use std::process::{Command, Stdio};

use clap::Args;
use common::id::ApplicationName;
use common::repository::ProjectFolder;

use super::receiver::{
    APPLICATION, BRANCH, CURRENT, FOLDER, PUSH_OPTIONS, REPOSITORY, UNKNOWN, UNKNOWN_IN_WORDS,
};
use super::{BRANCHES, failed, told};
use crate::commands::deploy::{self, DeployArguments, overtaken};
use crate::connection::access::GlobalArguments;
use crate::error::CommandError;
use crate::projects::source::{Repository, Source};
use crate::terminal::progress::write_stderr;

/// Git writes zeros for a branch that is deleted or does not exist yet.
const NOTHING: char = '0';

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
pub(super) async fn run(
    pushed: &PushedArguments,
    global: &GlobalArguments,
) -> Result<(), CommandError> {
    let doing = "accept the push";
    let variable = |name: &str| {
        let only_git = |_| failed(doing, &"this command is only for `git push`");
        std::env::var(name).map_err(only_git)
    };
    let (repository, application) = (variable(REPOSITORY)?, variable(APPLICATION)?);
    let Some(name) = pushed.reference.strip_prefix("refs/heads/") else {
        let (_, name) = pushed.reference.rsplit_once('/').unwrap_or_default();
        write_stderr(&format!(
            "notice: `{name}` is not a branch, so nothing was deployed. To deploy it: git push REMOTE '{name}^{{}}:main'"
        ));
        return Ok(());
    };
    check_branch(name, doing)?;
    check_commit(pushed, doing)?;
    let application = ApplicationName::parse(&application);
    let application = application.map_err(|error| failed(doing, &error))?;
    let repository = Repository {
        path: PathBuf::from(repository),
        // Git keeps the new objects separate until the push is accepted.
        quarantine: std::env::var_os("GIT_QUARANTINE_PATH").map(PathBuf::from),
    };
    let mut source = Source::of_commit(&repository, &pushed.new, application.as_str())?;
    let folder = serde_json::from_str(&variable(FOLDER)?).map_err(|error| failed(doing, &error))?;
    let folder = ProjectFolder {
        directory: push_option("dir="),
        manifest: push_option("manifest="),
    }
    .or(folder);
    let arguments = DeployArguments {
        // Of two simultaneous pushes, the second does not know about the first.
        follows: std::env::var(CURRENT).ok().filter(|_| !is_replacing()),
        ..DeployArguments::of_folder(&application, &mut source, &folder)?
    };
    deploy::run_source(&source, &arguments, global).await
}

fn check_branch(name: &str, doing: &str) -> Result<(), CommandError> {
    let branch = std::env::var(BRANCH).ok();
    let is_deployed = match &branch {
        Some(branch) => branch == name,
        None => BRANCHES.contains(&name),
    };
    if is_deployed {
        return Ok(());
    }
    let branch = branch.as_deref().unwrap_or(BRANCHES[0]);
    let next = format!("push it to `{branch}`: git push REMOTE {name}:{branch}");
    Err(failed(
        doing,
        &format!("this remote does not deploy the branch `{name}`"),
    )
    .next(next))
}

fn check_commit(pushed: &PushedArguments, doing: &str) -> Result<(), CommandError> {
    let is_nothing = |commit: &str| commit.chars().all(|digit| digit == NOTHING);
    if is_nothing(&pushed.new) {
        let why = "a deployed branch cannot be deleted";
        return Err(failed(doing, &why).next("`pm app delete` deletes the application"));
    }
    let kind = told(here(&["cat-file", "-t", &pushed.new]), doing)?;
    if kind != "commit" {
        let why = format!("it is a {kind}, not a commit");
        return Err(failed(doing, &why)
            .next("push the commit that it refers to: git push REMOTE 'TAG^{}:main'"));
    }
    let reference = here(&["rev-parse", "--quiet", "--verify", &pushed.reference]);
    let present = told(reference, doing).unwrap_or_default();
    if present != pushed.old && !(is_nothing(&pushed.old) && present.is_empty()) {
        return Err(overtaken(doing));
    }
    let Ok(unknown) = std::env::var(UNKNOWN) else {
        return Ok(());
    };
    // If the current commit belongs to the history of the new one, the push has brought it along.
    let comparison = here(&["merge-base", "--is-ancestor", &unknown, &pushed.new]);
    if is_replacing() || told(comparison, doing).is_ok() {
        return Ok(());
    }
    let unknown = std::env::var(UNKNOWN_IN_WORDS).unwrap_or(unknown);
    let why = format!("the pushed commit does not include the current one, {unknown}");
    Err(failed(doing, &why).next(
        "fetch and merge that commit first, or replace it: git push --force --push-option=replace REMOTE BRANCH",
    ))
}

/// Runs git with the environment of the hook, in which it sees the pushed objects.
fn here(arguments: &[&str]) -> Command {
    let mut command = Command::new("git");
    command.args(arguments).stderr(Stdio::null());
    command
}

/// True if the user pushed with `--push-option=replace`.
fn is_replacing() -> bool {
    push_option("replace").is_some_and(|rest| rest.is_empty())
}

/// The rest of the last push option with this beginning.
fn push_option(beginning: &str) -> Option<String> {
    let options = std::fs::read_to_string(PUSH_OPTIONS).ok()?;
    options
        .lines()
        .rev()
        .find_map(|option| option.strip_prefix(beginning))
        .map(str::to_owned)
}
