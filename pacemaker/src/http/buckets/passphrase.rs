//! Turns the passphrase of a request into a locked key, and puts such keys into buckets.

use std::io;
use std::sync::Arc;

use common::api::sessions::PASSWORD_MIN_CHARACTERS;
use common::secret::Secret;
use pacemaker_core::State;
use pacemaker_core::records::backups::Bucket;
use pacemaker_core::records::cluster::LockedKey;

use super::unusable;
use crate::auth::authority::Authority;
use crate::data::backups::cluster::keys;
use crate::data::bucket::{BucketStore, SHORT_TIMEOUT};
use crate::http::Api;
use crate::http::error::{ApiResult, Failure};

/// Locks the cluster's keys with a passphrase. The key for `age` is left out until every pacemaker supports it.
pub(in crate::http) async fn lock_key(
    api: &Api,
    authority: Arc<Authority>,
    passphrase: Secret,
) -> ApiResult<LockedKey> {
    if passphrase.reveal().chars().count() < PASSWORD_MIN_CHARACTERS {
        let reason = format!("A passphrase needs at least {PASSWORD_MIN_CHARACTERS} characters.");
        return Err(Failure::bad_request("passphrase_invalid", reason));
    }

    let current = api.read(|state| state.cluster_backups().key.clone());
    let sealer = Arc::clone(&api.context.sealer);
    let lock = move || -> io::Result<LockedKey> {
        let mut key = keys::lock(&authority, &passphrase, current)?;
        if key.age_file.is_none() {
            key.age_file = Some(keys::age_file(&sealer, &passphrase)?);
        }
        Ok(key)
    };

    pacemaker_raft::thread::spawn_blocking(lock)
        .await
        .map_err(io::Error::other)
        .flatten()
        .map_err(|error| Failure::internal("locking the authority's key", &error))
}

/// Puts a locked key into a bucket.
pub(in crate::http) async fn publish_key(api: &Api, bucket: &Bucket, key: &LockedKey) -> ApiResult<()> {
    let cluster = api.read(State::cluster_id);
    let store =
        BucketStore::open(bucket, &api.context.sealer, SHORT_TIMEOUT).map_err(|error| unusable(bucket, &error))?;
    keys::publish(&store, &cluster, key).await.map_err(|error| unusable(bucket, &error))
}
