//! The receiving end of a push: a temporary repository that accepts a commit once it has been deployed.
//!
//! The repository is created for one push, and begins with the commit of the application's current version. Only
//! missing objects are sent: on the user's machine, the pushing repository provides the others; in a cluster, objects
//! of earlier pushes are kept while there is room.

use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::{fs, io};

use clap::Args;
use common::api::git::RECEIVE_PACK;
use common::api::repositories::VIEW;
use common::api::{NoQuery, VersionView};
use common::id::ApplicationName;
use common::repository::ProjectFolder;
use common::revision::Revision;
use tokio::signal::unix::{SignalKind, signal};

use super::{DEFAULT_BRANCHES, capture_stdout, failed, git};
use crate::connection::Connection;
use crate::connection::access::GlobalArguments;
use crate::error::CommandResult;
use crate::projects::source::FolderArguments;
use crate::projects::temporary::TemporaryDirectory;

/// Arguments of `pm git serve`, the receiving end of a push.
#[derive(Debug, Args)]
pub(crate) struct ServeArguments {
    /// The service that git asks for.
    service: String,
    /// The application.
    application: ApplicationName,
    /// The only branch to deploy.
    #[arg(long)]
    branch: Option<String>,
    #[command(flatten)]
    folder: FolderArguments,
}

/// Arguments of `pm git answer`, the receiving end of a push to the cluster.
#[derive(Debug, Args)]
pub(crate) struct AnswerArguments {
    /// The application.
    application: ApplicationName,
    /// Only report which commit is current.
    #[arg(long)]
    advertise: bool,
    /// Receive the whole push in one process, as over SSH.
    #[arg(long)]
    stateful: bool,
    /// Has no effect.
    // Upgrade from format 7: its pacemakers pass this flag if the application has a folder.
    #[arg(long)]
    folder: bool,
}

/// Variables for the hook: the repository with the commits, its application, and the only branch to deploy.
pub(super) const REPOSITORY_VARIABLE: &str = "PM_GIT_REPOSITORY";
pub(super) const APPLICATION_VARIABLE: &str = "PM_GIT_APPLICATION";
pub(super) const BRANCH_VARIABLE: &str = "PM_GIT_BRANCH";
/// The current commit.
pub(super) const CURRENT_COMMIT_VARIABLE: &str = "PM_GIT_CURRENT";
/// The current commit, if this repository did not have it before the push; and a description of that commit for people.
pub(super) const UNKNOWN_COMMIT_VARIABLE: &str = "PM_GIT_UNKNOWN";
pub(super) const UNKNOWN_DESCRIPTION: &str = "PM_GIT_UNKNOWN_IN_WORDS";
/// The application's folder, as JSON.
pub(super) const FOLDER_VARIABLE: &str = "PM_GIT_FOLDER";

/// A file with the push options, and the hook that writes it, because git passes options only to this hook.
pub(super) const PUSH_OPTIONS: &str = "push-options";
const PRE_RECEIVE_HOOK: &str = r#"#!/bin/sh
number=0
while [ "$number" -lt "${GIT_PUSH_OPTION_COUNT:-0}" ]; do
    eval "option=\$GIT_PUSH_OPTION_$number"
    printf '%s\n' "$option" >> push-options
    number=$((number + 1))
done
cat > /dev/null
"#;

/// The configuration of the repository.
const GIT_SETTINGS: [(&str, &str); 6] = [
    ("receive.shallowUpdate", "true"),
    // Our own hook refuses this.
    ("receive.denyDeleteCurrent", "ignore"),
    ("receive.advertisePushOptions", "true"),
    // Stores only the objects of this push, in a single pack.
    ("receive.unpackLimit", "1"),
    ("receive.autogc", "false"),
    // More than any repository that people push. Above it, git reports the error.
    ("receive.maxInputSize", "4g"),
];
/// The variable with the directory that a heart keeps between runs of `pm`.
const CACHE_VARIABLE: &str = "XDG_CACHE_HOME";
/// The number of pushes whose objects are kept. After that, they are deleted, and everything is sent once more.
const PACKS_MAX: usize = 200;

/// The objects that are available before a push.
enum ExistingObjects {
    /// The objects of the pushing repository, which is on this machine at this path.
    All(PathBuf),
    /// The objects of earlier pushes, in this directory.
    Earlier(PathBuf),
    Nothing,
}

