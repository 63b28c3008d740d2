//! All logs on this node, of instances that exist and of [removed ones](super::retained_logs): lists them for searches
//! and copies, and keeps them within their limits.

use std::os::unix::fs::MetadataExt as _;
use std::time::Duration;
use std::{fs, io};

use common::api::logs::{LogList, LogOwner};
use common::assignment::{AssignedInstance, Assignment};
use common::id::ApplicationId;
use common::time::{Span, Timestamp};
use logs::StoredLog;
use node::tls::wall_clock;
use tokio_util::sync::CancellationToken;

use crate::cluster::follow::Assignments;
use crate::machine::directories::{Directories, WorkDirectory};
use crate::records::live_log;

/// The time between two checks of the limits. In between, each shim keeps its own log within the size limit,
/// and stops it from growing on a nearly full disk.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);
/// Consecutive lists overlap by this much, because the times of files are coarse.
const LIST_OVERLAP: Span = Span::seconds(2);

/// Records whose log this is, so that searches find it. A failure does not keep the instance from running.
pub(crate) fn describe(directories: &Directories, assigned: &AssignedInstance) {
    record_owner(directories, &owner_of(assigned));
}

/// Like [`describe`], for the instance of a cron's command.
pub(crate) fn describe_command(directories: &Directories, assigned: &AssignedInstance) {
    record_owner(directories, &LogOwner { is_command: true, ..owner_of(assigned) });
}

fn owner_of(assigned: &AssignedInstance) -> LogOwner {
    LogOwner {
        application: assigned.subject.application_id,
        instance: assigned.id,
        instance_type: Some(assigned.instance_type.clone()),
        version: Some(assigned.subject.version),
        retention: assigned.logs.unwrap_or_default(),
        is_settled: false,
        is_command: false,
        node: None,
    }
}

fn record_owner(directories: &Directories, owner: &LogOwner) {
    let directory = directories.instance(owner.instance).log();
    // A damaged record is logged, and written again from the assignment.
    if live_log(&directory, &directories.logs()).is_ok() {
        return;
    }

    if let Err(error) = logs::write_owner(&directory, owner) {
        tracing::warn!(instance = %owner.instance, %error, "could not record the owner of a log");
    }
}

/// The logs of instances that exist. Callers list them first, so that they miss no log that moves meanwhile.
fn list_live_logs(directories: &Directories) -> io::Result<Vec<StoredLog>> {
    let instances = logs::list(&directories.instances())?;
    let kept_logs = directories.logs();
    Ok(instances
        .into_iter()
        .map(WorkDirectory::at)
        .filter_map(|instance| live_log(&instance.log(), &kept_logs).ok())
        .collect())
}

/// The logs of one application.
pub(crate) fn for_application(directories: &Directories, application: ApplicationId) -> io::Result<Vec<StoredLog>> {
    let mut stored_logs = list_live_logs(directories)?;
    stored_logs.retain(|log| log.owner.application == application);
    stored_logs.extend(StoredLog::for_application(&directories.logs(), application)?);
    Ok(stored_logs)
}

/// The logs of all instances, except those that were removed before `since`.
fn list_logs_since(directories: &Directories, since: Timestamp) -> io::Result<Vec<StoredLog>> {
    let mut stored_logs = list_live_logs(directories)?;
    let mut paths = StoredLog::all_paths(&directories.logs())?;
    // Moving a directory sets its `ctime`.
    let since = (since.0 / 1000).cast_signed();
    paths.retain(|location| fs::metadata(location).is_ok_and(|moved| moved.ctime() >= since));
    stored_logs.extend(paths.into_iter().filter_map(StoredLog::at));
    Ok(stored_logs)
}

/// The logs that may have grown since a time, with their lengths.
pub(crate) fn list(directories: &Directories, since: Timestamp) -> io::Result<LogList> {
    let next = wall_clock().before(LIST_OVERLAP);
    let measure = |log: StoredLog| {
        let length = logs::length(log.current_directory())?;
        Ok((log.owner, length))
    };
    let logs = list_logs_since(directories, since)?.into_iter().map(measure).collect::<io::Result<_>>()?;
    Ok(LogList { next, logs })
}

/// Enforces the limits until the heart ends.
pub(crate) async fn enforce_limits(directories: Directories, assignments: Assignments, shutdown: CancellationToken) {
    let mut interval = host::ticker(CHECK_INTERVAL);
    while shutdown.run_until_cancelled(interval.tick()).await.is_some() {
        let directories = directories.clone();
        let assignment = assignments.borrow().clone();
        let checked = host::spawn_blocking(move || check(&directories, assignment.as_deref()));
        if let Err(error) = checked.await.map_err(io::Error::other).flatten() {
            tracing::warn!(%error, "could not remove old lines from the logs of instances");
        }
    }
}

fn check(directories: &Directories, assignment: Option<&Assignment>) -> io::Result<()> {
    // An older `pm` may have started the instance, or the disk may have been full.
    for assigned in assignment.iter().flat_map(|assignment| &assignment.instances) {
        if directories.instance(assigned.id).log().is_dir() {
            describe(directories, assigned);
        }
    }

    let mut stored_logs = list_logs_since(directories, Timestamp(0))?;
    for log in &mut stored_logs {
        // A failure does not end the check: on a full disk, old lines must still be removed.
        if let Err(error) = log.settle(wall_clock()) {
            tracing::debug!(instance = %log.owner.instance, %error, "could not mark a log as settled");
        }
    }

    let budget = logs::disk_share(directories.root());
    logs::enforce_retention(&stored_logs, wall_clock(), budget)
}
