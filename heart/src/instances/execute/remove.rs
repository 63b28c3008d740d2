//! Deletes an instance's `/tmp` or its whole directory, and keeps its log and the data that it wrote for a while.

use std::io;

use common::id::{ApplicationId, InstanceId};
use host::remove_if_present;

use super::{Executor, REMOVALS_MAX, Shared};
use crate::crash_point::CrashPoint;
use crate::instances::keep::retained;
use crate::instances::local::Event;
use crate::process::ending::log_failed_start;
use crate::records::live_log;

impl Executor {
    /// True while the files of an instance are being deleted.
    pub(crate) fn is_removing(&self) -> bool {
        self.removals.available_permits() < REMOVALS_MAX
    }

    /// Deletes the `/tmp` of an instance that has no process, and adds the reason to its log.
    pub(crate) fn clear_temporary(&self, instance: InstanceId, reason: String) {
        let executor = self.clone();
        self.spawn(async move {
            tracing::warn!(%instance, %reason, "deleting an instance's /tmp");
            let _permit = executor.removals.acquire().await;
            let directory = executor.directories.instance(instance);

            let cleared = host::blocking(move || {
                // The directories stay, because an image may lack them.
                for temporary in &directory.all_temporary() {
                    for path in logs::list(temporary)? {
                        remove_if_present(&path)?;
                    }
                }
                log_failed_start(&directory, &reason);
                Ok(())
            });

            if let Err(error) = cleared.await {
                tracing::error!(%instance, %error, "could not delete an instance's /tmp");
            }
            executor.send_event(Event::Cleared { instance }).await;
        });
    }

    /// Deletes the directory of an instance that has no process.
    pub(crate) fn remove(&self, application: ApplicationId, instance: InstanceId) {
        let executor = self.clone();
        self.spawn(async move {
            let outcome = executor.delete(application, instance).await;
            if let Err(error) = &outcome {
                tracing::error!(%instance, %error, "could not delete an instance's directory");
            }
            executor.send_event(Event::Removed { instance, is_gone: outcome.is_ok() }).await;
        });
    }
}

impl Shared {
    async fn delete(&self, application: ApplicationId, instance: InstanceId) -> io::Result<()> {
        // A carry-over must not miss files that are being moved.
        let guard = self.keep_locks.of(application).lock_owned().await;
        let _permit = self.removals.acquire().await.expect("the semaphore is never closed");

        let directory = self.directories.instance(instance);
        let kept_logs = self.directories.kept_logs();
        let directories = self.directories.clone();
        let crash = self.crash;
        host::blocking(move || {
            if directory.damage_marker().exists() {
                return retained::set_aside_damaged(&directories, &directory);
            }

            // Damage is logged, and the files are retained without their type.
            let log = live_log(&directory.log(), &directories.logs()).ok();
            let instance_type = log.and_then(|log| log.owner.instance_type);
            if let Err(error) = kept_logs.keep(application, instance, &directory.log()) {
                // A full disk must not prevent the deletion of the directory.
                tracing::warn!(%instance, %error, "could not keep the log of a removed instance");
            }

            crate::instances::keep::save_replaced(&directory)?;
            if let Err(error) = retained::retain(&directories, application, instance, instance_type) {
                tracing::warn!(%instance, %error, "could not retain the files that a removed instance had written");
            }
            drop(guard);

            remove_if_present(directory.root())?;
            crash.at(CrashPoint::AfterRemove);
            Ok(())
        })
        .await
    }
}
