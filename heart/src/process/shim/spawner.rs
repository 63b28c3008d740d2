//! Starts shims through a shim server, which is executed on first use.
//!
//! `std::process::Command` executes the server with posix_spawn, as long as it sets no `pre_exec`, UID, GID or groups.
//! So the cost does not depend on the heart's memory. After that, a start needs one message and one response.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, IoSlice, Read as _};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd as _, AsRawFd as _, OwnedFd};
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use rustix::net::sockopt::{Timeout, set_socket_timeout};
use rustix::net::{
    AddressFamily, SendAncillaryBuffer, SendAncillaryMessage, SendFlags, SocketFlags, SocketType, sendmsg, socketpair,
};
use rustix::pipe::{PipeFlags, pipe_with};

use super::orphans;
use super::record::{self, Started};
use super::start_request::LaunchRequest;
use super::streams::Streams;

/// How many servers to try. One server may have been killed by accident, but not several in a row.
const ATTEMPTS_MAX: usize = 3;

/// How long to wait until the server accepts a request, or a shim responds. Longer waits mean that the disk has
/// failed.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Starts one shim per run of an instance.
#[derive(Debug)]
pub struct Spawner {
    shim_program: PathBuf,
    /// The open program. An upgrade may replace the file before this process is replaced, and the two versions may not
    /// understand each other. None if it cannot be opened.
    program: Option<File>,
    arguments: Vec<OsString>,
    server: Mutex<Option<Server>>,
}

#[derive(Debug)]
struct Server {
    control: Arc<OwnedFd>,
    process: Child,
}

