//! Checks whether the disk has room for the log. A pacemaker that cannot write its log is stuck. So new commands are
//! refused while there is still room for commands in progress, and for commands that free space.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use common::assignment::DISK_RESERVE_BYTES;
use host::free_bytes;
use pacemaker_core::command::{Command, Once};
use parking_lot::Mutex;

/// Room to keep for commands in progress: the largest entries, a snapshot, and the log's own growth, which comes in
/// steps. It is less than the room that large files leave, so that a file that barely fits does not block all changes.
const RESERVE_BYTES: u64 = DISK_RESERVE_BYTES - 4_000_000;
/// The last part of the reserve. Essential commands (see [`is_essential`]) may use it only while the log has
/// [`LOG_RESERVE_BYTES`].
const LAST_BYTES: u64 = DISK_RESERVE_BYTES / 2;
/// The log has reserved space on the disk, which nothing else can fill. This much of that space holds about a hundred
/// essential commands. With less, the log may have to wait for the disk.
const LOG_RESERVE_BYTES: u64 = 128 * 1024;
/// How long a measurement of the free space is reused.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// A cloneable handle that checks the disk of a directory.
#[derive(Clone, Debug)]
pub(super) struct DiskSpace {
    directory: PathBuf,
    /// Bytes that the log has reserved there.
    log: Arc<AtomicU64>,
    cached: Arc<Mutex<Option<Measurement>>>,
}

/// The free space at one moment.
#[derive(Clone, Copy, Debug)]
struct Measurement {
    at: Instant,
    /// `u64::MAX` for a disk that does not report its free space, so that it is not considered full.
    free_bytes: u64,
}

impl DiskSpace {
    /// Checks the disk that holds `directory`. `log` is how many bytes the log has reserved there.
    pub(super) fn new(directory: PathBuf, log: Arc<AtomicU64>) -> Self {
        Self { directory, log, cached: Arc::default() }
    }

    /// True if there is room for this command.
    pub(super) fn has_space_for(&self, command: &Command) -> bool {
        if is_essential(command) {
            self.free() >= LAST_BYTES || self.log.load(Ordering::Relaxed) >= LOG_RESERVE_BYTES
        } else {
            self.free() >= RESERVE_BYTES
        }
    }

    fn free(&self) -> u64 {
        let mut cached = self.cached.lock();
        if let Some(previous) = *cached
            && previous.at.elapsed() < CHECK_INTERVAL
        {
            return previous.free_bytes;
        }

        let free = free_bytes(&self.directory).unwrap_or(u64::MAX);
        let previous = cached.replace(Measurement { at: Instant::now(), free_bytes: free });

        let was_full = previous.is_some_and(|previous| previous.free_bytes < RESERVE_BYTES);
        let is_full = free < RESERVE_BYTES;
        if is_full && !was_full {
            tracing::error!(
                directory = %self.directory.display(),
                "the disk of the log is full: refusing new commands until there is room"
            );
        } else if was_full && !is_full {
            tracing::info!("the disk of the log has room again");
        }

        free
    }
}

/// True if a full disk must not prevent the command. Essential commands end or remove something, carry out the leader's
/// earlier decisions, notify users, or let users save or delete their own data, protected or not.
fn is_essential(command: &Command) -> bool {
    match command {
        Command::Once(Once { command, .. }) => is_essential(command),
        Command::SetStopped(change) => change.is_stopped,
        // This is `pm set`, which can limit the disk space of instances.
        Command::Define(define) => define.before.overrides != define.wanted.overrides,
        Command::Act(_)
        | Command::Scale(_)
        | Command::Restart(_)
        | Command::AdoptProtocol(_)
        | Command::AbortJob(_)
        | Command::DeleteApplication(_)
        | Command::DeleteWithoutBackup(_)
        | Command::KeepAndDelete(_)
        | Command::RecordBackup(_)
        | Command::RecordIncompleteRestore(_)
        | Command::DeleteWorkspace(_)
        | Command::StopVersion(_)
        | Command::DeregisterVersion(_)
        | Command::DrainNode(_)
        | Command::DrainForShutdown(_)
        | Command::RemoveNode(_)
        | Command::DropVersions(_)
        | Command::ForgetDeleted(_)
        | Command::ForgetBucket(_)
        | Command::DeleteService(_)
        | Command::RemoveServer(_)
        | Command::RecordServices(_)
        | Command::FailServices(_)
        | Command::RecordCleanup(_)
        | Command::DeleteBackup(_)
        | Command::ExpireFinalBackups(_)
        | Command::RecordRemovedObjects(_)
        | Command::DeleteOldData(_)
        | Command::RecordOldDataDeleted(_)
        | Command::RecordIncidents(_)
        | Command::RecordDelivery(_)
        | Command::StartRun(_)
        | Command::AskApproval(_)
        | Command::DecideApproval(_)
        | Command::UseApproval(_)
        | Command::MarkPoint(_)
        | Command::MakePoint(_)
        | Command::Protect(_)
        | Command::RecordTransfer(_)
        | Command::RevokeReadOnlyPassword(_)
        | Command::ForgetPackages(_) => true,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use pacemaker_core::command::{AskApproval, DecideApproval, DrainNode, UndrainNode, UseApproval};
    use pacemaker_core::records::protection::ApprovalRequest;
    use pacemaker_core::records::users::Scope;
    use serde_json::json;

    use super::*;

    #[test]
    fn commands_that_free_disk_space_are_accepted_while_the_log_has_room() {
        let log = Arc::new(AtomicU64::new(0));
        let full = Some(Measurement { at: Instant::now() + Duration::from_secs(3600), free_bytes: 0 });
        let space = DiskSpace { directory: PathBuf::new(), log: Arc::clone(&log), cached: Arc::new(Mutex::new(full)) };
        let node = common::id::NodeId(1);
        let essential = Command::DrainNode(DrainNode { node });
        let ordinary = Command::UndrainNode(UndrainNode { node });

        assert!(!space.has_space_for(&essential));
        log.store(LOG_RESERVE_BYTES, Ordering::Relaxed);
        assert!(space.has_space_for(&essential));
        assert!(!space.has_space_for(&ordinary));
    }

    #[test]
    fn package_that_barely_fits_leaves_room_for_changes() {
        let space = DiskSpace::new(PathBuf::new(), Arc::default());
        let after_small_writes = DISK_RESERVE_BYTES - 2_000_000;
        let until = Instant::now() + Duration::from_secs(3600);
        *space.cached.lock() = Some(Measurement { at: until, free_bytes: after_small_writes });
        let node = common::id::NodeId(1);

        assert!(space.has_space_for(&Command::UndrainNode(UndrainNode { node })));
    }

    #[test]
    fn full_disk_prevents_no_step_of_an_approval() {
        let fingerprint = common::digest::Digest::of(b"request");
        let view = json!({
            "number": 1, "url": "", "by": "agent", "action": "delete the application", "reason": "", "details": [],
            "comparison": [], "created": 0, "expires": 0,
        });
        let request = Box::new(ApprovalRequest {
            fingerprint: fingerprint.clone(),
            scope: Scope::Cluster,
            view: serde_json::from_value(view).unwrap(),
            used_by: None,
            proposed_approvers: None,
        });
        let number = 1;
        let login = None;
        let key = String::new();

        let steps = [
            Command::AskApproval(AskApproval { request }),
            Command::DecideApproval(DecideApproval { number, login }),
            Command::UseApproval(UseApproval { fingerprint, key }),
        ];

        assert!(steps.iter().all(is_essential));
    }
}
