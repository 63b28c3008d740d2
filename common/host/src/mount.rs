//! Tells mounted storage from the empty directory that is left without it.

use std::io;
use std::path::Path;

use rustix::fs::{Mode, OFlags, ResolveFlags, open, openat2};
use rustix::io::Errno;

/// Checks that a file system is mounted exactly at this path. Triggers an automount. Blocks, possibly for as long as
/// the server of a network file system is down.
///
/// # Errors
/// If the path is missing, or is an ordinary directory. The error names the path.
pub fn check_mounted(path: &Path) -> io::Result<()> {
    let open_error = |error: Errno| {
        let error = io::Error::from(error);
        io::Error::new(error.kind(), format!("could not open {}: {error}", path.display()))
    };

    let flags = OFlags::DIRECTORY | OFlags::CLOEXEC;
    let directory = open(path, flags, Mode::empty()).map_err(open_error)?;

    // Device numbers would miss a bind mount.
    match openat2(directory, "..", flags | OFlags::PATH, Mode::empty(), ResolveFlags::NO_XDEV) {
        Err(Errno::XDEV) => Ok(()),
        Err(error) => Err(open_error(error)),
        Ok(_) => {
            let reason = format!("nothing is mounted at {}", path.display());
            Err(io::Error::new(io::ErrorKind::NotFound, reason))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_mount_point_counts_as_mounted() {
        let empty = tempfile::tempdir().unwrap();

        check_mounted(Path::new("/proc")).unwrap();

        for path in [empty.path(), &empty.path().join("missing"), Path::new("/proc/self"), Path::new("/")] {
            assert_eq!(check_mounted(path).unwrap_err().kind(), io::ErrorKind::NotFound);
        }
    }
}
