//! Backup sets, and the backups that are kept for a week: uploaded files, and backups made before an import or a
//! deletion.

use std::io;
use std::sync::Arc;

use axum::Json;
use axum::extract::{Request, State as Extracted};
use axum::routing::post;
use common::api::NoQuery;
use common::api::backups::{
    BACK_UP_SET, BackupReason, BackupUploaded, RESTORE_SET, RestoreSetRequest, SetAccepted, SetRequest, TEMPORARY,
    TemporaryRequest, UPLOAD,
};
use common::api::services::OrderAccepted;
use common::id::{ApplicationId, ServiceName};
use futures_util::TryStreamExt as _;
use http::StatusCode;
use pacemaker_core::State;
use pacemaker_core::command::{BackUpSet, Command, OrderBackup, RestoreSet};
use pacemaker_core::data::backups::BackupTask;
use pacemaker_core::data::backups::uploads::check_upload;
use pacemaker_core::data::jobs::job_of_order;
use pacemaker_core::lookups::copies;

use crate::auth::random::random_key;
use crate::http::Api;
use crate::http::authentication::Caller;
use crate::http::endpoint::{Call, Route, raw_route, typed_route};
use crate::http::error::{ApiResult, Failure};
use crate::http::extract::Path;

type Service = (ApplicationId, ServiceName);

pub(crate) fn endpoints() -> Vec<Route> {
    vec![
        typed_route(&TEMPORARY, make_temporary_backup),
        typed_route(&BACK_UP_SET, back_up_set),
        typed_route(&RESTORE_SET, restore_set),
        raw_route(&UPLOAD, post(upload)),
    ]
}

async fn make_temporary_backup(
    api: Arc<Api>,
    call: Call<Service, NoQuery, TemporaryRequest>,
) -> ApiResult<OrderAccepted> {
    let (application, service) = call.path;
    let command = backup_command(call.body.occasion, (application, service.clone()));
    api.propose(call.key.attach_to(command)).await?;
    Ok(last_order(&api, application, &service))
}

async fn back_up_set(api: Arc<Api>, call: Call<ApplicationId, NoQuery, SetRequest>) -> ApiResult<SetAccepted> {
    let command = BackUpSet { application: call.path, is_for_cluster: call.body.is_for_cluster };
    api.propose(call.key.attach_to(Command::BackUpSet(command))).await?;
    Ok(last_set(&api, call.path))
}

async fn restore_set(api: Arc<Api>, call: Call<ApplicationId, NoQuery, RestoreSetRequest>) -> ApiResult<SetAccepted> {
    let command = RestoreSet { application: call.path, set: call.body.set };
    api.propose(call.key.attach_to(Command::RestoreSet(command))).await?;
    Ok(last_set(&api, call.path))
}

fn last_set(api: &Api, application: ApplicationId) -> SetAccepted {
    let set = api.read(|state| state.applications().get(&application)?.last_set.clone()).unwrap_or_default();
    let orders =
        set.services.into_iter().map(|service| (service.clone(), last_order(api, application, &service))).collect();
    SetAccepted { orders }
}

async fn upload(
    Extracted(api): Extracted<Arc<Api>>,
    caller: Caller,
    Path((application, service)): Path<Service>,
    request: Request,
) -> ApiResult<Json<BackupUploaded>> {
    api.read(|state| check_upload(state, application, &service))?;

    let content = Box::pin(request.into_body().into_data_stream().map_err(io::Error::other));
    let backups = api.backups();
    let command = backups
        .store_upload(application, service.clone(), content)
        .await
        .map_err(|error| copy_failed(&service, &error))?;
    let digest = command.content.digest.clone();
    propose_as(&api, &caller, Command::AddUpload(command)).await?;

    let number = api.read(|state| {
        let backups = copies::backups_of(state, application, &service)?;
        let matching = backups.kept.iter().filter(|backup| backup.content.digest == digest);
        // A command that is repeated after an interruption joins the restore that it has begun.
        let source = backups.wanted.as_ref().and_then(|order| order.source());
        let being_restored =
            matching.clone().find(|backup| source.is_some_and(|source| source.number == backup.number));
        being_restored.or_else(|| matching.max_by_key(|backup| backup.number)).map(|backup| backup.number)
    });
    let number = number.ok_or_else(|| deleted_failure(&service))?;
    Ok(Json(BackupUploaded { number }))
}

