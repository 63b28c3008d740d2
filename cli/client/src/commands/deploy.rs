//! `pm deploy`: opens the source, makes a plan, asks for confirmation, uploads the package, and follows the job.
//!
//! To read how it works, read `Deployment::deploy_planned`. Pushes, recipes and `pm dev` make a [`Deployment`] too.

pub(crate) mod advice;
mod arguments;
mod image;
mod job;
mod needs;
mod older_cluster;
mod output;
mod package;
mod plan;
mod rebuild;
mod recognition;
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
use self::start::Start;
pub(crate) use self::start::superseded_error;
use crate::connection::Connection;
use crate::connection::access::{self, GlobalArguments};
use crate::error::{CommandResult, code};
use crate::projects::manifest::Manifest;
use crate::terminal::output::Output;

/// The arguments of a deployment, and the details that have no flag.
#[derive(Debug, Default)]
pub struct Deployment {
    /// The flags. Their `directory` is on this machine.
    pub(crate) arguments: DeployArguments,
    /// The source as the user has named it, if that is not the directory.
    pub(crate) named: Option<PathBuf>,
    /// The top of the repository, if one of its folders is deployed. The release's commit is read from here.
    pub(crate) top: Option<PathBuf>,
    /// The image or recipe that the user named, for which the directory has a manifest.
    pub(crate) label: Option<String>,
    /// The catalog that a recipe comes from.
    pub(crate) origin: Option<Origin>,
    /// The answers to a recipe's questions.
    pub(crate) settings: Vec<SettingChange>,
    /// The commit that must still be current when the deployment begins, because the new one follows it.
    pub(crate) follows: Option<String>,
    /// The condition under which nothing is deployed.
    pub(crate) skips: Skip,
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

/// Deploys a project and prints the result.
pub(crate) async fn run(arguments: &DeployArguments, global: &GlobalArguments) -> CommandResult {
    let mut arguments = arguments.clone();
    arguments.name = arguments.name.or_else(|| arguments.alias.clone());
    if let Some(reference) = image::from_arguments(&arguments)? {
        return Box::pin(image::run(reference, &arguments, global)).await;
    }
    if arguments.rebuild || arguments.pull || arguments.update_tools {
        return rebuild::run(&arguments, global).await;
    }
    // A fetched source is deleted when it is dropped.
    let (_source, deployment) = source::open(arguments)?;
    deployment.run(global).await
}

impl Deployment {
    /// Connects, deploys, and prints the result.
    pub(crate) async fn run(&self, global: &GlobalArguments) -> CommandResult {
        let deployed = self.connect_and_deploy(global).await?;
        Output::new(global.format).result(&deployed, human)
    }

    /// Connects and deploys. The manifest is checked first, because that needs no cluster.
    pub(crate) async fn connect_and_deploy(&self, global: &GlobalArguments) -> CommandResult<DeployOutput> {
        let manifest = read_manifest(&self.arguments)?;
        let connection = Connection::to_workspace(global).await?;
        let deployed = self.deploy_unless_skipped(&connection, manifest).await?;
        access::refresh(&connection.client, &connection.url).await;
        Ok(deployed)
    }

    /// Deploys over an existing connection.
    pub async fn deploy(&self, connection: &Connection) -> CommandResult<DeployOutput> {
        self.deploy_unless_skipped(connection, read_manifest(&self.arguments)?).await
    }

    async fn deploy_unless_skipped(&self, connection: &Connection, manifest: Manifest) -> CommandResult<DeployOutput> {
        let application = manifest.checked.spec.application.clone();
        if self.skips == Skip::SameCommit
            && let Some(unchanged) = self.find_unchanged(connection, &application).await?
        {
            return Ok(unchanged);
        }
        match Box::pin(self.deploy_planned(connection, manifest)).await {
            // The folder has not changed, or the same commit was deployed while this one waited for its turn.
            Err(error) if error.code == code::UNCHANGED => {
                self.find_unchanged(connection, &application).await?.ok_or(error)
            }
            deployed => deployed,
        }
    }

    async fn deploy_planned(&self, connection: &Connection, manifest: Manifest) -> CommandResult<DeployOutput> {
        let plan = Plan::make(connection, self, manifest).await?;
        let package = Package::pack(connection, &self.arguments.directory, &plan.manifest, &plan.action).await?;
        let start = Start { connection, deployment: self, plan: &plan, package: &package };
        let started = start.confirm_and_send(plan.request(connection, self, &package)).await?;
        let started =
            StartedDeployment { application: plan.application(), started: &started, before: plan.before.as_ref() };
        Ok(DeployOutput {
            notices: plan.manifest.checked.notices.clone(),
            package_notices: package.notices.clone(),
            ..started.follow(connection, &self.arguments, &plan.action).await?
        })
    }

    /// The result if the current version already is the commit to deploy.
    async fn find_unchanged(
        &self,
        connection: &Connection,
        name: &ApplicationName,
    ) -> CommandResult<Option<DeployOutput>> {
        let (revision, has_same_files) = (self.revision(), self.skips == Skip::SameFiles);
        let Some(application) = find(connection, name).await? else {
            return Ok(None);
        };
        let current = application.versions.into_iter().find(|version| {
            version.is_current && (has_same_files || revision.is_some() && version.revision == revision)
        });
        Ok(current.map(|version| DeployOutput {
            urls: application.urls,
            unchanged: (self.skips == Skip::SameCommit).then_some(version.revision).flatten(),
            ..DeployOutput::new(name, version.number)
        }))
    }
}

/// An application of the workspace; none if it does not exist yet.
pub(crate) async fn find(connection: &Connection, name: &ApplicationName) -> CommandResult<Option<ApplicationView>> {
    let known = connection.client.applications(Some(&connection.workspace), Some(name.as_str())).await;
    Ok(known.map_err(connection.failed(format!("find `{name}`")))?.into_iter().next())
}
