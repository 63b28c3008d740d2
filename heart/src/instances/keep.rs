//! Kept paths (`common::application::keep`): what happens to them before a process starts.
//!
//! ```text
//! save replaced files ─► carry over from earlier instances, once ─► package's files, mount points, links ─► mounts
//! ```
//! The work is done by `pm kept-paths`, as the application's user in the sandbox that has the files. So the command
//! sees what the instance saw, and no link can lead it to files of the node. `sandbox/kept.rs` then mounts the
//! directories.
//!
//! `retained` holds the files of removed instances. `recover` prepares the files of earlier instances for that command,
//! and fills the new volumes of images. `versions` compares the files of instances and of releases. `unclaimed` lists
//! the retained data that has not come back.
//!
//! `written` lists the files that are not kept, and `advice` chooses the paths that would keep them. `databases` and
//! `user_data` find the files among them that a job keeps. `built_keys` hands keys from one build to the next.

mod advice;
mod built_keys;
mod contents;
mod databases;
mod first_start;
mod generated;
mod names;
pub(crate) mod record;
pub(crate) mod recover;
pub(crate) mod retained;
mod unclaimed;
mod user_data;
pub(crate) mod versions;
mod written;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use common::id::ApplicationId;
use common::instance::{Failure, FailureCode};
use parking_lot::Mutex;

use crate::failure::failure;

pub(crate) use advice::unkept_files;
pub(crate) use built_keys::BuiltKeys;
pub(crate) use databases::{
    check_no_lost_database, check_no_new_database, data_paths, has_file_without_extension, misplaced_paths,
    new_databases,
};
pub(crate) use first_start::mark_started;
pub(crate) use record::{has_stale_mounts, record_volumes, save_replaced, save_replaced_of_all};
pub(crate) use unclaimed::watch_unclaimed;
pub(crate) use user_data::written_data;

/// One lock per application, so that its processes prepare their kept paths one after another.
#[derive(Debug, Default)]
pub(crate) struct KeepLocks(Mutex<BTreeMap<ApplicationId, Arc<tokio::sync::Mutex<()>>>>);

impl KeepLocks {
    pub(crate) fn of(&self, application: ApplicationId) -> Arc<tokio::sync::Mutex<()>> {
        let mut locks = self.0.lock();
        locks.retain(|_, lock| Arc::strong_count(lock) > 1);
        Arc::clone(locks.entry(application).or_default())
    }
}

/// Runs blocking work on kept paths.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, Failure> {
    host::blocking(work).await.map_err(|error| store_failure(&error))
}

pub(crate) fn store_failure(error: &io::Error) -> Failure {
    let text = format!("could not store the kept paths: {error}");
    failure(FailureCode::Disk, text)
}
