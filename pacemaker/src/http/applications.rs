//! Applications and their versions.

use std::sync::Arc;

use common::api::applications::{
    ACT_ON_VERSION, COPY, DELETE, DELETE_WITHOUT_BACKUP, DEPLOY, LIST, PURGE_ASSETS, REBUILD, RESTART, ROLLBACK, SCALE,
    VIEW,
};
use common::api::{ApplicationFilter, ApplicationView, JobStarted, NoQuery, ScaleRequest, VersionAction};
use common::forge::held::HeldCommit;
use common::id::{ApplicationId, ApplicationName, VersionNumber};
use common::protocol::Feature;
use common::rights::UserRole;
use pacemaker_core::State;
use pacemaker_core::command::{
    Command, DeleteApplication, DeleteWithoutBackup, DeregisterVersion, PromoteVersion, PurgeAssets, Restart, Rollback,
    RollbackTo, Scale, StartVersion, StopVersion,
};
use pacemaker_core::records::applications::VersionTarget;
use pacemaker_core::records::users::Scope;
use pacemaker_views::applications::background::{finishing_workers, killed_instances};
use pacemaker_views::applications::view::{application_view, application_views};
use pacemaker_views::cluster::outdated;
use pacemaker_views::data::backups::failing::failing_backups;
use pacemaker_views::kept_paths::set_aside::set_aside_files;
use pacemaker_views::notifications::held::redacted_held_commit;
use pacemaker_views::repositories::held;
use pacemaker_views::routes::rules::are_routes_applied;

use super::definitions::{RetryRequest, retry};
use crate::http::Api;
use crate::http::authentication::Caller;
use crate::http::deployments::{self, job_started};
use crate::http::endpoint::{Call, Route, typed_route};
use crate::http::error::{ApiResult, Failure};
use crate::http::extract::IdempotencyKey;
use crate::http::written_files::backups::keeping_deletion;
use crate::http::written_files::check_space;
use crate::http::written_files::propose_checked;

/// Replaces the name of an application that the caller may not see.
const HIDDEN_APPLICATION_NAME: &str = "another-application";

pub(crate) fn endpoints() -> Vec<Route> {
    vec![
        typed_route(&DEPLOY, deployments::create),
        typed_route(&LIST, list),
        typed_route(&VIEW, view),
        typed_route(&DELETE, remove),
        typed_route(&DELETE_WITHOUT_BACKUP, remove_without_backup),
        typed_route(&ROLLBACK, roll_back),
        typed_route(&RESTART, restart),
        typed_route(&COPY, deployments::copy),
        typed_route(&REBUILD, deployments::rebuild),
        typed_route(&SCALE, scale),
        typed_route(&ACT_ON_VERSION, act_on_version),
        typed_route(&PURGE_ASSETS, purge_assets),
    ]
}

async fn list(api: Arc<Api>, call: Call<(), ApplicationFilter>) -> ApiResult<Vec<ApplicationView>> {
    let filter = call.query;
    let mut views = api.read(|state| {
        let workspace = filter.workspace.as_ref().map(|stub| state.workspace_by_stub(stub).map(|found| found.id));
        let mut views = application_views(state, api.routers, |application| {
            // Names of applications are not case-sensitive, like the hostnames that are made from them.
            let is_named = filter.name.as_ref().is_none_or(|name| application.name.is_same(name));
            let is_in_workspace = workspace.is_none_or(|id| id == Some(application.workspace));
            is_named
                && is_in_workspace
                && call.caller.has_role(state, UserRole::Viewer, Scope::Application(application.id))
        });
        adapt_to_caller(state, &call.caller, &mut views);
        views
    });

    if super::domains::is_for_domains(&call.caller) {
        return Ok(views.into_iter().map(without_details).collect());
    }

    add_deadlines(&api, &mut views);
    // Lists of all applications do not need the reports.
    if filter.name.is_some() {
        add_reports(&api, &mut views).await;
    }
    Ok(views)
}

/// The part of a view that a token for domains may see. The rest can contain the application's output.
fn without_details(view: ApplicationView) -> ApplicationView {
    ApplicationView {
        previous: None,
        weight: None,
        routing: Vec::new(),
        versions: Vec::new(),
        job: None,
        failing_crons: Vec::new(),
        failing_backups: Vec::new(),
        services: Vec::new(),
        gone: Vec::new(),
        origins: Vec::new(),
        keep: Vec::new(),
        expires: None,
        stopped: None,
        condition: None,
        held_commit: None,
        warm: None,
        finishing: Vec::new(),
        killed: Vec::new(),
        set_aside: Vec::new(),
        commands: Vec::new(),
        cron_commands: Vec::new(),
        ..view
    }
}

