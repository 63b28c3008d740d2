//! Limits the sessions of PHP sites, which outlast instances and are outside of their disk limits.
//!
//! PHP removes expired sessions only while a site gets requests, and a crawler without cookies creates a session with
//! each request.

use std::cmp::Reverse;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use host::remove_if_present;
use tokio_util::sync::CancellationToken;

use crate::machine::directories::Directories;

/// The time between two checks.
const CHECK_INTERVAL: Duration = Duration::from_mins(10);
/// The limits for the sessions of one instance type.
const LIMITS: SessionLimits =
    SessionLimits { count: 100_000, bytes: 256 * 1024 * 1024, age: Duration::from_hours(30 * 24) };

#[derive(Clone, Copy)]
struct SessionLimits {
    count: usize,
    bytes: u64,
    /// The time since the last use. Few sites keep visitors signed in for longer than a month.
    age: Duration,
}

/// Enforces the limits until the heart ends.
pub(crate) async fn enforce_limits(directories: Directories, shutdown: CancellationToken) {
    let mut interval = host::ticker(CHECK_INTERVAL);
    while shutdown.run_until_cancelled(interval.tick()).await.is_some() {
        let root = directories.all_sessions();
        if let Ok(Err(error)) = host::spawn_blocking(move || prune_all(&root)).await {
            tracing::warn!(%error, "could not remove old sessions of PHP sites");
        }
    }
}

fn prune_all(root: &Path) -> io::Result<()> {
    for application in entries(root)? {
        for instance_type in entries(&application)? {
            prune(&instance_type, LIMITS, SystemTime::now())?;
        }
    }
    Ok(())
}

/// Removes the sessions that were used least recently, until the rest are within the limits. Blocks.
fn prune(directory: &Path, limits: SessionLimits, now: SystemTime) -> io::Result<()> {
    // PHP may remove a session at any time.
    let mut sessions = Vec::from_iter(entries(directory)?.into_iter().filter_map(|path| {
        let metadata = path.symlink_metadata().ok()?;
        Some((metadata.modified().ok()?, metadata, path))
    }));
    sessions.sort_by_key(|(used, ..)| Reverse(*used));

    let mut bytes = 0_u64;
    for (position, (used, metadata, path)) in sessions.into_iter().enumerate() {
        bytes = bytes.saturating_add(metadata.len());
        let is_old = now.duration_since(used).is_ok_and(|age| age > limits.age);
        if is_old || !metadata.is_file() || position >= limits.count || bytes > limits.bytes {
            remove_if_present(&path)?;
        }
    }
    Ok(())
}

/// The entries of a directory, which may not exist.
fn entries(directory: &Path) -> io::Result<Vec<PathBuf>> {
    match fs::read_dir(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        result => result?.map(|entry| Ok(entry?.path())).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sessions_beyond_any_limit_are_removed_beginning_with_the_oldest() {
        let now = SystemTime::now();
        let hour = Duration::from_hours(1);
        let each_limit = [
            SessionLimits { count: 2, ..LIMITS },
            SessionLimits { bytes: 25, ..LIMITS },
            SessionLimits { age: hour * 3, ..LIMITS },
        ];

        for limits in each_limit {
            let directory = tempfile::tempdir().unwrap();
            for (name, hours) in [("new", 0), ("recent", 2), ("old", 5)] {
                let file = fs::File::create(directory.path().join(name)).unwrap();
                file.set_len(10).unwrap();
                file.set_modified(now - hour * hours).unwrap();
            }

            prune(directory.path(), limits, now).unwrap();

            let mut left = entries(directory.path()).unwrap();
            left.sort();
            assert_eq!(left, ["new", "recent"].map(|name| directory.path().join(name)));
        }
    }
}
