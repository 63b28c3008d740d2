//! Writes a backup of the running cluster as a stream, which needs no room on the pacemaker's disk.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use common::assignment::PackageReference;
use common::digest::Digest;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use node::tls::wall_clock;
use parking_lot::Mutex;

use super::{AuthorityKey, BackupIndex, FORMAT, INDEX, MISSING, PACKAGES, STATE, signature};
use crate::auth::authority::Authority;
use crate::consensus::replica::Replica;
use crate::raft::Proposer;
use crate::services::Content;
use crate::storage::blobs::Packages;

/// The unit of a tar archive.
const BLOCK_BYTES: u64 = 512;

/// Writes backups; clones share their state.
#[derive(Clone, Debug)]
pub(crate) struct BackupWriter {
    pub(crate) proposer: Proposer,
    pub(crate) replica: Arc<Replica>,
    pub(crate) packages: Packages,
    pub(crate) authority: Arc<Authority>,
}

impl BackupWriter {
    /// The bytes of a backup of the state as it is now. The packages that are left out are added to `missing`.
    pub(crate) async fn write(
        &self,
        key: AuthorityKey,
        missing: Arc<Mutex<Vec<Digest>>>,
    ) -> io::Result<Content> {
        let (proposer, store) = (self.proposer.clone(), self.packages.store.clone());
        let copying = crate::consensus::thread::spawn_blocking(move || {
            let copy = proposer.copy_state();
            // The cluster may forget a package before its turn comes.
            let packages = copy.state().packages().iter().map(|(digest, record)| {
                let (digest, size) = (digest.clone(), record.size);
                (store.pin(&digest), PackageReference { digest, size })
            });
            let packages: Vec<_> = packages.collect();
            copy.encode().map(|state| (state, packages))
        });
        let (state, packages) = copying.await.map_err(io::Error::other)??;
        let index = BackupIndex {
            format: FORMAT,
            at: wall_clock(),
            certificate: self.authority.certificate().to_owned(),
            key,
            signature: signature(&self.authority, &Digest::of(&state)),
        };
        let index = small_file(INDEX, serde_json::to_vec_pretty(&index)?.into())?;

        let (source, recorded) = (self.packages.clone(), Arc::clone(&missing));
        let packages = stream::iter(packages).then(move |(kept, package)| {
            let (source, recorded) = (source.clone(), Arc::clone(&recorded));
            async move {
                let file = package_file(&source, &package).await;
                // An open file can be read even if it is deleted.
                drop(kept);
                Ok::<Content, io::Error>(file?.unwrap_or_else(|| {
                    recorded.lock().push(package.digest);
                    stream::empty().boxed()
                }))
            }
        });
        let last = stream::once(async move {
            let list = serde_json::to_vec(&*missing.lock())?;
            small_file(MISSING, list.into())
        });
        let files = stream::iter([Ok(index), small_file(STATE, state)])
            .chain(packages)
            .chain(last);
        Ok(files.try_flatten().chain(zeros(2 * BLOCK_BYTES)).boxed())
    }
}

/// A package in the archive; none if no pacemaker has it. One lost package must not prevent all backups.
async fn package_file(
    source: &Packages,
    package: &PackageReference,
) -> io::Result<Option<Content>> {
    let digest = &package.digest;
    let mut bytes = source.bytes(package).await?;
    let first = match bytes.next().await {
        Some(Err(error)) => {
            tracing::warn!(%digest, %error, "left a package out of the cluster's backup");
            return Ok(None);
        }
        first => stream::iter(first),
    };
    file(
        &format!("{PACKAGES}{digest}"),
        package.size,
        first.chain(bytes).boxed(),
    )
    .map(Some)
}

fn small_file(name: &str, bytes: Bytes) -> io::Result<Content> {
    file(name, bytes.len() as u64, stream::iter([Ok(bytes)]).boxed())
}

/// A file with its header and padding.
fn file(name: &str, size: u64, bytes: Content) -> io::Result<Content> {
    let mut header = tar::Header::new_gnu();
    header.set_path(name)?;
    header.set_size(size);
    header.set_mode(0o600);
    header.set_mtime(wall_clock().0 / 1000);
    header.set_cksum();
    let header = stream::iter([Ok(Bytes::copy_from_slice(header.as_bytes()))]);
    let padding = zeros(size.next_multiple_of(BLOCK_BYTES) - size);
    Ok(header.chain(bytes).chain(padding).boxed())
}

fn zeros(count: u64) -> Content {
    stream::iter([Ok((0..count).map(|_| 0).collect())]).boxed()
}
