//! The bucket for backups, and backups in it that the cluster does not know.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use common::api::NoQuery;
use common::api::buckets::{
    ADOPT, AdoptRequest, BUCKET, BucketRequest, BucketView, SET_BUCKET, UNKNOWN, UnknownBackups,
};
use common::api::services::OrderAccepted;
use common::digest::Digest;
use common::protocol::Feature;
use pacemaker_core::State;
use pacemaker_core::command::{AdoptBackup, Command, KeepBackups};
use pacemaker_core::records::backups::{BackupLocation, Bucket, UnknownObject};

use crate::auth::sealing::Sealer;
use crate::data::bucket::{SECRET, SHORT_TIMEOUT, Store};
use crate::http::Api;
use crate::http::backups::last_order;
use crate::http::endpoint::{Call, Route, typed};
use crate::http::error::{ApiResult, Failure};
use crate::storage::s3_endpoint::parse_endpoint;

/// The most unknown backups in a list, which people read. The API's description has the same number.
const UNKNOWN_SHOWN: usize = 1_000;

pub(crate) fn endpoints() -> Vec<Route> {
    vec![typed(&BUCKET, view), typed(&SET_BUCKET, set_bucket), typed(&UNKNOWN, unknown), typed(&ADOPT, adopt)]
}

async fn view(api: Arc<Api>, _: Call) -> ApiResult<BucketView> {
    Ok(api.read(|state| {
        let buckets = state.buckets();
        let bucket = buckets.current.and_then(|number| buckets.known.get(&number));
        BucketView {
            url: bucket.map(|bucket| bucket.url.clone()),
            keeps_versions: bucket.is_some_and(|bucket| bucket.keeps_versions),
        }
    }))
}

/// Tries the bucket out first: the first backup would be too late to find out.
async fn set_bucket(api: Arc<Api>, call: Call<(), NoQuery, BucketRequest>) -> ApiResult<()> {
    let sealer = &api.context.sealer;
    let bucket = call.body.bucket.map(|bucket| parse(bucket, sealer)).transpose();
    let mut bucket = bucket.map_err(|reason| Failure::bad_request("bucket_invalid", reason))?;
    let matching = match &mut bucket {
        Some(bucket) => {
            let (store, keeps_versions) = verify(bucket, sealer).await.map_err(|error| {
                Failure::bad_gateway(
                    "server_unusable",
                    "The bucket cannot be used.",
                    format!("{}: {error}.", bucket.url),
                )
            })?;
            bucket.keeps_versions = keeps_versions && api.read(State::protocol).supports(Feature::BucketVersions);
            matching_buckets(&api, &store).await
        }
        None => BTreeSet::new(),
    };
    let command = Command::KeepBackups(KeepBackups { bucket, same: matching });
    api.submit(call.key.once(command)).await
}

/// True if a request names the bucket and the key that the cluster already uses.
pub(super) fn is_current(api: &Api, request: BucketRequest) -> bool {
    let sealer = &api.context.sealer;
    let access = |bucket: Bucket| {
        let secret = Digest::of(sealer.open(SECRET, &bucket.secret.0).ok()?.as_bytes());
        Some((bucket.url, bucket.endpoint, bucket.region, bucket.access_key, secret))
    };
    let current = api.read(|state| state.buckets().known.get(&state.buckets().current?).cloned());
    let wanted = request.bucket.and_then(|bucket| access(parse(bucket, sealer).ok()?));
    wanted.is_some() && wanted == current.and_then(access)
}

fn parse(bucket: common::api::buckets::Bucket, sealer: &Sealer) -> Result<Bucket, &'static str> {
    bucket.check()?;
    Ok(Bucket {
        secret: sealer.seal(SECRET, bucket.secret.reveal()),
        url: bucket.url,
        endpoint: bucket.endpoint.as_deref().map(parse_endpoint).transpose()?,
        region: bucket.region,
        access_key: bucket.access_key,
        keeps_versions: false,
    })
}

async fn verify(bucket: &Bucket, sealer: &Sealer) -> io::Result<(Store, bool)> {
    let store = Store::open(bucket, sealer, SHORT_TIMEOUT)?;
    let keeps_versions = store.probe().await?;
    Ok((store, keeps_versions))
}

/// The known buckets that are this one under another address: it has a backup of theirs.
async fn matching_buckets(api: &Api, store: &Store) -> BTreeSet<u32> {
    let samples: BTreeMap<u32, String> = api.read(|state| {
        let needed = state.needed_objects().into_iter();
        let needed = needed.filter(|_| state.supports(Feature::BucketObjects));
        needed.map(|(number, key)| (number, key.to_owned())).collect()
    });
    let mut matching = BTreeSet::new();
    for (number, key) in samples {
        if store.written(&key).await.is_some() {
            matching.insert(number);
        }
    }
    matching
}

async fn adopt(api: Arc<Api>, call: Call<(), NoQuery, AdoptRequest>) -> ApiResult<OrderAccepted> {
    let AdoptRequest { application, service, object: key } = call.body;
    let (known, cluster) = buckets(&api);
    let mut found = None;
    // Backups of other clusters are theirs to delete.
    if key.starts_with(&format!("{cluster}/")) {
        for (number, bucket) in known {
            let store = Store::open(&bucket, &api.context.sealer, SHORT_TIMEOUT).ok();
            let written = match store {
                Some(store) => store.written(&key).await,
                None => None,
            };
            found = found.or_else(|| written.map(|at| (number, at)));
        }
    }
    let (number, at) = found.ok_or_else(|| {
        let reason = format!("No bucket has a backup `{key}` of this cluster.");
        Failure::not_found("backup_not_found", reason)
    })?;
    let command = Command::AdoptBackup(AdoptBackup {
        application,
        service: service.clone(),
        object: UnknownObject { place: BackupLocation::Bucket { number, key }, at },
    });
    api.propose(call.key.once(command)).await?;
    Ok(last_order(&api, application, &service))
}

/// The known buckets, and this cluster's name in them.
fn buckets(api: &Api) -> (BTreeMap<u32, Bucket>, String) {
    api.read(|state| {
        let cluster = state.cluster().map(|(id, _)| id.to_owned());
        (state.buckets().known.clone(), cluster.unwrap_or_default())
    })
}

async fn unknown(api: Arc<Api>, _: Call) -> ApiResult<UnknownBackups> {
    let (buckets, cluster) = buckets(&api);
    let known = || api.read(State::known_objects);
    let mut all = UnknownBackups::default();
    for bucket in buckets.values() {
        let found = match Store::open(bucket, &api.context.sealer, SHORT_TIMEOUT) {
            Ok(store) => store.unknown(&cluster, known).await,
            Err(error) => Err(error),
        };
        match found {
            Ok(found) => all.unknown.extend(found),
            Err(error) => all.failures.push(format!("could not read {}: {error}", bucket.url)),
        }
    }
    all.unknown.sort_by(|one, other| (other.at, &other.object).cmp(&(one.at, &one.object)));
    // One bucket may be known under two addresses.
    all.unknown.dedup();
    all.unknown.truncate(UNKNOWN_SHOWN);
    Ok(all)
}
