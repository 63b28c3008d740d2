//! Retains what removed instances wrote outside kept paths, so that `pm keep` can still bring it back.
//!
//! ```text
//! <data>/instances/7 ──(instance 7 is removed)──► <data>/retained/7
//! ```

use std::cmp::Reverse;
use std::time::{Duration, SystemTime};
use std::{fs, io};

use common::application::keep::KeptPath;
use common::application::written::WrittenData;
use common::id::{ApplicationId, InstanceId, InstanceTypeName, JobId};
use host::{create_private_directory, remove_if_present};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio_util::sync::CancellationToken;

use super::databases::data_paths;
use super::user_data::written_data;
use super::written::{has_data, remove_unchanged};
use crate::machine::directories::{Directories, WorkDirectory};
use crate::records;

/// Long enough to notice missing files after a weekend or a few days off.
const RETENTION: Duration = Duration::from_secs(7 * 24 * 3600);
/// The share of the disk for retained files. Most of them are never asked for.
const BUDGET_PERCENT: u64 = 10;
/// The most retained instances of a node, because each check reads all their records.
const INSTANCES_MAX: usize = 1000;
/// The time between two checks of these limits, as for logs.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);

/// The number of recoveries in progress. Nothing expires meanwhile, because they would commit a part of the files.
pub(super) static RECOVERY_COUNT: Mutex<usize> = Mutex::new(0);

/// The record of a removed instance whose files are retained.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct RetainedInstance {
    pub(super) application: ApplicationId,
    pub(super) instance_type: Option<InstanceTypeName>,
    pub(super) removed: SystemTime,
    bytes: u64,
    /// The instance's databases and keys. They are recorded before the removal, because finding them needs the
    /// release's files.
    #[serde(default)]
    data_paths: Vec<KeptPath>,
    /// Its settings, uploads and records, which are recorded early for the same reason.
    #[serde(default)]
    pub(super) written: WrittenData,
}

impl RetainedInstance {
    pub(super) fn read(directory: &WorkDirectory) -> io::Result<Self> {
        records::read(&directory.retention_record())
    }
}

/// The paths that would keep the databases and keys of an instance, which may have been removed. Blocks.
pub(crate) fn search(directories: &Directories, id: InstanceId) -> Vec<KeptPath> {
    let current_paths = data_paths(&directories.instance(id));
    record_of(directories, id).map_or(current_paths, |record| record.data_paths)
}

/// The data that an instance has written, even if it has been removed. Blocks.
pub(crate) fn search_written(directories: &Directories, id: InstanceId) -> WrittenData {
    let directory = directories.instance(id);
    let current_data = written_data(&directory, &data_paths(&directory));
    record_of(directories, id).map_or(current_data, |record| record.written)
}

/// The record of an instance that has been removed, or is being removed.
fn record_of(directories: &Directories, id: InstanceId) -> io::Result<RetainedInstance> {
    let retained = WorkDirectory::at(directories.retained().join(id.to_string()));
    RetainedInstance::read(&directories.instance(id)).or_else(|_| RetainedInstance::read(&retained))
}

/// Moves the directory of an instance that is being removed, if it has written data. Blocks.
pub(crate) fn retain(
    directories: &Directories,
    application: ApplicationId,
    instance: InstanceId,
    instance_type: Option<InstanceTypeName>,
) -> io::Result<()> {
    let directory = directories.instance(instance);
    if !has_data(&directory) {
        return Ok(());
    }
    move_to_retained(directories, &directory, &instance.to_string(), FileOwner { application, instance_type })
}

/// Moves the directory of release commands. Blocks.
pub(crate) fn retain_release(directories: &Directories, application: ApplicationId, job: JobId) -> io::Result<()> {
    let owner = FileOwner { application, instance_type: None };
    move_to_retained(directories, &directories.build(job), &format!("release-{job}"), owner)
}

/// Moves a directory that would be deleted if its records were intact to a place where nothing expires. Blocks.
pub(crate) fn set_aside_damaged(directories: &Directories, directory: &WorkDirectory) -> io::Result<()> {
    create_private_directory(&directories.damaged())?;
    let name = directory.root().file_name().unwrap_or_default().display();
    // An instance can be laid out again under the same ID.
    let suffix = getrandom::u32().map_err(io::Error::other)?;
    let target = directories.damaged().join(format!("{name}-{suffix:08x}"));
    fs::rename(directory.root(), &target)?;

    tracing::error!(
        path = %target.display(),
        "set aside the files of a process whose record is damaged: copy what you need, then delete the directory"
    );
    Ok(())
}

