//! Installs an application's Debian packages, and adds the files that this changes to its package.
//!
//! `apt-get` runs as root of a user namespace, on a writable view of the node's system. It can read all of the node's
//! `/etc`, so it gets nothing that the application controls but package names: no variables, no files, no cache.

mod reuse;

use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink};
use std::path::Path;
use std::time::Duration;
use std::{fs, io};

use common::application::ShellScript;
use common::assignment::AssignedBuild;
use common::instance::Failure;
use host::{remove_if_present, set_owner};
use tokio_util::sync::CancellationToken;

pub(super) use self::reuse::{keep_layer, system_digest};
use super::{Scripts, Shared, blocking};
use crate::failure::disk_failure;
use crate::instances::execute::own_network::OwnPorts;
use crate::instances::network::{NAME_SERVERS, mount_text, read_node_file};
use crate::machine::directories::WorkDirectory;
use crate::packages::image::needs_sandbox;
use crate::process::environment::for_own_script;
use crate::process::kind::AssignedProcess;
use crate::process::shim::Secrets;
use crate::sandbox::{APT_LAYER, Files, ImageRoot, UserRange};

/// The changes that stay out of the layer, because they would hide later changes of the node.
const EXCLUDED_PATHS: [&str; 8] = [
    "etc/passwd",
    "etc/passwd-",
    "etc/group",
    "etc/group-",
    "etc/resolv.conf",
    "etc/hosts",
    "etc/apt",
    "usr/sbin/policy-rc.d",
];

impl Shared {
    /// Adds the packages of a build, if it has any: those of the previous build, or else new ones.
    pub(super) async fn install_packages(
        &self,
        assigned: &AssignedBuild,
        directory: &WorkDirectory,
        cancelled: &CancellationToken,
    ) -> Result<(), Failure> {
        if assigned.apt.is_empty() {
            return Ok(());
        }

        let user = self.owner(assigned.home.as_deref(), &assigned.subject)?;
        let cache = self.directories.cache(assigned.subject.application_id);
        let packages = assigned.apt.clone();
        let build_directory = directory.clone();
        let taking = host::blocking(move || {
            let key = reuse::layer_key(&packages, user)?;
            let age = reuse::take_layer(&build_directory, &cache, &key)?;
            Ok((key, age))
        });
        let (key, age) = taking.await.map_err(disk_failure("reuse the Debian packages"))?;
        if let Some(age) = age {
            self.write_to_log(assigned.job, 0, reuse_notice(age)).await;
            return Ok(());
        }

        self.run_apt(assigned, directory, cancelled).await?;
        let directory = directory.clone();
        blocking(move || reuse::record_layer(&directory, &key)).await
    }

    async fn run_apt(
        &self,
        assigned: &AssignedBuild,
        directory: &WorkDirectory,
        cancelled: &CancellationToken,
    ) -> Result<(), Failure> {
        let process = AssignedProcess::of_build(assigned, directory);
        let (mut scripts, _) = self.scripts_of(assigned, &process)?;
        let sandbox = scripts.sandbox.as_mut().ok_or_else(needs_sandbox)?;
        let work = directory.root().join("apt");
        let user = sandbox.user;
        let relative = work.strip_prefix(&sandbox.heart).unwrap_or(&work);

        let mount = make_root(&work.join("root"), user)
            .and_then(|()| read_node_file(NAME_SERVERS))
            .and_then(|servers| mount_text(directory, NAME_SERVERS, &servers));
        sandbox.mounts = vec![mount.map_err(|error| super::failure_of(super::FailureCode::Disk, &error))?];
        sandbox.home = "/".into();
        sandbox.files = Files::Own(relative.join("root"));
        sandbox.users = Some(UserRange::of(assigned.subject.application_id, user));
        // The scripts of any Debian package run here.
        self.add_network(sandbox, &process, &OwnPorts::default()).await?;
        sandbox.image = Some(ImageRoot {
            hostname: "localhost".to_owned(),
            directory: "/".into(),
            system_changes: Some(relative.to_owned()),
            ..ImageRoot::default()
        });

        let scripts = Scripts {
            scripts: &[ShellScript::single(include_str!("apt.sh"))],
            arguments: assigned.apt.clone(),
            directory: "/".into(),
            environment: for_own_script(&assigned.subject, "/usr/sbin:/usr/bin"),
            secrets: Secrets::default(),
            ..scripts
        };
        self.run_with_job_log(assigned, directory, &scripts, cancelled).await?;

        let layer = directory.code().join(APT_LAYER);
        blocking(move || keep_changes(&work.join("upper"), &layer, user)).await
    }
}

fn reuse_notice(age: Duration) -> String {
    let minutes = age.as_secs() / 60;
    let age = if minutes < 120 { format!("{minutes} min") } else { format!("{} hours", minutes / 60) };
    format!("the Debian packages are as they were (cached {age} ago for one day; pm deploy --clean renews them)")
}

/// Creates the root directory around the mounts of the system.
fn make_root(root: &Path, user: Option<u32>) -> io::Result<()> {
    for name in ["", "var", "var/lib", "var/cache", "run"] {
        fs::create_dir_all(root.join(name))?;
        fs::set_permissions(root.join(name), fs::Permissions::from_mode(0o755))?;
        set_owner(&root.join(name), user)?;
    }
    for name in ["bin", "sbin", "lib", "lib64"] {
        symlink(Path::new("usr").join(name), root.join(name))?;
    }
    Ok(())
}

/// Moves the changes to `/usr` and `/etc` into the package.
fn keep_changes(changes: &Path, layer: &Path, user: Option<u32>) -> io::Result<()> {
    remove_if_present(layer)?;
    remove_if_present(&changes.join("var"))?;
    prune(changes, Path::new(""), user)?;
    fs::set_permissions(changes, fs::Permissions::from_mode(0o755))?;
    set_owner(changes, user)?;
    fs::rename(changes, layer)
}

/// Removes what is private, such as a changed `/etc/shadow`, and the marks of deleted files.
fn prune(root: &Path, relative: &Path, user: Option<u32>) -> io::Result<()> {
    for entry in fs::read_dir(root.join(relative))?.collect::<io::Result<Vec<_>>>()? {
        let path = relative.join(entry.file_name());
        let metadata = entry.metadata()?;
        let is_public_file = metadata.is_file() && metadata.mode() & 0o004 != 0;
        let is_public_directory = metadata.is_dir() && metadata.mode() & 0o005 == 0o005;
        let is_public = metadata.is_symlink() || is_public_file || is_public_directory;
        if !is_public || EXCLUDED_PATHS.iter().any(|excluded| path == Path::new(excluded)) {
            remove_if_present(&entry.path())?;
            continue;
        }

        if metadata.is_dir() {
            prune(root, &path, user)?;
        }
        set_owner(&entry.path(), user)?;
    }
    Ok(())
}
