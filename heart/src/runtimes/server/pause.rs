//! Lets a task stop a running PostgreSQL for a moment, to exchange its files.
//!
//! ```text
//! task:        locks `pause` ─────────────────────────► gets `lock` ─► exchanges ─► releases both
//! supervisor:        └─► stops PostgreSQL ─► releases `lock` ─┘                        └─► gets `lock` ─► starts
//! ```
//! Both are locks, so a task that dies leaves the server running, and nothing is left to happen later.

use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::time::{Duration, Instant, SystemTime};

use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;

use super::LOCK_FILE;

/// The file that a task locks to ask for a pause.
const PAUSE_FILE: &str = "pause";
/// The time between two attempts to get the server's lock.
pub(super) const PAUSE_POLL_INTERVAL: Duration = Duration::from_millis(5);
/// The longest wait for PostgreSQL to stop. It has just made a checkpoint.
const STOP_TIMEOUT: Duration = Duration::from_secs(60);
/// The time for which an announcement counts. A swap usually needs a second or two from its preparation to its pause.
const ANNOUNCEMENT_LIFETIME: Duration = Duration::from_secs(10);

/// While this exists, no server uses the data.
#[derive(Debug)]
pub(super) struct Pause {
    // The server's lock is released first, so the supervisor never waits for it.
    _lock: File,
    _request: File,
}

impl Pause {
    /// Asks for a pause, and waits until the server in this directory has stopped.
    pub(super) fn begin(directory: &Path) -> io::Result<Self> {
        let request = File::create(directory.join(PAUSE_FILE))?;
        flock(&request, FlockOperation::LockExclusive)?;

        let lock = File::create(directory.join(LOCK_FILE))?;
        let deadline = Instant::now() + STOP_TIMEOUT;
        while !try_lock(&lock, FlockOperation::NonBlockingLockExclusive)? {
            if Instant::now() > deadline {
                return Err(io::Error::other("the live server did not stop"));
            }
            std::thread::park_timeout(PAUSE_POLL_INTERVAL);
        }
        Ok(Self { _lock: lock, _request: request })
    }
}

/// Tells the supervisor in this directory that a pause is likely to follow.
pub(super) fn announce(directory: &Path) -> io::Result<()> {
    File::create(directory.join(PAUSE_FILE))?.set_modified(SystemTime::now())
}

/// True for a while after [`announce`]. Clients wait until the supervisor notices a pause, so it then looks more often.
pub(super) fn is_announced(directory: &Path) -> bool {
    // The file does not exist before the first swap.
    let Ok(announced) = fs::metadata(directory.join(PAUSE_FILE)).and_then(|file| file.modified()) else {
        return false;
    };
    announced.elapsed().is_ok_and(|age| age < ANNOUNCEMENT_LIFETIME)
}

/// True while a task wants the server in this directory to pause.
pub(super) fn is_wanted(directory: &Path) -> io::Result<bool> {
    match File::open(directory.join(PAUSE_FILE)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        request => Ok(!try_lock(&request?, FlockOperation::NonBlockingLockShared)?),
    }
}

/// False if another process has the lock.
pub(super) fn try_lock(file: &File, operation: FlockOperation) -> io::Result<bool> {
    match flock(file, operation) {
        Ok(()) => Ok(true),
        Err(Errno::WOULDBLOCK) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pause_is_only_wanted_while_its_task_lives() {
        let directory = tempfile::tempdir().unwrap();
        assert!(!is_wanted(directory.path()).unwrap());

        let pause = Pause::begin(directory.path()).unwrap();
        assert!(is_wanted(directory.path()).unwrap());

        drop(pause);
        assert!(!is_wanted(directory.path()).unwrap());
    }
}
