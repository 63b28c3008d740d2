//! Builds a sandbox: a tmpfs with the package and parts of the node mounted in it.
//!
//! It creates all mount points, then mounts what is read-only and makes it so in one call, and last mounts what is
//! writable. At the end, the sandbox is the root directory of the process, and the node's file systems are unmounted.

use std::fs::{self, File, Permissions};
use std::io::{self, Write as _};
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};

use nix::mount::{MntFlags, MsFlags, mount, umount2};
use rustix::fs::{Mode, OFlags, ResolveFlags, mkdirat, openat, openat2};
use rustix::io::Errno;
use rustix::process::{chdir, getegid, geteuid};

use super::{Files, LAYER_WORK, Mount, NODE_SETTINGS, SETTINGS, Sandbox, read_only, with_context};
use crate::machine::directories::LAYER_FILES;

/// An empty directory in the heart's directory, on which a sandbox is built.
pub(crate) const NEW_ROOT: &str = "house";

/// The name of every application's user in the sandbox.
const USER_NAME: &str = "app";

/// Harmless devices that programs expect in `/dev`.
const DEVICES: [&str; 6] = ["null", "zero", "full", "random", "urandom", "tty"];

/// Other paths at which programs look for their own descriptors.
const DEVICE_LINKS: [(&str, &str); 5] = [
    ("fd", "/proc/self/fd"),
    ("stdin", "/proc/self/fd/0"),
    ("stdout", "/proc/self/fd/1"),
    ("stderr", "/proc/self/fd/2"),
    ("ptmx", "pts/ptmx"),
];

/// Directories of the sandbox itself, with their modes.
const DIRECTORIES: [(&str, u32); 7] =
    [("dev", 0o755), ("proc", 0o555), ("sys", 0o555), ("run", 0o755), ("var", 0o755), ("home", 0o755), ("tmp", 0o1777)];

impl Sandbox {
    /// Makes the sandbox the root of the calling process, which has its own mount namespace.
    pub(super) fn build(&self, users: Option<&File>) -> io::Result<()> {
        // The paths of layers are relative to the heart's directory.
        chdir(&self.heart).map_err(with_context("the heart's directory"))?;
        let recursive = MsFlags::MS_REC | MsFlags::MS_PRIVATE;
        attach(None, Path::new("/"), None, recursive, None).map_err(with_context("mounts"))?;

        let new_root = self.heart.join(NEW_ROOT);
        if let Some(image) = &self.image {
            return self.build_image(image, &new_root, users);
        }

        mount_tmpfs(&new_root, "mode=755")?;
        self.make_mount_points(&new_root)?;
        for mount in self.mounts.iter().filter(|mount| !mount.is_writable) {
            add_mount(mount, &new_root)?;
        }
        self.mount_apt_layer(&new_root).map_err(with_context("its Debian packages"))?;
        self.hide(&new_root)?;
        self.make_etc(&new_root).map_err(with_context(SETTINGS))?;
        self.mount_kernel_fs(&new_root)?;
        read_only::apply(&new_root).map_err(with_context("the read-only mounts"))?;

        self.mount_package(&new_root)?;
        make_devices(&new_root.join("dev"))?;
        for mount in self.mounts.iter().filter(|mount| mount.is_writable) {
            if is_device(mount) {
                make_mount_point(mount, &new_root).map_err(with_context(&mount.inside.to_string_lossy()))?;
            }
            mount_writable(mount, &new_root).map_err(with_context(&mount.inside.to_string_lossy()))?;
        }
        self.hide(&new_root)?;
        mount_proc(&new_root)?;

        if let Some(kept_mounts) = &self.kept {
            kept_mounts.mount(&under_root(&new_root, &self.home))?;
        }
        switch_root(&new_root).map_err(with_context("the root directory"))
    }

    /// Covers the hidden paths at every place where the sandbox shows them.
    pub(super) fn hide(&self, new_root: &Path) -> io::Result<()> {
        for path in &self.hidden {
            hide(&under_root(new_root, path))?;
            if let Ok(relative) = path.strip_prefix(SETTINGS) {
                hide(&under_root(new_root, &Path::new(NODE_SETTINGS).join(relative)))?;
            }
        }
        Ok(())
    }

    /// Creates all mount points before anything of the node is mounted, so that nothing on the node changes.
    fn make_mount_points(&self, new_root: &Path) -> io::Result<()> {
        for (name, mode) in DIRECTORIES {
            let directory = new_root.join(name);
            fs::create_dir(&directory)?;
            fs::set_permissions(&directory, Permissions::from_mode(mode))?;
        }

        symlink("../run", new_root.join("var/run"))?;
        fs::create_dir_all(under_root(new_root, &self.home))?;
        for mount in self.mounts.iter().filter(|mount| !is_device(mount)) {
            make_mount_point(mount, new_root).map_err(with_context(&mount.inside.to_string_lossy()))?;
        }
        Ok(())
    }