async fn view(api: Arc<Api>, call: Call<ApplicationId>) -> ApiResult<ApplicationView> {
    let mut view = find_view(&api, &call.caller, call.path)?;
    add_deadlines(&api, std::slice::from_mut(&mut view));
    if call.is_local_read {
        return Ok(view);
    }
    add_reports(&api, std::slice::from_mut(&mut view)).await;
    Ok(view)
}

/// Adds what depends on the time: failing backups, finishing workers, and tools that have ended.
fn add_deadlines(api: &Api, views: &mut [ApplicationView]) {
    let now = api.replica.now();
    api.read(|state| {
        for view in views {
            view.failing_backups = failing_backups(state, view.id, now);
            view.finishing = finishing_workers(state, view.id, now);
            for tool in view.versions.iter_mut().flat_map(|version| &mut version.tools) {
                outdated::assess_tool(state, view.id, tool, now);
            }
        }
    });
}

/// Why the newest commit is not live, as far as the caller may know.
pub(super) fn held_commit(state: &State, caller: &Caller, id: ApplicationId) -> Option<HeldCommit> {
    if caller.has_role(state, UserRole::Developer, Scope::Application(id)) {
        return held::held_commit(state, id);
    }
    redacted_held_commit(state, id)
}

/// Adds held commits. Hides the names of other applications whose services these applications use, unless the caller
/// may see them.
fn adapt_to_caller(state: &State, caller: &Caller, views: &mut [ApplicationView]) {
    for view in views {
        view.held_commit = held_commit(state, caller, view.id);
        let application = state.applications().get(&view.id);
        for service in &mut view.services {
            let origin = application.and_then(|application| application.borrowed.get(&service.name));
            let scope = origin.map(|origin| Scope::Application(origin.application));
            if scope.is_some_and(|scope| !caller.has_role(state, UserRole::Viewer, scope)) {
                if service.belongs_to.is_some() {
                    // `HIDDEN_APPLICATION_NAME` is a valid name, so parsing it does not fail.
                    service.belongs_to = ApplicationName::parse(HIDDEN_APPLICATION_NAME).ok();
                }
                service.server = None;
            }
        }
    }
}

/// Adds what nodes report: the usage of instances, their stops, the routes in use, and newer tools. Without a leader,
/// the rest of the view is still useful.
async fn add_reports(api: &Api, views: &mut [ApplicationView]) {
    let Ok(node_reports) = api.leader.node_reports().await else {
        return;
    };

    api.read(|state| {
        let mut set_aside = set_aside_files(state, &node_reports);
        for view in &mut *views {
            view.set_aside = set_aside.remove(&view.id).unwrap_or_default();
            view.killed = killed_instances(state, view.id, &node_reports);
            view.is_routing_pending = !are_routes_applied(state, view.id, &node_reports);
        }
    });
    for worker in views.iter_mut().flat_map(|view| &mut view.finishing) {
        if let Some(deadline) = node_reports.stop_deadline_of(worker.instance, worker.node) {
            worker.deadline = deadline;
        }
    }

    let newer_tools = outdated::NewerTools::of(&node_reports);
    for tool in views.iter_mut().flat_map(|view| &mut view.versions).flat_map(|version| &mut version.tools) {
        tool.newer = newer_tools.find(tool);
    }

    let instances = views
        .iter_mut()
        .flat_map(|view| &mut view.versions)
        .flat_map(|version| &mut version.instance_types)
        .flat_map(|instance_type| &mut instance_type.instances);
    for instance in instances {
        let heart = node_reports.hearts.get(&instance.node);
        let report = heart.iter().flat_map(|heart| &heart.report.instances).find(|report| report.id == instance.id);
        instance.usage = report.and_then(|report| report.usage.clone());
    }
}

fn find_view(api: &Api, caller: &Caller, application: ApplicationId) -> ApiResult<ApplicationView> {
    api.read(|state| {
        let mut view = application_view(state, application, api.routers)?;
        adapt_to_caller(state, caller, std::slice::from_mut(&mut view));
        Some(view)
    })
    .ok_or_else(|| Failure::no_such_application(application))
}

/// Proposes a command that starts a job.
async fn start_job(api: &Api, key: IdempotencyKey, command: Command) -> ApiResult<JobStarted> {
    job_started(&api.propose(key.attach_to(command)).await?, Vec::new())
}

