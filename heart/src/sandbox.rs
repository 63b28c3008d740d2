//! The sandbox of an instance: what the processes of an application see of the machine.
//!
//! ```text
//! /app             the package, with a writable layer of the instance above it, and its kept directories
//! /tmp, /var/tmp   the instance's own
//! /data/NAME       directories that outlive versions
//! /usr, /etc, …    the node's system, read-only
//! /run/paasmaker   `pm`, and the commands of the runtime
//! /proc            the processes of this run, and no others
//! ```
//! The heart plans a sandbox (`planner`) and writes it into the specification of a run. The process that will become
//! the application builds it in its own namespaces and enters it (`Sandbox::enter`). A sandbox disappears with its
//! last process, even if the heart or the shim was killed. Only the control group has to be removed.
//!
//! The sandbox of an image has the image as its root instead (`image`), and a range of users (`users`).

pub(crate) mod apparmor;
mod apt;
mod beside;
pub(crate) mod build;
mod data;
pub(crate) mod group;
mod image;
mod kept;
pub mod network;
mod owner;
mod priority;
pub(crate) mod quota;
mod rank;
mod read_only;
mod system_calls;
mod users;

use std::os::unix::fs::fchown;
use std::path::{Path, PathBuf};
use std::{fs, io};

use common::application::Limits;
use nix::sched::{CloneFlags, unshare};
use nix::unistd::{Gid, Uid};
use rustix::fs::Mode;
use rustix::process::geteuid;
use serde::{Deserialize, Serialize};

use self::system_calls::CallFilter;
use crate::machine::directories::LAYER_FILES;
use crate::machine::processes::ProcessIdentity;
use crate::sandbox::network::Network;

pub(crate) use apt::APT_LAYER;
pub(crate) use data::DataDirectories;
pub(crate) use group::ProcessorClock;
pub use group::{Group, LimitEvents};
pub(crate) use image::descriptor_path;
pub use image::{FileMount, ImageRoot, VolumeMount};
pub use kept::KeptMounts;
pub(crate) use kept::open_below;
pub(crate) use owner::chown_all;
pub(crate) use priority::Priority;
pub use rank::MemoryRank;
pub(crate) use system_calls::filter_calls;
pub use users::UserRange;
pub(crate) use users::{FIRST_OFFSET, owners};

/// The directory of `pm` itself and of the runtime's commands.
pub(crate) const PLATFORM: &str = "/run/paasmaker";

/// The runtime's commands, as processes in the sandbox see them.
pub(crate) const COMMANDS: &str = "/run/paasmaker/bin";
/// `pm`, as processes in the sandbox see it.
pub(crate) const PM: &str = common::api::runs::SANDBOX_PM;
/// The script to run, if there is one.
pub(crate) const SCRIPT: &str = "/run/paasmaker/script.sh";

/// Where programs look for the node's configuration.
pub(crate) const SETTINGS: &str = "/etc";
/// Where the sandbox shows the node's `/etc`.
pub(crate) const NODE_SETTINGS: &str = "/run/paasmaker/etc";

/// How many symbolic links to follow in a row; the kernel's limit.
const LINKS_MAX: usize = 40;

/// The file system, user and limits of a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sandbox {
    /// The heart's directory. [`Files`] are relative to it, because overlayfs accepts neither colons nor commas in the
    /// paths of layers.
    pub heart: PathBuf,
    /// Where the sandbox shows the package.
    pub home: PathBuf,
    /// The package's files.
    pub files: Files,
    /// The application's user and group; none if the heart cannot change them.
    pub user: Option<u32>,
    /// Other files of the node, in the order in which they are mounted.
    #[serde(rename = "let_in")]
    pub mounts: Vec<Mount>,
    /// The directories of the package that persist across versions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kept: Option<KeptMounts>,
    /// Paths below these mounts that the sandbox hides.
    pub hidden: Vec<PathBuf>,
    /// The limits on what the processes use.
    pub limits: Limits,
    /// The control group that enforces the limits; none if this node has none.
    pub group: Option<Group>,
    /// Directories whose files share one disk quota.
    #[serde(default)]
    pub quota: Vec<PathBuf>,
    /// The process whose sandbox this already is: a command beside an instance joins it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub beside: Option<ProcessIdentity>,
    /// The image that [`files`](Self::files) contain, which is the root directory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image: Option<ImageRoot>,
    /// The users of the sandbox's own user namespace, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub users: Option<UserRange>,
    /// The sandbox's own network; none if it uses the machine's network.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub network: Option<Network>,
    /// The run's importance when memory runs out; none if an older heart started the run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rank: Option<MemoryRank>,
    /// True if its system calls are filtered.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub filters_calls: bool,
    /// True if it has only the node's programs, without the package's Debian packages.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ignores_apt_layer: bool,
}

