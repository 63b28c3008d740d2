//! `pm deploy`: fetches, checks, packs and uploads a project, then starts and follows its deployment.

mod package;
mod requests;
mod start;

use std::path::{Path, PathBuf};

use clap::{Args, ValueHint};
use common::api::DeployRequest;
use common::api::{NoQuery, runtimes};
use common::id::{ApplicationName, JobId, VersionNumber};
use common::manifest::Notice;
use common::origin::Origin;
use common::project::without_keep;
use common::revision::Revision;
use serde::Serialize;

use crate::access::GlobalArguments;
use crate::connection::Connection;
use crate::domain::tell_unanswered;
use crate::error::{CommandError, code};
use crate::follow::follow;
use crate::keep::{tell_suggestions, tell_unkept};
use crate::manifest::{self, Manifest};
use crate::origin::Project;
use crate::output::Output;
use crate::revision;
use crate::scale::tell_changes;
use crate::source::Source;
use crate::value;

use self::package::Package;
use self::start::Start;

pub(crate) use self::start::overtaken;

/// Arguments of `pm deploy`.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct DeployArguments {
    /// The directory or archive to deploy, or the address of a repository; `-` reads an archive from standard input.
    #[arg(default_value = ".", value_parser = value::path(), value_hint = ValueHint::DirPath)]
    pub(crate) directory: PathBuf,
    /// The manifest [default: manifest.yml in the directory].
    #[arg(long, value_name = "PATH", value_parser = value::path(), value_hint = ValueHint::FilePath)]
    pub(crate) manifest: Option<PathBuf>,
    /// The application's name. A manifest with another name is refused.
    #[arg(long)]
    pub(crate) name: Option<ApplicationName>,
    /// The branch or tag of the repository to deploy [default: its main branch].
    #[arg(long)]
    pub(crate) branch: Option<String>,
    /// The commit of the repository to deploy.
    #[arg(long)]
    pub(crate) commit: Option<String>,
    /// Start the new version next to the current one, without making it current.
    #[arg(long)]
    pub(crate) no_promote: bool,
    /// Print the job, and return immediately instead of waiting.
    #[arg(long)]
    pub(crate) detach: bool,
    /// The commit that must still be current when the deployment begins, because the new one follows it.
    #[arg(skip)]
    pub(crate) follows: Option<String>,
    /// True if a commit that is already current needs no deployment.
    #[arg(skip)]
    pub(crate) skips_current: bool,
}

/// The result of `pm deploy`.
#[derive(Debug, Serialize)]
pub(crate) struct DeployOutput {
    pub(crate) application: ApplicationName,
    pub(crate) version: VersionNumber,
    /// The job that deployed it; `None` if nothing had changed.
    pub(crate) job: Option<JobId>,
    /// False if `--detach` skipped the wait for the end.
    pub(crate) is_finished: bool,
    /// The URLs of the application.
    pub(crate) urls: Vec<String>,
    /// The parts of the manifest that have no effect yet.
    pub(crate) notices: Vec<Notice>,
    /// What the package lacks, and what it may contain by mistake.
    pub(crate) package_notices: Vec<String>,
    /// The commit that was already current; `None` if something was deployed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) unchanged: Option<Revision>,
}

/// Deploys a project and prints the result.
pub(crate) async fn run(
    arguments: &DeployArguments,
    global: &GlobalArguments,
) -> Result<(), CommandError> {
    let (branch, commit) = (arguments.branch.as_deref(), arguments.commit.as_deref());
    // `open` refuses these flags for anything but a repository.
    let source = if arguments.directory == Path::new(value::STANDARD_STREAM)
        && branch.or(commit).is_none()
    {
        Source::of_input(arguments.name.as_ref())?
    } else {
        Source::open(&arguments.directory, branch, commit)?
    };
    run_source(&source, arguments, global).await
}

/// Deploys a source that is on this machine now, and prints the result.
pub(crate) async fn run_source(
    source: &Source,
    arguments: &DeployArguments,
    global: &GlobalArguments,
) -> Result<(), CommandError> {
    let deployed = deploy_source(source, arguments, global).await?;
    Output::new(global.format).result(&deployed, human)
}

