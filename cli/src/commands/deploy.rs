//! `pm deploy`: fetches, checks, packs and uploads a project, then starts and follows its deployment.

mod first_start;
mod image;
mod needs;
mod output;
mod package;
mod rebuild;
mod recognition;
mod requests;
mod settings;
mod start;

use std::path::{Path, PathBuf};

use clap::{Args, ValueHint};
use common::api::applications::{DEPLOY, SuggestedService};
use common::api::{ApplicationView, DeployRequest, JobStarted};
use common::id::ApplicationName;
use common::origin::Origin;
use common::repository::ProjectFolder;
use common::revision::Revision;
use common::suggestions::SERVICES_KEY;
use project::without_suggestions;

pub(crate) use self::image::is_image;
use self::output::human;
use self::package::Package;
use self::recognition::{fit_runtimes, print_detected, read_manifest};
use self::start::Start;
use super::keep::print_suggestions;
use crate::connection::Connection;
use crate::connection::access::GlobalArguments;
use crate::connection::follow::follow;
use crate::connection::queue::when_idle;
use crate::error::{CommandResult, code};
use crate::projects::manifest::Manifest;
use crate::projects::origin::Project;
use crate::projects::recognition::ApproachArguments;
use crate::projects::revision;
use crate::projects::source::Source;
use crate::terminal::output::Output;
use crate::terminal::suggestion::with_workspace;
use crate::terminal::value;

pub(crate) use self::needs::ask;
pub(crate) use self::output::DeployOutput;
pub(crate) use self::start::superseded_error;

/// Arguments of `pm deploy`.
#[derive(Clone, Debug, Default, Args)]
#[expect(clippy::struct_excessive_bools, reason = "they are flags")]
pub(crate) struct DeployArguments {
    /// The directory, archive or compose file to deploy, the address of a repository or a compose file, or an image with
    /// its tag; `-` reads an archive from standard input.
    #[arg(default_value = ".", value_parser = value::path(), value_hint = ValueHint::DirPath)]
    pub(crate) directory: PathBuf,
    /// The manifest [default: manifest.yml in the directory].
    #[arg(long, value_name = "PATH", value_parser = value::path(), value_hint = ValueHint::FilePath)]
    pub(crate) manifest: Option<PathBuf>,
    /// Deploy only this directory or compose file of the repository or archive.
    #[arg(long, value_name = "PATH")]
    pub(crate) dir: Option<String>,
    /// The application's name. A manifest with another name is refused.
    #[arg(long)]
    pub(crate) name: Option<ApplicationName>,
    /// Deploy under this name, even if the manifest has another.
    #[arg(long = "as", value_name = "NAME", conflicts_with_all = ["name", "rebuild", "pull"])]
    pub(crate) alias: Option<ApplicationName>,
    /// The branch or tag of the repository to deploy [default: its main branch].
    #[arg(long)]
    pub(crate) branch: Option<String>,
    /// The commit of the repository to deploy.
    #[arg(long)]
    pub(crate) commit: Option<String>,
    /// Build without the cache of earlier builds.
    #[arg(long)]
    pub(crate) clean: bool,
    /// Build the source of the current release again, with the current settings. Name the application or its directory.
    #[arg(long, conflicts_with_all = ["branch", "commit", "dir"])]
    pub(crate) rebuild: bool,
    /// Deploy newer images with the same tags, if there are any. Name the application or its directory.
    #[arg(long, conflicts_with_all = ["branch", "commit", "dir"])]
    pub(crate) pull: bool,
    /// The port on which an image listens [default: the one that it exposes].
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..))]
    pub(crate) port: Option<u16>,
    /// A directory of an image whose files persist; repeat it for more.
    #[arg(long, value_name = "PATH")]
    pub(crate) volume: Vec<String>,
    /// Deploy newer images with this tag automatically: daily, and after the registry's webhook. `=false` ends that.
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL")]
    pub(crate) auto_update: Option<bool>,
    #[command(flatten)]
    pub(crate) approach: ApproachArguments,
    /// Start the new release next to the current one, without making it current.
    #[arg(long)]
    pub(crate) no_promote: bool,
    /// Stop the application and back up its data first, and go back to both if the new release fails.
    #[arg(long, conflicts_with = "no_promote")]
    pub(crate) backup: bool,
    /// Print the job, and return immediately instead of waiting.
    #[arg(long)]
    pub(crate) detach: bool,
    /// For the console's plan: the start command that it will set if the user deploys.
    #[arg(long, hide = true, value_name = "COMMAND")]
    pub(crate) assume_command: Option<String>,
    /// The commit that must still be current when the deployment begins, because the new one follows it.
    #[arg(skip)]
    pub(crate) follows: Option<String>,
    /// The image or recipe that the user named, for which `directory` has a manifest.
    #[arg(skip)]
    pub(crate) image: Option<String>,
    /// The catalog that a recipe comes from.
    #[arg(skip)]
    pub(crate) origin: Option<Origin>,
    /// The condition under which nothing is deployed.
    #[arg(skip)]
    pub(crate) skips: Skip,
    /// The top of the repository whose folder is deployed. Its commit counts, because the manifest may be anywhere.
    #[arg(skip)]
    pub(crate) top: Option<PathBuf>,
}

