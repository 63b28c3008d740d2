//! Services of applications: their sizes and their backups.

use std::io;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Request, State as Extracted};
use axum::response::{IntoResponse as _, Response};
use axum::routing::{get, post};
use common::api::backups::BackupReason;
use common::api::services::{
    ADD, ATTACH, AttachRequest, BACK_UP, DELETE_BACKUP, DETACH, DOWNLOAD, EXPORT, IMPORT, ImportQuery, MOVE,
    MoveRequest, OrderAccepted, Origin, PLAN, PlanRequest, REMOVE, REMOVE_WITHOUT_BACKUP, RESTORE, ROTATE,
    RestoreRequest, SIZES, ServiceAdded, ServiceRequest, ServiceSize,
};
use common::api::{JobStarted, NoQuery};
use common::application::ServiceSpec;
use common::id::{ApplicationId, PluginName, ServiceName};
use common::manifest::service::{ATTACHED, ExportedData, POSTGRES, POSTGRES_VERSIONS, server};
use common::rights::UserRole;
use futures_util::TryStreamExt as _;
use pacemaker_core::State;
use pacemaker_core::command::{
    AddService, AttachReadOnly, AttachService, Command, CopyBackup, DeleteBackup, DeleteService, MoveFiles,
    OrderBackup, Outcome, PlanBackups, RecordTransfer, RenewServices, RestoreData, StartEmpty,
};
use pacemaker_core::data::backups::BackupTask;
use pacemaker_core::data::jobs::job_of_order;
use pacemaker_core::lookups::backups::needs_final_backup;
use pacemaker_core::lookups::{copies, data_owners};
use pacemaker_core::records::services::ServiceReference;
use pacemaker_core::records::users::Scope;
use pacemaker_views::data::moves;
use pacemaker_views::services::offers;
use pacemaker_views::toolchains::servers;

use crate::data;
use crate::http::Api;
use crate::http::authentication::Caller;
use crate::http::backups::{back_up_before, copy_failed, final_backup, last_order, propose_as};
use crate::http::deployments::{job_started, may_deploy};
use crate::http::endpoint::{Call, Route, raw_route, typed_route};
use crate::http::error::{ApiResult, Failure};
use crate::http::extract::{IdempotencyKey, Path, Query};
use crate::http::written_files::propose_checked;
use crate::services::{self, Content, ImportTarget, Transfer};

pub(crate) fn endpoints() -> Vec<Route> {
    vec![
        typed_route(&SIZES, sizes),
        typed_route(&BACK_UP, back_up),
        typed_route(&RESTORE, restore),
        raw_route(&DOWNLOAD, get(download)),
        typed_route(&DELETE_BACKUP, delete_backup),
        raw_route(&EXPORT, get(export)),
        raw_route(&IMPORT, post(import)),
        typed_route(&PLAN, plan),
        typed_route(&MOVE, move_to),
        typed_route(&ROTATE, rotate),
        typed_route(&ADD, add),
        typed_route(&ATTACH, attach),
        typed_route(&DETACH, detach),
        typed_route(&REMOVE, remove),
        typed_route(&REMOVE_WITHOUT_BACKUP, remove_without_backup),
    ]
}

async fn sizes(api: Arc<Api>, call: Call<ApplicationId>) -> ApiResult<Vec<ServiceSize>> {
    Ok(services::sizes(call.path, &api.context, &api.leader).await)
}

async fn back_up(api: Arc<Api>, call: Call<(ApplicationId, ServiceName)>) -> ApiResult<OrderAccepted> {
    let (application, service) = call.path;
    propose_order(&api, call.key, OrderBackup::new(application, service, BackupTask::Make)).await
}