/// Sets aside a directory that the heart marked as damaged when it started, but could not move. Blocks.
pub(crate) fn set_aside_if_marked(directories: &Directories, directory: &WorkDirectory) -> io::Result<()> {
    if directory.damage_marker().exists() {
        set_aside_damaged(directories, directory)?;
    }
    Ok(())
}

/// The owner of retained files.
struct FileOwner {
    application: ApplicationId,
    /// Release commands have no type.
    instance_type: Option<InstanceTypeName>,
}

fn move_to_retained(
    directories: &Directories,
    directory: &WorkDirectory,
    name: &str,
    FileOwner { application, instance_type }: FileOwner,
) -> io::Result<()> {
    let data_paths = data_paths(directory);
    let mut record = RetainedInstance {
        application,
        instance_type,
        removed: SystemTime::now(),
        bytes: 0,
        written: written_data(directory, &data_paths),
        data_paths,
    };
    // A search during the removal reads the record. A full disk may only have room for the second attempt below.
    host::write_private(&directory.retention_record(), &serde_json::to_vec(&record)?).ok();

    let needed = [
        directory.retention_record(),
        directory.code(),
        directory.layer(),
        directory.package_size(),
        directory.keep_record(),
        directory.image_config(),
    ];
    for path in logs::list(directory.root())? {
        if !needed.contains(&path) {
            remove_if_present(&path)?;
        }
    }
    remove_unchanged(directory)?;

    record.bytes = host::directory_size(directory.root());
    host::write_private(&directory.retention_record(), &serde_json::to_vec(&record)?)?;

    create_private_directory(&directories.retained())?;
    let target = directories.retained().join(name);
    remove_if_present(&target)?;
    fs::rename(directory.root(), target)
}

/// Enforces the limits until the heart ends.
pub(crate) async fn enforce_limits(directories: Directories, shutdown: CancellationToken) {
    let mut interval = host::ticker(CHECK_INTERVAL);
    while shutdown.run_until_cancelled(interval.tick()).await.is_some() {
        let directories = directories.clone();
        // This fails only while the agent is exiting.
        drop(host::spawn_blocking(move || prune(&directories, &[], 0)).await);
    }
}

/// Removes the files of `deleted` applications and those beyond the limits, and frees `missing_bytes` if the retained
/// files are enough for that. Blocks.
pub(crate) fn prune(directories: &Directories, deleted: &[ApplicationId], missing_bytes: u64) {
    let recoveries = RECOVERY_COUNT.lock();
    let remove = |directory: &WorkDirectory| {
        // The record goes first, so that a partly removed directory is never carried over.
        let removed =
            remove_if_present(&directory.retention_record()).and_then(|()| remove_if_present(directory.root()));
        if let Err(error) = removed {
            tracing::warn!(
                path = %directory.root().display(),
                %error,
                "could not delete the files of a removed instance"
            );
        }
    };

    let mut instances = Vec::new();
    for path in logs::list(&directories.retained()).unwrap_or_default() {
        let directory = WorkDirectory::at(path);
        match RetainedInstance::read(&directory) {
            Ok(record) if !deleted.contains(&record.application) => instances.push((directory, record)),
            // The owner and the age of these files are unknown, so they stay until an administrator deletes them.
            Err(error) if error.kind() != io::ErrorKind::NotFound => {}
            Ok(_) | Err(_) => remove(&directory),
        }
    }

    if *recoveries > 0 {
        return;
    }

    let retained_bytes = instances.iter().map(|(_, record)| record.bytes).sum();
    let disk = host::disk_space(directories.root());
    let budget = disk.map_or(retained_bytes, |disk| budget(disk.used, disk.free));
    let budget = budget.min(retained_bytes.checked_sub(missing_bytes).unwrap_or(retained_bytes));

    for (directory, record) in beyond_limits(instances, SystemTime::now(), budget) {
        tracing::info!(
            application = %record.application,
            bytes = record.bytes,
            "deleting the files that a removed instance had written"
        );
        remove(&directory);
    }
}

