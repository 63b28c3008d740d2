//! The logs of removed instances, so that users can still read what an application printed while it was being stopped
//! or scaled down, or when it failed to start.
//!
//! ```text
//! <data>/instances/7/log ──(instance 7 is removed)──► <data>/logs/<application>/7
//! ```
//! They are limited per application, by age, and in total. When an application is deleted, the assignments of the
//! nodes that had its last instances name it, and these nodes remove its logs immediately. Other nodes remove them by
//! age.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use common::id::{ApplicationId, InstanceId};
use common::instance::GONE_INSTANCES_KEPT;
use host::remove_if_present;

use crate::shim::log;

/// The age at which logs are removed: they should last over a weekend, until a user looks.
const AGE_MAX: Duration = Duration::from_secs(7 * 24 * 60 * 60);

/// The most disk space for all of them: enough for sixty instances that have filled their logs.
const BYTES_MAX: u64 = 1 << 30;

/// The directory of kept logs.
#[derive(Clone, Debug)]
pub(crate) struct KeptLogs {
    root: PathBuf,
}

/// The log of a removed instance.
#[derive(Debug)]
struct KeptLog {
    path: PathBuf,
    written: SystemTime,
    bytes: u64,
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
        if log::length(log_directory)? == 0 {
            return Ok(());
        }
        let place = self.of(application);
        let kept = place.join(instance.to_string());
        let take = || {
            fs::create_dir_all(&place)?;
            // The same instance may have left an earlier log here, if it was laid out twice.
            remove_if_present(&kept)?;
            fs::rename(log_directory, &kept)
        };
        match take() {
            // The directory was empty, and `tidy` has just removed it.
            Err(error) if error.kind() == io::ErrorKind::NotFound => take(),
            taken => taken,
        }
    }

    /// The log of a removed instance.
    pub(crate) fn find(&self, instance: InstanceId) -> Option<PathBuf> {
        let name = instance.to_string();
        let places = list(&self.root).ok()?.into_iter();
        places
            .map(|place| place.join(&name))
            .find(|log| log.is_dir())
    }

    /// Removes the logs of deleted applications, and the oldest ones above a limit.
    pub(crate) fn tidy(&self, deleted: &[ApplicationId], now: SystemTime) -> io::Result<()> {
        for application in deleted {
            remove_if_present(&self.of(*application))?;
        }
        let mut all = Vec::new();
        for place in list(&self.root)? {
            let mut logs = kept_in(&place)?;
            logs.sort_by_key(|log| std::cmp::Reverse(log.written));
            for surplus in logs.drain(GONE_INSTANCES_KEPT.min(logs.len())..) {
                remove_if_present(&surplus.path)?;
            }
            if logs.is_empty() {
                remove_if_empty(&place)?;
            }
            all.append(&mut logs);
        }
        all.sort_by_key(|log| std::cmp::Reverse(log.written));
        let mut room = BYTES_MAX;
        for log in all {
            let age = now.duration_since(log.written).unwrap_or_default();
            // Once a log does not fit, older ones are removed too.
            room = match room.checked_sub(log.bytes) {
                Some(left) if age <= AGE_MAX => left,
                Some(_) | None => {
                    remove_if_present(&log.path)?;
                    0
                }
            };
        }
        Ok(())
    }

    fn of(&self, application: ApplicationId) -> PathBuf {
        self.root.join(application.to_string())
    }
}

/// Removes a directory, unless a log has just been moved into it.
fn remove_if_empty(place: &Path) -> io::Result<()> {
    match fs::remove_dir(place) {
        Err(error)
            if matches!(
                error.kind(),
                io::ErrorKind::DirectoryNotEmpty | io::ErrorKind::NotFound
            ) =>
        {
            Ok(())
        }
        removed => removed,
    }
}

fn kept_in(place: &Path) -> io::Result<Vec<KeptLog>> {
    let mut logs = Vec::new();
    for path in list(place)? {
        let mut log = KeptLog {
            written: fs::metadata(&path)?.modified()?,
            bytes: 0,
            path,
        };
        for segment in logs::segments(&log.path)? {
            let metadata = fs::metadata(&segment.path)?;
            log.bytes += metadata.len();
            log.written = metadata.modified()?;
        }
        logs.push(log);
    }
    Ok(logs)
}

/// The paths in a directory; none if it does not exist.
fn list(directory: &Path) -> io::Result<Vec<PathBuf>> {
    match fs::read_dir(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        entries => entries?.map(|entry| Ok(entry?.path())).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHOP: ApplicationId = ApplicationId(5);

    fn kept(place: &tempfile::TempDir) -> KeptLogs {
        KeptLogs::new(place.path().join("logs"))
    }

    /// The log of an instance that is being removed.
    fn keep(place: &tempfile::TempDir, application: ApplicationId, instance: u64, text: &str) {
        let log = place.path().join("instances/log");
        fs::create_dir_all(&log).unwrap();
        fs::write(log::segment_path(&log, 0), text).unwrap();
        let kept = kept(place);
        kept.keep(application, InstanceId(instance), &log).unwrap();
    }

    fn read(place: &tempfile::TempDir, instance: u64) -> Option<String> {
        let found = kept(place).find(InstanceId(instance))?;
        let chunk = log::read(&found, 0, 1 << 20).unwrap();
        Some(String::from_utf8(chunk.bytes).unwrap())
    }

    #[test]
    fn log_is_found_by_its_instance_until_the_application_is_deleted() {
        let place = tempfile::tempdir().unwrap();
        let now = SystemTime::now();
        assert_eq!(read(&place, 1), None);
        kept(&place).tidy(&[SHOP], now).unwrap();

        keep(&place, SHOP, 1, "one");
        keep(&place, SHOP, 2, "");
        keep(&place, ApplicationId(6), 3, "three");
        keep(&place, SHOP, 1, "one again");
        kept(&place).tidy(&[], now).unwrap();

        assert_eq!(read(&place, 1).unwrap(), "one again");
        assert_eq!(read(&place, 2), None, "it has said nothing");
        kept(&place).tidy(&[SHOP], now).unwrap();
        assert_eq!(read(&place, 1), None);
        assert_eq!(read(&place, 3).unwrap(), "three");
    }

    #[test]
    fn logs_are_bounded_in_number_and_age() {
        let place = tempfile::tempdir().unwrap();
        let now = SystemTime::now();
        let count = GONE_INSTANCES_KEPT as u64 + 5;
        for instance in 1..=count {
            keep(&place, SHOP, instance, "text");
            let log = kept(&place).find(InstanceId(instance)).unwrap();
            let file = fs::File::options()
                .write(true)
                .open(log::segment_path(&log, 0))
                .unwrap();
            file.set_modified(now + Duration::from_secs(instance))
                .unwrap();
        }

        kept(&place).tidy(&[], now).unwrap();

        let left: Vec<u64> = (1..=count)
            .filter(|instance| read(&place, *instance).is_some())
            .collect();
        assert_eq!(left, (6..=count).collect::<Vec<_>>());
        let much_later = now + AGE_MAX + Duration::from_secs(count);
        kept(&place).tidy(&[], much_later).unwrap();
        assert_eq!(read(&place, count).as_deref(), Some("text"));
        assert_eq!(read(&place, count - 1), None);
    }
}
