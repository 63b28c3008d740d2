//! Checks the storage of directories that come from an offer of shared storage (`common::shared_directory`).
//!
//! These directories are not among `Version::directories`, so they tie no instance to a node, are not lost with a node,
//! and leave an exclusive type its lease.

use common::manifest::service::FILESYSTEM;
use common::shared_directory::SharedStorage;

use crate::records::outcome::{Rejection, RejectionCode};
use crate::records::services::Offer;
use crate::text::check_text;

/// Checks an offer of shared storage. `in_use` is the offer that it replaces, if applications have files there that
/// have not been moved.
pub(super) fn check_storage(offer: &Offer, in_use: Option<&Offer>) -> Result<(), Rejection> {
    let Some(SharedStorage { mount_point, .. }) = &offer.storage else {
        return Ok(());
    };
    check_text("a path", mount_point)?;

    let refuse = |reason: String| Err(RejectionCode::Invalid.with(reason));
    if offer.plugin.as_str() != FILESYSTEM || !offer.hostname.is_empty() {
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