/// Why a shim could not be started.
#[derive(Debug, thiserror::Error)]
pub enum SpawnError {
    /// Could not execute the shim server.
    #[error("could not execute the shim {}", program.display())]
    Execute {
        /// The program.
        program: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// Could not communicate with the shim server. Call [`super::cancel`], because the request may have arrived.
    #[error("could not send a request to the shim server")]
    Request(#[source] io::Error),
    /// Several shims in a row ended before they could respond. Nothing is running.
    #[error("the shim ended before it started the application")]
    ShimDied,
    /// The shim does not respond. It may still start the application, so call [`super::cancel`].
    #[error("the shim did not respond within a minute")]
    NoResponse,
}

impl Spawner {
    /// A spawner that executes `shim_program` with `arguments`, which must run [`super::main`].
    pub fn new(shim_program: PathBuf, arguments: Vec<OsString>) -> Self {
        Self { program: File::open(&shim_program).ok(), shim_program, arguments, server: Mutex::new(None) }
    }

    /// Starts a shim for a run whose specification has been written to an absolute path.
    ///
    /// Blocks (about a millisecond) until the application has been executed or could not be. Several threads may call
    /// this at the same time.
    ///
    /// # Errors
    /// If the shim itself failed.
    pub fn spawn(&self, request: &LaunchRequest) -> Result<Started, SpawnError> {
        for _ in 0..ATTEMPTS_MAX {
            let control = self.connect_to_server()?;
            if let Some(started) = request_start(&control, request)? {
                return Ok(started);
            }
            self.discard_server(&control);
            // If the shim was killed before it could respond, there may be records and processes of its run.
            orphans::kill_recorded(&request.run_directory, Some(&request.marker))
                .and_then(|()| record::remove_all(&request.run_directory))
                .map_err(SpawnError::Request)?;
        }
        Err(SpawnError::ShimDied)
    }

    /// The connection to the server, which is executed if it is not running.
    fn connect_to_server(&self) -> Result<Arc<OwnedFd>, SpawnError> {
        let mut server = self.lock();
        if let Some(server) = &*server {
            return Ok(Arc::clone(&server.control));
        }

        let started = self
            .execute_server()
            .map_err(|source| SpawnError::Execute { program: self.shim_program.clone(), source })?;
        let control = Arc::clone(&started.control);
        *server = Some(started);
        Ok(control)
    }

    fn execute_server(&self) -> io::Result<Server> {
        let (control, server_end) = socketpair(AddressFamily::UNIX, SocketType::SEQPACKET, SocketFlags::CLOEXEC, None)?;
        set_socket_timeout(&control, Timeout::Send, Some(TIMEOUT))?;

        let program = match &self.program {
            Some(program) => PathBuf::from(format!("/proc/self/fd/{}", program.as_raw_fd())),
            None => self.shim_program.clone(),
        };

        let process = Command::new(program)
            .arg0(&self.shim_program)
            .args(&self.arguments)
            .arg(" ".repeat(super::title::PADDING_BYTES))
            .env_clear()
            .current_dir("/")
            .stdin(server_end)
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()?;
        Ok(Server { control: Arc::new(control), process })
    }

    /// Drops the server behind `control`, unless another thread has already done so.
    fn discard_server(&self, control: &Arc<OwnedFd>) {
        let mut server = self.lock();
        if server.as_ref().is_some_and(|server| Arc::ptr_eq(&server.control, control)) {
            *server = None;
        }
    }

    fn lock(&self) -> MutexGuard<'_, Option<Server>> {
        // Each update is a single assignment, so a panic elsewhere leaves the state consistent.
        self.server.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Server {
    /// Kills and reaps the server. This does not affect shims.
    fn drop(&mut self) {
        // This fails only if the server has ended, and then the wait returns immediately.
        self.process.kill().ok();
        self.process.wait().ok();
    }
}

/// Requests a start, and waits for the result; `None` if server or shim ended without a response.
fn request_start(control: &OwnedFd, request: &LaunchRequest) -> Result<Option<Started>, SpawnError> {
    let (response_pipe, response_sender) =
        pipe_with(PipeFlags::CLOEXEC).map_err(|errno| SpawnError::Request(errno.into()))?;
    if !send(control, request, &response_sender)? {
        return Ok(None);
    }

    // Now only the server and the shim hold the sending end, so reading ends when they have died.
    drop(response_sender);
    wait_readable(&response_pipe)?;

    let mut response = Vec::new();
    File::from(response_pipe).read_to_end(&mut response).map_err(SpawnError::Request)?;
    // A shim that has died leaves no response, or only a part.
    Ok(serde_json::from_slice(&response).ok())
}

/// Sends the request. Returns false if the server has ended.
fn send(control: &OwnedFd, request: &LaunchRequest, response_sender: &OwnedFd) -> Result<bool, SpawnError> {
    let secrets = request.secrets.to_memory().map_err(SpawnError::Request)?;
    let mut descriptors = vec![response_sender.as_fd(), secrets.as_fd()];
    descriptors.extend(request.streams.iter().flat_map(Streams::stdio).map(OwnedFd::as_fd));
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(5))];
    let mut ancillary = SendAncillaryBuffer::new(&mut space);
    ancillary.push(SendAncillaryMessage::ScmRights(&descriptors));

    let message = request.message();
    let buffers = [IoSlice::new(&message)];
    match rustix::io::retry_on_intr(|| sendmsg(control, &buffers, &mut ancillary, SendFlags::NOSIGNAL)) {
        Ok(_) => Ok(true),
        Err(Errno::PIPE | Errno::CONNRESET) => Ok(false),
        Err(Errno::AGAIN) => Err(SpawnError::NoResponse),
        Err(errno) => Err(SpawnError::Request(errno.into())),
    }
}

fn wait_readable(pipe: &OwnedFd) -> Result<(), SpawnError> {
    let timeout = Timespec::try_from(TIMEOUT).ok();
    let mut events = [PollFd::new(pipe, PollFlags::IN)];
    match rustix::io::retry_on_intr(|| poll(&mut events, timeout.as_ref())) {
        Ok(0) => Err(SpawnError::NoResponse),
        Ok(_) => Ok(()),
        Err(errno) => Err(SpawnError::Request(errno.into())),
    }
}
