//! Backups of files that share packs with earlier backups (`common::file_backups`).
//!
//! The leader offers the packs of the last backup to the client, stores the client's new pack like any other backup,
//! and reads from its trailer which of the offered packs it needs. `reader` finds the files of such a backup, and
//! `archive` joins them into the tar archive that restores and downloads expect. `selection` finds the files that a
//! user has named. `docs/development/data-internals.md` has the reasons for this design.

mod archive;
mod frames;
mod reader;
pub(crate) mod selection;

use std::collections::BTreeSet;
use std::io;

use bytes::Bytes;
use common::api::buckets::ObjectContent;
use common::file_backups::{EarlierPack, PackTrailer};
use common::protocol::Feature;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use pacemaker_core::data::jobs::DueOrder;
use pacemaker_core::records::backups::BackupLocation;
use pacemaker_core::records::backups::packs::{PackedFiles, StoredPack};
use pacemaker_views::data::backups::packs::{BucketFolder, PackCheck, reusable_packs};

pub(crate) use self::reader::PackedBackup;
use super::storage::{check_size_on_pacemakers, read_object};
use crate::data::bucket::{BucketStore, is_lost};
use crate::data::gzip::peek_is_gzip;
use crate::data::{BackupRunner, StoredObject};
use crate::services::Content;

/// The packs that a new backup may refer to.
pub(in crate::data) struct PackOffer {
    /// The place of these packs. The new pack goes there too, even if the cluster gets another bucket meanwhile: a
    /// cluster that finds a pack in a bucket looks for the earlier packs next to it.
    folder: Option<BucketFolder>,
    packs: Vec<StoredPack>,
}

impl PackOffer {
    /// The sound packs of the last backup in this place. None while the backup must be a whole archive.
    pub(in crate::data) async fn find(
        runner: &BackupRunner,
        due: &DueOrder,
        folder: Option<BucketFolder>,
    ) -> io::Result<Option<Self>> {
        if !runner.context.read(|state| state.supports(Feature::FilePacks)) {
            return Ok(None);
        }

        let (packs, check) = runner.context.read(|state| reusable_packs(state, due, folder.as_ref()));
        let mut sound = Vec::new();
        for pack in packs {
            match check_pack(runner, &pack, check).await {
                Ok(()) => sound.push(pack),
                Err(error) if is_lost(&error) || pack.place == BackupLocation::Pacemakers => {
                    runner.log(due, &format!("storing the files of an earlier backup again: {error}")).await;
                }
                Err(error) => return Err(error),
            }
        }
        Ok(Some(Self { folder, packs: sound }))
    }

    /// The offer as the input of the client.
    pub(in crate::data) fn to_input(&self) -> Content {
        let earlier = self.packs.iter().map(|pack| EarlierPack {
            id: pack.id,
            object: match &pack.place {
                BackupLocation::Bucket { key, .. } => key.rsplit('/').next().map(str::to_owned),
                _ => None,
            },
            content: pack.content.clone(),
        });
        let json = serde_json::json!(Vec::from_iter(earlier)).to_string();
        stream::iter([Ok(Bytes::from(json))]).boxed()
    }

    /// Stores the output of the client, and reads from its trailer which of the offered packs it needs.
    pub(in crate::data) async fn store(
        &self,
        runner: &BackupRunner,
        due: &DueOrder,
        bytes: Content,
    ) -> io::Result<StoredObject> {
        // Upgrade from format 7: its client ignores the offer, and writes a whole archive.
        let (is_archive, bytes) = peek_is_gzip(bytes).await?;
        if is_archive {
            return runner.store_in(self.folder.as_ref(), due, ObjectContent::Backup, bytes).await;
        }

        let mut stored = runner.store_in(self.folder.as_ref(), due, ObjectContent::Pack, bytes).await?;
        if let Err(error) = self.complete_record(runner, &mut stored).await {
            delete_refused(runner, &stored.location).await;
            return Err(error);
        }
        Ok(stored)
    }