/// A condition under which nothing is deployed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Skip {
    #[default]
    Nothing,
    /// The current release has the same commit.
    SameCommit,
    /// The current release has the same files and manifest. Most commits do not change a folder of a repository.
    SameFiles,
}

impl DeployArguments {
    fn revision(&self) -> Option<Revision> {
        revision::detect(self.top.as_ref().unwrap_or(&self.directory))
    }

    /// The arguments for a pushed commit. Narrows its source to the application's folder.
    pub(crate) fn for_folder(
        application: &ApplicationName,
        source: &mut Source,
        folder: &ProjectFolder,
    ) -> CommandResult<Self> {
        Ok(Self {
            name: Some(application.clone()),
            top: Some(source.directory.clone()),
            manifest: source.enter(folder)?,
            skips: if folder.is_default() {
                Skip::Nothing
            } else {
                Skip::SameFiles
            },
            ..Self::default()
        })
    }
}

/// Deploys a project and prints the result.
pub(crate) async fn run(arguments: &DeployArguments, global: &GlobalArguments) -> CommandResult {
    let arguments = &DeployArguments {
        name: arguments.name.clone().or_else(|| arguments.alias.clone()),
        ..arguments.clone()
    };
    if let Some(reference) = image::from_arguments(arguments)? {
        return image::run(reference, arguments, global).await;
    }
    if arguments.rebuild || arguments.pull {
        return rebuild::run(arguments, global).await;
    }
    let (branch, commit) = (arguments.branch.as_deref(), arguments.commit.as_deref());
    // `open` refuses these flags for anything but a repository.
    let mut source = if arguments.directory == Path::new(value::STANDARD_STREAM)
        && branch.or(commit).is_none()
    {
        Source::from_stdin(arguments.name.as_ref())?
    } else {
        Source::open(&arguments.directory, branch, commit)?
    };
    let is_fetched = source.directory != arguments.directory;
    let top = source.directory.clone();
    source.enter(&ProjectFolder {
        directory: arguments.dir.clone(),
        manifest: None,
    })?;
    // The manifest may be in the fetched repository or archive.
    let manifest = arguments.manifest.as_ref().map(|path| {
        let mut candidates = [&source.directory, &top]
            .into_iter()
            .map(|base| base.join(path));
        candidates
            .find(|file| is_fetched && file.is_file())
            .unwrap_or_else(|| path.clone())
    });
    run_source(
        &source,
        &DeployArguments {
            manifest,
            ..arguments.clone()
        },
        global,
    )
    .await
}

/// Deploys a source that is on this machine now, and prints the result.
pub(crate) async fn run_source(
    source: &Source,
    arguments: &DeployArguments,
    global: &GlobalArguments,
) -> CommandResult {
    let deployed = deploy_source(source, arguments, global).await?;
    Output::new(global.format).result(&deployed, human)
}

/// Deploys a source that is on this machine now, unless its commit is already current.
pub(crate) async fn deploy_source(
    source: &Source,
    arguments: &DeployArguments,
    global: &GlobalArguments,
) -> CommandResult<DeployOutput> {
    let named = &arguments.directory;
    let is_plain = arguments.manifest.is_none()
        && arguments.dir.is_none()
        && !arguments.clean
        && arguments.approach.chosen().is_none();
    let arguments = &DeployArguments {
        directory: source.directory.clone(),
        skips: match arguments.skips {
            Skip::Nothing if source.is_repository && is_plain => Skip::SameCommit,
            skips => skips,
        },
        ..arguments.clone()
    };
    // Checks the manifest first: finding its faults does not take a cluster.
    let action = deploy_action(&arguments.directory);
    source.check_links(&action)?;
    let manifest = read_manifest(arguments, &action)?;
    let connection = Connection::to_workspace(global).await?;
    let application = &manifest.checked.spec.application;
    if arguments.skips == Skip::SameCommit
        && let Some(unchanged) = find_unchanged(&connection, arguments, application).await?
    {
        return Ok(unchanged);
    }
    let project = Project {
        directory: &source.directory,
        named,
    };
    let deployed = deploy_changed(&connection, arguments, manifest, &project).await?;
    crate::connection::access::refresh(&connection.client, &connection.url).await;
    Ok(deployed)
}

