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
//! `write` creates an archive on a running pacemaker, and `schedule` puts it into the bucket. `fetch` joins the archive
//! and its packages into one file again, `rehearsal` finds what a restore would bring back, and `read` checks and
//! restores a file.

mod fetch;
mod read;
pub(crate) mod recent;
mod rehearsal;
mod schedule;
mod write;

use std::collections::BTreeSet;
use std::io;

use argon2::Argon2;
use common::digest::Digest;
use common::secret::Secret;
use common::time::Timestamp;
use pacemaker_core::records::cluster::LockedKey;
use serde::{Deserialize, Serialize};

pub use self::fetch::{ClusterFolder, OpenedBackup};
pub use self::read::{BackupError, ClusterBackup};
pub use self::rehearsal::{ApplicationOutcome, ServiceOutcome};
pub(crate) use self::schedule::ScheduledBackups;
pub(crate) use self::write::BackupWriter;
use crate::auth::authority::Authority;
use crate::auth::passwords::normalize;
use crate::auth::random::random_key;
use crate::auth::sealing::Sealer;

/// The format of an archive with its packages.
const WHOLE_FORMAT: u32 = 1;
/// The format of an archive without packages. It is the newest format that this version of `pm` reads.
const FORMAT: u32 = 2;
const INDEX_FILE: &str = "cluster.json";
const STATE_FILE: &str = "state";
const PACKAGES_DIRECTORY: &str = "packages/";
const MISSING_PACKAGES_FILE: &str = "missing.json";
/// The name under which the authority's key is sealed.
const AUTHORITY_SEAL_NAME: &str = "PM_AUTHORITY";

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
}

/// The authority's key as a backup contains it.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum AuthorityKey {
    Plain(Secret),
    Locked(LockedKey),
}

/// Locks the authority's key with a passphrase. Blocks.
pub(crate) fn lock(authority: &Authority, passphrase: &Secret) -> io::Result<LockedKey> {
    let salt = random_key().ok_or_else(|| io::Error::other("could not generate a salt"))?;
    let key = sealer_of(passphrase, &salt)?.seal(AUTHORITY_SEAL_NAME, &authority.key_pem());
    Ok(LockedKey { salt, key })
}

/// Derives a key with Argon2id. The costs are part of the format, so they do not follow the library's defaults.
fn sealer_of(passphrase: &Secret, salt: &str) -> io::Result<Sealer> {
    let io_error = |error: argon2::Error| io::Error::other(error.to_string());
    let mut key = [0; 32];
    let costs = argon2::Params::new(64 * 1024, 3, 1, Some(key.len())).map_err(io_error)?;
    Argon2::new(argon2::Algorithm::Argon2id, argon2::Version::V0x13, costs)
        .hash_password_into(normalize(passphrase).as_bytes(), salt.as_bytes(), &mut key)
        .map_err(io_error)?;
    Ok(Sealer::new(Digest::of(&key).as_str()))
}

fn signature(authority: &Authority, state: &Digest) -> Secret {
    Sealer::new(&authority.key_pem()).password(&format!("a backup with the state {state}"))
}

/// The folder of a cluster's backups. It is outside the folder of the cluster's services, which is searched for unknown
/// backups.
fn folder(cluster: &str) -> String {
    format!("clusters/{cluster}")
}

fn archive_object(cluster: &str, at: Timestamp) -> String {
    format!("{}/{}.tar", folder(cluster), at.to_string().replace(':', "-"))
}

fn package_object(cluster: &str, digest: &Digest) -> String {
    format!("{}/{PACKAGES_DIRECTORY}{digest}", folder(cluster))
}

/// True for the name of an archive, as opposed to the name of a package.
fn is_archive(object: &str) -> bool {
    object.rsplit_once('.').is_some_and(|(_, ending)| ending == "tar")
}
