//! Backups of the cluster itself, as tar archives.
//!
//! ```text
//! cluster.json        the format, the time, and the cluster's authority
//! state               a snapshot of the replicated state
//! packages/DIGEST     code, and the backups of services that pacemakers keep
//! missing.json        the packages that no pacemaker had; as the last file, it shows that the archive is complete
//! ```
//! In the bucket, an archive has no packages, which are objects next to it that all backups share. Its `cluster.json`
//! lists them. The authority's key opens every secret in the state, so in the bucket it is locked with a passphrase.
//!
//! `write` creates an archive on a running pacemaker, and `schedule` puts it into the bucket, next to the `keys` of its
//! passphrases. `lines` finds it there without a cluster, and `fetch` joins the archive and its packages into one file
//! again. `rehearsal` finds what a restore would bring back, and `read` checks and restores a file.

mod fetch;
pub(crate) mod keys;
mod lines;
mod read;
pub(crate) mod recent;
mod rehearsal;
mod schedule;
mod verified;
mod write;

use std::collections::BTreeSet;
use std::io;

use common::api::buckets::ENCRYPTED_SUFFIX;
use common::digest::Digest;
use common::secret::Secret;
use common::time::Timestamp;
use pacemaker_core::records::cluster::LockedKey;
use serde::{Deserialize, Serialize};

pub use self::fetch::OpenedBackup;
pub use self::lines::ClusterFolder;
pub use self::read::{BackupError, ClusterBackup};
pub use self::rehearsal::{ApplicationOutcome, ServiceOutcome};
pub(crate) use self::schedule::ScheduledBackups;
pub(crate) use self::write::BackupWriter;
use crate::auth::authority::Authority;
use crate::auth::sealing::Sealer;
use crate::data::bucket::BucketStore;

/// The format of an archive with its packages.
const WHOLE_FORMAT: u32 = 1;
/// The format of an archive without packages. It is the newest format that this version of `pm` reads.
const FORMAT: u32 = 2;
const INDEX_FILE: &str = "cluster.json";
const STATE_FILE: &str = "state";
const PACKAGES_DIRECTORY: &str = "packages/";
const MISSING_PACKAGES_FILE: &str = "missing.json";
/// The object next to the keys that older versions of `pm` take for an archive.
const VERSION_GUARD_FILE: &str = "needs-newer-pm.tar";

/// The first file of a backup.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct BackupIndex {
    format: u32,
    at: Timestamp,
    /// The authority's certificate, in PEM.
    certificate: String,
    key: AuthorityKey,
    /// Proves that the state was not changed by someone who can only write to the bucket, for example to add a token.
    signature: Secret,
    /// The packages that are next to the archive in the bucket.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    packages: BTreeSet<Digest>,
    /// The end of the names of those packages: `.age` if they are encrypted.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    package_suffix: String,
}

impl BackupIndex {
    fn package_object(&self, cluster: &str, digest: &Digest) -> String {
        format!("{}/{PACKAGES_DIRECTORY}{digest}{}", folder(cluster), self.package_suffix)
    }
}

/// The authority's key as a backup contains it.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum AuthorityKey {
    Plain(Secret),
    Locked(LockedKey),
}

fn signature(authority: &Authority, state: &Digest) -> Secret {
    Sealer::new(&authority.key_pem()).password(&format!("a backup with the state {state}"))
}

/// The folder of a cluster's backups. It is outside the folder of the cluster's services, which is searched for unknown
/// backups.
fn folder(cluster: &str) -> String {
    format!("clusters/{cluster}")
}

/// The name of an archive, without the suffix of encrypted objects.
fn archive_object(cluster: &str, at: Timestamp) -> String {
    format!("{}/{}.tar", folder(cluster), at.to_string().replace(':', "-"))
}

/// When the newest backup was written that is not among the known keys, whether of the cluster or of a service.
pub(super) async fn last_foreign_write(
    store: &BucketStore,
    cluster: &str,
    known_keys: impl Fn() -> BTreeSet<String>,
) -> io::Result<Option<Timestamp>> {
    let mut objects = store.unknown_objects(&folder(cluster), &known_keys).await?;
    objects.retain(|object| is_archive(&object.object));
    objects.extend(store.unknown_objects(cluster, &known_keys).await?);
    Ok(objects.iter().map(|object| object.at).max())
}

/// True for the name of an archive, as opposed to the name of a package or a key.
fn is_archive(object: &str) -> bool {
    let is_tar = object.trim_end_matches(ENCRYPTED_SUFFIX).rsplit_once('.').is_some_and(|(_, ending)| ending == "tar");
    is_tar && !object.ends_with(VERSION_GUARD_FILE)
}
