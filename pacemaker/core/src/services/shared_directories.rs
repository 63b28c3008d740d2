//! Directories from an offer of shared storage (`common::shared_directory`).
//!
//! They are not among [`Version::directories`], so they tie no instance to a node, are not lost with a node, and leave
//! an exclusive type its lease.

use common::application::ServiceSpec;
use common::id::{PluginName, ServiceName, WorkspaceStub};
use common::manifest::service::FILESYSTEM;
use common::shared_directory::{SharedDirectory, SharedStorage};

use super::Source;
use crate::records::applications::{Application, Version};
use crate::records::outcome::{Rejection, RejectionCode};
use crate::records::services::Offer;
use crate::state::State;
use crate::text::check_text;

impl Offer {
    /// Checks an offer of shared storage. `in_use` is the offer that it replaces, if applications have files there that
    /// have not been moved.
    pub(super) fn check_storage(&self, in_use: Option<&Self>) -> Result<(), Rejection> {
        let Some(SharedStorage { mount_point, .. }) = &self.storage else {
            return Ok(());
        };
        check_text("a path", mount_point)?;

        let refuse = |reason: String| Err(RejectionCode::Invalid.with(reason));
        if self.plugin.as_str() != FILESYSTEM || !self.hostname.is_empty() {
            return refuse(format!("a path needs the plugin `{FILESYSTEM}`, and no host"));
        }
        if !mount_point.starts_with('/') {
            return refuse(format!("`{mount_point}` is not an absolute path, such as /mnt/nfs"));
        }

        match in_use.and_then(|before| before.storage.as_ref()) {
            Some(before) if before.mount_point != *mount_point => {
                let reason = format!(
                    "applications have their files in {}. Offer the other path under another name, or move the files \
                     there first and add --moved",
                    before.mount_point
                );
                Err(RejectionCode::Busy.with(reason))
            }
            Some(_) | None => Ok(()),
        }
    }
}

impl State {
    /// An offer of shared storage that a workspace may use.
    pub fn shared_storage_for(&self, workspace: &WorkspaceStub) -> Option<PluginName> {
        self.offers
            .iter()
            .find(|(_, offer)| offer.storage.is_some() && offer.is_for(workspace))
            .map(|(name, _)| name.clone())
    }

    /// The shared directories that the processes of a version see.
    pub(crate) fn shared_directories(&self, application: &Application, version: &Version) -> Vec<SharedDirectory> {
        version.spec.services.iter().filter_map(|service| self.shared_directory(application, service)).collect()
    }

    /// The folder of a service, if it is a shared directory.
    pub(super) fn shared_directory(&self, application: &Application, service: &ServiceSpec) -> Option<SharedDirectory> {
        let Source::Offered(offer) = self.source_of(application.id, service) else {
            return None;
        };
        offer.storage?.directory(application.id, &application.name, &service.name)
    }

    /// Refuses to move a shared directory to another node.
    pub(crate) fn check_not_shared(&self, application: &Application, name: &ServiceName) -> Result<(), Rejection> {
        let service = application.services.iter().find(|service| service.name == *name);
        let Some(directory) = service.and_then(|service| self.shared_directory(application, service)) else {
            return Ok(());
        };

        let reason = format!(
            "there is nothing to move: `{name}` is on shared storage, which every node mounts at {}. \
             To move instances off a node, use `pm node drain`",
            directory.mount_point.display()
        );
        Err(RejectionCode::Invalid.with(reason))
    }
}