async fn remove(api: Arc<Api>, call: Call<ApplicationId>) -> ApiResult<JobStarted> {
    let application = call.path;
    // The application may have been deployed a moment ago, through another pacemaker.
    api.catch_up().await;

    let command = match Box::pin(keeping_deletion(&api, application)).await? {
        Some(command) => {
            check_space(&api, application).await?;
            command
        }
        None => Command::DeleteApplication(DeleteApplication { application }),
    };
    start_job(&api, call.key, command).await
}

async fn remove_without_backup(api: Arc<Api>, call: Call<ApplicationId>) -> ApiResult<JobStarted> {
    let application = call.path;
    let deletion = DeleteWithoutBackup(DeleteApplication { application });
    start_job(&api, call.key, Command::DeleteWithoutBackup(deletion)).await
}

async fn roll_back(api: Arc<Api>, call: Call<ApplicationId>) -> ApiResult<JobStarted> {
    let application = call.path;
    start_job(&api, call.key, Command::Rollback(Rollback { application })).await
}

async fn restart(api: Arc<Api>, call: Call<ApplicationId>) -> ApiResult<JobStarted> {
    let application = call.path;
    let request = RetryRequest { key: &call.key, application, number: None };
    if let Some(started) = retry(&api, request).await? {
        return Ok(started);
    }

    let command = call.key.attach_to(Command::Restart(Restart { application }));
    job_started(&propose_checked(&api, command).await?, Vec::new())
}

async fn scale(api: Arc<Api>, call: Call<ApplicationId, NoQuery, ScaleRequest>) -> ApiResult<ApplicationView> {
    api.catch_up().await;
    api.read(|state| check_scaling_range(state, call.path, &call.body))?;

    let command =
        call.key.attach_to(Command::Scale(Scale { application: call.path, quantities: call.body.quantities }));
    propose_checked(&api, command).await?;
    find_view(&api, &call.caller, call.path)
}

/// Refuses a quantity that automatic scaling would undo at once. It leaves a type at 0.
fn check_scaling_range(state: &State, id: ApplicationId, request: &ScaleRequest) -> ApiResult<()> {
    let version = state.applications().get(&id).and_then(|application| application.current_version());
    for (name, quantity) in &request.quantities {
        let Some(scale) = version.and_then(|version| version.instance_type(name)?.scale.as_ref()) else { continue };
        if *quantity == 0 || (scale.min..=scale.max).contains(quantity) {
            continue;
        }

        let key = if *quantity < scale.min { "min" } else { "max" };
        let detail = format!(
            "`{name}` scales automatically between {} and {} instances, which would undo this. \
             `pm set {} scale.{key}={quantity} --type {name}` changes that range.",
            scale.min,
            scale.max,
            state.application_argument(id),
        );
        return Err(Failure::conflict("scaled_automatically", "The application was not scaled.", detail));
    }
    Ok(())
}

async fn purge_assets(api: Arc<Api>, call: Call<ApplicationId>) -> ApiResult<()> {
    api.submit(call.key.attach_to(Command::PurgeAssets(PurgeAssets { application: call.path }))).await
}

async fn act_on_version(
    api: Arc<Api>,
    call: Call<(ApplicationId, VersionNumber, VersionAction)>,
) -> ApiResult<JobStarted> {
    let (application, version, action) = call.path;
    let key = if action == VersionAction::PromoteWithoutBackup { call.key.without_backup() } else { call.key };
    if matches!(action, VersionAction::Promote | VersionAction::PromoteWithoutBackup) {
        let request = RetryRequest { key: &key, application, number: Some(version) };
        if let Some(started) = retry(&api, request).await? {
            return Ok(started);
        }
    }

    let target = VersionTarget::new(application, version);
    let command = match action {
        VersionAction::Start => Command::StartVersion(StartVersion(target)),
        VersionAction::Stop => Command::StopVersion(StopVersion(target)),
        VersionAction::Promote | VersionAction::PromoteWithoutBackup => Command::PromoteVersion(PromoteVersion(target)),
        VersionAction::Deregister => Command::DeregisterVersion(DeregisterVersion(target)),
        // Upgrade from format 7: its pacemakers cannot check the number, but a promotion leads to that release too.
        VersionAction::Rollback if !api.read(|state| state.supports(Feature::NumberedRollbacks)) => {
            Command::PromoteVersion(PromoteVersion(target))
        }
        VersionAction::Rollback => Command::RollbackTo(RollbackTo(target)),
    };
    if matches!(action, VersionAction::Promote | VersionAction::PromoteWithoutBackup) {
        return job_started(&propose_checked(&api, key.attach_to(command)).await?, Vec::new());
    }
    start_job(&api, key, command).await
}
