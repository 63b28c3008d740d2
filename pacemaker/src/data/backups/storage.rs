//! Writes and reads the objects of backups, on the pacemakers or in a bucket.

use std::io;

use common::api::backups::BackupReason;
use common::api::buckets::ObjectContent;
use common::assignment::PackageReference;
use common::id::{ApplicationId, ServiceName};
use common::size::ByteSize;
use pacemaker_core::State;
use pacemaker_core::command::{AddUpload, Command, CommitPackage};
use pacemaker_core::data::jobs::DueOrder;
use pacemaker_core::lookups::scopes::scope_names;
use pacemaker_core::records::backups::BackupLocation;
use pacemaker_core::records::backups::orders::{BackupOrder, OrderKind};
use pacemaker_core::records::users::Scope;
use pacemaker_views::data::backups::limit::BACKUP_MAX_BYTES;
use pacemaker_views::data::backups::nightly::{self, NO_SPACE, NightlyUsage, nightly_usage};
use pacemaker_views::data::backups::packs::BucketFolder;

use crate::auth::random::random_key;
use crate::context::ClusterContext;
use crate::data::bucket::{BucketStore, PROBE_OBJECT, SHORT_TIMEOUT, open_known};
use crate::data::gzip::{Trailer, ensure_compressed};
use crate::data::{BackupRunner, StoredObject};
use crate::services::{Content, ServiceError};
use crate::storage::blobs::{Packages, ReceiveError};

const LIMIT_ON_PACEMAKERS: &str = "which is the limit on pacemakers";

/// Where new bytes are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::data) enum Destination {
    /// In the cluster's bucket if it has one, and otherwise on the pacemakers.
    Configured,
    /// On the pacemakers, because the bucket has failed.
    Pacemakers,
}

impl Destination {
    /// The folder for the objects of an order. None if the pacemakers store them.
    pub(in crate::data) fn folder(self, state: &State, due: &DueOrder) -> Option<BucketFolder> {
        if self != Self::Configured {
            return None;
        }

        let number = state.buckets().current?;
        // These names help people who look for a backup in the bucket after the cluster is lost.
        let (workspace, name) = scope_names(state, Scope::Application(due.application));
        let prefix = format!("{}/{}/{}/{}/", state.cluster()?.id, workspace?, name?, due.service);
        Some(BucketFolder { number, prefix })
    }
}

impl BackupRunner {
    /// Stores a backup in the cluster's bucket, or on the pacemakers.
    pub(in crate::data) async fn store(&self, due: &DueOrder, bytes: Content) -> io::Result<StoredObject> {
        let folder = self.context.read(|state| Destination::Configured.folder(state, due));
        self.store_in(folder.as_ref(), due, content_of(&due.order.kind), bytes).await
    }

    /// Fails within seconds if a bucket does not respond. An upload would wait for minutes.
    pub(in crate::data) async fn check_bucket_responds(&self, number: u32) -> io::Result<()> {
        let store = self.open(number)?;
        // The object need not exist.
        match tokio::time::timeout(SHORT_TIMEOUT, store.sealed(PROBE_OBJECT)).await {
            Ok(response) => response.map(drop),
            Err(_) => Err(io::Error::other("the bucket does not respond")),
        }
    }

    /// Stores an object in a folder of a bucket, or on the pacemakers if there is no folder.
    pub(in crate::data) async fn store_in(
        &self,
        folder: Option<&BucketFolder>,
        due: &DueOrder,
        kind: ObjectContent,
        bytes: Content,
    ) -> io::Result<StoredObject> {
        let (bytes, trailer) = Trailer::of(bytes);
        let stored = |content: PackageReference, location| StoredObject {
            repeats: None,
            reading: None,
            packs: None,
            restored_size: Some(trailer.unpacked_size(content.size)),
            content,
            location,
        };

        let Some(&BucketFolder { number, ref prefix }) = folder else {
            return Ok(stored(self.store_on_majority(due, bytes).await?, BackupLocation::Pacemakers));
        };

        let store = self.open(number)?;
        // Another leader may be working on the same order. `RecordBackup` finds the order in the name.
        let random = random_key().ok_or_else(|| io::Error::other("could not generate random bytes"))?;
        let key = format!("{prefix}{}-{random}{}{}", due.order.order, kind.suffix(), store.suffix());
        let content = store.write(&key, bytes).await?;
        Ok(stored(content, BackupLocation::Bucket { number, key }))
    }

    /// Opens a known bucket.
    pub(crate) fn open(&self, number: u32) -> io::Result<BucketStore> {
        open_known(&self.context, number)
    }

    /// Stores a file that a user uploads, and returns the command that makes it a backup.
    pub(crate) async fn store_upload(
        &self,
        application: ApplicationId,
        service: ServiceName,
        bytes: Content,
    ) -> io::Result<AddUpload> {
        let due = DueOrder {
            application,
            service,
            order: BackupOrder {
                order: self.context.replica.now().0,
                ..BackupOrder::new(OrderKind::BackUp(Some(BackupReason::Upload)))
            },
        };

        let stored = self.store(&due, ensure_compressed(bytes).await?).await?;
        Ok(AddUpload {
            application,
            service: due.service,
            content: stored.content,
            place: stored.location,
            restored_size: stored.restored_size,
        })
    }

