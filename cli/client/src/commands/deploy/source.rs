//! Opens the source of a deployment: a directory, an archive, a repository, or a pushed commit.

use std::path::{Path, PathBuf};

use common::id::ApplicationName;
use common::repository::ProjectFolder;
use common::revision::Revision;

use super::{DeployArguments, Deployment, Skip};
use crate::error::{CommandError, CommandResult};
use crate::projects::source::Source;
use crate::projects::workspace::WorkspaceMember;
use crate::projects::{revision, workspace};
use crate::terminal::session;
use crate::terminal::value::STANDARD_STREAM;

/// Completes "could not …" before the application's name is known.
pub(super) fn deploy_action(directory: &Path) -> String {
    format!("deploy {}", directory.display())
}

/// Fetches or unpacks what the arguments name.
pub(super) fn open(mut arguments: DeployArguments) -> CommandResult<(Source, Deployment)> {
    let branch = arguments.branch.as_deref();
    let commit = arguments.commit.as_deref();
    // `Source::open` refuses these flags for anything but a repository.
    let mut source = if arguments.directory == Path::new(STANDARD_STREAM) && branch.or(commit).is_none() {
        Source::from_stdin(arguments.name.as_ref())?
    } else {
        Source::open(&arguments.directory, branch, commit)?
    };

    let root = source.directory.clone();
    source.enter(&ProjectFolder { directory: arguments.dir.clone(), manifest: None })?;
    // The manifest may be in the fetched repository or archive.
    if let Some(path) = &arguments.manifest
        && root != arguments.directory
    {
        let mut candidates = [&source.directory, &root].into_iter().map(|base| base.join(path));
        arguments.manifest = candidates.find(|file| file.is_file()).or_else(|| Some(path.clone()));
    }

    // The directories above a fetched source are not the user's.
    let is_fetched = root != arguments.directory || session::is_active();
    let mut deployment = Deployment::of_source(&source, arguments)?;
    deployment.widen_to_workspace(is_fetched.then_some(&root));
    deployment.is_local = !is_fetched;
    Ok((source, deployment))
}

impl Deployment {
    /// The deployment of a directory, without any flags.
    pub fn of_directory(directory: PathBuf) -> Self {
        let arguments = DeployArguments { directory, ..DeployArguments::default() };
        Self { arguments, is_local: true, ..Self::default() }
    }

    /// The deployment of a pushed commit. Narrows its source to the application's folder.
    pub(crate) fn of_folder(
        application: &ApplicationName,
        source: &mut Source,
        folder: &ProjectFolder,
    ) -> CommandResult<Self> {
        let root = source.directory.clone();
        let arguments = DeployArguments {
            name: Some(application.clone()),
            manifest: source.enter(folder)?,
            ..DeployArguments::default()
        };
        let mut deployment = Self::of_source(source, arguments)?;
        deployment.widen_to_workspace(Some(&root));
        deployment.repository_root = Some(root);
        if !folder.is_default() {
            deployment.skip_condition = Skip::SameFiles;
        }
        Ok(deployment)
    }

    /// The directory and the manifest that a deployment of a folder reads, below the directory of its source.
    pub(crate) fn paths_of_folder(source: &mut Source, folder: &ProjectFolder) -> CommandResult<Vec<PathBuf>> {
        let root = source.directory.clone();
        let arguments = DeployArguments { manifest: source.enter(folder)?, ..DeployArguments::default() };
        let mut deployment = Self::of_source(source, arguments)?;
        deployment.widen_to_workspace(Some(&root));

        let real_root = root.canonicalize().map_err(|error| CommandError::file(deploy_action(&root), &error))?;
        let paths = [Some(deployment.arguments.directory), deployment.arguments.manifest].into_iter().flatten();
        // The files of a compose file are not in the repository's directory, and may come from anywhere in it.
        Ok(paths.map(|path| root.join(path.strip_prefix(&real_root).unwrap_or_else(|_| Path::new("")))).collect())
    }

    /// Accepts the new plan, even if the commit is already current.
    pub(crate) const fn replan(&mut self) {
        self.arguments.replan = true;
        self.skip_condition = Skip::Never;
    }

    fn of_source(source: &Source, mut arguments: DeployArguments) -> CommandResult<Self> {
        source.check_links(&deploy_action(&source.directory))?;
        let is_plain = arguments.manifest.is_none()
            && arguments.dir.is_none()
            && !arguments.clean
            && !arguments.replan
            && arguments.approach.chosen().is_none();
        Ok(Self {
            source_as_named: Some(std::mem::replace(&mut arguments.directory, source.directory.clone())),
            skip_condition: if source.is_repository && is_plain { Skip::SameCommit } else { Skip::Never },
            arguments,
            ..Self::default()
        })
    }

    /// If the directory is a member of a workspace, deploys it from the workspace's root, which must be in `limit`.
    fn widen_to_workspace(&mut self, limit: Option<&PathBuf>) {
        let arguments = &mut self.arguments;
        if arguments.manifest.is_none()
            && arguments.approach.chosen().is_none()
            && let Some(WorkspaceMember { top, member }) =
                workspace::find(&arguments.directory, limit.map(PathBuf::as_path))
        {
            arguments.directory = top;
            arguments.approach.member = Some(member);
        }
    }

    pub(super) fn revision(&self) -> Option<Revision> {
        revision::detect(self.repository_root.as_ref().unwrap_or(&self.arguments.directory))
    }
}