async fn restore(
    api: Arc<Api>,
    call: Call<(ApplicationId, ServiceName), NoQuery, RestoreRequest>,
) -> ApiResult<OrderAccepted> {
    if call.body.to.is_some() || call.body.clone {
        return restore_without_backup(&api, call).await;
    }

    let RestoreRequest { backup, belongs_to, copy, empty, .. } = call.body;
    let (application, service) = call.path;
    if empty {
        let command = Command::StartEmpty(StartEmpty { application, service });
        api.propose(call.key.attach_to(command)).await?;
        return Ok(OrderAccepted { order: 0, at: None, job: None });
    }

    if let Some(name) = copy {
        if belongs_to.is_some() {
            let reason = "A copy is made next to the service that has the backup: give `copy` or `of`, not both.";
            return Err(Failure::bad_request("service_invalid", reason));
        }
        let command = Command::CopyBackup(CopyBackup { application, service: service.clone(), backup, name });
        api.propose(call.key.attach_to(command)).await?;
        return Ok(last_order(&api, application, &service));
    }

    if let Some(origin) = &belongs_to {
        may_use(&api, &call.caller, origin)?;
    } else if backup.is_none() {
        api.catch_up().await;
        super::recovery::complete_archive(&api, application, &service).await?;
    }

    let command = OrderBackup {
        application,
        service,
        task: BackupTask::Restore(backup),
        belongs_to: belongs_to.map(service_reference),
    };
    propose_order(&api, call.key, command).await
}

/// Begins the job that makes a backup of a time or of another service, and restores it.
async fn restore_without_backup(
    api: &Api,
    call: Call<(ApplicationId, ServiceName), NoQuery, RestoreRequest>,
) -> ApiResult<OrderAccepted> {
    let (application, service) = call.path;
    let body = call.body;
    let has_clone_and_time = body.clone && body.to.is_some();
    if body.backup.is_some() || body.empty || has_clone_and_time {
        let reason = "Give only one of `backup`, `to`, `clone` and `empty`.";
        return Err(Failure::bad_request("service_invalid", reason));
    }
    if let Some(origin) = &body.belongs_to {
        may_use(api, &call.caller, origin)?;
    }

    let target = ServiceReference { application, service };
    let source = body.belongs_to.map_or_else(|| target.clone(), service_reference);
    super::recovery::complete_archive(api, source.application, &source.service).await?;

    let command = Command::RestoreData(RestoreData { target, source, to: body.to, copy: body.copy });
    let started = job_started(&api.propose(call.key.attach_to(command)).await?, Vec::new())?;
    Ok(OrderAccepted { order: 0, at: None, job: Some(started.job) })
}

/// Refuses another application's service if the caller has no rights on it, as if the application did not exist.
fn may_use(api: &Api, caller: &Caller, origin: &Origin) -> ApiResult<()> {
    let scope = Scope::Application(origin.application);
    if api.read(|state| caller.has_role(state, UserRole::Developer, scope)) {
        return Ok(());
    }
    let reason = format!("There is no application {}.", origin.application);
    Err(Failure::not_found("application_not_found", reason))
}

/// A backup as one file, compressed with gzip.
async fn download(
    Extracted(api): Extracted<Arc<Api>>,
    caller: Caller,
    Path(names): Path<(ApplicationId, ServiceName, u64)>,
) -> ApiResult<Response> {
    Ok(Body::from_stream(open_backup(&api, &caller, names).await?).into_response())
}

/// Records who reads a backup, and returns its bytes.
pub(super) async fn open_backup(
    api: &Api,
    caller: &Caller,
    (application, service, number): (ApplicationId, ServiceName, u64),
) -> ApiResult<Content> {
    let backup = api.read(|state| {
        copies::backups_of(state, application, &service)?.kept.iter().find(|backup| backup.number == number).cloned()
    });
    let backup = backup.ok_or_else(|| {
        let reason = io::Error::new(io::ErrorKind::NotFound, format!("there is no backup {number}"));
        copy_failed(&service, &reason)
    })?;

    let access = RecordTransfer { application, service: service.clone(), is_import: false };
    record_access(api, caller, access).await?;
    let content =
        data::read(&api.context, &api.packages, &backup).await.map_err(|error| copy_failed(&service, &error))?;
    Ok(if backup.packs.is_some() { data::compress(content) } else { content })
}

async fn delete_backup(api: Arc<Api>, call: Call<(ApplicationId, ServiceName, u64)>) -> ApiResult<()> {
    let (application, service, number) = call.path;
    let command = Command::DeleteBackup(DeleteBackup { application, service, number });
    api.submit(call.key.attach_to(command)).await
}

