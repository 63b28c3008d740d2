//! Builds the sandbox of an image, whose files are the root directory.
//!
//! The image controls every path in it, so mount points are opened as from inside, and never by their names.

use std::fs::File;
use std::io;
use std::os::fd::{AsFd, AsRawFd as _};
use std::os::unix::fs::{MetadataExt as _, fchown, lchown, symlink};
use std::path::{Path, PathBuf};

use common::application::image::Volume;
use nix::sched::{CloneFlags, unshare};
use rustix::fs::{AtFlags, Mode, OFlags, ResolveFlags, openat, openat2, unlinkat};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};

use super::build::{bind, make_devices, mount_proc, mount_writable, open_or_create, switch_root, under_root};
use super::{Sandbox, open_below, read_only, with_context};

/// The directory in which the volumes of single files are mounted.
const FILE_VOLUMES: &str = "/.pm-kept";

/// The image of a sandbox.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageRoot {
    /// The hostname. It is the same for every version, because programs name their data after it.
    pub hostname: String,
    /// The working directory, which is created if the image lacks it.
    pub directory: PathBuf,
    /// The volumes, each after the volumes above it.
    pub volumes: Vec<VolumeMount>,
    /// The files and directories that are mounted over the volumes above them.
    #[serde(default)]
    pub files: Vec<FileMount>,
    /// The paths of the volumes and files that are read-only.
    #[serde(default)]
    pub read_only: Vec<PathBuf>,
    /// True if the program is process 1.
    pub is_init: bool,
    /// True if the program may exit when it has done its work.
    #[serde(default)]
    pub may_exit: bool,
    /// For `apt-get`: the directory for its changes to the node's system, which it sees in place of an image.
    pub system_changes: Option<PathBuf>,
}

/// A volume of a sandbox.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeMount {
    /// The directory of the service that stores the volume.
    pub store: PathBuf,
    /// The name of the volume in that directory.
    pub name: String,
    /// The path in the sandbox.
    pub inside: PathBuf,
    /// The path that becomes a link to the volume's file of the same name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub link: Option<PathBuf>,
}

impl VolumeMount {
    /// The mount of a volume in `store`. A database is linked, because SQLite puts its journals next to the real file.
    pub(crate) fn new(store: &Path, volume: &Volume) -> Self {
        let path = PathBuf::from(&volume.path);
        let (inside, link) =
            if volume.is_file { (Path::new(FILE_VOLUMES).join(&volume.name), Some(path)) } else { (path, None) };
        Self { store: store.to_owned(), name: volume.name.clone(), inside, link }
    }
}

/// A file or a directory of a sandbox that is not part of a volume.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileMount {
    /// The path on the node; none for what the image has at the same path.
    pub outside: Option<PathBuf>,
    /// The path in the sandbox.
    pub inside: PathBuf,
}

impl Sandbox {
    /// Makes the image the root of the calling process.
    pub(super) fn build_image(&self, image: &ImageRoot, site: &Path, users: Option<&File>) -> io::Result<()> {
        unshare(CloneFlags::CLONE_NEWUTS)?;
        nix::unistd::sethostname(&image.hostname).map_err(with_context("its hostname"))?;
        self.mount_package(site)?;

        let root = File::open(site)?;
        for name in ["proc", "sys", "dev"] {
            // Nothing runs in these files yet, so they are still directories when they are used by name.
            open_or_create(&root, Path::new(name))?;
            open_below(&root, Path::new(name), OFlags::PATH | OFlags::DIRECTORY).map_err(with_context(name))?;
        }

        if let Some((changes, users)) = image.system_changes.as_ref().zip(users) {
            self.mount_system(site, changes, users).map_err(with_context("the writable system"))?;
            self.hide(site)?;
        }
        for volume in &image.volumes {
            self.link_file(volume, &root).map_err(with_context(&format!("the volume {}", volume.name)))?;
        }

        self.mount_volumes_and_files(image, &root)?;
        for mount in &self.mounts {
            remove_link(&root, &mount.inside);
            mount_writable(mount, site).map_err(with_context(&mount.inside.to_string_lossy()))?;
        }

        self.make_directory(&root, &image.directory).map_err(with_context("its working directory"))?;
        for path in &image.read_only {
            open_path(&root, path)
                .and_then(|mount| read_only::apply_to_one(&mount))
                .map_err(with_context(&format!("the read-only {}", path.display())))?;
        }

        // These mounts come last, so that no link of the image leads the steps above into them.
        self.mount_kernel_fs(site)?;
        read_only::apply(&site.join("sys")).map_err(with_context("/sys"))?;
        make_devices(&site.join("dev"))?;
        mount_proc(site)?;
        switch_root(site).map_err(with_context("the root directory"))
    }