    /// Adds what the trailer of a new pack states. Fails if the pack cannot become a backup.
    async fn complete_record(&self, runner: &BackupRunner, stored: &mut StoredObject) -> io::Result<()> {
        let trailer = reader::read_stored_trailer(runner, stored).await?;
        if stored.location == BackupLocation::Pacemakers {
            // The files must fit into one pack, because the next backup may have to store them all again.
            check_size_on_pacemakers(trailer.stored_bytes)?;
        }

        let offered = |earlier: &EarlierPack| self.packs.iter().find(|pack| pack.id == earlier.id).cloned();
        let earlier = trailer.earlier.iter().map(offered).collect::<Option<_>>();
        let earlier = earlier.ok_or_else(|| io::Error::other("the backup refers to a pack that was not offered"))?;
        record_trailer(stored, &trailer, earlier);
        Ok(())
    }
}

/// Deletes a new pack from its bucket, because the state will never know it. The pacemakers do that by themselves.
async fn delete_refused(runner: &BackupRunner, place: &BackupLocation) {
    let BackupLocation::Bucket { number, key } = place else { return };

    let keys = BTreeSet::from([key.clone()]);
    let deletion = async { runner.open(*number)?.delete(&keys).await };
    if let Err(error) = deletion.await {
        tracing::warn!(bucket = number, object = key, %error, "could not delete the object of a failed backup");
    }
}

/// Fails if a pack is missing or damaged, because every later backup would then be damaged too.
async fn check_pack(runner: &BackupRunner, pack: &StoredPack, check: PackCheck) -> io::Result<()> {
    match (check, &pack.place) {
        (PackCheck::Content, place) => {
            let bytes = read_object(&runner.context, &runner.packages, &pack.content, place).await?;
            bytes.try_for_each(async |_| Ok(())).await
        }
        (PackCheck::Presence, BackupLocation::Bucket { number, key }) => {
            let written = runner.open(*number)?.written(key).await?;
            written.map(drop).ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, format!("`{key}` is missing")))
        }
        // A pacemaker deletes a file that it finds damaged, even if no other pacemaker has a copy.
        (PackCheck::Presence, _) => runner.packages.check_present(&pack.content).await,
    }
}

/// Completes the record of a pack that was found in a bucket. Fails unless all packs that it needs are sound.
pub(super) async fn adopt(runner: &BackupRunner, number: u32, key: &str, stored: &mut StoredObject) -> io::Result<()> {
    let (trailer, earlier) = packs_in_bucket(runner.open(number)?, number, key).await?;
    for pack in &earlier {
        check_pack(runner, pack, PackCheck::Content).await?;
    }
    record_trailer(stored, &trailer, earlier);
    Ok(())
}

/// The trailer of a pack that the cluster does not know, and the other packs that it needs.
pub(super) async fn packs_in_bucket(
    store: BucketStore,
    number: u32,
    key: &str,
) -> io::Result<(PackTrailer, Vec<StoredPack>)> {
    let own_key = key.to_owned();
    let trailer = host::blocking(move || reader::read_trailer(&mut store.open_seekable(&own_key)?)).await?;

    let (folder, _) = key.rsplit_once('/').unwrap_or_default();
    let earlier = trailer.earlier.iter().map(|pack| {
        let key = format!("{folder}/{}", pack.object.as_deref().unwrap_or_default());
        StoredPack { id: pack.id, content: pack.content.clone(), place: BackupLocation::Bucket { number, key } }
    });
    let earlier = earlier.collect();
    Ok((trailer, earlier))
}

fn record_trailer(stored: &mut StoredObject, trailer: &PackTrailer, earlier: Vec<StoredPack>) {
    stored.restored_size = Some(trailer.restored_bytes);
    stored.packs = Some(PackedFiles { id: trailer.id, stored_bytes: trailer.stored_bytes, earlier });
}
