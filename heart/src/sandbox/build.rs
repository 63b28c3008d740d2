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

use super::{Files, LAYER_WORK, Mount, NODE_SETTINGS, SETTINGS, Sandbox, read_only, said};
use crate::machine::directories::LAYER_FILES;

/// An empty directory in the heart's directory, on which a sandbox is built.
pub(crate) const SITE: &str = "house";

/// The name of every application's user in the sandbox.
const USER: &str = "app";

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
const DIRECTORIES: [(&str, u32); 7] = [
    ("dev", 0o755),
    ("proc", 0o555),
    ("sys", 0o555),
    ("run", 0o755),
    ("var", 0o755),
    ("home", 0o755),
    ("tmp", 0o1777),
];

impl Sandbox {
    /// Makes the sandbox the root of the calling process, which has its own mount namespace.
    pub(super) fn build(&self, users: Option<&File>) -> io::Result<()> {
        // The paths of layers are relative to it.
        chdir(&self.heart).map_err(said("the heart's directory"))?;
        let everything = MsFlags::MS_REC | MsFlags::MS_PRIVATE;
        attach(None, Path::new("/"), None, everything, None).map_err(said("mounts"))?;
        let site = self.heart.join(SITE);
        if let Some(image) = &self.image {
            return self.build_image(image, &site, users);
        }
        memory(&site, "mode=755")?;
        self.make_places(&site)?;
        for one in self.mounts.iter().filter(|one| !one.is_writable) {
            bring(one, &site)?;
        }
        self.mount_apt_layer(&site)
            .map_err(said("its Debian packages"))?;
        self.hide(&site)?;
        self.name_user(&site).map_err(said(SETTINGS))?;
        self.show_kernel(&site)?;
        read_only::make(&site).map_err(said("the read-only mounts"))?;
        self.bring_package(&site)?;
        make_devices(&site.join("dev"))?;
        for one in self.mounts.iter().filter(|one| one.is_writable) {
            if is_device(one) {
                make_place(one, &site).map_err(said(&one.inside.to_string_lossy()))?;
            }
            bring_writable(one, &site).map_err(said(&one.inside.to_string_lossy()))?;
        }
        self.hide(&site)?;
        show_processes(&site)?;
        if let Some(kept) = &self.kept {
            kept.mount(&within(&site, &self.home))?;
        }
        settle(&site).map_err(said("the root directory"))
    }

    /// Covers the hidden paths at every place where the sandbox shows them.
    pub(super) fn hide(&self, site: &Path) -> io::Result<()> {
        for path in &self.hidden {
            hide(&within(site, path))?;
            if let Ok(below) = path.strip_prefix(SETTINGS) {
                hide(&within(site, &Path::new(NODE_SETTINGS).join(below)))?;
            }
        }
        Ok(())
    }

    /// Creates all mount points before anything of the node is mounted, so that nothing on the node changes.
    fn make_places(&self, site: &Path) -> io::Result<()> {
        for (name, mode) in DIRECTORIES {
            let directory = site.join(name);
            fs::create_dir(&directory)?;
            fs::set_permissions(&directory, Permissions::from_mode(mode))?;
        }
        symlink("../run", site.join("var/run"))?;
        fs::create_dir_all(within(site, &self.home))?;
        for one in self.mounts.iter().filter(|one| !is_device(one)) {
            make_place(one, site).map_err(said(&one.inside.to_string_lossy()))?;
        }
        Ok(())
    }