/// The bytes that may be retained. An application that fills the disk must not cost its neighbors their files.
fn budget(used: u64, free: u64) -> u64 {
    (used + free) / 100 * BUDGET_PERCENT
}

/// The instances to give up: expired ones, those that exceed the budget alone, and then the oldest.
fn beyond_limits(
    mut instances: Vec<(WorkDirectory, RetainedInstance)>,
    now: SystemTime,
    budget: u64,
) -> Vec<(WorkDirectory, RetainedInstance)> {
    instances.sort_by_key(|(_, record)| Reverse(record.removed));

    let mut bytes = 0_u64;
    let mut count = 0_usize;
    instances.retain(|(_, record)| {
        if record.removed + RETENTION < now || record.bytes > budget {
            return true;
        }
        bytes += record.bytes;
        count += 1;
        bytes > budget || count > INSTANCES_MAX
    });
    instances
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The sizes of the instances that are given up, among some with these ages in days and sizes.
    fn given_up(instances: &[(u64, u64)], budget: u64) -> Vec<u64> {
        let now = SystemTime::now();
        let records = instances.iter().map(|&(days, bytes)| {
            let record = RetainedInstance {
                data_paths: Vec::new(),
                written: WrittenData::default(),
                application: ApplicationId(1),
                instance_type: None,
                removed: now - Duration::from_secs(days * 24 * 3600),
                bytes,
            };
            (WorkDirectory::at("unused".into()), record)
        });
        beyond_limits(records.collect(), now, budget).iter().map(|(_, record)| record.bytes).collect()
    }

    #[test]
    fn files_expire_after_a_week() {
        assert_eq!(given_up(&[(6, 1), (8, 2)], 100), [2]);
    }

    #[test]
    fn the_oldest_files_go_first_but_not_for_some_that_never_fit() {
        assert_eq!(given_up(&[(3, 30), (1, 50), (2, 40)], 100), [30]);
        assert_eq!(given_up(&[(3, 30), (1, 500)], 100), [500]);
    }

    #[test]
    fn the_budget_stays_when_the_disk_fills() {
        assert_eq!(budget(500, 500), 100);
        assert_eq!(budget(1000, 0), 100);
    }

    #[test]
    fn only_data_is_retained_and_it_is_deleted_with_its_application() {
        let heart = tempfile::tempdir().unwrap();
        let directories = Directories::new(heart.path().to_owned());
        for (id, name) in [(1, "photo.jpg"), (2, "server.log")] {
            let written = directories.instance(InstanceId(id)).written();
            fs::create_dir_all(&written).unwrap();
            fs::write(written.join(name), "x").unwrap();
            retain(&directories, ApplicationId(5), InstanceId(id), None).unwrap();
        }
        let before = logs::list(&directories.retained()).unwrap();

        prune(&directories, &[ApplicationId(5)], 0);

        assert_eq!(before, [directories.retained().join("1")]);
        assert!(!before[0].exists());
    }

    #[test]
    fn files_with_a_damaged_record_stay_but_files_without_a_record_are_deleted() {
        let heart = tempfile::tempdir().unwrap();
        let directories = Directories::new(heart.path().to_owned());
        let [damaged, incomplete] = ["1", "2"].map(|name| WorkDirectory::at(directories.retained().join(name)));
        fs::create_dir_all(damaged.written()).unwrap();
        fs::create_dir_all(incomplete.written()).unwrap();
        fs::write(damaged.retention_record(), "{").unwrap();

        prune(&directories, &[], 0);

        assert!(damaged.written().exists());
        assert!(records::was_reported(&damaged.retention_record()));
        assert!(!incomplete.root().exists());
    }

    #[test]
    fn only_a_marked_directory_is_set_aside() {
        let heart = tempfile::tempdir().unwrap();
        let directories = Directories::new(heart.path().to_owned());
        let [marked, intact] = [1, 2].map(|id| directories.instance(InstanceId(id)));
        host::write_private(&marked.damage_marker(), b"").unwrap();
        fs::create_dir_all(intact.root()).unwrap();

        set_aside_if_marked(&directories, &marked).unwrap();
        set_aside_if_marked(&directories, &intact).unwrap();

        assert!(intact.root().exists());
        assert_eq!(logs::list(&directories.damaged()).unwrap().len(), 1);
    }
}
