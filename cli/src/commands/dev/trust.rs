//! `pm dev --tls`: lets the cluster sign certificates, and writes the root certificate to the data directory.

use std::path::Path;

use agent::dev::RunningNode;
use client::error::{CommandError, CommandResult};
use common::api::NoQuery;
use common::api::certificates::{AuthorityRequest, LIST, NewAuthority, SET_AUTHORITY};
use pacemaker_client::Client;

/// The name of the file with the root certificate.
pub(super) const ROOT_CERTIFICATE_FILE: &str = "root.pem";

/// Makes the cluster sign certificates, unless another authority is configured, and writes the root certificate.
pub(super) async fn set_up_tls(node: &RunningNode, data: &Path) -> CommandResult {
    let url = &node.addresses.api;
    let failed = |error: pacemaker_client::Error| CommandError::api("sign certificates", url, &error);
    let client = Client::new(std::slice::from_ref(url), &node.administrator_token).map_err(failed)?;

    let mut certificates = client.get(&LIST, (), &NoQuery {}).await.map_err(failed)?;
    if certificates.authority.is_none() {
        let request = AuthorityRequest { authority: Some(NewAuthority::Cluster {}) };
        client.change(&SET_AUTHORITY, (), &request, None).await.map_err(failed)?;
        certificates = client.get(&LIST, (), &NoQuery {}).await.map_err(failed)?;
    }

    let Some(root) = certificates.authority.and_then(|authority| authority.certificate) else {
        return Ok(());
    };
    let path = data.join(ROOT_CERTIFICATE_FILE);
    std::fs::write(&path, root).map_err(|error| CommandError::file(format!("write {}", path.display()), &error))
}