    /// Creates `/etc` with links to the node's files, except those that name users. Mounts would not last: these files
    /// are often replaced, and a mount disappears with the file below it.
    fn name_user(&self, site: &Path) -> io::Result<()> {
        if self
            .mounts
            .iter()
            .any(|one| one.inside == Path::new(SETTINGS))
        {
            // The administrator mounts the node's own `/etc`, which must not be changed.
            return Ok(());
        }
        let user = self.user.unwrap_or_else(|| geteuid().as_raw());
        let group = self.user.unwrap_or_else(|| getegid().as_raw());
        let home = self.home.display();
        let own = [
            (
                "passwd",
                format!("{USER}:x:{user}:{group}:{USER}:{home}:/bin/sh\n"),
            ),
            ("group", format!("{USER}:x:{group}:\n")),
        ];
        let place = site.join("etc");
        fs::create_dir_all(&place)?;
        for entry in fs::read_dir(within(site, Path::new(NODE_SETTINGS)))? {
            let entry = entry?;
            let (outside, name) = (entry.path(), entry.file_name());
            let inside = place.join(&name);
            if inside.symlink_metadata().is_ok() {
                // An administrator mounts this one.
                continue;
            }
            if let Some((_, line)) = own.iter().find(|(own, _)| name == *own) {
                let mut file = File::create(inside)?;
                // The first entry wins.
                file.write_all(line.as_bytes())?;
                // Always the node's, because the application's layer may have a link to any file there.
                file.write_all(&fs::read(Path::new(SETTINGS).join(name))?)?;
            } else {
                let target = match entry.file_type()?.is_symlink() {
                    // The target may be relative to `/etc`.
                    true => fs::read_link(outside)?,
                    false => Path::new(NODE_SETTINGS).join(name),
                };
                symlink(target, inside)?;
            }
        }
        Ok(())
    }

    /// Mounts `/sys`, with the control group of these processes.
    pub(super) fn show_kernel(&self, site: &Path) -> io::Result<()> {
        let system = site.join("sys");
        if attach(None, &system, Some("sysfs"), MsFlags::empty(), None).is_err() {
            // Only root can mount another sysfs.
            return bind(Path::new("/sys"), &system).map_err(said("/sys"));
        }
        let groups = system.join("fs/cgroup");
        match &self.group {
            Some(group) if groups.is_dir() => group.show(&groups).map_err(said("control groups")),
            _ => Ok(()),
        }
    }

    pub(super) fn bring_package(&self, site: &Path) -> io::Result<()> {
        let home = within(site, &self.home);
        let brought = match &self.files {
            Files::Own(directory) => bind(directory, &home),
            Files::Layered { tree, layer } => {
                let (tree, layer) = (tree.display(), layer.display());
                let mut options = format!(
                    "lowerdir={tree},upperdir={layer}/{LAYER_FILES},workdir={layer}/{LAYER_WORK},index=off"
                );
                // Without this option, directories of the package cannot be renamed.
                options.push_str(if self.user.is_some() {
                    ",redirect_dir=on"
                } else {
                    ",userxattr"
                });
                let plain = MsFlags::MS_NOSUID | MsFlags::MS_NODEV;
                attach(None, &home, Some("overlay"), plain, Some(&options))
            }
        };
        brought.map_err(said(&self.home.to_string_lossy()))
    }
}

/// Mounts `/proc` for the PID namespace of the calling process.
pub(super) fn show_processes(site: &Path) -> io::Result<()> {
    let plain = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC;
    attach(None, &site.join("proc"), Some("proc"), plain, None).map_err(said("/proc"))
}

/// True for writable mounts below `/dev`, which the sandbox creates later than other mount points.
fn is_device(one: &Mount) -> bool {
    one.is_writable && one.inside.starts_with("/dev")
}

/// The path of a file of the sandbox while it is being built.
pub(super) fn within(site: &Path, path: &Path) -> PathBuf {
    site.join(path.strip_prefix("/").unwrap_or(path))
}

fn make_place(one: &Mount, site: &Path) -> io::Result<()> {
    let place = within(site, &one.inside);
    if let Some(directory) = place.parent() {
        fs::create_dir_all(directory)?;
    }
    if one.outside == one.inside && one.outside.is_symlink() {
        return match symlink(fs::read_link(&one.outside)?, place) {
            // It is mounted twice.
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
            made => made,
        };
    }
    if one.outside.is_dir() {
        return fs::create_dir_all(place);
    }
    File::create(place).map(drop)
}

fn bring(one: &Mount, site: &Path) -> io::Result<()> {
    let place = within(site, &one.inside);
    if place.is_symlink() {
        return Ok(());
    }
    bind(&one.outside, &place).map_err(said(&one.outside.to_string_lossy()))
}

