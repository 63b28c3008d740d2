//! Imports into MySQL, which change the live database only after the whole dump was loaded.

use std::io;
use std::sync::Arc;

use common::api::NoQuery;
use common::api::imports::{ABANDON, BEGIN, FINISH, ImportStarted};
use common::id::{ApplicationId, ServiceName};
use pacemaker_core::State;
use pacemaker_core::command::{OrderBackup, RecordTransfer};
use pacemaker_core::data::backups::BackupTask;
use pacemaker_core::lookups::copies;
use pacemaker_core::lookups::migrations::check_not_migrating;
use pacemaker_core::records::backups::{Backup, BackupLocation};

use crate::http::Api;
use crate::http::backups::{copy_failed, wait_for_order};
use crate::http::endpoint::{Call, Route, typed_route};
use crate::http::error::{ApiResult, Failure};
use crate::http::services::{propose_order, record_access};
use crate::services::{SideDatabase, Transfer};

/// The path parameters of an import: the application, the service, and the import's number.
type ImportPath = (ApplicationId, ServiceName, u64);

pub(crate) fn endpoints() -> Vec<Route> {
    vec![typed_route(&BEGIN, start), typed_route(&FINISH, finish), typed_route(&ABANDON, abandon)]
}

async fn start(api: Arc<Api>, call: Call<(ApplicationId, ServiceName)>) -> ApiResult<ImportStarted> {
    let (application, service) = call.path;
    let transfer = transfer(&api, application, &service)?;
    let access = RecordTransfer { application, service: service.clone(), is_import: true };
    record_access(&api, &call.caller, access).await?;

    let number = api.replica.now().0;
    let database =
        transfer.prepare(number, "").await.map_err(|error| copy_failed(&service, &error))?.ok_or_else(|| {
            let reason = io::Error::other("another import started at the same moment: try again");
            copy_failed(&service, &reason)
        })?;
    Ok(ImportStarted { number, database })
}

/// Answers when the leader has moved the tables, which happens even if the client disconnects.
async fn finish(api: Arc<Api>, call: Call<ImportPath>) -> ApiResult<()> {
    let (application, service, number) = call.path;
    let (owner, name) = transfer(&api, application, &service)?.origin();
    check_not_a_copy(&api, owner, &name, number)?;

    let mut changes = api.replica.changes();
    let is_busy = |state: &State| {
        let has_order = copies::backups_of(state, owner, &name).is_some_and(|backups| backups.wanted.is_some());
        let application = state.applications().get(&owner);
        has_order || application.is_some_and(|application| check_not_migrating(state, application, &name).is_err())
    };
    // Loading may have taken hours, so a backup or a deployment in progress must not make the import fail.
    while api.read(is_busy) && changes.changed().await.is_ok() {}

    let order = OrderBackup::new(owner, name.clone(), BackupTask::Import(number));
    let accepted = propose_order(&api, call.key, order).await?;
    wait_for_order(&api, owner, &name, accepted.order).await
}

async fn abandon(api: Arc<Api>, call: Call<ImportPath, NoQuery>) -> ApiResult<()> {
    let (application, service, number) = call.path;
    let transfer = transfer(&api, application, &service)?;
    let (owner, name) = transfer.origin();
    check_not_a_copy(&api, owner, &name, number)?;
    transfer.discard(SideDatabase::Loaded(number)).await.map_err(|error| copy_failed(&service, &error))
}

/// Refuses the number of a restored copy, whose database is named in the same way as an import's.
fn check_not_a_copy(api: &Api, owner: ApplicationId, service: &ServiceName, number: u64) -> ApiResult<()> {
    let has_number = |backup: &Backup| matches!(backup.place, BackupLocation::Beside { order, .. } if order == number);
    let is_copy = api.read(|state| {
        copies::backups_of(state, owner, service).is_some_and(|backups| backups.kept.iter().any(has_number))
    });

    if is_copy {
        let reason = format!("{number} is not the number of an import into `{service}`.");
        return Err(Failure::bad_request("service_invalid", reason));
    }
    Ok(())
}

/// Creates the service's `Transfer`. Fails unless dumps can be loaded next to its live data.
fn transfer(api: &Api, application: ApplicationId, service: &ServiceName) -> ApiResult<Transfer> {
    let transfer = Transfer::new(application, service, &api.context).map_err(|error| copy_failed(service, &error))?;
    if transfer.merges_databases() {
        return Ok(transfer);
    }

    let reason =
        format!("Dumps cannot be loaded next to the data of `{service}`: its client imports into the live data.");
    Err(Failure::bad_request("service_invalid", reason))
}