/// Deploys a checked manifest, or returns the current release if the arguments skip what that already is.
async fn deploy_changed(
    connection: &Connection,
    arguments: &DeployArguments,
    manifest: Manifest,
    project: &Project<'_>,
) -> CommandResult<DeployOutput> {
    let application = manifest.checked.spec.application.clone();
    match deploy_checked(connection, arguments, manifest, project).await {
        // The folder has not changed, or the same commit was deployed while this one waited for its turn.
        Err(error) if error.code == code::UNCHANGED => {
            let unchanged = find_unchanged(connection, arguments, &application).await?;
            unchanged.ok_or(error)
        }
        deployed => deployed,
    }
}

/// The result if the current version already is the commit to deploy.
async fn find_unchanged(
    connection: &Connection,
    arguments: &DeployArguments,
    name: &ApplicationName,
) -> CommandResult<Option<DeployOutput>> {
    let revision = arguments.revision();
    let Some(application) = find(connection, name)
        .await?
        .filter(|_| revision.is_some() || arguments.skips == Skip::SameFiles)
    else {
        return Ok(None);
    };
    let mut versions = application.versions.into_iter();
    let current = versions.find(|version| {
        version.is_current && (arguments.skips == Skip::SameFiles || version.revision == revision)
    });
    Ok(current.map(|version| DeployOutput {
        application: name.clone(),
        version: version.number,
        job: None,
        is_finished: true,
        urls: application.urls,
        notices: Vec::new(),
        package_notices: Vec::new(),
        unchanged: version
            .revision
            .filter(|_| arguments.skips == Skip::SameCommit),
    }))
}

/// Deploys a directory over an existing connection.
pub(crate) async fn deploy(
    connection: &Connection,
    arguments: &DeployArguments,
) -> CommandResult<DeployOutput> {
    let action = deploy_action(&arguments.directory);
    let manifest = read_manifest(arguments, &action)?;
    let project = Project {
        directory: &arguments.directory,
        named: &arguments.directory,
    };
    deploy_changed(connection, arguments, manifest, &project).await
}

fn deploy_action(directory: &Path) -> String {
    format!("deploy {}", directory.display())
}

/// An application of the workspace; none if it does not exist yet.
pub(crate) async fn find(
    connection: &Connection,
    name: &ApplicationName,
) -> CommandResult<Option<ApplicationView>> {
    let known = connection
        .client
        .applications(Some(&connection.workspace), Some(name.as_str()))
        .await;
    Ok(known
        .map_err(connection.failed(format!("find `{name}`")))?
        .into_iter()
        .next())
}

async fn deploy_checked(
    connection: &Connection,
    arguments: &DeployArguments,
    manifest: Manifest,
    project: &Project<'_>,
) -> CommandResult<DeployOutput> {
    let application = manifest.checked.spec.application.clone();
    let manifest = fit_runtimes(connection, arguments, manifest).await?;
    let action = format!(
        "deploy `{application}` from {} to workspace `{}`",
        arguments
            .image
            .clone()
            .unwrap_or_else(|| arguments.directory.display().to_string()),
        connection.workspace
    );
    print_detected(connection, &manifest);

    // Without a manifest, the application has the name of its directory, which another project may share.
    let has_manifest = !manifest.is_recognized();
    if !has_manifest && arguments.name.is_none() {
        project.check(connection, &application, &action).await?;
    }
    // It does not exist before its first deployment.
    let before = connection.application(&application).await.ok();
    needs::provide(connection, &manifest, before.as_ref(), &action).await?;
    // A project with a manifest may be built in a new directory each time.
    let origin = project
        .origin()
        .filter(|origin| !has_manifest || !matches!(origin, Origin::Path { .. }));
    let package = Package::pack(connection, &arguments.directory, &manifest, &action).await?;
    let request = DeployRequest {
        origin: arguments.origin.clone().or(origin),
        ..request(connection, arguments, &manifest, &package)
    };
    let start = Start {
        connection,
        arguments,
        package: &package,
        application: &application,
        action: &action,
    };
    settings::import(connection, &manifest, before.as_ref(), &action).await?;
    when_idle(connection, &application, async || {
        connection.confirm(&DEPLOY, (), &request, &action).await
    })
    .await?;
    let started = start.send(&request).await?;
    let deployment = StartedDeployment {
        application: &application,
        started: &started,
        before: before.as_ref(),
        is_recognized: !has_manifest,
    };
    let deployed = await_deployment(connection, arguments, deployment, &action).await?;
    Ok(DeployOutput {
        notices: manifest.checked.notices,
        package_notices: package.notices,
        ..deployed
    })
}