    /// Mounts each volume or file after the mounts above it. All sources are opened first, because a volume may cover a
    /// file of the image.
    fn mount_volumes_and_files(&self, image: &ImageRoot, root: &File) -> io::Result<()> {
        let volumes = image.volumes.iter().map(|volume| {
            let flags = OFlags::PATH | OFlags::DIRECTORY;
            let source =
                File::open(&volume.store).and_then(|store| Ok(open_below(&store, Path::new(&volume.name), flags)?));
            (&volume.inside, source)
        });
        let files = image.files.iter().map(|file| match &file.outside {
            Some(outside) => (&file.inside, File::open(outside)),
            None => (&file.inside, open_path(root, &file.inside)),
        });

        let mut sources: Vec<_> = volumes.chain(files).collect();
        sources.sort_by_key(|(inside, _)| *inside);
        for (inside, source) in sources {
            source
                .and_then(|source| self.mount_inside(&source, inside, root))
                .map_err(with_context(&format!("the volume {}", inside.display())))?;
        }
        Ok(())
    }

    /// Puts the link of a volume for a single file in place of the image's file.
    fn link_file(&self, volume: &VolumeMount, root: &File) -> io::Result<()> {
        let Some((parent, name)) = volume.link.as_ref().and_then(|link| link.parent().zip(link.file_name())) else {
            return Ok(());
        };

        let parent = self.make_directory(root, parent)?;
        match unlinkat(&parent, name, AtFlags::empty()) {
            Ok(()) | Err(Errno::NOENT) => {}
            Err(error) => return Err(error.into()),
        }
        let link = descriptor_path(&parent).join(name);
        symlink(volume.inside.join(name), &link)?;
        lchown(link, self.process_user(), self.process_user())
    }

    fn mount_inside(&self, source: &File, inside: &Path, root: &File) -> io::Result<()> {
        let target = match inside.parent().zip(inside.file_name()) {
            Some((parent, name)) if !source.metadata()?.is_dir() => {
                let parent = self.make_directory(root, parent)?;
                let flags = OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
                match openat(&parent, name, flags, Mode::from_raw_mode(0o644)) {
                    Ok(created) => fchown(&created, self.process_user(), self.process_user())?,
                    Err(Errno::EXIST) => {}
                    Err(error) => return Err(error.into()),
                }
                open_path(root, inside)?
            }
            _ => self.make_directory(root, inside)?,
        };

        let identity = |file: &File| file.metadata().map(|metadata| (metadata.dev(), metadata.ino()));
        if identity(&target)? == identity(root)? {
            // Other instances could then change the paths that are used by name.
            return Err(io::Error::other("it is a link to the root directory"));
        }
        Ok(bind(&descriptor_path(source), &descriptor_path(&target))?)
    }

    /// Opens a directory of the image. Missing directories are created for the image's user.
    fn make_directory(&self, root: &File, path: &Path) -> io::Result<File> {
        match (open_inside(root, path), path.parent()) {
            (Err(error), Some(parent)) if error.kind() == io::ErrorKind::NotFound => {
                self.make_directory(root, parent)?;
                open_or_create(root, &under_root(Path::new(""), path))?;
                let created = open_inside(root, path)?;
                fchown(&created, self.process_user(), self.process_user())?;
                Ok(created)
            }
            (opened, _) => opened,
        }
    }
}

fn open_inside(root: &File, directory: &Path) -> io::Result<File> {
    let flags = OFlags::DIRECTORY | OFlags::CLOEXEC;
    Ok(openat2(root, directory, flags, Mode::empty(), ResolveFlags::IN_ROOT)?.into())
}

fn open_path(root: &File, path: &Path) -> io::Result<File> {
    let flags = OFlags::PATH | OFlags::CLOEXEC;
    Ok(openat2(root, path, flags, Mode::empty(), ResolveFlags::IN_ROOT)?.into())
}

/// Removes a link where a file must be mounted, such as `/etc/resolv.conf`. If that fails, so does the mount.
fn remove_link(root: &File, path: &Path) {
    if let Some((parent, name)) = path.parent().zip(path.file_name())
        && let Ok(parent) = open_inside(root, parent)
        && descriptor_path(&parent).join(name).is_symlink()
    {
        unlinkat(parent, name, AtFlags::empty()).ok();
    }
}

/// The path of an open file descriptor under `/proc`.
pub(crate) fn descriptor_path(file: &impl AsFd) -> PathBuf {
    format!("/proc/self/fd/{}", file.as_fd().as_raw_fd()).into()
}