/// Deploys a source that is on this machine now, unless its commit is already current.
pub(crate) async fn deploy_source(
    source: &Source,
    arguments: &DeployArguments,
    global: &GlobalArguments,
) -> Result<DeployOutput, CommandError> {
    let named = &arguments.directory;
    // The manifest may be in the fetched repository or archive.
    let fetched = |path: &PathBuf| {
        let inside = source.directory.join(path);
        if source.directory != *named && inside.is_file() {
            inside
        } else {
            path.clone()
        }
    };
    let arguments = &DeployArguments {
        directory: source.directory.clone(),
        manifest: arguments.manifest.as_ref().map(fetched),
        skips_current: source.is_repository && arguments.manifest.is_none(),
        ..arguments.clone()
    };
    // Checks the manifest first: finding its faults does not take a cluster.
    let doing = deploying(&arguments.directory);
    source.check_links(&doing)?;
    let manifest = read_manifest(arguments, &doing)?;
    let connection = Connection::open(global)?;
    let application = manifest.checked.spec.application.clone();
    if arguments.skips_current
        && let Some(unchanged) = find_unchanged(&connection, arguments, &application).await?
    {
        return Ok(unchanged);
    }
    let project = Project {
        directory: &source.directory,
        named,
    };
    let deployed = deploy_checked(&connection, arguments, manifest, &project).await;
    if deployed.is_ok() {
        crate::access::refresh(&connection.client, &connection.url).await;
    }
    match deployed {
        // Another deployment of the same commit finished while this one waited for its turn.
        Err(error) if error.code == code::UNCHANGED => {
            let unchanged = find_unchanged(&connection, arguments, &application).await?;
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
) -> Result<Option<DeployOutput>, CommandError> {
    let known = connection
        .client
        .applications(Some(&connection.workspace), Some(name.as_str()))
        .await
        .map_err(connection.failed(format!("find `{name}`")))?;
    let revision = revision::of(&arguments.directory);
    let Some(application) = known.into_iter().next().filter(|_| revision.is_some()) else {
        return Ok(None);
    };
    let mut versions = application.versions.into_iter();
    let current = versions.find(|version| version.is_current && version.revision == revision);
    Ok(current.map(|version| DeployOutput {
        application: name.clone(),
        version: version.number,
        job: None,
        is_finished: true,
        urls: application.urls,
        notices: Vec::new(),
        package_notices: Vec::new(),
        unchanged: version.revision,
    }))
}

/// Deploys a directory over an existing connection.
pub(crate) async fn deploy(
    connection: &Connection,
    arguments: &DeployArguments,
) -> Result<DeployOutput, CommandError> {
    let doing = deploying(&arguments.directory);
    let manifest = read_manifest(arguments, &doing)?;
    let project = Project {
        directory: &arguments.directory,
        named: &arguments.directory,
    };
    deploy_checked(connection, arguments, manifest, &project).await
}

fn deploying(directory: &Path) -> String {
    format!("deploy {}", directory.display())
}

fn read_manifest(arguments: &DeployArguments, doing: &str) -> Result<Manifest, CommandError> {
    let directory = &arguments.directory;
    if directory.is_file() {
        let why = format!("{} is a file", directory.display());
        return Err(CommandError::new(code::FILE, doing, why)
            .next("name its directory, and use --manifest for a manifest with another name"));
    }
    let path = arguments.manifest.as_ref().unwrap_or(directory);
    manifest::read(doing, path, arguments.name.as_ref())
}

/// Recognizes a project without a manifest again, with the versions of languages that the cluster has.
async fn fit_runtimes(
    connection: &Connection,
    arguments: &DeployArguments,
    manifest: Manifest,
) -> Result<Manifest, CommandError> {
    if manifest.reasons.is_empty() {
        return Ok(manifest);
    }
    let doing = deploying(&arguments.directory);
    let runtimes = connection
        .client
        .get(&runtimes::LIST, (), &NoQuery {})
        .await;
    let runtimes = runtimes.map_err(connection.failed(&doing))?;
    manifest::take(&doing, &manifest.path, arguments.name.as_ref(), &runtimes)
}

async fn deploy_checked(
    connection: &Connection,
    arguments: &DeployArguments,
    manifest: Manifest,
    project: &Project<'_>,
) -> Result<DeployOutput, CommandError> {
    let application = manifest.checked.spec.application.clone();
    let manifest = fit_runtimes(connection, arguments, manifest).await?;
    let doing = format!(
        "deploy `{application}` from {} to workspace `{}`",
        arguments.directory.display(),
        connection.workspace
    );
    tell_conclusions(connection, &manifest);

    // Without a manifest, the application has the name of its directory, which another project may share.
    let has_manifest = manifest.reasons.is_empty();
    if !has_manifest && arguments.name.is_none() {
        project.check(connection, &application, &doing).await?;
    }
    // A project with a manifest may be built in a new directory each time.
    let origin = project.origin();
    let origin = origin.filter(|origin| !has_manifest || !matches!(origin, Origin::Path { .. }));
    let package = Package::of(connection, &arguments.directory, &manifest, &doing).await?;
    let (text, suggested_keep) = if has_manifest {
        (manifest.text, Vec::new())
    } else {
        (without_keep(&manifest.text), manifest.checked.spec.keep)
    };
    let request = DeployRequest {
        workspace: connection.workspace.clone(),
        manifest: text,
        suggested_keep,
        source: package.reference.digest.clone(),
        promote: !arguments.no_promote,
        revision: revision::of(&arguments.directory),
        origin,
    };
    let start = Start {
        connection,
        arguments,
        package: &package,
        application: &application,
        doing: &doing,
    };
    // It does not exist before its first deployment.
    let before = connection.application(&application).await.ok();
    let started = start.ask(&request).await?;
    tell_suggestions(connection, &started.notices);
    connection.progress.line(&format!(
        "deploying version {} of `{application}` (job {})",
        started.version, started.job
    ));

    let mut deployed = DeployOutput {
        application,
        version: started.version,
        job: Some(started.job),
        is_finished: !arguments.detach,
        urls: Vec::new(),
        notices: manifest.checked.notices,
        package_notices: package.notices,
        unchanged: None,
    };
    if !arguments.detach {
        let followed = follow(connection, started.job, &doing).await;
        let view = followed.map_err(package::blame_older_release)?;
        deployed.urls = view.urls;
        if !arguments.no_promote {
            requests::tell_requests(connection, &view.job, before.as_ref()).await;
            tell_changes(connection, &deployed.application).await;
            tell_unanswered(connection, &deployed.application).await;
            tell_unkept(connection, &deployed.application, before.as_ref()).await;
        }
    }
    Ok(deployed)
}

/// Prints what was concluded from the project's files, and the notices about the manifest.
fn tell_conclusions(connection: &Connection, manifest: &Manifest) {
    if !manifest.reasons.is_empty() {
        let line = "no manifest.yml, so the settings come from the project's own files (`pm init` writes them to a manifest):";
        connection.progress.line(line);
    }
    for reason in &manifest.reasons {
        connection.progress.line(&format!("  {reason}"));
    }
    for notice in &manifest.checked.notices {
        connection
            .progress
            .line(&manifest::notice_line(&manifest.path, notice));
    }
}

fn human(deployed: &DeployOutput) -> String {
    let DeployOutput {
        application,
        version,
        job,
        ..
    } = deployed;
    if let Some(revision) = &deployed.unchanged {
        return format!(
            "Nothing has changed: version {version} already is commit {revision}. `pm restart` replaces its processes."
        );
    }
    if let Some(job) = job.filter(|_| !deployed.is_finished) {
        return format!(
            "Job {job} is deploying version {version} of `{application}`; `pm job follow {job}` shows its progress."
        );
    }
    let mut text = format!("Deployed version {version} of `{application}`.\n");
    for url in &deployed.urls {
        text.push_str(url);
        text.push('\n');
    }
    text
}
