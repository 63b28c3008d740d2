//! Project quotas, if the heart's file system supports them: they stop an instance from writing too much before the
//! next measurement.
//!
//! Measurements are still needed: they tell why an instance must end, and the owner of a file can move it out of its
//! project.
#![expect(unsafe_code, reason = "no library supports project quotas, which need structures of the kernel")]

use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use rustix::fs::{FlockOperation, flock};
use rustix::ioctl::{Getter, Setter, ioctl, opcode};

use super::with_context;

/// The kernel's `struct fsxattr`.
#[derive(Clone, Copy, Debug, Default)]
#[repr(C)]
struct Attributes {
    flags: u32,
    extent_size: u32,
    extents: u32,
    project: u32,
    copy_extent_size: u32,
    padding: [u8; 8],
}

/// `FS_IOC_FSGETXATTR`.
const GET_ATTRIBUTES: u32 = opcode::read::<Attributes>(b'X', 31);
/// `FS_IOC_FSSETXATTR`.
const SET_ATTRIBUTES: u32 = opcode::write::<Attributes>(b'X', 32);
/// `FS_XFLAG_PROJINHERIT`: new files belong to the project of their directory.
const INHERIT_PROJECT_FLAG: u32 = 0x200;
/// `PRJQUOTA`.
const BY_PROJECT: libc::c_int = 2;
/// The unit of a limit.
const BLOCK_BYTES: u64 = 1024;
/// How much may be written beyond a limit, so that the measurement sees that it was exceeded.
const SLACK_BYTES: u64 = 1 << 20;
/// Our first project number. It is far above the numbers that administrators use, which start at 1.
const FIRST_PROJECT: u32 = 1 << 31;
/// The file in the heart's directory that counts its projects.
const COUNTER_FILE: &str = "projects";

/// True if the file system of this empty directory supports project quotas.
pub(crate) fn is_supported(heart: &Path, directory: &Path) -> io::Result<bool> {
    if !is_enabled(directory)? {
        return Ok(false);
    }

    apply_limit(heart, &[directory.to_owned()], None).map(|()| true)
}

fn is_enabled(directory: &Path) -> io::Result<bool> {
    let device = fs::metadata(directory)?.dev();
    let device = format!("{}:{}", libc::major(device), libc::minor(device));
    let mounts = fs::read_to_string("/proc/self/mountinfo")?;
    Ok(has_option(&mounts, &device))
}

fn has_option(mounts: &str, device: &str) -> bool {
    mounts.lines().any(|mount| {
        let options = mount.rsplit(' ').next().unwrap_or_default();
        mount.split(' ').nth(2) == Some(device) && options.split(',').any(|option| option == "prjquota")
    })
}

/// Applies one limit to everything in these directories together, including new files. Without a limit, removes the
/// old limit. The first directory keeps its project, whichever version of `pm` chose that number.
pub(crate) fn apply_limit(heart: &Path, directories: &[PathBuf], limit: Option<u64>) -> io::Result<()> {
    let Some(first) = directories.first() else {
        return Ok(());
    };
    let first = File::open(first)?;
    let project = match attributes_of(&first)?.project {
        project @ FIRST_PROJECT.. => project,
        _ => new_project(heart, &first).map_err(with_context("the number of its quota"))?,
    };

    for path in directories {
        let directory = File::open(path)?;
        let mut attributes = attributes_of(&directory)?;
        if attributes.project == project {
            continue;
        }

        if fs::read_dir(path)?.next().is_some() {
            // Existing files could not be renamed: the disk had no quotas when they were written.
            return Ok(());
        }

        attributes.project = project;
        attributes.flags |= INHERIT_PROJECT_FLAG;
        // SAFETY: this request reads exactly this structure.
        unsafe { ioctl(&directory, Setter::<SET_ATTRIBUTES, Attributes>::new(attributes)) }
            .map_err(with_context("the project of its files"))?;
    }

    let blocks = limit.map_or(0, |limit| limit.saturating_add(SLACK_BYTES).div_ceil(BLOCK_BYTES));
    let mut quota = no_quota();
    quota.dqb_bhardlimit = blocks;
    quota.dqb_valid = libc::QIF_BLIMITS;
    quotactl(&first, libc::Q_SETQUOTA, project, &mut quota).map_err(with_context("the quota of its files"))
}

fn attributes_of(directory: &File) -> io::Result<Attributes> {
    // SAFETY: this request fills exactly this structure.
    Ok(unsafe { ioctl(directory, Getter::<GET_ATTRIBUTES, Attributes>::new()) }?)
}

/// The next project without files on the file system of `directory`.
///
/// Projects with files are skipped, because earlier versions derived numbers from inodes. So the counter need not be
/// flushed either.
fn new_project(heart: &Path, directory: &File) -> io::Result<u32> {
    let counter = host::write_in_place().read(true).open(heart.join(COUNTER_FILE))?;
    // Shims start at the same time.
    flock(&counter, FlockOperation::LockExclusive)?;

    let mut last_project = [0; 4];
    let has_counter = counter.read_at(&mut last_project, 0)? == last_project.len();
    let mut project = if has_counter { u32::from_le_bytes(last_project) } else { 0 };

    loop {
        // The largest number is not a valid project.
        project = (project.saturating_add(1) % u32::MAX) | FIRST_PROJECT;
        let mut quota = no_quota();
        match quotactl(directory, libc::Q_GETQUOTA, project, &mut quota) {
            Ok(()) if quota.dqb_curinodes > 0 => {}
            // XFS has no record of a project that was never used.
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            Ok(()) | Err(_) => break,
        }
    }

    counter.write_all_at(&project.to_le_bytes(), 0)?;
    Ok(project)
}

const fn no_quota() -> libc::dqblk {
    // SAFETY: the structure has only numbers, and zero means no limit.
    unsafe { std::mem::zeroed() }
}

/// Reads (`Q_GETQUOTA`) or sets (`Q_SETQUOTA`) the quota of a project on the file system of `directory`.
fn quotactl(directory: &File, command: libc::c_int, project: u32, quota: &mut libc::dqblk) -> io::Result<()> {
    // SAFETY: both commands use exactly this structure, which outlives the call.
    let result = unsafe {
        libc::syscall(
            libc::SYS_quotactl_fd,
            directory.as_raw_fd(),
            libc::QCMD(command, BY_PROJECT),
            project,
            std::ptr::from_mut(quota),
        )
    };
    match result {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quota_support_depends_on_mount_options() {
        let mounts = "22 1 8:1 / / rw,relatime shared:1 - ext4 /dev/sda1 rw,errors=remount-ro\n\
                      40 22 8:2 / /srv rw shared:2 - xfs /dev/sda2 rw,attr2,prjquota\n\
                      41 22 8:3 / /var rw - xfs /dev/sda3 rw,pqnoenforce\n";

        let enabled = ["8:1", "8:2", "8:3", "8:4"].map(|device| has_option(mounts, device));

        assert_eq!(enabled, [false, true, false, false]);
    }
}
