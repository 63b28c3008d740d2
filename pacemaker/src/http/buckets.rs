//! The bucket for backups, and backups in it that the cluster does not know.

pub(super) mod passphrase;
mod verification;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use common::api::NoQuery;
use common::api::buckets::{
    ADOPT, AdoptRequest, BUCKET, BucketRequest, BucketView, SET_BUCKET, UNKNOWN, UnknownBackups,
};
use common::api::services::OrderAccepted;
use common::digest::Digest;
use common::secret::Secret;
use pacemaker_core::State;
use pacemaker_core::command::{AdoptBackup, Command, KeepBackups};
use pacemaker_core::data::backups;
use pacemaker_core::data::backups::buckets::needed_objects;
use pacemaker_core::records::backups::{BackupLocation, Bucket, UnknownObject};
use pacemaker_core::records::cluster::LockedKey;

use self::passphrase::{lock_key, publish_key};
use self::verification::{VerifiedBucket, verify};
use crate::auth::sealing::Sealer;
use crate::data::bucket::{BUCKET_SEAL_NAME, BucketStore, SHORT_TIMEOUT};
use crate::http::Api;
use crate::http::backups::last_order;
use crate::http::endpoint::{Call, Route, typed_route};
use crate::http::error::{ApiResult, Failure};
use crate::storage::s3_endpoint::parse_endpoint;

/// The most unknown backups in a list, which people read. The API's description has the same number.
const UNKNOWN_SHOWN: usize = 1_000;
/// The most objects by which a bucket is recognized. A restored state also lists objects that were deleted since.
const SAMPLES_MAX: usize = 16;

pub(crate) fn endpoints() -> Vec<Route> {
    vec![
        typed_route(&BUCKET, view),
        typed_route(&SET_BUCKET, set_bucket),
        typed_route(&UNKNOWN, list_unknown),
        typed_route(&ADOPT, adopt),
    ]
}

async fn view(api: Arc<Api>, _: Call) -> ApiResult<BucketView> {
    Ok(api.read(|state| {
        let buckets = state.buckets();
        let bucket = buckets.current.and_then(|number| buckets.known.get(&number));
        BucketView {
            url: bucket.map(|bucket| bucket.url.clone()),
            keeps_versions: bucket.is_some_and(|bucket| bucket.keeps_versions),
            is_encrypted: bucket.is_some() && buckets.is_encrypted,
        }
    }))
}

/// Tests the bucket before it is stored: the first backup would be too late to find out that it does not work.
async fn set_bucket(api: Arc<Api>, call: Call<(), NoQuery, BucketRequest>) -> ApiResult<()> {
    if call.body.passphrase.is_some() && api.backup_writer().is_none() {
        let reason = "The cluster of `pm dev` takes no passphrase.";
        return Err(Failure::conflict("no_authority", "This cluster cannot encrypt its backups.", reason));
    }

    let sealer = &api.context.sealer;
    let mut bucket = call
        .body
        .bucket
        .map(|bucket| parse(bucket, sealer))
        .transpose()
        .map_err(|reason| Failure::bad_request("bucket_invalid", reason))?;

    let matching = match &mut bucket {
        Some(bucket) => {
            let VerifiedBucket { store, keeps_versions } =
                verify(bucket, sealer).await.map_err(|error| unusable(bucket, &error))?;
            bucket.keeps_versions = keeps_versions;
            matching_buckets(&api, &store).await
        }
        None => BTreeSet::new(),
    };

    let key = match &bucket {
        Some(bucket) => {
            // A request for the current bucket needs no approval, so it must not change the passphrase.
            let is_new = matching.is_empty() && !api.read(|state| is_known(state, bucket));
            let passphrase = if is_new { call.body.passphrase } else { None };
            prepare_encryption(&api, bucket, passphrase).await?
        }
        None => None,
    };

    // The idempotency key is left out, because a repeated request finds the bucket known and has no key.
    let request_key = if key.is_some() { call.key.without_key() } else { call.key };
    let command = Command::KeepBackups(KeepBackups { bucket, same: matching, key });
    api.submit(request_key.attach_to(command)).await
}

/// Prepares the encryption of a bucket, and returns the key if the passphrase applies to it. Encrypted backups must
/// never be in a bucket without their key, so the key is written first.
async fn prepare_encryption(api: &Api, bucket: &Bucket, passphrase: Option<Secret>) -> ApiResult<Option<LockedKey>> {
    if let Some((passphrase, writer)) = passphrase.zip(api.backup_writer()) {
        let key = lock_key(api, writer.authority, passphrase).await?;
        publish_key(api, bucket, &key).await?;
        return Ok(Some(key));
    }

    let is_encrypted = api.read(|state| state.buckets().is_encrypted);
    if is_encrypted && let Some(key) = api.read(|state| state.cluster_backups().key.clone()) {
        publish_key(api, bucket, &key).await?;
    }
    Ok(None)
}

/// True if the cluster knows a bucket at this address.
fn is_known(state: &State, bucket: &Bucket) -> bool {
    state.buckets().known.values().any(|known| known.url == bucket.url && known.endpoint == bucket.endpoint)
}

fn unusable(bucket: &Bucket, error: &io::Error) -> Failure {
    Failure::bad_gateway("server_unusable", "The bucket cannot be used.", format!("{}: {error}.", bucket.url))
}

