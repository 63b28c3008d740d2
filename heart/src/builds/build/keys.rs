//! The steps of a build that keep [its keys](BuiltKeys) the same, and the messages about them.

use std::path::PathBuf;

use common::assignment::AssignedBuild;
use common::instance::Failure;
use host::printable;

use super::Shared;
use crate::failure::disk_failure;
use crate::instances::keep::BuiltKeys;
use crate::machine::directories::WorkDirectory;

impl Shared {
    /// Adds the keys that the application's last build on this node has created to the source.
    pub(super) async fn restore_keys(
        &self,
        assigned: &AssignedBuild,
        directory: &WorkDirectory,
    ) -> Result<BuiltKeys, Failure> {
        let record = self.directories.built_keys(assigned.subject.application_id);
        let directory = directory.clone();
        let restoring = host::blocking(move || BuiltKeys::restore(record, directory));
        restoring.await.map_err(disk_failure("restore the keys of the last build"))
    }

    /// Stores the keys for the next build, and names the new ones in the job's log, which has `log_length` bytes.
    pub(super) async fn save_keys(
        &self,
        assigned: &AssignedBuild,
        keys: BuiltKeys,
        log_length: u64,
    ) -> Result<(), Failure> {
        let variables = assigned.env.clone();
        let saving = host::blocking(move || keys.save(&variables));
        let created = saving.await.map_err(disk_failure("store the keys that the build has created"))?;

        if !created.is_empty() {
            let notice = format!(
                "notice: the build has created new keys: {}. Later builds on this node reuse them, but a build on \
                 another node does not",
                describe(created.iter())
            );
            self.write_to_log(assigned.job, log_length, notice).await;
        }
        Ok(())
    }
}

/// Names the restored keys in the failure of a build, because some commands refuse to replace a key.
pub(super) fn add_restored(failure: &mut Failure, keys: &BuiltKeys) {
    if !keys.restored.is_empty() {
        let paths = describe(keys.restored.iter());
        failure.message = format!(
            "{} (the build began with the keys of the last build: {paths}. If a command refuses to replace a key, run \
             that command only if the file is missing)",
            failure.message
        );
    }
}

fn describe<'a>(paths: impl Iterator<Item = &'a PathBuf>) -> String {
    let names: Vec<String> = paths.map(|path| format!("`{}`", path.display())).collect();
    printable(&names.join(", "))
}