/// The files of a package.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Files {
    /// A shared tree, with the changes of this instance in a layer above it.
    Layered {
        /// The shared tree.
        tree: PathBuf,
        /// A directory with `files` and `work`.
        layer: PathBuf,
    },
    /// A directory of this instance alone.
    Own(PathBuf),
}

/// A file or directory of the node that the sandbox shows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mount {
    /// The path on the node.
    pub outside: PathBuf,
    /// The path in the sandbox.
    pub inside: PathBuf,
    /// Whether processes may write to the mount, as far as its permissions allow.
    #[serde(default)]
    pub is_writable: bool,
}

impl Mount {
    /// A read-only mount at the same path as on the node.
    pub(crate) fn at_same_path(path: impl Into<PathBuf>) -> Self {
        let path = path.into();
        Self::read(path.clone(), path)
    }

    /// A read-only mount.
    pub(crate) fn read(outside: impl Into<PathBuf>, inside: impl Into<PathBuf>) -> Self {
        Self { outside: outside.into(), inside: inside.into(), is_writable: false }
    }

    /// A writable mount.
    pub(crate) fn write(outside: impl Into<PathBuf>, inside: impl Into<PathBuf>) -> Self {
        Self { is_writable: true, ..Self::read(outside, inside) }
    }
}

impl Sandbox {
    /// Gives future children of the calling process their own PID namespace.
    ///
    /// Without root, this needs a new user namespace, in which only one user exists.
    pub(crate) fn create_pid_namespace(&self) -> io::Result<()> {
        if geteuid().is_root() {
            return Ok(unshare(CloneFlags::CLONE_NEWPID)?);
        }

        let user = Uid::effective().as_raw();
        let group = Gid::effective().as_raw();
        let (inside_user, inside_group) = self.users.as_ref().map_or((user, group), |users| (users.user, users.group));

        unshare(CloneFlags::CLONE_NEWUSER | CloneFlags::CLONE_NEWPID)?;
        fs::write("/proc/self/setgroups", "deny")?;
        fs::write("/proc/self/uid_map", format!("{inside_user} {user} 1"))?;
        fs::write("/proc/self/gid_map", format!("{inside_group} {group} 1"))
    }

    /// The user on the node as whom the processes start; none if the heart cannot change users.
    pub(crate) fn process_user(&self) -> Option<u32> {
        self.users.as_ref().and_then(UserRange::host_user).or(self.user)
    }

    /// True if the program is process 1 of its PID namespace.
    pub(crate) fn runs_init(&self) -> bool {
        self.beside.is_none() && self.image.as_ref().is_some_and(|image| image.is_init)
    }

    /// Creates the control group and the disk quota.
    pub(crate) fn apply_limits(&self) -> io::Result<()> {
        if self.beside.is_some() {
            return Ok(());
        }

        let limited = match &self.group {
            Some(group) => group.create(&self.limits),
            None => Ok(()),
        };
        limited
            .and_then(|()| quota::apply_limit(&self.heart, &self.quota, self.limits.disk))
            .map_err(with_context("could not set its limits"))
    }

    /// How often the limits stopped these processes.
    pub(crate) fn refused(&self) -> LimitEvents {
        self.group.as_ref().map(Group::refused).unwrap_or_default()
    }

