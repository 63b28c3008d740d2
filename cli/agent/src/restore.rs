//! Makes this machine the first node of a cluster that is restored from its backup.
//!
//! The node's identity is written last, so an interrupted restore can be repeated.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, Read};
use std::path::Path;

use common::node::Role;
use common::secret::Secret;
use node::tls::Subject;
use pacemaker::ClusterBackup;

use crate::clock::now;
use crate::error::{Error, Reason};
use crate::node_directory::NodeDirectory;
use crate::plan::NodePlan;
use crate::settings::NodeSettings;

const ACTION: &str = "restore the cluster";

/// A backup of the cluster, with its passphrase.
#[expect(missing_debug_implementations, reason = "a reader has none")]
pub struct BackupInput<'a> {
    /// The archive.
    pub backup: &'a mut dyn Read,
    /// None if the backup has no passphrase.
    pub passphrase: Option<&'a Secret>,
}

/// Restores a backup, with its passphrase, into a directory that belongs to no node. `overrides` are the settings to
/// save for the first start.
///
/// # Errors
/// If the backup is damaged, the passphrase is wrong, or the directory cannot be written.
pub async fn restore(
    directory: &NodeDirectory,
    BackupInput { backup, passphrase }: BackupInput<'_>,
    settings: NodeSettings,
    overrides: NodeSettings,
) -> Result<(), Error> {
    let plan = NodePlan::new(settings, &[])?;
    if !plan.roles.contains(&Role::Pacemaker) {
        return Err(Error::setting("roles", "must include `pacemaker` for a restore"));
    }

    let mut record = directory.record()?;
    let partial = directory.role("pacemaker.partial");
    host::remove_if_present(&partial)
        .and_then(|()| host::create_private_directory(&partial))
        .map_err(|error| Error::new(ACTION, error))?;

    let backup = ClusterBackup::read(backup, Some(&partial)).map_err(restore_error)?;
    let authority = backup.authority(passphrase).map_err(restore_error)?;
    let cluster = backup.cluster();
    let ttl = backup.certificate_ttl();
    let node = backup
        .restore(&partial, &plan.description(&record.key, &directory.role("heart")))
        .await
        .map_err(restore_error)?;
    let subject = Subject { cluster, node, roles: BTreeSet::from([Role::Pacemaker, Role::Heart, Role::Router]) };
    let identity = authority.issue(&subject, now(), ttl).map_err(restore_error)?;

    put_in_place(&partial, &directory.role("pacemaker")).map_err(|error| Error::new(ACTION, error))?;
    record.node = Some(subject.node);
    record.remember(overrides, &plan);
    directory.save_record(&record)?;
    // An interrupted `pm cluster init` may have left initial settings.
    directory.clear_initial_settings()?;
    directory.save_pacemakers(&[plan.api()])?;
    directory.save_identity(&identity, Some(&authority.key_pem()))
}

/// Renames a directory. A directory that is in the way is kept under another name, because it may be someone's last
/// copy.
fn put_in_place(partial: &Path, target: &Path) -> io::Result<()> {
    if target.exists() {
        fs::rename(target, target.with_extension(format!("before-{}", now().0)))?;
    }
    fs::rename(partial, target)?;
    host::sync_directory(target.parent().unwrap_or(target))
}

fn restore_error(error: impl std::error::Error + Send + Sync + 'static) -> Error {
    Error::new(ACTION, Reason::Start(Box::new(error)))
}
