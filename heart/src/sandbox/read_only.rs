//! Read-only mounts with `mount_setattr`, which neither `nix` nor `rustix` offers.

#![expect(unsafe_code, reason = "no library has mount_setattr")]

use std::ffi::{CStr, CString};
use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd as _, FromRawFd as _, OwnedFd, RawFd};
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;

use nix::errno::Errno;

/// Read-only, without set-user-ID programs and devices.
const ATTRIBUTES: u64 = libc::MOUNT_ATTR_RDONLY | libc::MOUNT_ATTR_NOSUID | libc::MOUNT_ATTR_NODEV;

/// Includes everything mounted below; `libc` defines it for other systems only.
const AT_RECURSIVE: libc::c_int = 0x8000;

/// `OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC`.
const CLONE_TREE: libc::c_int = 1 | libc::O_CLOEXEC;

/// `MOVE_MOUNT_F_EMPTY_PATH`.
const FROM_DESCRIPTOR: libc::c_int = 4;

/// Makes the mount at `path`, and all mounts below it, read-only in this namespace.
///
/// # Errors
/// The error of the system call, which needs Linux 5.12.
pub(super) fn apply(path: &Path) -> io::Result<()> {
    set(libc::AT_FDCWD, &c_string(path)?, AT_RECURSIVE, None)
}

/// Makes an open mount read-only, but not the mounts below it.
pub(super) fn apply_to_one(mount: &File) -> io::Result<()> {
    set(mount.as_raw_fd(), c"", libc::AT_EMPTY_PATH, None)
}

/// Mounts `source` at `target`, read-only, so that its files have the same owners inside of a user namespace as they
/// have outside now. Overlays of such mounts need Linux 5.19.
pub(super) fn mount_mapped(source: &Path, target: &Path, users: &File) -> io::Result<()> {
    let source = c_string(source)?;
    let target = c_string(target)?;

    // SAFETY: the kernel reads a string that ends with a zero byte.
    let tree =
        Errno::result(unsafe { libc::syscall(libc::SYS_open_tree, libc::AT_FDCWD, source.as_ptr(), CLONE_TREE) })?;
    let tree = RawFd::try_from(tree).map_err(io::Error::other)?;
    // SAFETY: the call has returned a new descriptor, which nothing else owns.
    let _close_on_drop = unsafe { OwnedFd::from_raw_fd(tree) };

    set(tree, c"", libc::AT_EMPTY_PATH, Some(users))?;
    // SAFETY: the kernel reads two strings that end with a zero byte.
    Errno::result(unsafe {
        libc::syscall(libc::SYS_move_mount, tree, c"".as_ptr(), libc::AT_FDCWD, target.as_ptr(), FROM_DESCRIPTOR)
    })?;
    Ok(())
}

fn set(directory: RawFd, path: &CStr, flags: libc::c_int, users: Option<&File>) -> io::Result<()> {
    let id_mapping = if users.is_some() { libc::MOUNT_ATTR_IDMAP } else { 0 };
    let attributes = libc::mount_attr {
        attr_set: ATTRIBUTES | id_mapping,
        attr_clr: 0,
        propagation: 0,
        userns_fd: users.map_or(0, |users| users.as_raw_fd().unsigned_abs().into()),
    };

    // SAFETY: the kernel reads a string that ends with a zero byte, and a structure of the given size. It keeps
    // neither.
    Errno::result(unsafe {
        libc::syscall(
            libc::SYS_mount_setattr,
            directory,
            path.as_ptr(),
            flags,
            &raw const attributes,
            size_of::<libc::mount_attr>(),
        )
    })?;
    Ok(())
}

fn c_string(path: &Path) -> io::Result<CString> {
    Ok(CString::new(path.as_os_str().as_bytes())?)
}