/// Like [`bring`], but the application may have changed the directories there in an earlier run.
pub(super) fn bring_writable(one: &Mount, site: &Path) -> io::Result<()> {
    if one.outside.is_symlink() {
        return bring(one, site);
    }
    let root = File::open(site)?;
    let inside = one.inside.strip_prefix("/").unwrap_or(&one.inside);
    let place = match (inside.parent(), inside.file_name()) {
        (Some(parent), Some(name)) if !one.outside.is_dir() => {
            let flags = OFlags::CREATE | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
            let directory = open_or_make(&root, parent)?;
            openat(directory, name, flags, Mode::from_raw_mode(0o644))?
        }
        _ => open_or_make(&root, inside)?,
    };
    let place = format!("/proc/self/fd/{}", place.as_raw_fd());
    Ok(bind(&one.outside, Path::new(&place))?)
}

/// Opens a directory of the sandbox. Links are resolved as from inside, so they never lead to the node's files.
pub(super) fn open_or_make(root: &File, inside: &Path) -> io::Result<OwnedFd> {
    if inside.as_os_str().is_empty() {
        return Ok(root.try_clone()?.into());
    }
    let open = || {
        let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
        openat2(root, inside, flags, Mode::empty(), ResolveFlags::IN_ROOT)
    };
    if let (Err(Errno::NOENT), Some(parent), Some(name)) =
        (open(), inside.parent(), inside.file_name())
    {
        mkdirat(
            open_or_make(root, parent)?,
            name,
            Mode::from_raw_mode(0o755),
        )?;
    }
    Ok(open()?)
}

/// Covers a directory that was mounted together with its parent.
fn hide(place: &Path) -> io::Result<()> {
    if !place.is_dir() {
        return Ok(());
    }
    memory(place, "mode=000,size=4k")
}

pub(super) fn make_devices(place: &Path) -> io::Result<()> {
    memory(place, "mode=755,size=64k")?;
    for name in DEVICES {
        let (outside, inside) = (Path::new("/dev").join(name), place.join(name));
        if outside.exists() {
            File::create(&inside)?;
            bind(&outside, &inside).map_err(said(name))?;
        }
    }
    for (name, target) in DEVICE_LINKS {
        symlink(target, place.join(name))?;
    }
    for name in ["pts", "shm"] {
        fs::create_dir(place.join(name))?;
    }
    memory(&place.join("shm"), "mode=1777")?;
    let plain = MsFlags::MS_NOSUID | MsFlags::MS_NOEXEC;
    let options = Some("newinstance,ptmxmode=0666,mode=0620");
    attach(None, &place.join("pts"), Some("devpts"), plain, options).map_err(said("/dev/pts"))
}

/// Makes the sandbox the root, and unmounts the old one.
pub(super) fn settle(site: &Path) -> nix::Result<()> {
    nix::unistd::chdir(site)?;
    // This puts the old root above the new one, where it can be unmounted.
    nix::unistd::pivot_root(".", ".")?;
    umount2(".", MntFlags::MNT_DETACH)?;
    nix::unistd::chdir("/")
}

fn memory(place: &Path, options: &str) -> io::Result<()> {
    let plain = MsFlags::MS_NOSUID | MsFlags::MS_NODEV;
    attach(None, place, Some("tmpfs"), plain, Some(options)).map_err(said(&place.to_string_lossy()))
}

/// Includes everything that is mounted below.
pub(super) fn bind(outside: &Path, inside: &Path) -> nix::Result<()> {
    attach(
        Some(outside),
        inside,
        None,
        MsFlags::MS_BIND | MsFlags::MS_REC,
        None,
    )
}

pub(super) fn attach(
    source: Option<&Path>,
    place: &Path,
    kind: Option<&str>,
    flags: MsFlags,
    options: Option<&str>,
) -> nix::Result<()> {
    // The source that lists of mounts show if there is none.
    let name = kind.map(Path::new);
    mount(source.or(name), place, kind, flags, options)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn link_of_an_application_leads_to_no_directory_of_the_node() {
        let place = tempfile::tempdir().unwrap();
        let [site, node] = ["site", "node"].map(|name| place.path().join(name));
        fs::create_dir_all(site.join("tmp")).unwrap();
        fs::create_dir(&node).unwrap();
        symlink(&node, site.join("tmp/planted")).unwrap();
        let root = File::open(&site).unwrap();

        let planted = open_or_make(&root, Path::new("tmp/planted/deep"));
        let plain = open_or_make(&root, Path::new("tmp/plain/deep"));

        assert!(planted.is_err());
        assert_eq!(fs::read_dir(&node).unwrap().count(), 0);
        assert!(plain.is_ok() && site.join("tmp/plain/deep").is_dir());
    }
}
