//! Extends the lease of exclusive instances, without waiting long for the disk.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::task::JoinHandle;

use crate::process::shim::{BootTime, LeaseFile};

/// How long to wait for the disk, which normally takes some microseconds. Reports must continue even if it hangs.
const DISK_TIMEOUT: Duration = Duration::from_millis(200);

/// Extends the lease.
#[derive(Debug)]
pub(crate) struct LeaseKeeper {
    file: Arc<Mutex<LeaseFile>>,
    /// A write that has not finished yet.
    writing: Option<JoinHandle<bool>>,
    /// False after a failed write, so that only the first failure is logged.
    is_written: bool,
}

impl LeaseKeeper {
    pub(crate) fn new(file: LeaseFile) -> Self {
        Self { file: Arc::new(Mutex::new(file)), writing: None, is_written: true }
    }

    /// Extends the lease, unless an earlier write has not finished yet. The shims then stop instances whose lease they
    /// see expire, which is safe.
    pub(crate) async fn extend(&mut self, until: BootTime) {
        if let Some(writing) = self.writing.take_if(|writing| writing.is_finished()) {
            self.is_written = writing.await.unwrap_or(false);
        }
        if self.writing.is_some() {
            return;
        }

        let file = Arc::clone(&self.file);
        let was_written = self.is_written;
        let mut writing = tokio::task::spawn_blocking(move || {
            let mut file = file.lock();
            let extended = file.extend(until);
            if let Err(error) = &extended
                && was_written
            {
                tracing::error!(
                    %error,
                    "could not extend the lease of exclusive instances: they will stop when it expires"
                );
            }
            extended.is_ok()
        });

        match tokio::time::timeout(DISK_TIMEOUT, &mut writing).await {
            Ok(written) => self.is_written = written.unwrap_or(false),
            Err(_elapsed) => {
                tracing::warn!("the disk is slow: extending the lease of exclusive instances takes too long");
                self.writing = Some(writing);
            }
        }
    }
}
