//! Backups of the cluster itself, as downloads or in the bucket.

use std::io;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::State;
use axum::routing::get;
use common::api::NoQuery;
use common::api::cluster_backups::{
    ACCEPT_RISK, CREATE, ClusterBackupRequest, ClusterBackupsView, DOWNLOAD, END_SCHEDULE, LIST, RiskRequest,
};
use common::api::sessions::PASSWORD_MIN_CHARACTERS;
use common::secret::Secret;
use pacemaker_core::command::{AcceptRisk, Command, EndClusterBackups, OrderClusterBackup, RecordClusterDownload};
use pacemaker_core::records::cluster::LockedKey;
use pacemaker_views::data::backups::cluster::cluster_backups_view;

use crate::auth::authority::Authority;
use crate::auth::random::random_key;
use crate::data::backups::cluster::{AuthorityKey, BackupWriter, lock};
use crate::http::Api;
use crate::http::authentication::Caller;
use crate::http::endpoint::{Call, Route, raw_route, typed_route};
use crate::http::error::{ApiResult, Failure};

pub(crate) fn endpoints() -> Vec<Route> {
    vec![
        raw_route(&DOWNLOAD, get(download)),
        typed_route(&LIST, list),
        typed_route(&CREATE, request_backup),
        typed_route(&END_SCHEDULE, end_schedule),
        typed_route(&ACCEPT_RISK, accept_risk),
    ]
}

fn writer(api: &Api) -> ApiResult<BackupWriter> {
    api.backup_writer().ok_or_else(|| {
        let reason = "To back up the cluster of `pm dev`, stop it and copy its data directory.";
        let title = "This cluster cannot be restored from a backup.";
        Failure::conflict("no_authority", title, reason)
    })
}

async fn download(State(api): State<Arc<Api>>, caller: Caller) -> ApiResult<Body> {
    let writer = writer(&api)?;

    // Once this entry is applied here, so is everything that was acknowledged before the request.
    let record = Command::RecordClusterDownload(RecordClusterDownload {})
        .with_key(random_key().unwrap_or_default())
        .with_author(caller.author());
    api.propose(record).await?;

    let key = AuthorityKey::Plain(Secret::new(writer.authority.key_pem()));
    let bytes = writer.whole(key).await.map_err(|error| Failure::internal("copying the state", &error))?;
    Ok(Body::from_stream(futures_util::StreamExt::fuse(bytes)))
}

async fn list(api: Arc<Api>, _: Call) -> ApiResult<ClusterBackupsView> {
    let mut view = api.read(cluster_backups_view);
    if api.backup_writer().is_none() {
        view.copies.clear();
    }
    Ok(view)
}

async fn request_backup(api: Arc<Api>, call: Call<(), NoQuery, ClusterBackupRequest>) -> ApiResult<()> {
    let ClusterBackupRequest { passphrase, every, with_services } = call.body;
    let authority = writer(&api)?.authority;

    let key = match passphrase {
        Some(passphrase) => Some(lock_key(authority, passphrase).await?),
        None => None,
    };

    // The idempotency key is left out, because a repeated request locks the key with another salt.
    let command = Command::OrderClusterBackup(OrderClusterBackup { key, every, with_services });
    api.submit(call.key.without_key().attach_to(command)).await
}

async fn lock_key(authority: Arc<Authority>, passphrase: Secret) -> ApiResult<LockedKey> {
    if passphrase.reveal().chars().count() < PASSWORD_MIN_CHARACTERS {
        let reason = format!("A passphrase needs at least {PASSWORD_MIN_CHARACTERS} characters.");
        return Err(Failure::bad_request("passphrase_invalid", reason));
    }

    pacemaker_raft::thread::spawn_blocking(move || lock(&authority, &passphrase))
        .await
        .map_err(io::Error::other)
        .flatten()
        .map_err(|error| Failure::internal("locking the authority's key", &error))
}

async fn end_schedule(api: Arc<Api>, call: Call) -> ApiResult<()> {
    let command = Command::EndClusterBackups(EndClusterBackups {});
    api.submit(call.key.attach_to(command)).await
}

async fn accept_risk(api: Arc<Api>, call: Call<(), NoQuery, RiskRequest>) -> ApiResult<()> {
    let RiskRequest { is_accepted } = call.body;
    let command = Command::AcceptRisk(AcceptRisk { is_accepted });
    api.submit(call.key.attach_to(command)).await
}
