//! The read-only accounts of databases: the instance for a shell or a tunnel, and revoking a password.

use std::sync::Arc;

use common::api::services::REVOKE_READ_ONLY;
use common::id::{ApplicationId, ServiceName};
use common::secret::Hidden;
use pacemaker_core::command::{AddReadOnlyAccount, Command, RevokeReadOnlyPassword};
use pacemaker_core::records::services::ServiceReference;
use pacemaker_core::services::read_only::{find_database, password_number};
use pacemaker_views::managed_servers::sleep::may_sleep;
use serde_json::Value;

use crate::http::Api;
use crate::http::authentication::Caller;
use crate::http::backups::{copy_failed, propose_as};
use crate::http::endpoint::{Call, Route, typed_route};
use crate::http::error::{ApiResult, Failure};
use crate::nodes::one_off::PreparedInstance;
use crate::services::read_only;

pub(crate) fn endpoints() -> Vec<Route> {
    vec![typed_route(&REVOKE_READ_ONLY, revoke)]
}

/// Prepares an instance whose only secret is the read-only account of a database. Creates the account if necessary.
pub(super) async fn prepare_instance(
    api: &Api,
    caller: &Caller,
    application: ApplicationId,
    service: &ServiceName,
) -> ApiResult<PreparedInstance> {
    // The password may have been revoked a moment ago, through another pacemaker.
    api.catch_up().await;
    let database = api.read(|state| find_database(state, application, service))?;
    if api.read(|state| password_number(state, &database)).is_none() {
        let command = Command::AddReadOnlyAccount(AddReadOnlyAccount { database: database.clone() });
        propose_as(api, caller, command).await?;
    }
    let account = read_only::require(&api.context, &database).await.map_err(|error| copy_failed(service, &error))?;

    let mut prepared = api.one_offs.prepare_reader(application, service)?;
    for credentials in prepared.assigned.services.values_mut() {
        let mut fields = credentials.reveal().as_object().cloned().unwrap_or_default();
        account.replace_login(&mut fields);
        *credentials = Hidden::new(Value::Object(fields));
    }
    Ok(prepared)
}

async fn revoke(api: Arc<Api>, call: Call<(ApplicationId, ServiceName)>) -> ApiResult<()> {
    let (application, service) = call.path;
    let database = ServiceReference { application, service };
    let command = Command::RevokeReadOnlyPassword(RevokeReadOnlyPassword { database: database.clone() });
    api.submit(call.key.attach_to(command)).await?;

    read_only::update(&api.context, &database).await.map(drop).map_err(|error| {
        let is_checked = !api.read(|state| may_sleep(state, application, &database.service));
        let next = if is_checked { "The cluster tries again twice a minute" } else { "Run the command again" };
        let detail = format!(
            "The revocation is recorded, but the old password of `{}` may still work: {error}. {next}.",
            database.service
        );
        Failure::bad_gateway("server_unusable", "The server of the service failed.", detail)
    })
}
