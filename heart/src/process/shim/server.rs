//! The shim server: a tiny process that forks a shim for each request.
//!
//! ```text
//! heart ──posix_spawn──► server ──fork──► shim ──fork──► application
//!   └── request (order, answer pipe) ──▲    └── answer ──► heart
//! ```
//! Executing `pm` for each instance would cost a megabyte of relocated pages each time. The server is executed once,
//! and the shims forked from it share those pages. The cost of a start does not depend on the heart's memory.
//!
//! The server is stateless. It ends with the heart, the heart executes another one if it dies, and the shims outlive
//! both. It never reaps its children, because the kernel does.

use std::fs::File;
use std::io::{self, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{BorrowedFd, OwnedFd};

use rustix::net::{RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, recvmsg};

use super::fork::{self, ForkSide};
use super::record::Started;
use super::secrets::Secrets;
use super::start_request::{LaunchRequest, MESSAGE_MAX_BYTES};
use super::streams::Streams;
use super::{prepare, supervise};

/// Serves the requests on `control`, which is standard input, until its other end is closed. In a shim, returns when
/// all processes of its run have ended.
///
/// # Errors
/// If a system call fails, or a shim cannot do its work.
pub(super) fn serve(control: BorrowedFd<'_>) -> io::Result<()> {
    prepare::become_server()?;
    while let Some((mut request, response_pipe)) = receive(control)? {
        match fork::fork() {
            Ok(ForkSide::Child) => {
                let streams = request.streams.take();
                return supervise::run(&request, streams, response_pipe);
            }
            Ok(ForkSide::Parent(_)) => {}
            // A limit of processes or memory, which must not end the server.
            Err(error) => {
                let message = error.to_string();
                // This fails if the heart was killed meanwhile.
                supervise::reply(response_pipe, &Started::Failed { message }).ok();
            }
        }
    }
    Ok(())
}

/// The next request, and the pipe for its response; `None` if there are no more.
fn receive(control: BorrowedFd<'_>) -> io::Result<Option<(LaunchRequest, File)>> {
    let mut message = [0; MESSAGE_MAX_BYTES];
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(5))];
    let mut ancillary = RecvAncillaryBuffer::new(&mut space);
    let received = rustix::io::retry_on_intr(|| {
        let mut buffers = [IoSliceMut::new(&mut message)];
        recvmsg(control, &mut buffers, &mut ancillary, RecvFlags::CMSG_CLOEXEC)
    })?;

    let mut descriptors = ancillary.drain().flat_map(|message| match message {
        RecvAncillaryMessage::ScmRights(descriptors) => descriptors.collect(),
        _ => Vec::new(),
    });
    let response_pipe = descriptors.next();
    let secrets = descriptors.next();

    let Some(mut request) = message.get(..received.bytes).and_then(LaunchRequest::decode) else {
        return Ok(None);
    };
    if let Some(secrets) = secrets {
        request.secrets = Secrets::from_memory(secrets)?;
    }

    let streams: Vec<OwnedFd> = descriptors.collect();
    if let Ok(stdio) = <[OwnedFd; 3]>::try_from(streams) {
        let is_terminal = rustix::termios::isatty(&stdio[0]);
        request.streams = Some(Streams::new(stdio, is_terminal));
    }
    Ok(response_pipe.map(|response_pipe| (request, File::from(response_pipe))))
}
