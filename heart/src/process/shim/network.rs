//! Gives a sandbox its own network, and starts the process that forwards its connections.
//!
//! ```text
//! router ──► a socket from the forwarder ──► any port     program ──► the internet, by veth or pasta
//! program ──► db:5432 ──► the kernel, or the forwarder ──► the address in the heart's file
//! ```
//! The forwarder is a child of the shim, so it outlives the agent too. It is forked before the shim leaves the
//! machine's network, and is the only process with sockets on both sides. To read on: `interfaces`, then `forwarder`.

use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::os::unix::net::UnixStream;

use nix::sched::{CloneFlags, setns, unshare};

use super::fork::{self, ForkSide};
use super::forwarder::Forwarder;
use super::interfaces;
use super::prepare::{SHIM_OUT_OF_MEMORY_SCORE, die_with_parent};
use crate::sandbox::network::Network;

/// The forwarder's response if the network works. Anything else is a message.
const READY_RESPONSE: &str = "ready";

/// A forwarder that waits for the network of its shim.
#[derive(Debug)]
pub(super) struct WaitingForwarder(UnixStream);

impl WaitingForwarder {
    /// Forks the forwarder of the calling shim, which must still be in the machine's namespaces.
    pub(super) fn fork(network: &Network, title: &str) -> io::Result<Self> {
        let (ours, theirs) = UnixStream::pair()?;
        let shim = std::process::id();
        if let ForkSide::Child = fork::fork()? {
            super::title::set(title);
            // After the start, the heart notices the end of the forwarder by its port.
            forward(network, shim, &theirs).ok();
            fork::end()
        }
        Ok(Self(ours))
    }

    /// Moves the calling shim into a new network, and waits until the forwarder has set it up.
    pub(super) fn connect(mut self) -> io::Result<()> {
        unshare(CloneFlags::CLONE_NEWNET)?;
        self.0.write_all(&[0])?;

        let mut response = String::new();
        self.0.read_to_string(&mut response)?;
        if response == READY_RESPONSE {
            return Ok(());
        }
        Err(io::Error::other(format!("could not set up its network: {response}")))
    }
}

/// The life of a forwarder.
fn forward(network: &Network, shim: u32, socket: &UnixStream) -> io::Result<()> {
    rustix::stdio::dup2_stdin(socket)?;
    fork::close_leaked_descriptors();
    die_with_parent(shim)?;
    rustix::thread::set_name(c"pm-forwarder")?;
    // Without the privilege, the score stays ordinary.
    fs::write("/proc/self/oom_score_adj", SHIM_OUT_OF_MEMORY_SCORE).ok();

    let mut socket = UnixStream::from(rustix::io::fcntl_dupfd_cloexec(rustix::stdio::stdin(), 0)?);
    socket.read_exact(&mut [0])?;

    let forwarder = set_up(network, shim);
    let response = match &forwarder {
        Ok(_) => READY_RESPONSE.to_owned(),
        Err(error) => error.to_string(),
    };
    socket.write_all(response.as_bytes())?;
    socket.shutdown(std::net::Shutdown::Both)?;

    forwarder?.run();
    Ok(())
}

fn set_up(network: &Network, shim: u32) -> io::Result<Forwarder> {
    let open = |name: &str| File::open(format!("/proc/{shim}/ns/{name}"));
    let netns = open("net")?;
    let mut commands = if network.has_veth {
        interfaces::add_veth(shim, network)?
    } else {
        interfaces::start_pasta(shim)?;
        // Only the user namespace gives an ordinary user rights over the new network. Entering it cancels the signal
        // for the shim's end, so that signal is set again.
        setns(open("user")?, CloneFlags::CLONE_NEWUSER)?;
        die_with_parent(shim)?;
        String::new()
    };
    commands.push_str(&interfaces::commands_inside(network));
    Forwarder::new(network, netns, commands)
}