/// The request for a package. The kept paths and services of a concluded manifest are only suggestions.
fn request(
    connection: &Connection,
    arguments: &DeployArguments,
    manifest: &Manifest,
    package: &Package,
) -> DeployRequest {
    let has_manifest = !manifest.is_recognized();
    let services = manifest
        .checked
        .spec
        .services
        .iter()
        .filter(|service| !has_manifest && !service.is_directory());
    let suggested_services = services.map(SuggestedService::from).collect();
    let (text, suggested_keep) = if has_manifest {
        (manifest.text.clone(), Vec::new())
    } else {
        (
            without_suggestions(&manifest.text),
            manifest.checked.spec.keep.clone(),
        )
    };
    DeployRequest {
        workspace: connection.workspace.clone(),
        manifest: text,
        suggested_keep,
        suggested_services,
        clean: arguments.clean,
        backup: arguments.backup,
        unless_unchanged: arguments.skips == Skip::SameFiles,
        source: package.reference.digest.clone(),
        promote: !arguments.no_promote,
        revision: arguments.revision(),
        origin: None,
    }
}

/// A deployment that has started, and the application as it was before.
#[derive(Clone, Copy)]
struct StartedDeployment<'a> {
    application: &'a ApplicationName,
    started: &'a JobStarted,
    before: Option<&'a ApplicationView>,
    /// True if its manifest was concluded from the project.
    is_recognized: bool,
}

/// Follows a deployment that has started, unless it is detached.
async fn await_deployment(
    connection: &Connection,
    arguments: &DeployArguments,
    StartedDeployment {
        application,
        started,
        before,
        is_recognized,
    }: StartedDeployment<'_>,
    action: &str,
) -> CommandResult<DeployOutput> {
    for notice in started.notices.iter().filter(|notice| {
        [
            SERVICES_KEY,
            common::application::image::NOTICE_KEY,
            common::workspace::HOSTNAMES_KEY,
        ]
        .contains(&notice.path.as_str())
    }) {
        connection.inform(&format!("notice: {}", notice.message));
    }
    print_suggestions(connection, &started.notices);
    connection.inform(&format!(
        "deploying release {} of `{application}` (job {})",
        started.version, started.job
    ));
    let mut deployed = DeployOutput {
        application: application.clone(),
        version: started.version,
        job: Some(started.job),
        is_finished: !arguments.detach,
        urls: Vec::new(),
        notices: Vec::new(),
        package_notices: Vec::new(),
        unchanged: None,
    };
    if !arguments.detach {
        let is_first =
            before.is_none_or(|before| before.current.is_none()) && !arguments.no_promote;
        let followed = match follow(connection, started.job, action).await {
            Err(error) if is_first && is_recognized => {
                first_start::retry_on_own_port(connection, application, error).await
            }
            followed => followed,
        };
        let view = match followed.map_err(crate::older_clusters::hint_at_old_cluster) {
            Ok(view) => view,
            Err(error) => return Err(first_start::explain(connection, application, error).await),
        };
        (deployed.job, deployed.version) = (Some(view.job.id), view.job.version_number);
        deployed.urls = view.urls;
        if view.job.is_safe_update() {
            let typed = with_workspace(application.as_str(), &connection.workspace);
            connection.inform(&format!(
                "the data from before the update is the newest set in `pm service show {typed}`"
            ));
        } else if arguments.backup && !is_first {
            connection.inform("warning: nothing was backed up: the application has no database or files of its own");
        }
        if is_first && is_recognized {
            first_start::check_front_page(connection, application, &deployed.urls).await;
        }
        if !arguments.no_promote {
            requests::report_requests(connection, &view.job, before).await;
        }
    }
    Ok(deployed)
}
