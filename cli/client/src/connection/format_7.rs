//! Asks whether a cluster understands a member of a request that format 7 refuses or ignores.
// Upgrade from format 7: the next release deletes this file.

use common::api::cluster;
use common::protocol::Feature;

use super::Connection;
use crate::error::CommandResult;

/// True if roles and tokens can have `whole_cluster`. Before that, no scope means the whole cluster.
pub(crate) async fn knows_whole_cluster(connection: &Connection, action: &str) -> CommandResult<bool> {
    supports(connection, Feature::ExplicitScopes, action).await
}

/// True if a request for a backup of the cluster can have `keeps_passphrase`.
pub(crate) async fn checks_passphrases(connection: &Connection, action: &str) -> CommandResult<bool> {
    supports(connection, Feature::CheckedPassphrases, action).await
}

/// True if the audit log can be searched. Format 7 ignores the search, and returns all entries.
pub(crate) async fn searches_audit_log(connection: &Connection, action: &str) -> CommandResult<bool> {
    supports(connection, Feature::History, action).await
}

async fn supports(connection: &Connection, feature: Feature, action: &str) -> CommandResult<bool> {
    let view = connection.get(&cluster::PROTOCOL, (), action).await?;
    Ok(view.adopted.is_some_and(|protocol| protocol.supports(feature)))
}
