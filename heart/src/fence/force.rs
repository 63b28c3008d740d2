//! `pm service force-primary`: lets data on this machine be used without a lease, while no pacemaker responds.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use node::DiskKey;

use super::files::FenceFiles;
use crate::cluster::stored_assignment;
use crate::machine::directories::Directories;
use crate::process::shim::{ENDLESS_LEASE, LeaseFile};

/// An application, or a managed server, whose data needs a lease from its standby.
#[derive(Debug)]
pub struct FencedApplication {
    /// Its name, such as `shop` or `queue.shop`.
    pub name: String,
    /// Its workspace.
    pub workspace: String,
    lease: PathBuf,
}

impl FencedApplication {
    /// Finds all fenced applications that have instances in a heart's data directory.
    ///
    /// # Errors
    /// If the leases or the assignment cannot be read.
    pub fn all(heart: &Path) -> io::Result<Vec<Self>> {
        let files = FenceFiles { directories: Directories::new(heart.to_owned()) };
        let leased = files.leased_applications()?;
        if leased.is_empty() {
            return Ok(Vec::new());
        }

        let key = Arc::new(DiskKey::load(&files.directories.key())?);
        let Some(assignment) = stored_assignment::load(&files.directories.assignment(), &key, |_| true)? else {
            return Ok(Vec::new());
        };

        Ok(leased
            .into_iter()
            .filter_map(|id| {
                let subject =
                    &assignment.all_instances().find(|assigned| assigned.subject.application_id == id)?.subject;
                Some(Self {
                    name: subject.application.to_string(),
                    workspace: subject.workspace_stub.to_string(),
                    lease: files.lease(id),
                })
            })
            .collect())
    }

    /// Lets the application run until the machine reboots. The heart reports that, and the leader then ends the fence.
    ///
    /// # Errors
    /// If the lease cannot be written.
    pub fn force(&self) -> io::Result<()> {
        LeaseFile::open(&self.lease)?.extend(ENDLESS_LEASE)
    }
}
