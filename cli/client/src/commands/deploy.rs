//! `pm deploy`: opens the source, makes a plan, asks for confirmation, uploads the package, and follows the job.
//!
//! To read how a deployment works, start at `Deployment::deploy_planned`, which lists its steps. Git pushes, recipes
//! and `pm dev` use a [`Deployment`] too.

pub(crate) mod advice;
mod arguments;
mod format_7;
mod image;
mod job;
mod manifest_plan;
mod needs;
mod output;
mod package;
mod part_record;
mod pins;
mod plan;
mod plan_changes;
mod rebuild;
mod recognition;
mod refused_files;
pub(crate) mod rehearsed;
mod requests;
mod settings;
mod source;
mod start;
mod versions;

use std::path::PathBuf;

use common::api::ApplicationView;
use common::api::settings::SettingChange;
use common::id::ApplicationName;
use common::origin::Origin;

pub(crate) use self::arguments::DeployArguments;
pub(crate) use self::image::is_image;
use self::job::StartedDeployment;
pub(crate) use self::needs::ask;
pub use self::output::DeployOutput;
use self::output::human;
use self::package::Package;
use self::plan::Plan;
use self::recognition::read_manifest;
use self::start::DeploymentStarter;
pub(crate) use self::start::superseded_error;
use crate::commands::rehearsal::{self, RehearsalArguments};
use crate::connection::Connection;
use crate::connection::access::{self, GlobalArguments};
use crate::error::{CommandError, CommandResult, code};
use crate::projects::manifest::Manifest;

/// What to deploy, and how: the arguments of `pm deploy`, and the details that have no flag.
#[derive(Debug, Default)]
pub struct Deployment {
    /// The arguments. Their `directory` is always on this machine: a repository or archive has been unpacked there.
    pub(crate) arguments: DeployArguments,
    /// The source as the user named it, such as the address of a repository. If none, `arguments.directory` is used.
    pub(crate) source_as_named: Option<PathBuf>,
    /// The root of the repository, if one of its folders is deployed. The release's commit is read from here.
    pub(crate) repository_root: Option<PathBuf>,
    /// The image or recipe that the user named. Messages show it instead of the directory that has its manifest.
    pub(crate) label: Option<String>,
    /// The catalog that a recipe comes from.
    pub(crate) origin: Option<Origin>,
    /// The answers to a recipe's questions.
    pub(crate) settings: Vec<SettingChange>,
    /// The commit that a push builds on. The deployment is refused if another commit has become current since.
    pub(crate) base_commit: Option<String>,
    /// The condition under which the deployment is skipped.
    pub(crate) skip_condition: Skip,
    /// True if the directory is the user's own, so that it will probably be deployed again.
    pub(crate) is_local: bool,
}

/// A condition under which a deployment is skipped, because it would change nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Skip {
    /// The deployment is never skipped.
    #[default]
    Never,
    /// The current release has the same commit.
    SameCommit,
    /// The current release has the same files and manifest. This suits one folder of a repository, which most commits
    /// do not change.
    SameFiles,
}

/// Runs `pm deploy`: deploys an image, builds the current release again, or deploys a project.
pub(crate) async fn run(arguments: &DeployArguments, global: &GlobalArguments) -> CommandResult {
    let mut arguments = arguments.clone();
    // `--as` also sets the application's name.
    arguments.name = arguments.name.or_else(|| arguments.alias.clone());

    if !arguments.rehearse && arguments.rehearsal != RehearsalArguments::default() {
        let reason = "`--path`, `--command`, `--time-limit`, `--max-lock` and `--accept` only apply to a rehearsal";
        return Err(CommandError::usage("deploy", reason).next("add `--rehearse`"));
    }

    if let Some(reference) = image::from_arguments(&arguments)? {
        return Box::pin(image::run(reference, &arguments, global)).await;
    }
    if arguments.rebuild || arguments.pull || arguments.update_tools {
        return rebuild::run(&arguments, global).await;
    }

    // Dropping a fetched source deletes its files, so `_source` must live until the deployment has ended.
    let (_source, deployment) = source::open(arguments)?;
    deployment.run(global).await
}

impl Deployment {
    /// Connects, deploys, and prints the result.
    pub(crate) async fn run(&self, global: &GlobalArguments) -> CommandResult {
        let (connection, deployed) = self.deploy_over_new_connection(global).await?;
        output::print(&connection, &deployed)
    }

