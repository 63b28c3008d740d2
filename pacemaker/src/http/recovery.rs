//! Point-in-time recovery of managed PostgreSQL servers.

use std::sync::Arc;

use common::api::NoQuery;
use common::api::recovery::{ARCHIVE, ArchiveView, RECOVER, RecoverRequest};
use common::id::{ApplicationId, ServiceName};
use pacemaker_core::command::{Command, OrderRecovery};
use pacemaker_core::data::archives::recovery;
use pacemaker_core::data::lost::is_lost;

use super::backups::copy_failed;
use crate::http::Api;
use crate::http::endpoint::{Call, Route, typed_route};
use crate::http::error::ApiResult;

pub(crate) fn endpoints() -> Vec<Route> {
    vec![typed_route(&ARCHIVE, archive), typed_route(&RECOVER, recover)]
}

async fn archive(api: Arc<Api>, call: Call<(ApplicationId, ServiceName)>) -> ApiResult<ArchiveView> {
    let (application, service) = call.path;
    let now = api.replica.now();
    complete_archive(&api, application, &service).await?;
    Ok(api.read(|state| recovery::archive_view(state, application, &service, now))?)
}

async fn recover(api: Arc<Api>, call: Call<(ApplicationId, ServiceName), NoQuery, RecoverRequest>) -> ApiResult<()> {
    let (application, service) = call.path;
    let command = Command::OrderRecovery(OrderRecovery { application, service, to: call.body.to });
    api.submit(call.key.attach_to(command)).await
}

/// Adds what only the bucket knows to the archive of a lost service, before a source is chosen.
pub(super) async fn complete_archive(api: &Api, application: ApplicationId, service: &ServiceName) -> ApiResult<()> {
    if !api.read(|state| is_lost(state, application, service)) {
        return Ok(());
    }
    api.backups().read_index(&(application, service.clone())).await.map_err(|error| copy_failed(service, &error))
}
