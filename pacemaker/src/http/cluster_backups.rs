//! Backups of the cluster itself, as downloads or in the bucket.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::State;
use axum::routing::get;
use common::api::NoQuery;
use common::api::cluster_backups::{
    ACCEPT_RISK, CREATE, ClusterBackupRequest, ClusterBackupsView, DOWNLOAD, END_SCHEDULE, LIST, RiskRequest,
};
use common::secret::Secret;
use pacemaker_core::command::{AcceptRisk, Command, EndClusterBackups, OrderClusterBackup, RecordClusterDownload};
use pacemaker_views::data::backups::cluster::cluster_backups_view;
use pacemaker_views::data::backups::encryption::is_new_bucket;

use crate::auth::random::random_key;
use crate::data::backups::cluster::{AuthorityKey, BackupWriter};
use crate::http::Api;
use crate::http::authentication::Caller;
use crate::http::buckets::passphrase::{lock_key, publish_key};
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
    let ClusterBackupRequest { passphrase, keeps_passphrase, every, with_services, encrypt } = call.body;
    let authority = writer(&api)?.authority;
    api.catch_up().await;

    let key = match passphrase {
        Some(passphrase) => Some(lock_key(&api, authority, passphrase).await?),
        None => None,
    };

    let saved_key = api.read(|state| state.cluster_backups().key.clone());
    if keeps_passphrase && key.as_ref().zip(saved_key.as_ref()).is_some_and(|(key, saved)| key.salt != saved.salt) {
        let reason = "That is not the passphrase of this cluster's backups. To replace it, add `--new-passphrase`.";
        return Err(Failure::bad_request("passphrase_invalid", reason));
    }

    let (is_new, is_encrypted) = api.read(|state| (is_new_bucket(state), state.buckets().is_encrypted));
    let encrypts_by_default = is_new && key.as_ref().is_some_and(|key| key.age_file.is_some());
    let wants_encryption = encrypt.unwrap_or(is_encrypted || encrypts_by_default);

    // The saved lines must continue to work, even if no backup since the upgrade has put their key into the bucket.
    let bucket = api.read(|state| state.buckets().known.get(&state.buckets().current?).cloned());
    if let Some((bucket, saved_key)) = bucket.zip(saved_key)
        && key.is_some()
        && !is_new
    {
        publish_key(&api, &bucket, &saved_key).await?;
    }

    let encrypt = (wants_encryption != is_encrypted).then_some(wants_encryption);
    // The idempotency key is left out, because a repeated request may lock the key with another salt.
    let command = Command::OrderClusterBackup(OrderClusterBackup { key, every, with_services, encrypt });
    api.submit(call.key.without_key().attach_to(command)).await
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
