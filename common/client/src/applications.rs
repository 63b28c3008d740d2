//! Applications, their workspaces and jobs.

use common::api::{
    ApplicationFilter, ApplicationView, CreateWorkspace, DeployRequest, JobStarted, JobView, NoQuery, WatchQuery,
    applications, jobs, workspaces,
};
use common::id::{ApplicationId, Generation, JobId, WorkspaceStub};
use common::workspace::Workspace;

use crate::{Client, Error};

impl Client {
    /// All workspaces.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn workspaces(&self) -> Result<Vec<Workspace>, Error> {
        self.get(&workspaces::LIST, (), &NoQuery {}).await
    }

    /// Creates a workspace.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn create_workspace(&self, body: &CreateWorkspace, key: &str) -> Result<Workspace, Error> {
        self.change(&workspaces::CREATE, (), body, Some(key)).await
    }

    /// Starts a deployment of an uploaded source.
    ///
    /// # Errors
    /// See [`Error`]; a manifest's faults are in the problem document.
    pub async fn deploy(&self, request: &DeployRequest, key: &str) -> Result<JobStarted, Error> {
        self.change(&applications::DEPLOY, (), request, Some(key)).await
    }

    /// Lists the applications of a workspace, or of all; `name` selects one application.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn applications(
        &self,
        workspace: Option<&WorkspaceStub>,
        name: Option<&str>,
    ) -> Result<Vec<ApplicationView>, Error> {
        let filter = ApplicationFilter { workspace: workspace.cloned(), name: name.map(ToOwned::to_owned) };
        self.get(&applications::LIST, (), &filter).await
    }

    /// Reads an application.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn application(&self, application: ApplicationId) -> Result<ApplicationView, Error> {
        self.get(&applications::VIEW, application, &NoQuery {}).await
    }

    /// Reads a job.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn job(&self, job: JobId) -> Result<JobView, Error> {
        let path = jobs::VIEW.path_to(&job);
        self.transport.get(jobs::VIEW.action, &path, &NoQuery {}).await
    }

    /// Waits until a job changes after generation `after`; `None` if it does not in time.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn watch_job(&self, job: JobId, after: Generation) -> Result<Option<JobView>, Error> {
        self.watch(&jobs::VIEW, job, WatchQuery::after(after)).await
    }
}
