//! Lists the data of removed instances that no kept path has received, so that the cluster can announce it.

use std::cmp::Reverse;
use std::time::Duration;

use common::application::written::RetainedData;
use common::id::InstanceId;
use tokio::sync::watch;

use super::record::KeepRecord;
use super::retained::RetainedInstance;
use crate::machine::directories::{Directories, WorkDirectory};

/// The time between two listings, each of which reads the records of all retained instances.
const LIST_INTERVAL: Duration = Duration::from_secs(5);
/// The most instances of one application that are listed, because every report repeats them.
const INSTANCES_MAX: usize = 3;

/// Keeps the list up to date until its receiver is dropped.
pub(crate) fn watch_unclaimed(directories: Directories) -> watch::Receiver<Vec<RetainedData>> {
    let (sender, receiver) = watch::channel(Vec::new());
    host::spawn(async move {
        let mut ticker = host::ticker(LIST_INTERVAL);
        loop {
            tokio::select! {
                () = sender.closed() => return,
                _ = ticker.tick() => {}
            }

            let directories = directories.clone();
            // This fails only while the process ends.
            let Ok(unclaimed) = host::spawn_blocking(move || list_unclaimed(&directories)).await else {
                return;
            };
            sender.send_replace(unclaimed);
        }
    });
    receiver
}

/// The data of the newest retained instances of each application, newest first. Blocks.
pub(super) fn list_unclaimed(directories: &Directories) -> Vec<RetainedData> {
    // The directory does not exist until an instance has been retained. Damaged records are logged when they are read.
    let mut instances: Vec<(WorkDirectory, RetainedInstance)> = logs::list(&directories.retained())
        .unwrap_or_default()
        .into_iter()
        .map(WorkDirectory::at)
        .filter_map(|directory| RetainedInstance::read(&directory).ok().map(|record| (directory, record)))
        .collect();
    instances.sort_by_key(|(_, record)| Reverse(record.removed));

    let mut listed: Vec<RetainedData> = Vec::new();
    for data in instances.into_iter().filter_map(|(directory, record)| unclaimed_data(&directory, record)) {
        if listed.iter().filter(|newer| newer.application == data.application).count() < INSTANCES_MAX {
            listed.push(data);
        }
    }
    listed
}

/// None for the files of release commands, and for an instance whose data has been carried over.
fn unclaimed_data(directory: &WorkDirectory, record: RetainedInstance) -> Option<RetainedData> {
    let mut paths = record.written.irreplaceable;
    if paths.is_empty() {
        return None;
    }
    let instance: InstanceId = directory.root().file_name()?.to_str()?.parse().ok()?;

    // With a damaged record, more is announced.
    let carried = KeepRecord::read(directory).map(|kept| kept.paths).unwrap_or_default();
    paths.retain(|path| !carried.iter().any(|kept| path.path().starts_with(kept.path())));
    (!paths.is_empty()).then_some(RetainedData { application: record.application, instance, paths })
}
