//! The interfaces, data directories and programs of released versions; see `integration/released/README.md`.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::need;

/// A released version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Released {
    /// The protocol version of the release, which is also the name of its folder.
    pub protocol: u32,
}

impl Released {
    /// A version without managed servers, settings and users.
    pub const FIRST: Self = Self { protocol: 1 };
    /// A version with managed servers, settings and users.
    pub const SECOND: Self = Self { protocol: 2 };
    /// A version with kept files, images and rules at the router.
    pub const THIRD: Self = Self { protocol: 3 };
    /// A version with definitions of applications, sets of backups and encrypted traffic.
    pub const FOURTH: Self = Self { protocol: 4 };
    /// A version with toolchains, isolation and protected applications.
    pub const FIFTH: Self = Self { protocol: 5 };
    /// A version with restores that need only the backup, and with backups of the cluster after each change.
    pub const SIXTH: Self = Self { protocol: 6 };
    /// A version with encrypted buckets, read-only accounts and packages in parts.
    pub const SEVENTH: Self = Self { protocol: 7 };
    /// All released versions, the oldest first.
    pub const ALL: [Self; 7] =
        [Self::FIRST, Self::SECOND, Self::THIRD, Self::FOURTH, Self::FIFTH, Self::SIXTH, Self::SEVENTH];

    fn file(self, name: &str) -> String {
        format!("{}/../released/format-{}/{name}", env!("CARGO_MANIFEST_DIR"), self.protocol)
    }

    /// An interface as text.
    ///
    /// # Errors
    /// If it cannot be read.
    pub fn text(self, name: &str) -> io::Result<String> {
        fs::read_to_string(self.file(name))
    }

    /// Unpacks the version's program into a directory, which needs [`need::RELEASED_PROGRAMS`]. Only the newest
    /// release has one.
    ///
    /// # Errors
    /// If it cannot be unpacked.
    pub fn program(self, directory: &Path) -> io::Result<PathBuf> {
        let packed = need::RELEASED_PROGRAMS.path().join(format!("format-{}/pm.xz", self.protocol));
        let program = directory.join(format!("pm-of-release-{}", self.protocol));
        run(Command::new("xz").arg("-dc").arg(packed).stdout(File::create(&program)?))?;
        fs::set_permissions(&program, Permissions::from_mode(0o755))?;
        Ok(program)
    }

    /// Unpacks one of the version's archives, such as `dev` or `bucket`, into a directory.
    ///
    /// # Errors
    /// If it cannot be unpacked.
    pub fn data(self, kind: &str, directory: &Path) -> io::Result<()> {
        let packed = self.file(&format!("{kind}.tar.xz"));
        run(Command::new("tar").args(["-xJf", &packed, "-C"]).arg(directory))
    }
}

fn run(command: &mut Command) -> io::Result<()> {
    let status = command.status()?;
    if !status.success() {
        return Err(io::Error::other(format!("{command:?} failed: {status}")));
    }
    Ok(())
}
