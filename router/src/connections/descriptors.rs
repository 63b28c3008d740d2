//! The process's limit on file descriptors, and how many connections fit into it.
//!
//! Each client connection needs a descriptor, and so does the backend connection of its request. The limit is read
//! once, at the start; the agent has raised it before then.

use std::io;

use rustix::io::Errno;
use rustix::process::{Resource, getrlimit};

/// Descriptors for everything but clients and their requests: the process's other roles, listeners, runtimes, logs,
/// and idle connections to backends.
const RESERVED_DESCRIPTORS: u64 = 512;
/// The part of that reserve which buffers may use, so that they get files even if the limit is low.
const RESERVED_FOR_BUFFERS: u64 = 128;

/// Returns how many of the `wanted` client connections the process has descriptors for.
pub(crate) fn max_connections(wanted: usize) -> usize {
    let soft = getrlimit(Resource::Nofile).current;
    let allowed = cap_to_limit(wanted, soft);
    if allowed < wanted {
        tracing::warn!(
            wanted,
            connections_max = allowed,
            open_files_limit = soft,
            "lowered the limit on connections: the process may not open enough files"
        );
    }
    allowed
}

/// Lowers `wanted` to what the soft limit allows; `None` means no limit. The result is at least 1.
fn cap_to_limit(wanted: usize, soft: Option<u64>) -> usize {
    let Some(soft) = soft else {
        return wanted;
    };
    let pairs = soft.saturating_sub(RESERVED_DESCRIPTORS) / 2;
    wanted.min(usize::try_from(pairs).unwrap_or(usize::MAX)).max(1)
}

/// Returns how many of the `wanted` files of buffers the process can open next to this many client connections.
pub(crate) fn max_files(wanted: u64, connections: usize) -> u64 {
    let Some(soft) = getrlimit(Resource::Nofile).current else {
        return wanted;
    };
    let unused = soft.saturating_sub(RESERVED_DESCRIPTORS + 2 * connections as u64);
    wanted.min(unused + RESERVED_FOR_BUFFERS)
}

/// True if the process or the whole system has run out of descriptors.
pub(crate) fn is_exhausted(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::MFILE | Errno::NFILE))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_and_its_request_have_a_descriptor_each() {
        assert_eq!(cap_to_limit(9_000, None), 9_000);
        assert_eq!(cap_to_limit(9_000, Some(20_000)), 9_000);
        assert_eq!(cap_to_limit(9_000, Some(1_024)), 256);
        assert_eq!(cap_to_limit(9_000, Some(100)), 1);
        assert_eq!(cap_to_limit(2, Some(1_024)), 2);
    }

    #[test]
    fn only_descriptor_errors_count_as_descriptor_exhaustion() {
        for (errno, expected) in [(Errno::MFILE, true), (Errno::NFILE, true), (Errno::CONNABORTED, false)] {
            assert_eq!(is_exhausted(&io::Error::from(errno)), expected, "{errno}");
        }
    }
}