/// True if a request names the bucket and the key that the cluster already uses.
pub(super) fn is_current(api: &Api, request: BucketRequest) -> bool {
    let sealer = &api.context.sealer;
    let access_of = |bucket: Bucket| {
        let secret = Digest::of(sealer.open(BUCKET_SEAL_NAME, &bucket.secret.0).ok()?.as_bytes());
        Some((bucket.url, bucket.endpoint, bucket.region, bucket.access_key, secret))
    };

    let current = api.read(|state| state.buckets().known.get(&state.buckets().current?).cloned());
    let requested = request.bucket.and_then(|mut bucket| {
        // The cluster may have found the region itself.
        bucket.region = bucket.region.or_else(|| current.as_ref()?.region.clone());
        access_of(parse(bucket, sealer).ok()?)
    });
    requested.is_some() && requested == current.and_then(access_of)
}

fn parse(bucket: common::api::buckets::Bucket, sealer: &Sealer) -> Result<Bucket, &'static str> {
    bucket.check()?;
    Ok(Bucket {
        secret: sealer.seal(BUCKET_SEAL_NAME, bucket.secret.reveal()),
        url: bucket.url,
        endpoint: bucket.endpoint.as_deref().map(parse_endpoint).transpose()?,
        region: bucket.region,
        access_key: bucket.access_key,
        keeps_versions: false,
    })
}

/// The known buckets that are really `store` under another address: `store` contains one of their backups.
async fn matching_buckets(api: &Api, store: &BucketStore) -> BTreeSet<u32> {
    let mut objects: BTreeMap<u32, Vec<String>> = BTreeMap::new();
    api.read(|state| {
        for (number, key) in needed_objects(state) {
            objects.entry(number).or_default().push(key.to_owned());
        }
    });

    let mut matching = BTreeSet::new();
    for (number, keys) in objects {
        match has_any(store, &keys).await {
            Ok(true) => {
                matching.insert(number);
            }
            Ok(false) => {}
            Err(error) => {
                tracing::warn!(bucket = number, %error, "could not check whether the new bucket is a known bucket");
            }
        }
    }
    matching
}

/// True if a bucket has one of a sample of these objects.
async fn has_any(store: &BucketStore, keys: &[String]) -> io::Result<bool> {
    for key in keys.iter().rev().step_by(keys.len().div_ceil(SAMPLES_MAX).max(1)) {
        if store.written(key).await?.is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}

async fn adopt(api: Arc<Api>, call: Call<(), NoQuery, AdoptRequest>) -> ApiResult<OrderAccepted> {
    let AdoptRequest { application, service, object: key } = call.body;
    let KnownBuckets { buckets, cluster } = known_buckets(&api);

    let mut first_match = None;
    let mut has_unreadable_bucket = false;
    // Only this cluster's backups can be adopted: another cluster deletes its backups itself.
    if key.starts_with(&format!("{cluster}/")) {
        for (number, bucket) in buckets {
            let written = match BucketStore::open(&bucket, &api.context.sealer, SHORT_TIMEOUT) {
                Ok(store) => store.written(&key).await,
                Err(error) => Err(error),
            };
            match written {
                Ok(Some(at)) if first_match.is_none() => first_match = Some((number, at)),
                Ok(_) => {}
                Err(error) => {
                    tracing::warn!(bucket = number, %error, "could not look for a backup in a bucket");
                    has_unreadable_bucket = true;
                }
            }
        }
    }

    let (number, at) = first_match.ok_or_else(|| {
        let mut reason = format!("No bucket has a backup `{key}` of this cluster.");
        if has_unreadable_bucket {
            reason.push_str(" However, not all buckets could be read. The log of the pacemaker has the details.");
        }
        Failure::not_found("backup_not_found", reason)
    })?;

    let command = Command::AdoptBackup(AdoptBackup {
        application,
        service: service.clone(),
        object: UnknownObject { place: BackupLocation::Bucket { number, key }, at },
    });
    api.propose(call.key.attach_to(command)).await?;
    Ok(last_order(&api, application, &service))
}

/// The buckets that the cluster knows.
struct KnownBuckets {
    /// The buckets, by their numbers.
    buckets: BTreeMap<u32, Bucket>,
    /// This cluster's name in the buckets.
    cluster: String,
}

fn known_buckets(api: &Api) -> KnownBuckets {
    api.read(|state| KnownBuckets {
        buckets: state.buckets().known.clone(),
        cluster: state.cluster().map(|cluster| cluster.id.to_owned()).unwrap_or_default(),
    })
}

async fn list_unknown(api: Arc<Api>, _: Call) -> ApiResult<UnknownBackups> {
    let KnownBuckets { buckets, cluster } = known_buckets(&api);
    let known_objects = || api.read(backups::buckets::known_objects);

    let mut backups = UnknownBackups::default();
    for bucket in buckets.values() {
        let listing = match BucketStore::open(bucket, &api.context.sealer, SHORT_TIMEOUT) {
            Ok(store) => store.unknown_objects(&cluster, known_objects).await,
            Err(error) => Err(error),
        };
        match listing {
            Ok(unknown) => backups.unknown.extend(unknown),
            Err(error) => backups.failures.push(format!("could not read {}: {error}", bucket.url)),
        }
    }

    backups.unknown.sort_by(|left, right| (right.at, &right.object).cmp(&(left.at, &left.object)));
    // One bucket may be known under two addresses.
    backups.unknown.dedup();
    backups.unknown.truncate(UNKNOWN_SHOWN);
    Ok(backups)
}