async fn export(
    Extracted(api): Extracted<Arc<Api>>,
    caller: Caller,
    Path((application, service)): Path<(ApplicationId, ServiceName)>,
) -> ApiResult<Response> {
    let transfer = Transfer::new(application, &service, &api.context).map_err(|error| copy_failed(&service, &error))?;
    let access = RecordTransfer { application, service: service.clone(), is_import: false };
    record_access(&api, &caller, access).await?;

    let export = transfer.export_for_user().await.map_err(|error| copy_failed(&service, &error))?;
    let content = export.content.inspect_err(move |error| {
        tracing::warn!(%application, %service, %error, "an export was interrupted");
    });
    Ok(Body::from_stream(content).into_response())
}

async fn import(
    Extracted(api): Extracted<Arc<Api>>,
    caller: Caller,
    Path((application, service)): Path<(ApplicationId, ServiceName)>,
    Query(query): Query<ImportQuery>,
    request: Request,
) -> ApiResult<()> {
    let transfer = Transfer::new(application, &service, &api.context).map_err(|error| copy_failed(&service, &error))?;
    if transfer.copies() != ExportedData::All {
        let reason = format!("Only the client of `{service}` can import into it: use `pm service import`.");
        return Err(Failure::bad_request("service_invalid", reason));
    }

    if !query.no_backup {
        let backup = back_up_before(&api, &caller, BackupReason::Import, (application, service.clone())).await;
        backup.map_err(|failure| {
            let detail = format!(
                "Nothing was imported, because no backup could be made: {}. To import anyway, add `?no_backup=true`.",
                failure.detail().trim_end_matches('.')
            );
            Failure::conflict("backup_failed", "The backup before the import has failed.", detail)
        })?;
    }

    let access = RecordTransfer { application, service: service.clone(), is_import: true };
    record_access(&api, &caller, access).await?;

    let content = Box::pin(request.into_body().into_data_stream().map_err(io::Error::other));
    transfer.import(content, ImportTarget::Live).await.map_err(|error| copy_failed(&service, &error))
}

/// Records who copies data, before anything is copied.
pub(super) async fn record_access(api: &Api, caller: &Caller, access: RecordTransfer) -> ApiResult<()> {
    propose_as(api, caller, Command::RecordTransfer(access)).await
}

pub(super) async fn propose_order(api: &Api, key: IdempotencyKey, command: OrderBackup) -> ApiResult<OrderAccepted> {
    let application = command.application;
    let service = command.service.clone();
    api.propose(key.attach_to(Command::OrderBackup(command))).await?;
    Ok(last_order(api, application, &service))
}

fn service_reference(origin: Origin) -> ServiceReference {
    ServiceReference { application: origin.application, service: origin.service }
}

async fn move_to(
    api: Arc<Api>,
    call: Call<(ApplicationId, ServiceName), NoQuery, MoveRequest>,
) -> ApiResult<OrderAccepted> {
    let (application, service) = call.path;
    // A server that is not running cannot tell its version, but may be moved to a node where it can run.
    let version = services::version(application, &service, &api.context).await;
    if let Ok(version) = version {
        api.read(|state| moves::check_version(state, application, &service, call.body.node, &version))?;
    }

    let command = Command::MoveFiles(MoveFiles { application, service: service.clone(), node: call.body.node });
    propose_checked(&api, call.key.attach_to(command)).await?;
    last_files_order(&api, application, &service)
}

/// The last accepted order of the application that has the files of a service.
pub(super) fn last_files_order(
    api: &Api,
    application: ApplicationId,
    service: &ServiceName,
) -> ApiResult<OrderAccepted> {
    let accepted = api.read(|state| {
        let application = state.applications().get(&application)?;
        let (owner, name) = data_owners::owner_of_files(state, application, service).ok()?;
        let order = owner.backups.get(name)?.orders;
        Some(OrderAccepted {
            order,
            job: job_of_order(state, owner.id, name, Some(order)),
            at: Some(Origin { application: owner.id, service: name.clone() }),
        })
    });
    accepted.ok_or_else(|| {
        let reason = "The application was deleted a moment ago.";
        Failure::not_found("application_not_found", reason.to_owned())
    })
}

async fn plan(api: Arc<Api>, call: Call<(ApplicationId, ServiceName), NoQuery, PlanRequest>) -> ApiResult<()> {
    let (application, service) = call.path;
    let command = Command::PlanBackups(PlanBackups { application, service, plan: call.body.plan });
    api.submit(call.key.attach_to(command)).await
}

