//! Upgrades and restarts of managed servers.

use std::sync::Arc;

use common::api::NoQuery;
use common::api::services::OrderAccepted;
use common::api::upgrades::{DELETE_OLD_DATA, RESTART_SERVER, UPGRADE, UpgradeRequest};
use common::id::{ApplicationId, ServiceName};
use pacemaker_core::command::{Command, DeleteOldData, RestartServer, UpgradeServer};

use crate::http::Api;
use crate::http::endpoint::{Call, Route, typed_route};
use crate::http::error::ApiResult;
use crate::http::services::last_files_order;

pub(crate) fn endpoints() -> Vec<Route> {
    vec![
        typed_route(&UPGRADE, upgrade),
        typed_route(&DELETE_OLD_DATA, delete_old_data),
        typed_route(&RESTART_SERVER, restart),
    ]
}

async fn upgrade(
    api: Arc<Api>,
    call: Call<(ApplicationId, ServiceName), NoQuery, UpgradeRequest>,
) -> ApiResult<OrderAccepted> {
    let (application, service) = call.path;
    let command = Command::UpgradeServer(UpgradeServer {
        application,
        service: service.clone(),
        undo: call.body.undo,
        to: call.body.to,
    });
    api.propose(call.key.attach_to(command)).await?;
    last_files_order(&api, application, &service)
}

async fn delete_old_data(api: Arc<Api>, call: Call<(ApplicationId, ServiceName)>) -> ApiResult<()> {
    let (application, service) = call.path;
    let command = Command::DeleteOldData(DeleteOldData { application, service });
    api.submit(call.key.attach_to(command)).await
}

async fn restart(api: Arc<Api>, call: Call<(ApplicationId, ServiceName)>) -> ApiResult<OrderAccepted> {
    let (application, service) = call.path;
    let command = Command::RestartServer(RestartServer { application, service: service.clone() });
    api.propose(call.key.attach_to(command)).await?;
    last_files_order(&api, application, &service)
}