    /// For a nightly backup, the space that all nightly backups take on this disk, and the space that they may take.
    async fn nightly_budget(&self, due: &DueOrder) -> Option<(NightlyUsage, u64)> {
        if !due.order.is_scheduled_backup() {
            return None;
        }

        let usage = self.context.read(|state| nightly_usage(state, due.application, &due.service))?;
        let store = self.packages.store.clone();
        let free = pacemaker_raft::thread::spawn_blocking(move || store.free_bytes()).await.ok()??;
        Some((usage, usage.budget(free)))
    }

    /// Deletes the oldest nightly backups if they take too much space. This only happens after a new nightly backup, so
    /// that a disk that is full for a moment costs no backups.
    pub(crate) async fn trim_nightly(&self, due: &DueOrder) {
        let Some((usage, budget)) = self.nightly_budget(due).await else {
            return;
        };

        let surplus = |state: &State| nightly::surplus_backups(state, usage.total.saturating_sub(budget));
        for backup in self.context.read(surplus) {
            let application = backup.application;
            let service = &backup.service;
            let number = backup.number;
            tracing::warn!(
                %application,
                %service,
                number,
                "deleting a nightly backup early, because they take over a quarter of the free disk: {NO_SPACE}"
            );
            self.propose_or_log(Command::DeleteBackup(backup)).await;
        }
    }

    /// Stores the bytes on a majority of the pacemakers.
    async fn store_on_majority(&self, due: &DueOrder, bytes: Content) -> io::Result<PackageReference> {
        let store = &self.packages.store;
        let nightly_limit = self
            .nightly_budget(due)
            .await
            .map(|(usage, budget)| budget.saturating_sub(usage.reserved))
            .filter(|nightly_limit| *nightly_limit < BACKUP_MAX_BYTES);

        let received = store.receive_unnamed::<io::Error>(nightly_limit.unwrap_or(BACKUP_MAX_BYTES), bytes);
        let content = received.await.map_err(|error| match error {
            ReceiveError::Io(error) => error,
            ReceiveError::TooLong(max_bytes) if nightly_limit.is_some() => {
                too_large(max_bytes, "but nightly backups may only use a quarter of a pacemaker's free disk")
            }
            ReceiveError::TooLong(max_bytes) => too_large(max_bytes, LIMIT_ON_PACEMAKERS),
            error => io::Error::other(host::error_chain(&error)),
        })?;

        let pin = store.pin(&content.digest);
        self.packages.pushes.to_majority(&content).await.map_err(|error| io::Error::other(error.to_string()))?;

        let package = content.clone();
        self.propose(Command::CommitPackage(CommitPackage { package })).await?;
        drop(pin);
        Ok(content)
    }
}

/// Refuses a backup that is too large for the pacemakers.
pub(super) fn check_size_on_pacemakers(bytes: u64) -> io::Result<()> {
    if bytes > BACKUP_MAX_BYTES {
        return Err(too_large(BACKUP_MAX_BYTES, LIMIT_ON_PACEMAKERS));
    }
    Ok(())
}

fn too_large(max_bytes: u64, limit: &str) -> io::Error {
    let reason = format!("it has more than {} even when compressed, {limit}: {NO_SPACE}", ByteSize(max_bytes));
    ServiceError::NoSpace(reason).into()
}

/// The content of the object that an order stores, unless that is a pack.
pub(in crate::data) const fn content_of(order: &OrderKind) -> ObjectContent {
    match order {
        OrderKind::BackUp(
            None | Some(BackupReason::Import | BackupReason::Clone | BackupReason::Deletion | BackupReason::Release),
        ) => ObjectContent::Backup,
        OrderKind::Restore { .. } | OrderKind::Import(_) => ObjectContent::Replaced,
        OrderKind::BackUp(Some(BackupReason::Upload | BackupReason::Recovery))
        | OrderKind::Adopt(_)
        | OrderKind::Copy { .. }
        | OrderKind::Move { .. } => ObjectContent::Other,
    }
}

/// Reads one stored object. If its bytes differ from what was written, the stream ends with an error.
pub(super) async fn read_object(
    context: &ClusterContext,
    packages: &Packages,
    content: &PackageReference,
    place: &BackupLocation,
) -> io::Result<Content> {
    match place {
        BackupLocation::Pacemakers => packages.bytes(content).await,
        BackupLocation::Bucket { number, key } => open_known(context, *number)?.read(key, content).await,
        BackupLocation::Archive | BackupLocation::ArchiveOf(_) | BackupLocation::ServerOf(_) => {
            Err(io::Error::other("it is read from an archive or a server, and was never written to a file"))
        }
        BackupLocation::Beside { .. } => {
            let reason = "it is next to the live data, and was never written to a file: restore it";
            Err(io::Error::other(reason))
        }
    }
}