async fn rotate(api: Arc<Api>, call: Call<(ApplicationId, ServiceName)>) -> ApiResult<JobStarted> {
    let (application, service) = call.path;
    let command = Command::RenewServices(RenewServices { application, rotate: Some(service) });
    job_started(&api.propose(call.key.attach_to(command)).await?, Vec::new())
}

async fn add(api: Arc<Api>, call: Call<(), NoQuery, ServiceRequest>) -> ApiResult<ServiceAdded> {
    let ServiceRequest { workspace, application, service, plugin, version, extensions } = call.body;
    api.read(|state| may_deploy(state, &call.caller, &workspace, &application))?;
    let plugin = api.read(|state| offers::full_plugin_name(state, plugin));

    let is_postgres = server(plugin.as_str()).is_some_and(|kind| kind.shared == POSTGRES);
    if version.is_some_and(|major| !is_postgres || !POSTGRES_VERSIONS.contains(&major)) {
        let oldest = POSTGRES_VERSIONS.start();
        let reason =
            format!("Only a managed PostgreSQL takes a version, which must be a major version from {oldest} on.");
        return Err(Failure::bad_request("service_invalid", reason));
    }

    let mut service = ServiceSpec::new(service, plugin);
    service.version = version;
    let obstacle = api.read(|state| servers::version_obstacle(state, &workspace, &application, &service));
    if let Some(reason) = obstacle {
        return Err(Failure::bad_request("service_invalid", reason));
    }

    let mut command = AddService { workspace, application, service };
    if !extensions.is_empty() {
        command.service = api.read(|state| command.extended(state, &extensions))?;
    }
    let command = Command::AddService(command);
    let job = match api.propose(call.key.attach_to(command)).await? {
        Outcome::Done => None,
        outcome => Some(job_started(&outcome, Vec::new())?),
    };
    Ok(ServiceAdded { job })
}

async fn attach(
    api: Arc<Api>,
    call: Call<(ApplicationId, ServiceName), NoQuery, AttachRequest>,
) -> ApiResult<JobStarted> {
    let (application, name) = call.path;
    if let Some(origin) = &call.body.belongs_to {
        may_use(&api, &call.caller, origin)?;
    }

    let belongs_to = call.body.belongs_to.map(service_reference);
    let attached_plugin = if belongs_to.is_some() { PluginName::parse(ATTACHED).ok() } else { None };
    let Some(plugin) = attached_plugin.or(call.body.plugin) else {
        let reason = "Give `plugin` for a new service, or `of` for another application's service.";
        return Err(Failure::bad_request("service_invalid", reason));
    };

    let service = ServiceSpec::new(name.clone(), plugin);
    if !call.body.read_only {
        let attach = AttachService { application, name, service: Some(service), belongs_to };
        return change_attached(&api, call.key, attach).await;
    }

    let Some(database) = belongs_to else {
        return Err(Failure::bad_request("service_invalid", "`read_only` needs `of`, another application's database."));
    };
    let command = Command::AttachReadOnly(AttachReadOnly { application, service, database });
    job_started(&api.propose(call.key.attach_to(command)).await?, Vec::new())
}

async fn detach(api: Arc<Api>, call: Call<(ApplicationId, ServiceName)>) -> ApiResult<JobStarted> {
    let (application, name) = call.path;
    change_attached(&api, call.key, AttachService { application, name, service: None, belongs_to: None }).await
}

async fn change_attached(api: &Api, key: IdempotencyKey, change: AttachService) -> ApiResult<JobStarted> {
    let command = Command::AttachService(change);
    job_started(&api.propose(key.attach_to(command)).await?, Vec::new())
}

async fn remove(api: Arc<Api>, call: Call<(ApplicationId, ServiceName)>) -> ApiResult<()> {
    let (application, service) = call.path.clone();
    let command = DeleteService { application, service };
    let needs_backup =
        |state: &State| command.check(state).is_ok() && needs_final_backup(state, application, &command.service);
    if api.read(needs_backup) {
        final_backup(&api, &call.caller, call.path.clone()).await?;
    }
    remove_without_backup(api, call).await
}

async fn remove_without_backup(api: Arc<Api>, call: Call<(ApplicationId, ServiceName)>) -> ApiResult<()> {
    let (application, service) = call.path;
    let command = Command::DeleteService(DeleteService { application, service });
    api.submit(call.key.attach_to(command)).await
}