    /// Connects and deploys.
    pub(crate) async fn connect_and_deploy(&self, global: &GlobalArguments) -> CommandResult<DeployOutput> {
        self.deploy_over_new_connection(global).await.map(|(_, deployed)| deployed)
    }

    /// The manifest is checked before connecting, because the check needs no cluster.
    async fn deploy_over_new_connection(&self, global: &GlobalArguments) -> CommandResult<(Connection, DeployOutput)> {
        let manifest = read_manifest(&self.arguments)?;
        let connection = Connection::to_workspace(global).await?;
        let deployed = self.deploy_unless_skipped(&connection, manifest).await?;
        access::refresh_endpoints(&connection.client, &connection.url).await;
        Ok((connection, deployed))
    }

    /// Deploys over an existing connection.
    pub async fn deploy(&self, connection: &Connection) -> CommandResult<DeployOutput> {
        let manifest = read_manifest(&self.arguments)?;
        self.deploy_unless_skipped(connection, manifest).await
    }

    /// Deploys, or reports the current release if `skip_condition` holds.
    async fn deploy_unless_skipped(&self, connection: &Connection, manifest: Manifest) -> CommandResult<DeployOutput> {
        let application = manifest.checked.spec.application.clone();
        if self.skip_condition == Skip::SameCommit
            && let Some(unchanged) = self.find_unchanged(connection, &application).await?
        {
            return Ok(unchanged);
        }

        match Box::pin(self.deploy_planned(connection, manifest)).await {
            // Either the cluster found that the files have not changed, or the same commit was deployed while this
            // deployment waited for its turn.
            Err(error) if error.code == code::UNCHANGED => {
                self.find_unchanged(connection, &application).await?.ok_or(error)
            }
            result => result,
        }
    }

    /// Takes a deployment through its steps: plan, pack, confirm and send, and follow the job.
    async fn deploy_planned(&self, connection: &Connection, manifest: Manifest) -> CommandResult<DeployOutput> {
        let plan = Plan::make(connection, self, manifest).await?;
        if self.arguments.rehearse
            && !connection.review.is_dry_run
            && let Some(before) = &plan.before
        {
            rehearsal::wait_for_running(connection, plan.application(), before.id, &plan.action).await?;
        }
        let package = Package::pack(connection, self, &plan.manifest, &plan.action).await?;

        // Sending also uploads the package, unless the cluster already has it.
        let request = plan.request(connection, self, &package);
        let start = DeploymentStarter { connection, deployment: self, plan: &plan, package: &package };
        let started_job = start.confirm_and_send(request).await?;
        package.record_parts();

        let started_deployment =
            StartedDeployment { application: plan.application(), started: &started_job, before: plan.before.as_ref() };
        let deployed = started_deployment.follow(connection, &self.arguments, &plan.action).await?;

        Ok(DeployOutput {
            notices: plan.manifest.checked.notices.clone(),
            package_notices: package.notices.clone(),
            ..deployed
        })
    }

    /// The result of a skipped deployment, which names the current release. None if there is no current release, or
    /// if it is not what would be deployed.
    async fn find_unchanged(
        &self,
        connection: &Connection,
        name: &ApplicationName,
    ) -> CommandResult<Option<DeployOutput>> {
        let revision = self.revision();
        let Some(application) = find(connection, name).await? else {
            return Ok(None);
        };
        let Some(current) = application.versions.into_iter().find(|version| version.is_current) else {
            return Ok(None);
        };

        // With `SameFiles`, this function is only called after the cluster has compared the files and found no change.
        let has_same_files = self.skip_condition == Skip::SameFiles;
        let has_same_commit = revision.is_some() && current.revision == revision;
        if !has_same_files && !has_same_commit {
            return Ok(None);
        }

        Ok(Some(DeployOutput {
            urls: application.urls,
            unchanged: if self.skip_condition == Skip::SameCommit { current.revision } else { None },
            ..DeployOutput::new(name, current.number)
        }))
    }
}

/// Looks up an application in the connection's workspace; none if it does not exist yet.
pub(crate) async fn find(connection: &Connection, name: &ApplicationName) -> CommandResult<Option<ApplicationView>> {
    let applications = connection
        .client
        .applications(Some(&connection.workspace), Some(name.as_str()))
        .await
        .map_err(connection.failed(format!("find `{name}`")))?;
    Ok(applications.into_iter().next())
}
