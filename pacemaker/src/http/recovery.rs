//! Point-in-time recovery of managed PostgreSQL servers.

use std::sync::Arc;

use common::api::NoQuery;
use common::api::recovery::{ARCHIVE, ArchiveView, RECOVER, RecoverRequest};
use common::id::{ApplicationId, ServiceName};
use pacemaker_core::State;
use pacemaker_core::command::{Command, OrderRecovery};

use crate::http::Api;
use crate::http::endpoint::{Call, Route, typed};
use crate::http::error::ApiResult;

pub(crate) fn endpoints() -> Vec<Route> {
    vec![typed(&ARCHIVE, archive), typed(&RECOVER, recover)]
}

async fn archive(
    api: Arc<Api>,
    call: Call<(ApplicationId, ServiceName)>,
) -> ApiResult<ArchiveView> {
    let ((application, service), now) = (call.path, api.replica.now());
    let view = |state: &State| state.archive_view(application, &service, now);
    Ok(api.replica.read(view)?)
}

async fn recover(
    api: Arc<Api>,
    call: Call<(ApplicationId, ServiceName), NoQuery, RecoverRequest>,
) -> ApiResult<()> {
    let (application, service) = call.path;
    let command = Command::OrderRecovery(OrderRecovery {
        application,
        service,
        to: call.body.to,
    });
    api.propose(call.key.once(command)).await?;
    Ok(())
}
