//! The scheduled backup of a sleeping database that has not changed: it is the object of the last backup once more.

use common::id::{ApplicationId, ServiceName};
use futures_util::TryStreamExt as _;
use pacemaker_core::data::jobs::DueOrder;
use pacemaker_core::records::backups::BackupReadInfo;
use pacemaker_views::data::backups::unchanged::repeatable_backup;

use crate::data::{BackupRunner, StoredObject};
use crate::services::sleep::{self, KnownSleep};

impl BackupRunner {
    /// The status of a service's server, without waking it.
    pub(in crate::data) async fn known_sleep(&self, id: ApplicationId, service: &ServiceName) -> KnownSleep {
        sleep::known_sleep(&self.leader, &self.context.replica, id, service).await
    }

    /// The object that serves as the next backup. None if the database must be read.
    pub(in crate::data) async fn repeat_unchanged(&self, due: &DueOrder) -> Option<StoredObject> {
        let began = self.context.replica.now();
        let KnownSleep::Asleep(server) = self.known_sleep(due.application, &due.service).await else {
            return None;
        };
        let changed = server.changed?;
        let last = self.context.read(|state| repeatable_backup(state, due, changed))?;
        let in_use = self.packages.in_use.keep(std::slice::from_ref(&last));

        // All backups of the service may be this one object by now, so it must still be there, and be intact.
        let checked = async { self.read(&last).await?.try_for_each(async |_| Ok(())).await };
        if let Err(error) = checked.await {
            tracing::warn!(
                application = %due.application,
                service = %due.service,
                %error,
                "could not read the last backup of a sleeping database: making another"
            );
            return None;
        }

        self.log(due, &format!("the database has slept without a change since backup {}", last.number)).await;
        Some(StoredObject {
            reading: Some(BackupReadInfo { began, ..*last.reading? }),
            packs: None,
            repeats: Some(in_use),
            restored_size: last.restored_size,
            content: last.content,
            location: last.place,
        })
    }
}
