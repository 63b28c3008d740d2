//! The index of an archive in a bucket: a sealed list of its chains.
//!
//! The state has the same list. But a cluster that is restored from last night's backup has last night's state, which
//! lacks the newer files, and names some that were merged and deleted since.

use std::io;

use pacemaker_core::State;
use pacemaker_core::data::archives::{self, ArchiveEvent};
use pacemaker_core::data::backups;
use pacemaker_core::records::backups::BackupLocation;
use pacemaker_core::records::backups::archives::Chain;

use super::chain::ServiceKey;
use crate::auth::sealing::Sealer;
use crate::data::BackupRunner;
use crate::data::bucket::BucketStore;

/// The name under which an index is sealed.
const INDEX_SEAL_NAME: &str = "PM_ARCHIVE";

impl BackupRunner {
    /// Reads the index, and adopts its chains if they reach further than the chains in the state.
    pub(crate) async fn read_index(&self, key: &ServiceKey) -> io::Result<()> {
        let Some((bucket, object)) = self.index_object(key) else {
            return Ok(());
        };

        let mut chains = read_chains(&self.open(bucket)?, &self.context.sealer, &object).await?;
        self.context.read(|state| {
            chains.retain(|chain| {
                chain.files.iter().all(|file| backups::check_stored(state, &file.content, &file.place).is_ok())
            });
        });

        if archives::is_behind(&self.archive(key), &chains) {
            self.record_event(key, ArchiveEvent::Found(chains)).await?;
        }
        Ok(())
    }

    /// Writes the index, unless the chains are unchanged since they were last `written`.
    pub(super) async fn write_index(&self, key: &ServiceKey, written: &mut Option<Vec<Chain>>) -> io::Result<()> {
        let archive = self.archive(key);
        let is_up_to_date = archive.is_blank() || written.as_ref() == Some(&archive.chains);
        if is_up_to_date {
            return Ok(());
        }
        let Some((number, object)) = self.index_object(key) else {
            return Ok(());
        };

        let location = BackupLocation::Bucket { number, key: object.clone() };
        if archive.index.as_ref() != Some(&location) {
            self.record_event(key, ArchiveEvent::Indexed(location)).await?;
        }

        let sealed = self.context.sealer.seal(INDEX_SEAL_NAME, &serde_json::to_string(&archive.chains)?);
        self.open(number)?.put_sealed(&object, sealed.0.into_bytes()).await?;
        *written = Some(archive.chains);
        Ok(())
    }

    fn index_object(&self, key: &ServiceKey) -> Option<(u32, String)> {
        self.context.read(|state| index_object(state, key))
    }
}

/// The bucket and the name of an index. A new service with the same name has another server, and so another index.
pub(in crate::data) fn index_object(state: &State, (application, service): &ServiceKey) -> Option<(u32, String)> {
    let server = state.applications().get(application)?.servers.get(service)?;
    let bucket = state.buckets().current?;
    Some((bucket, format!("archives/{}/{server}", state.cluster_id())))
}

/// The chains that an index lists; none if it does not exist.
pub(in crate::data) async fn read_chains(store: &BucketStore, sealer: &Sealer, object: &str) -> io::Result<Vec<Chain>> {
    let Some(sealed) = store.sealed(object).await? else {
        return Ok(Vec::new());
    };
    let text = sealer
        .open(INDEX_SEAL_NAME, &String::from_utf8_lossy(&sealed))
        .map_err(|_| io::Error::other(format!("`{object}` in the bucket is damaged: delete it")))?;
    Ok(serde_json::from_str(&text)?)
}
