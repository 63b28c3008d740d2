//! The request to start a run whose specification has been written.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use super::secrets::Secrets;
use super::streams::Streams;

/// The longest message: a marker, and the longest path that the kernel accepts.
pub(super) const MESSAGE_MAX_BYTES: usize = 4096 + 64;

/// A request to start a run.
///
/// Several runs use the directory one after the other. The marker tells them apart, so that a late shim does not start
/// the next run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LaunchRequest {
    pub(super) run_directory: PathBuf,
    pub(super) marker: String,
    /// Passed in a memory file next to the message, whose length is limited.
    pub(super) secrets: Secrets,
    /// Like `secrets`, the streams are passed alongside the message.
    pub(super) streams: Option<Streams>,
}

impl LaunchRequest {
    /// The message from the spawner to the server.
    pub(super) fn message(&self) -> Vec<u8> {
        let directory = self.run_directory.as_os_str().as_bytes();
        [self.marker.as_bytes(), b"\0", directory].concat()
    }

    /// Parses a [`Self::message`]; `None` if it is invalid.
    pub(super) fn decode(message: &[u8]) -> Option<Self> {
        let end = message.iter().position(|byte| *byte == 0)?;
        let (marker, directory) = message.split_at_checked(end)?;
        Some(Self {
            run_directory: Path::new(OsStr::from_bytes(directory.get(1..)?)).to_owned(),
            marker: std::str::from_utf8(marker).ok()?.to_owned(),
            secrets: Secrets::default(),
            streams: None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn start_request_arrives_unchanged() {
        let request = LaunchRequest {
            run_directory: Path::new(OsStr::from_bytes(b"/a b/\xff")).to_owned(),
            marker: "0123".to_owned(),
            secrets: Secrets::default(),
            streams: None,
        };

        assert_eq!(LaunchRequest::decode(&request.message()), Some(request));
        assert_eq!(LaunchRequest::decode(b"no order"), None);
    }
}