/// Makes the final backup of a service that is about to be deleted, and waits for it.
pub(super) async fn final_backup(api: &Api, caller: &Caller, service: Service) -> ApiResult<()> {
    back_up_before(api, caller, BackupReason::Deletion, service).await
}

/// Makes the backup that precedes a change of a service, and waits for it.
pub(super) async fn back_up_before(
    api: &Api,
    caller: &Caller,
    occasion: BackupReason,
    (application, service): Service,
) -> ApiResult<()> {
    let command = backup_command(occasion, (application, service.clone()));
    propose_as(api, caller, command).await?;
    let order = last_order(api, application, &service).order;
    wait_for_order(api, application, &service, order).await
}

fn backup_command(occasion: BackupReason, (application, service): Service) -> Command {
    Command::OrderBackup(OrderBackup::new(application, service, BackupTask::MakeFor(occasion)))
}

/// Proposes a command in the caller's name, without the request's idempotency key.
pub(super) async fn propose_as(api: &Api, caller: &Caller, command: Command) -> ApiResult<()> {
    let key = random_key().ok_or_else(|| {
        let reason = io::Error::other("could not generate random bytes");
        Failure::internal("recording who copies data", &reason)
    })?;
    let command = command.with_key(key).with_author(caller.author());
    api.submit(command).await
}

/// The last accepted order.
pub(super) fn last_order(api: &Api, application: ApplicationId, service: &ServiceName) -> OrderAccepted {
    let order = api.read(|state| copies::backups_of(state, application, service).map_or(0, |backups| backups.orders));
    let job = api.read(|state| job_of_order(state, application, service, Some(order)));
    OrderAccepted { order, at: None, job }
}

/// Waits until an order has ended, and returns its failure. The order continues even if the client disconnects.
pub(super) async fn wait_for_order(
    api: &Api,
    application: ApplicationId,
    service: &ServiceName,
    order: u64,
) -> ApiResult<()> {
    let mut changes = api.replica.changes();
    let last_ended = |state: &State| Some(copies::backups_of(state, application, service)?.ended.clone());

    loop {
        if let Some(ended) = api.read(last_ended).ok_or_else(|| deleted_failure(service))?
            && ended.order >= order
        {
            return match ended.failure {
                Some(reason) => Err(copy_failed(service, &io::Error::other(reason))),
                None => Ok(()),
            };
        }

        if changes.changed().await.is_err() {
            let reason = "This pacemaker is stopping, but the work continues.".to_owned();
            let status = StatusCode::SERVICE_UNAVAILABLE;
            return Err(Failure::new(status, "stopping", "It is not finished yet.", reason));
        }
    }
}

fn deleted_failure(service: &ServiceName) -> Failure {
    let reason = io::Error::new(io::ErrorKind::NotFound, "the service was deleted");
    copy_failed(service, &reason)
}

/// The failure of copying a service's data. Its status depends on what caused the error.
pub(super) fn copy_failed(service: &ServiceName, error: &io::Error) -> Failure {
    let detail = format!("`{service}`: {error}.");
    match error.kind() {
        io::ErrorKind::NotFound => Failure::not_found("service_not_found", detail),
        io::ErrorKind::InvalidInput | io::ErrorKind::InvalidData => Failure::bad_request("content_invalid", detail),
        _ => {
            let title = "The server of the service failed.";
            Failure::bad_gateway("server_unusable", title, detail)
        }
    }
}
