//! Input and output that are connected to a caller instead of a log.

use std::os::fd::{AsFd as _, AsRawFd as _, OwnedFd};
use std::sync::Arc;

/// The standard input, output and error of a process.
#[derive(Clone, Debug)]
pub struct Streams(Arc<StreamDescriptors>);

#[derive(Debug)]
struct StreamDescriptors {
    stdio: [OwnedFd; 3],
    is_terminal: bool,
}

/// Equal if the descriptors are the same.
impl PartialEq for Streams {
    fn eq(&self, other: &Self) -> bool {
        let numbers = |streams: &Self| streams.0.stdio.each_ref().map(|end| end.as_raw_fd());
        numbers(self) == numbers(other)
    }
}

impl Eq for Streams {}

impl Streams {
    /// The streams of a process. For a terminal, all three are the same terminal.
    pub fn new(stdio: [OwnedFd; 3], is_terminal: bool) -> Self {
        Self(Arc::new(StreamDescriptors { stdio, is_terminal }))
    }

    pub(super) fn stdio(&self) -> &[OwnedFd; 3] {
        &self.0.stdio
    }

    /// Makes these descriptors the streams of the calling process, which must lead a session.
    pub(super) fn attach(&self) -> std::io::Result<()> {
        let [input, output, errors] = &self.0.stdio;
        rustix::stdio::dup2_stdin(input)?;
        rustix::stdio::dup2_stdout(output)?;
        rustix::stdio::dup2_stderr(errors)?;
        if self.0.is_terminal {
            // So Ctrl-C reaches the program, and it can ask for a password.
            rustix::process::ioctl_tiocsctty(input.as_fd())?;
        }
        Ok(())
    }
}