    /// Removes what remains after the last process. If that fails, the heart's housekeeping removes it later.
    pub(crate) fn clean_up(&self) {
        if self.beside.is_none()
            && let Some(group) = &self.group
        {
            group.remove().ok();
        }
    }

    /// Builds the sandbox around the calling process, and switches to the application's user. `users` is the user
    /// namespace to enter.
    ///
    /// # Errors
    /// Says which part could not be set up.
    pub(crate) fn enter(&self, users: Option<&fs::File>) -> io::Result<()> {
        self.set_up(users).and_then(|()| self.filter_calls()).map_err(with_context("could not build its sandbox"))
    }

    fn filter_calls(&self) -> io::Result<()> {
        if !self.filters_calls {
            return Ok(());
        }

        let may_mount = self.users.as_ref().is_some_and(|users| users.may_mount);
        let filter = if may_mount { CallFilter::ImageBuild } else { CallFilter::Application };
        filter.install().map_err(with_context("the filter of system calls"))
    }

    fn set_up(&self, users: Option<&fs::File>) -> io::Result<()> {
        // The umask of a system service may exclude all other users.
        rustix::process::umask(Mode::from_raw_mode(0o022));
        let profile = apparmor::ProfileSwitch::prepare();

        if let Some(rank) = self.rank {
            rank.apply();
        }
        if let Some(group) = &self.group {
            group.join().map_err(with_context("its control group"))?;
        }

        if self.beside.is_some() {
            self.join_sandbox()?;
        } else {
            let namespaces = CloneFlags::CLONE_NEWNS | CloneFlags::CLONE_NEWIPC | CloneFlags::CLONE_NEWCGROUP;
            unshare(namespaces).map_err(with_context("namespaces"))?;
            self.build(users)?;
        }

        profile.enter();
        if let Some(range) = &self.users {
            return range.enter(users).map_err(with_context("the users of its namespace"));
        }
        let Some(user) = self.user else {
            return Ok(());
        };

        let group = Gid::from_raw(user);
        // Programs open `/dev/stdout` by name.
        fchown(rustix::stdio::stdout(), Some(user), Some(user)).map_err(with_context("its output"))?;
        nix::unistd::setgroups(&[])
            .and_then(|()| nix::unistd::setresgid(group, group, group))
            .and_then(|()| {
                let user = Uid::from_raw(user);
                nix::unistd::setresuid(user, user, user)
            })
            .map_err(with_context("the application's user"))
    }

    /// The path on the node of what a process sees at `path`, with links resolved.
    pub(crate) fn host_path(&self, path: &Path) -> PathBuf {
        let mut sandbox_path = path.to_owned();
        for _ in 0..LINKS_MAX {
            let mapped = self.map_to_host(&sandbox_path);
            let Ok(target) = fs::read_link(&mapped) else {
                return mapped;
            };
            // A relative target replaces the last component, and an absolute target replaces the whole path.
            sandbox_path.pop();
            sandbox_path.push(target);
        }
        self.map_to_host(path)
    }

    fn map_to_host(&self, path: &Path) -> PathBuf {
        if let Ok(relative) = path.strip_prefix(&self.home) {
            return match &self.files {
                Files::Own(directory) => self.heart.join(directory).join(relative),
                Files::Layered { tree, layer } => {
                    let changed = self.heart.join(layer).join(LAYER_FILES).join(relative);
                    match changed.symlink_metadata() {
                        Ok(_) => changed,
                        Err(_) => self.heart.join(tree).join(relative),
                    }
                }
            };
        }

        let mounted = self.mounts.iter().rev().find_map(|mount| {
            let relative = path.strip_prefix(&mount.inside).ok()?;
            Some(mount.outside.join(relative))
        });
        mounted.unwrap_or_else(|| path.to_owned())
    }
}

/// The work directory of overlayfs, in a layer.
pub(crate) const LAYER_WORK: &str = "work";

/// Adds what failed to an error.
fn with_context<E: Into<io::Error>>(action: &str) -> impl FnOnce(E) -> io::Error + use<'_, E> {
    move |error| {
        let error = error.into();
        io::Error::new(error.kind(), format!("{action}: {error}"))
    }
}

#[cfg(test)]
mod tests;
