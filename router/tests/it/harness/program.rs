//! Servers and tools that others wrote, started for one test.

use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Stdio;

use rustix::process::{Pid, Signal, kill_process_group};
use socket2::{Domain, Socket, Type};
use tempfile::TempDir;
use tokio::process::{Child, Command};

use super::eventually;

/// A port of the loopback that no other test gets; a server that reuses addresses can listen there.
pub(crate) struct Port {
    pub(crate) address: SocketAddr,
    _reserved: Socket,
}

impl Port {
    pub(crate) fn reserve() -> Self {
        let reserved = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
        reserved.set_reuse_address(true).unwrap();
        let any = SocketAddr::from(([127, 0, 0, 1], 0));
        reserved.bind(&any.into()).unwrap();
        Self { address: reserved.local_addr().unwrap().as_socket().unwrap(), _reserved: reserved }
    }
}

/// A running server, its port and its directory; dropping it kills the server and its child processes.
pub(crate) struct Program {
    pub(crate) address: SocketAddr,
    process: Child,
    _port: Port,
    _directory: TempDir,
}

impl Program {
    /// Starts `command` in `directory` and waits until it listens at `port`.
    pub(crate) async fn start(command: &mut Command, port: Port, directory: TempDir) -> Self {
        let process = command
            .current_dir(directory.path())
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .process_group(0)
            .spawn()
            .unwrap();
        let program = Self { address: port.address, process, _port: port, _directory: directory };
        eventually("the server listens", || std::net::TcpStream::connect(program.address).is_ok()).await;
        program
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        let leader = self.process.id().and_then(|id| i32::try_from(id).ok());
        if let Some(leader) = leader.and_then(Pid::from_raw) {
            kill_process_group(leader, Signal::KILL).unwrap();
        }
    }
}

/// A directory that a server can still read after it has dropped its privileges.
pub(crate) fn server_dir() -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    let all_read = std::fs::Permissions::from_mode(0o755);
    std::fs::set_permissions(directory.path(), all_read).unwrap();
    directory
}