    /// Creates `/etc` with links to the node's files, except the files that name users. Mounts would not last: these
    /// files are often replaced, and a mount disappears with the file below it.
    fn make_etc(&self, new_root: &Path) -> io::Result<()> {
        if self.mounts.iter().any(|mount| mount.inside == Path::new(SETTINGS)) {
            // The administrator mounts the node's own `/etc`, which must not be changed.
            return Ok(());
        }

        let user = self.user.unwrap_or_else(|| geteuid().as_raw());
        let group = self.user.unwrap_or_else(|| getegid().as_raw());
        let home = self.home.display();
        let account_lines = [
            ("passwd", format!("{USER_NAME}:x:{user}:{group}:{USER_NAME}:{home}:/bin/sh\n")),
            ("group", format!("{USER_NAME}:x:{group}:\n")),
        ];

        let etc = new_root.join("etc");
        fs::create_dir_all(&etc)?;
        for entry in fs::read_dir(under_root(new_root, Path::new(NODE_SETTINGS)))? {
            let entry = entry?;
            let outside = entry.path();
            let name = entry.file_name();
            let inside = etc.join(&name);
            if inside.symlink_metadata().is_ok() {
                // An administrator mounts this file.
                continue;
            }
            if let Some((_, line)) = account_lines.iter().find(|(file_name, _)| name == *file_name) {
                let mut file = File::create(inside)?;
                // The first entry wins.
                file.write_all(line.as_bytes())?;
                // Always read the node's file, because the application's layer may have a link to any file there.
                file.write_all(&fs::read(Path::new(SETTINGS).join(name))?)?;
            } else {
                let target = if entry.file_type()?.is_symlink() {
                    // The target may be relative to `/etc`.
                    fs::read_link(outside)?
                } else {
                    Path::new(NODE_SETTINGS).join(name)
                };
                symlink(target, inside)?;
            }
        }
        Ok(())
    }

    /// Mounts `/sys`, with the control group of these processes.
    pub(super) fn mount_kernel_fs(&self, new_root: &Path) -> io::Result<()> {
        let system = new_root.join("sys");
        if attach(None, &system, Some("sysfs"), MsFlags::empty(), None).is_err() {
            // Only root can mount another sysfs.
            return bind(Path::new("/sys"), &system).map_err(with_context("/sys"));
        }

        let groups = system.join("fs/cgroup");
        match &self.group {
            Some(group) if groups.is_dir() => group.show(&groups).map_err(with_context("control groups")),
            _ => Ok(()),
        }
    }

    pub(super) fn mount_package(&self, new_root: &Path) -> io::Result<()> {
        let home = under_root(new_root, &self.home);
        let mounted = match &self.files {
            // An earlier script of a build may have replaced the directory, in the build's workspace.
            Files::Own(directory) if directory.is_symlink() => Err(nix::errno::Errno::ENOTDIR),
            Files::Own(directory) => bind(directory, &home),
            Files::Layered { tree, layer } => {
                let tree = tree.display();
                let layer = layer.display();
                let mut options =
                    format!("lowerdir={tree},upperdir={layer}/{LAYER_FILES},workdir={layer}/{LAYER_WORK},index=off");
                // Without this option, directories of the package cannot be renamed.
                options.push_str(if self.user.is_some() { ",redirect_dir=on" } else { ",userxattr" });
                let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV;
                attach(None, &home, Some("overlay"), flags, Some(&options))
            }
        };
        mounted.map_err(with_context(&self.home.to_string_lossy()))
    }
}

/// Mounts `/proc` for the PID namespace of the calling process.
pub(super) fn mount_proc(new_root: &Path) -> io::Result<()> {
    let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC;
    attach(None, &new_root.join("proc"), Some("proc"), flags, None).map_err(with_context("/proc"))
}

/// True for writable mounts below `/dev`, which the sandbox creates later than other mount points.
fn is_device(mount: &Mount) -> bool {
    mount.is_writable && mount.inside.starts_with("/dev")
}

/// The path of a file of the sandbox while it is being built.
pub(super) fn under_root(new_root: &Path, path: &Path) -> PathBuf {
    new_root.join(path.strip_prefix("/").unwrap_or(path))
}

fn make_mount_point(mount: &Mount, new_root: &Path) -> io::Result<()> {
    let target = under_root(new_root, &mount.inside);
    if let Some(directory) = target.parent() {
        fs::create_dir_all(directory)?;
    }

    if mount.outside == mount.inside && mount.outside.is_symlink() {
        return match symlink(fs::read_link(&mount.outside)?, target) {
            // The link is mounted twice.
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
            created => created,
        };
    }
    if mount.outside.is_dir() {
        return fs::create_dir_all(target);
    }
    File::create(target).map(drop)
}

fn add_mount(mount: &Mount, new_root: &Path) -> io::Result<()> {
    let target = under_root(new_root, &mount.inside);
    if target.is_symlink() {
        return Ok(());
    }
    bind(&mount.outside, &target).map_err(with_context(&mount.outside.to_string_lossy()))
}