/// Receives a push from git on this machine.
pub(super) async fn serve(arguments: &ServeArguments, global: &GlobalArguments) -> CommandResult {
    let application = &arguments.application;
    let action = format!("receive a push for `{application}`");
    if arguments.service != RECEIVE_PACK {
        let reason = "this remote only accepts pushes: fetch from the repository that you pushed from";
        return Err(failed(&action, &reason));
    }

    let existing_objects = ExistingObjects::All(pushing_repository(&action)?);
    let push = Push {
        application,
        branch: arguments.branch.as_deref(),
        folder: arguments.folder.clone().into(),
        existing_objects,
        options: &[],
    };
    push.receive(global, &action).await
}

/// Receives a push that arrived at the cluster. Each request of git's HTTP protocol is a process of its own.
pub(super) async fn handle_push(arguments: &AnswerArguments, global: &GlobalArguments) -> CommandResult {
    let application = &arguments.application;
    let action = format!("receive a push for `{application}`");
    let cache = std::env::var_os(CACHE_VARIABLE).map(|cache| PathBuf::from(cache).join("push/objects"));
    let options: &[&str] = match arguments {
        AnswerArguments { stateful: true, .. } => &[],
        AnswerArguments { advertise: true, .. } => &["--stateless-rpc", "--advertise-refs"],
        AnswerArguments { .. } => &["--stateless-rpc"],
    };

    let push = Push {
        application,
        branch: None,
        folder: ProjectFolder::default(),
        existing_objects: cache.map_or(ExistingObjects::Nothing, ExistingObjects::Earlier),
        options,
    };
    push.receive(global, &action).await
}

/// The directory with the objects of the pushing repository.
fn pushing_repository(action: &str) -> CommandResult<PathBuf> {
    // Git runs this process in the pushing repository, or sets GIT_DIR to it.
    let pushing = std::env::var_os("GIT_DIR").map_or_else(|| PathBuf::from("."), PathBuf::from);
    let pushing = pushing.canonicalize().map_err(|error| failed(action, &error))?;
    let pushing_text = pushing.to_string_lossy();
    let rev_parse = git(&["-C", &pushing_text, "rev-parse", "--git-common-dir"]);
    pushing.join(capture_stdout(rev_parse, action)?).canonicalize().map_err(|error| failed(action, &error))
}

/// A push to receive.
struct Push<'a> {
    application: &'a ApplicationName,
    /// The only branch to deploy.
    branch: Option<&'a str>,
    /// The folder that the remote names.
    folder: ProjectFolder,
    existing_objects: ExistingObjects,
    /// The options of `git receive-pack`.
    options: &'a [&'a str],
}

impl Push<'_> {
    async fn receive(&self, global: &GlobalArguments, action: &str) -> CommandResult {
        // Ctrl-C stops git and its children. This process must survive it to remove the directory.
        let _interrupted = signal(SignalKind::interrupt()).map_err(|error| failed(action, &error))?;

        let temp_dir = TemporaryDirectory::new().map_err(|error| failed(action, &error))?;
        let repository = temp_dir.path().join("push.git");
        let path = repository.to_string_lossy().into_owned();
        capture_stdout(git(&["init", "--quiet", "--bare", &path]), action)?;
        self.existing_objects.make_available(&repository).map_err(|error| failed(action, &error))?;
        add_hooks(&repository).map_err(|error| failed(action, &error))?;

        let hooks = repository.join("hooks").to_string_lossy().into_owned();
        // Overrides the user's global hooks.
        let hooks_setting = ("core.hooksPath", hooks.as_str());
        for (key, value) in GIT_SETTINGS.into_iter().chain([hooks_setting]) {
            capture_stdout(git(&["--git-dir", &path, "config", key, value]), action)?;
        }

        let mut receiver = git(&["receive-pack"]);
        receiver.args(self.options).arg(&path);
        let CurrentRelease { version, connected_folder } = current_release(self.application, global).await?;
        let folder =
            serde_json::to_string(&self.folder.clone().or(connected_folder)).map_err(|error| failed(action, &error))?;
        receiver.env(FOLDER_VARIABLE, folder);
        if let Some(revision) = version.and_then(|version| version.revision)
            && !revision.is_changed
        {
            let Revision { author, commit, .. } = &revision;
            receiver.env(CURRENT_COMMIT_VARIABLE, commit);
            if !advertise_current_commit(&revision, &path, self.branch) {
                // Git compares only commits that it has, so the hook compares this commit.
                receiver.env(UNKNOWN_COMMIT_VARIABLE, commit);
                receiver.env(UNKNOWN_DESCRIPTION, format!("{revision} (by {author})"));
            }
        }

        receiver.env(
            REPOSITORY_VARIABLE,
            match &self.existing_objects {
                ExistingObjects::All(pushing) => pushing,
                ExistingObjects::Earlier(_) | ExistingObjects::Nothing => &repository,
            },
        );
        receiver.env(APPLICATION_VARIABLE, self.application.as_str());
        receiver.env("PM_WORKSPACE", global.workspace.as_str());
        if let Some(url) = &global.url {
            receiver.env("PM_URL", url);
        }
        if let Some(ca) = &global.ca {
            receiver.env("PM_CA", ca);
        }
        if let Some(branch) = self.branch {
            receiver.env(BRANCH_VARIABLE, branch);
        }

        let status = receiver.status().map_err(|error| failed(action, &error))?;
        if status.success() { Ok(()) } else { Err(failed(action, &format!("git ended with {status}"))) }
    }
}

