//! The permission and the status of a server that can sleep, which it and the heart exchange as links.
//!
//! The target of each link is JSON. Unlike a file, a link is safe for the heart to read in a directory that belongs to
//! the server.

use std::path::Path;
use std::{env, fs, io};

use common::assignment::AssignedInstance;
use common::server_sleep::{PERMISSION_VARIABLE, SLEEP_VARIABLE, ServerSleep, SleepPermission};
use host::remove_file_if_present;

use crate::machine::directories::WorkDirectory;
use crate::runtimes::server::replace_link;

const PERMISSION_LINK: &str = "sleep-permission";
const STATUS_LINK: &str = "sleep-status";

/// Tells a managed server whether it may fall asleep. The heart calls this.
pub(crate) fn pass_permission_on(assigned: &AssignedInstance, directory: &WorkDirectory) -> io::Result<()> {
    let link = directory.temporary().join(PERMISSION_LINK);
    let passed = match assigned.env.get(PERMISSION_VARIABLE) {
        Some(permission) => replace_link(&link, permission),
        None => remove_file_if_present(&link),
    };
    match passed {
        // The instance has no files yet.
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        passed => passed,
    }
}

/// The status of a running instance, if it is a server that can sleep. The heart calls this.
pub(crate) fn status_of(assigned: &AssignedInstance, directory: &WorkDirectory) -> Option<ServerSleep> {
    if !assigned.env.contains_key(SLEEP_VARIABLE) {
        return None;
    }
    read(&directory.temporary().join(STATUS_LINK))
}

/// The permission that the heart has passed on last.
pub(super) fn permission() -> SleepPermission {
    read(&env::temp_dir().join(PERMISSION_LINK)).unwrap_or(SleepPermission::Withheld)
}

/// Publishes this server's status. The old status goes even on a full disk: the leader would not archive the log of a
/// server that seems to sleep.
pub(super) fn publish(status: &ServerSleep) -> io::Result<()> {
    let link = env::temp_dir().join(STATUS_LINK);
    replace_link(&link, &serde_json::to_string(status)?).or_else(|_| remove_file_if_present(&link))
}

/// Removes the status of an earlier run.
pub(in crate::runtimes::server) fn withdraw_status() -> io::Result<()> {
    remove_file_if_present(&env::temp_dir().join(STATUS_LINK))
}

fn read<T: serde::de::DeserializeOwned>(link: &Path) -> Option<T> {
    serde_json::from_str(fs::read_link(link).ok()?.to_str()?).ok()
}