/// Like [`add_mount`], but the application may have changed the directories there in an earlier run.
pub(super) fn mount_writable(mount: &Mount, new_root: &Path) -> io::Result<()> {
    if mount.outside.is_symlink() {
        return add_mount(mount, new_root);
    }

    let root = File::open(new_root)?;
    let inside = mount.inside.strip_prefix("/").unwrap_or(&mount.inside);
    let target = match (inside.parent(), inside.file_name()) {
        (Some(parent), Some(name)) if !mount.outside.is_dir() => {
            let flags = OFlags::CREATE | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
            let directory = open_or_create(&root, parent)?;
            openat(directory, name, flags, Mode::from_raw_mode(0o644))?
        }
        _ => open_or_create(&root, inside)?,
    };

    let target = format!("/proc/self/fd/{}", target.as_raw_fd());
    Ok(bind(&mount.outside, Path::new(&target))?)
}

/// Opens a directory of the sandbox. Symlinks are resolved inside the sandbox's root, so they never point to the node's
/// files.
pub(super) fn open_or_create(root: &File, inside: &Path) -> io::Result<OwnedFd> {
    if inside.as_os_str().is_empty() {
        return Ok(root.try_clone()?.into());
    }

    let open = || {
        let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
        openat2(root, inside, flags, Mode::empty(), ResolveFlags::IN_ROOT)
    };
    if matches!(open(), Err(Errno::NOENT))
        && let Some(parent) = inside.parent()
        && let Some(name) = inside.file_name()
    {
        mkdirat(open_or_create(root, parent)?, name, Mode::from_raw_mode(0o755))?;
    }
    Ok(open()?)
}

/// Covers a directory that was mounted together with its parent.
fn hide(target: &Path) -> io::Result<()> {
    if !target.is_dir() {
        return Ok(());
    }
    mount_tmpfs(target, "mode=000,size=4k")
}

pub(super) fn make_devices(mount_point: &Path) -> io::Result<()> {
    mount_tmpfs(mount_point, "mode=755,size=64k")?;
    for name in DEVICES {
        let outside = Path::new("/dev").join(name);
        let inside = mount_point.join(name);
        if outside.exists() {
            File::create(&inside)?;
            bind(&outside, &inside).map_err(with_context(name))?;
        }
    }

    for (name, target) in DEVICE_LINKS {
        symlink(target, mount_point.join(name))?;
    }

    for name in ["pts", "shm"] {
        fs::create_dir(mount_point.join(name))?;
    }
    mount_tmpfs(&mount_point.join("shm"), "mode=1777")?;
    let flags = MsFlags::MS_NOSUID | MsFlags::MS_NOEXEC;
    let options = Some("newinstance,ptmxmode=0666,mode=0620");
    attach(None, &mount_point.join("pts"), Some("devpts"), flags, options).map_err(with_context("/dev/pts"))
}

/// Makes the sandbox the root, and unmounts the old root.
pub(super) fn switch_root(new_root: &Path) -> nix::Result<()> {
    nix::unistd::chdir(new_root)?;
    // This puts the old root above the new one, where it can be unmounted.
    nix::unistd::pivot_root(".", ".")?;
    umount2(".", MntFlags::MNT_DETACH)?;
    nix::unistd::chdir("/")
}

fn mount_tmpfs(target: &Path, options: &str) -> io::Result<()> {
    let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV;
    attach(None, target, Some("tmpfs"), flags, Some(options)).map_err(with_context(&target.to_string_lossy()))
}

/// Makes a bind mount, which includes everything that is mounted below `outside`.
pub(super) fn bind(outside: &Path, inside: &Path) -> nix::Result<()> {
    attach(Some(outside), inside, None, MsFlags::MS_BIND | MsFlags::MS_REC, None)
}

pub(super) fn attach(
    source: Option<&Path>,
    target: &Path,
    kind: Option<&str>,
    flags: MsFlags,
    options: Option<&str>,
) -> nix::Result<()> {
    // The source that lists of mounts show if there is none.
    let name = kind.map(Path::new);
    mount(source.or(name), target, kind, flags, options)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn application_symlink_cannot_reach_a_host_directory() {
        let target = tempfile::tempdir().unwrap();
        let [new_root, node] = ["site", "node"].map(|name| target.path().join(name));
        fs::create_dir_all(new_root.join("tmp")).unwrap();
        fs::create_dir(&node).unwrap();
        symlink(&node, new_root.join("tmp/planted")).unwrap();
        let root = File::open(&new_root).unwrap();

        let planted = open_or_create(&root, Path::new("tmp/planted/deep"));
        let plain = open_or_create(&root, Path::new("tmp/plain/deep"));

        assert!(planted.is_err());
        assert_eq!(fs::read_dir(&node).unwrap().count(), 0);
        assert!(plain.is_ok() && new_root.join("tmp/plain/deep").is_dir());
    }
}