impl ExistingObjects {
    /// Makes these objects available in a new repository.
    fn make_available(&self, repository: &Path) -> io::Result<()> {
        let objects = repository.join("objects");
        match self {
            Self::All(pushing) => {
                let alternates = objects.join("info/alternates");
                fs::write(alternates, format!("{}\n", pushing.join("objects").display()))
            }
            Self::Earlier(cache) => {
                let packs = cache.join("pack");
                if fs::read_dir(&packs).is_ok_and(|packs| packs.count() > PACKS_MAX) {
                    fs::remove_dir_all(cache)?;
                }
                fs::create_dir_all(&packs)?;
                fs::create_dir_all(cache.join("info"))?;
                fs::remove_dir_all(&objects)?;
                symlink(cache, objects)
            }
            Self::Nothing => Ok(()),
        }
    }
}

/// Adds the hooks that start `pm` for each push.
fn add_hooks(repository: &Path) -> io::Result<()> {
    let program = std::env::current_exe()?.to_string_lossy().replace('\'', r"'\''");
    let update = format!("#!/bin/sh\nexec '{program}' git receive \"$@\"\n");

    fs::create_dir_all(repository.join("hooks"))?;
    for (name, text) in [("update", update.as_str()), ("pre-receive", PRE_RECEIVE_HOOK)] {
        let hook = repository.join("hooks").join(name);
        fs::write(&hook, text)?;
        fs::set_permissions(&hook, fs::Permissions::from_mode(0o700))?;
    }
    Ok(())
}

/// Sets the repository's branches to the current commit. Returns false if the repository does not have that commit.
fn advertise_current_commit(revision: &Revision, repository: &str, branch: Option<&str>) -> bool {
    let branches = branch.map_or_else(|| DEFAULT_BRANCHES.to_vec(), |branch| vec![branch]);
    branches.into_iter().all(|branch| {
        let reference = format!("refs/heads/{branch}");
        let update = ["--git-dir", repository, "update-ref", &reference, &revision.commit];
        capture_stdout(git(&update), "compare the commits").is_ok()
    })
}

/// The application's version and folder before the push.
#[derive(Default)]
struct CurrentRelease {
    version: Option<VersionView>,
    /// The application's folder in the repository that it is connected to.
    connected_folder: ProjectFolder,
}

async fn current_release(application: &ApplicationName, global: &GlobalArguments) -> CommandResult<CurrentRelease> {
    let connection = Connection::open(global)?;
    let applications = connection
        .client
        .applications(Some(&connection.workspace), Some(application.as_str()))
        .await
        .map_err(connection.failed(format!("find `{application}`")))?;
    let Some(view) = applications.into_iter().next() else {
        return Ok(CurrentRelease::default());
    };

    let folder = match connection.client.get(&VIEW, view.id, &NoQuery {}).await {
        Ok(repository) => repository.folder,
        // The application has no repository.
        Err(error) if error.problem().is_some_and(|problem| [404, 422].contains(&problem.status)) => {
            ProjectFolder::default()
        }
        Err(error) => {
            return Err(connection.failed(format!("find the repository of `{application}`"))(error));
        }
    };
    Ok(CurrentRelease {
        version: view.versions.into_iter().find(|version| version.is_current),
        connected_folder: folder,
    })
}
