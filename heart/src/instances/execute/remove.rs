//! Deletes an instance's directory, and keeps its log for a while.

use std::io;

use common::id::{ApplicationId, InstanceId};
use host::remove_if_present;

use super::{Executor, Shared};
use crate::crash_point::CrashPoint;
use crate::instances::local::Event;

impl Executor {
    /// Deletes the directory of an instance that has no process.
    pub(crate) fn remove(&self, application: ApplicationId, instance: InstanceId) {
        let executor = self.clone();
        self.spawn(async move {
            let outcome = executor.delete(application, instance).await;
            if let Err(error) = &outcome {
                tracing::error!(%instance, %error, "could not delete an instance's directory");
            }
            executor
                .send_event(Event::Removed {
                    instance,
                    is_gone: outcome.is_ok(),
                })
                .await;
        });
    }
}

impl Shared {
    async fn delete(&self, application: ApplicationId, instance: InstanceId) -> io::Result<()> {
        let permit = self.removals.acquire().await;
        let _permit = permit.expect("the semaphore is never closed");
        let directory = self.directories.instance(instance);
        let kept_logs = self.directories.kept_logs();
        let crash = self.crash;
        host::blocking(move || {
            if let Err(error) = kept_logs.keep(application, instance, &directory.log()) {
                // A full disk must not prevent the deletion of the directory.
                tracing::warn!(%instance, %error, "could not keep the log of a removed instance");
            }
            crate::instances::keep::save_replaced(&directory)?;
            remove_if_present(directory.root())?;
            crash.at(CrashPoint::AfterRemove);
            Ok(())
        })
        .await
    }
}
