//! The mounts for an application's Debian packages: a writable system for `apt-get`, and its result for all others.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use host::set_owner;
use nix::mount::MsFlags;
use rustix::fs::OFlags;

use super::build::{attach, bind, under_root};
use super::{Files, NODE_SETTINGS, Sandbox, descriptor_path, open_below, read_only};

/// The directory of a package with the files of its Debian packages.
pub(crate) const APT_LAYER: &str = ".pm-apt";

/// The parts of the node that `apt-get` and the scripts of packages need. Only changes to the first two are kept.
const SYSTEM_DIRECTORIES: [&str; 6] = ["usr", "etc", "var/lib/dpkg", "var/lib/ucf", "var/lib/php", "var/cache/debconf"];

impl Sandbox {
    /// Mounts the node's system as if the sandbox's users owned it, with a layer for changes above it.
    pub(super) fn mount_system(&self, site: &Path, changes: &Path, users: &File) -> io::Result<()> {
        for part in SYSTEM_DIRECTORIES.into_iter().filter(|part| Path::new("/").join(part).is_dir()) {
            let [lower, upper, work] = ["lower", "upper", "work"].map(|kind| changes.join(kind).join(part));
            for directory in [&lower, &upper, &work, &site.join(part)] {
                fs::create_dir_all(directory)?;
            }
            set_owner(&upper, self.user)?;
            read_only::mount_mapped(&Path::new("/").join(part), &lower, users)?;

            let [lower, upper, work] = [lower.display(), upper.display(), work.display()];
            // The layer must make sense without its extended attributes, which packages do not keep.
            let options =
                format!("lowerdir={lower},upperdir={upper},workdir={work},index=off,metacopy=off,redirect_dir=off");
            attach(None, &site.join(part), Some("overlay"), MsFlags::MS_NODEV, Some(&options))?;
        }
        Ok(())
    }

    /// Puts the files of the package's Debian packages over the node's, if it has any.
    pub(super) fn mount_apt_layer(&self, site: &Path) -> io::Result<()> {
        if self.ignores_apt_layer {
            return Ok(());
        }

        let (Files::Own(package) | Files::Layered { tree: package, .. }) = &self.files;
        let package = File::open(package)?;
        let open = || open_below(&package, Path::new(APT_LAYER), OFlags::PATH | OFlags::DIRECTORY);
        let Ok(apt_layer) = open() else {
            return Ok(());
        };
        if matches!(self.files, Files::Own(_)) {
            // The application must not change the layer after it has been checked.
            bind(&descriptor_path(&apt_layer), &descriptor_path(&apt_layer))?;
            read_only::apply(&descriptor_path(&open()?))?;
        }

        for (part, sandbox_path) in [("usr", "/usr"), ("etc", NODE_SETTINGS)] {
            // The application may have replaced these directories with links.
            let path = Path::new(APT_LAYER).join(part);
            let Ok(layer) = open_below(&package, &path, OFlags::PATH | OFlags::DIRECTORY) else {
                continue;
            };
            check_public(&descriptor_path(&layer), &Path::new("/").join(part))?;

            let options = format!("lowerdir={}:/{part}", descriptor_path(&layer).display());
            attach(
                None,
                &under_root(site, Path::new(sandbox_path)),
                Some("overlay"),
                MsFlags::MS_RDONLY,
                Some(&options),
            )?;
        }
        Ok(())
    }
}

/// Refuses a layer with a directory that is private on the node. The layer's mode would apply to the node's files in
/// that directory.
fn check_public(layer: &Path, host_path: &Path) -> io::Result<()> {
    for entry in fs::read_dir(layer)? {
        let entry = entry?;
        let host_entry = host_path.join(entry.file_name());
        match host_entry.symlink_metadata() {
            Ok(metadata) if metadata.is_dir() && entry.file_type()?.is_dir() => {
                if metadata.mode() & 0o005 != 0o005 {
                    return Err(io::Error::other(format!("{} is private on this node", host_entry.display())));
                }
                check_public(&entry.path(), &host_entry)?;
            }
            Ok(_) | Err(_) => {}
        }
    }
    Ok(())
}
