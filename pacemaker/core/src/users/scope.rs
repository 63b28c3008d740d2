//! The scopes of roles, and the scope that each thing belongs to.

use common::id::{ApplicationName, InstanceId, JobId, RunId, WorkspaceId, WorkspaceStub};

use crate::records::users::Scope;
use crate::state::State;

impl State {
    /// True if `target` is part of `scope`.
    pub fn covers(&self, scope: Scope, target: Scope) -> bool {
        match (scope, target) {
            (Scope::Cluster, _) => true,
            (Scope::Workspace(workspace), Scope::Application(application)) => {
                match self.applications.get(&application) {
                    Some(application) => application.workspace == workspace,
                    // The user who deleted the application can still follow the job, and find it in the audit log.
                    None => self.was_in(application, workspace),
                }
            }
            (Scope::Workspace(_) | Scope::Application(_), _) => scope == target,
        }
    }

    /// The scope of the workspace with this name.
    pub fn workspace_scope(&self, stub: &WorkspaceStub) -> Option<Scope> {
        Some(Scope::Workspace(self.workspace_by_stub(stub)?.id))
    }

    /// The scope of a deployment: the existing application, or the workspace of a new application.
    pub fn deployment_scope(&self, stub: &WorkspaceStub, name: &ApplicationName) -> Option<Scope> {
        let workspace = self.workspace_by_stub(stub)?.id;
        let application = self.application_by_name(workspace, name);
        Some(application.map_or(Scope::Workspace(workspace), |application| Scope::Application(application.id)))
    }

    /// The scope of a job.
    pub fn job_scope(&self, job: JobId) -> Option<Scope> {
        let id = self.jobs.get(&job)?.job.application;
        Some(if id == common::job::CLUSTER { Scope::Cluster } else { Scope::Application(id) })
    }

    /// The scope of an instance, including a removed instance that has left a log.
    pub fn instance_scope(&self, instance: InstanceId) -> Option<Scope> {
        if let Some(placed) = self.instances.get(&instance) {
            return Some(Scope::Application(placed.application));
        }

        self.applications
            .values()
            .find(|application| application.gone.iter().any(|gone| gone.id == instance))
            .map(|application| Scope::Application(application.id))
    }

    /// The scope of a cron's run.
    pub fn run_scope(&self, run: RunId) -> Option<Scope> {
        Some(Scope::Application(self.cron_runs.get(&run)?.application))
    }

    /// The scope of a role as a suffix, such as " for `shop`".
    pub fn describe_scope(&self, scope: Scope) -> String {
        if scope == Scope::Cluster {
            return " for the whole cluster".to_owned();
        }
        match self.scope_names(scope) {
            (_, Some(application)) => format!(" for `{application}`"),
            (Some(workspace), None) => format!(" for workspace `{workspace}`"),
            (None, None) => " for something that has been deleted".to_owned(),
        }
    }

    /// The names of a scope: its workspace and its application.
    pub fn scope_names(&self, target: Scope) -> (Option<WorkspaceStub>, Option<ApplicationName>) {
        let stub_of = |id: WorkspaceId| self.workspaces.get(&id).map(|workspace| workspace.stub.clone());

        match target {
            Scope::Cluster => (None, None),
            Scope::Workspace(id) => (stub_of(id), None),
            Scope::Application(id) => match self.applications.get(&id) {
                Some(application) => (stub_of(application.workspace), Some(application.name.clone())),
                None => (None, None),
            },
        }
    }
}
