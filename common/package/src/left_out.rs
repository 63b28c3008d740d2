//! Files that were not packed although no rule excludes them.

use std::fmt;
use std::path::PathBuf;

/// A file that cannot be in a package, or that disappeared before it was packed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SkippedFile {
    /// The file's path in the directory.
    pub path: PathBuf,
    /// Why it is not in the package.
    pub reason: Reason,
}

/// Why something is not in a package.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// A socket, on which a server listens or listened.
    Socket,
    /// A named pipe.
    Pipe,
    /// A device of this machine.
    Device,
    /// It was deleted or replaced while the directory was being packed.
    Vanished,
    /// The file was being written, and became shorter each time it was read.
    Changing,
    /// `pm env pull` wrote it.
    PulledSecrets,
}

impl SkippedFile {
    /// Lists skipped files in one sentence, with the paths of the first few; `None` if there are no files.
    pub fn notice(files: &[Self]) -> Option<String> {
        /// More names would not help users.
        const LISTED_MAX: usize = 5;
        if files.is_empty() {
            return None;
        }

        let listed: Vec<String> = files.iter().take(LISTED_MAX).map(ToString::to_string).collect();
        let more = match files.len().saturating_sub(LISTED_MAX) {
            0 => String::new(),
            more => format!(" and {more} more"),
        };

        Some(format!("not in the package: {}{more}", listed.join(", ")))
    }
}

impl fmt::Display for SkippedFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let reason = match self.reason {
            Reason::Socket => "a socket",
            Reason::Pipe => "a pipe",
            Reason::Device => "a device",
            Reason::Vanished => "it disappeared meanwhile",
            Reason::Changing => "it was being written",
            Reason::PulledSecrets => "it has secrets from `pm env pull`",
        };
        write!(f, "{} ({reason})", self.path.display())
    }
}
