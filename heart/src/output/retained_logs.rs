//! The logs of removed instances, so that users can still read what an application printed while it was being stopped
//! or scaled down, or when it failed to start.
//!
//! ```text
//! <data>/instances/7/log ──(instance 7 is removed)──► <data>/logs/<application>/7
//! ```
//! [`instance_logs`](super::instance_logs) limits these logs. When an application is deleted, the assignments of the
//! nodes that had its last instances name it, and these nodes remove its logs immediately. Other nodes remove them by
//! age.

use std::path::{Path, PathBuf};
use std::{fs, io};

use common::id::{ApplicationId, InstanceId};
use host::remove_if_present;
use logs::list;

/// The directory of kept logs.
#[derive(Clone, Debug)]
pub(crate) struct KeptLogs {
    root: PathBuf,
}

impl KeptLogs {
    pub(crate) const fn new(root: PathBuf) -> Self {
        Self { root }
    }

    /// Moves the log of an instance that is being removed here. An instance without a log is not an error.
    pub(crate) fn keep(
        &self,
        application: ApplicationId,
        instance: InstanceId,
        log_directory: &Path,
    ) -> io::Result<()> {
        if logs::length(log_directory)? == 0 {
            return Ok(());
        }

        let dir = self.directory_of(application);
        let target = dir.join(instance.to_string());
        let move_log = || {
            fs::create_dir_all(&dir)?;
            // The same instance may have left an earlier log here, if it was laid out twice.
            remove_if_present(&target)?;
            fs::rename(log_directory, &target)
        };

        match move_log() {
            // The directory was empty, and `prune` has just removed it.
            Err(error) if error.kind() == io::ErrorKind::NotFound => move_log(),
            moved => moved,
        }
    }

    /// The log of a removed instance.
    pub(crate) fn find(&self, instance: InstanceId) -> Option<PathBuf> {
        let name = instance.to_string();
        list(&self.root).ok()?.into_iter().map(|dir| dir.join(&name)).find(|log| log.is_dir())
    }

    /// Removes the logs of deleted applications, and the directories of applications without logs.
    pub(crate) fn prune(&self, deleted: &[ApplicationId]) -> io::Result<()> {
        for application in deleted {
            remove_if_present(&self.directory_of(*application))?;
        }
        list(&self.root)?.iter().try_for_each(|dir| remove_if_empty(dir))
    }

    fn directory_of(&self, application: ApplicationId) -> PathBuf {
        self.root.join(application.to_string())
    }
}

/// Removes a directory, unless a log has just been moved into it.
fn remove_if_empty(dir: &Path) -> io::Result<()> {
    match fs::remove_dir(dir) {
        Err(error) if matches!(error.kind(), io::ErrorKind::DirectoryNotEmpty | io::ErrorKind::NotFound) => Ok(()),
        removed => removed,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHOP: ApplicationId = ApplicationId(5);

    fn kept_logs(dir: &tempfile::TempDir) -> KeptLogs {
        KeptLogs::new(dir.path().join("logs"))
    }

    /// Writes and keeps the log of an instance that is being removed.
    fn keep(dir: &tempfile::TempDir, application: ApplicationId, instance: u64, text: &str) {
        let log = dir.path().join("instances/log");
        fs::create_dir_all(&log).unwrap();
        fs::write(logs::segment_path(&log, 0), text).unwrap();
        kept_logs(dir).keep(application, InstanceId(instance), &log).unwrap();
    }

    fn read(dir: &tempfile::TempDir, instance: u64) -> Option<String> {
        let log = kept_logs(dir).find(InstanceId(instance))?;
        let chunk = logs::read(&log, 0, 1 << 20).unwrap();
        Some(String::from_utf8(chunk.bytes).unwrap())
    }

    #[test]
    fn log_is_found_by_its_instance_until_the_application_is_deleted() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(read(&dir, 1), None);
        kept_logs(&dir).prune(&[SHOP]).unwrap();

        keep(&dir, SHOP, 1, "one");
        keep(&dir, SHOP, 2, "");
        keep(&dir, ApplicationId(6), 3, "three");
        keep(&dir, SHOP, 1, "one again");
        kept_logs(&dir).prune(&[]).unwrap();

        assert_eq!(read(&dir, 1).unwrap(), "one again");
        assert_eq!(read(&dir, 2), None, "it has said nothing");

        kept_logs(&dir).prune(&[SHOP]).unwrap();
        assert_eq!(read(&dir, 1), None);
        assert_eq!(read(&dir, 3).unwrap(), "three");
    }
}
