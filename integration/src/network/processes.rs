//! Signals the processes of a network namespace, and never another process that has reused an ID.

use std::collections::BTreeSet;
use std::os::fd::OwnedFd;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use anyhow::{Context as _, Result, bail};
use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal};

use super::NAMESPACES;

/// The number of rounds of killing; each one catches what was started during the last.
const ROUNDS_MAX: u32 = 10_000;

/// A process in a namespace. Its ID is not reused while this exists.
#[derive(Debug)]
pub struct ProcessHandle {
    id: u32,
    handle: OwnedFd,
}

impl ProcessHandle {
    /// The process ID.
    pub fn id(&self) -> u32 {
        self.id
    }

    /// The command line, with spaces between the arguments; empty if the process has exited.
    pub fn command_line(&self) -> String {
        let text = std::fs::read(format!("/proc/{}/cmdline", self.id)).unwrap_or_default();
        let words: Vec<_> = text.split(|byte| *byte == 0).map(String::from_utf8_lossy).collect();
        words.join(" ").trim_end().to_owned()
    }

    /// Kills the process.
    pub fn kill(&self) {
        // It does not matter if the process has already exited.
        pidfd_send_signal(&self.handle, Signal::KILL).ok();
    }

    /// Pauses the process until [`resume`](Self::resume).
    pub fn pause(&self) {
        // It does not matter if the process has already exited.
        pidfd_send_signal(&self.handle, Signal::STOP).ok();
    }

    /// Resumes the process.
    pub fn resume(&self) {
        // It does not matter if the process has already exited.
        pidfd_send_signal(&self.handle, Signal::CONT).ok();
    }
}

/// The processes of a namespace, and of the networks that they have created.
pub(super) fn in_namespace(namespace: &str) -> Result<Vec<ProcessHandle>> {
    let target_inode = inode(&Path::new(NAMESPACES).join(namespace))
        .with_context(|| format!("looking at the namespace {namespace}"))?;
    let mut processes = Vec::new();
    for entry in std::fs::read_dir("/proc").context("reading /proc")? {
        let name = entry.context("reading /proc")?.file_name();
        let id = name.to_str().and_then(|name| name.parse::<i32>().ok());
        processes.extend(id.and_then(|id| Some((id, network_of(id)?))));
    }

    let marker = format!(" - tmpfs {namespace} ");
    let is_marked =
        |id| std::fs::read_to_string(format!("/proc/{id}/mountinfo")).is_ok_and(|mounts| mounts.contains(&marker));
    let networks: BTreeSet<u64> = processes
        .iter()
        .filter(|(id, network)| *network == target_inode || is_marked(*id))
        .map(|(_, network)| *network)
        .filter(|network| Some(*network) != inode(Path::new("/proc/self/ns/net")).ok())
        .collect();

    let mut handles = Vec::new();
    for (id, network) in processes {
        if !networks.contains(&network) {
            continue;
        }
        let Some(pid) = Pid::from_raw(id) else {
            continue;
        };
        let Ok(handle) = pidfd_open(pid, PidfdFlags::empty()) else {
            continue;
        };

        // Check again now that the handle is open: the ID may have been reused before.
        if network_of(id) == Some(network) {
            let id = id.unsigned_abs();
            handles.push(ProcessHandle { id, handle });
        }
    }
    Ok(handles)
}

/// Kills all processes in these namespaces.
pub(super) fn end_all(namespaces: &[String]) -> Result<()> {
    for _ in 0..ROUNDS_MAX {
        let mut processes = Vec::new();
        for namespace in namespaces {
            processes.extend(in_namespace(namespace)?);
        }
        if processes.is_empty() {
            return Ok(());
        }
        for process in processes {
            process.kill();
        }
        std::thread::yield_now();
    }
    bail!("processes of {} do not end", namespaces.join(", "))
}

fn network_of(process: i32) -> Option<u64> {
    inode(Path::new(&format!("/proc/{process}/ns/net"))).ok()
}

fn inode(path: &Path) -> std::io::Result<u64> {
    std::fs::metadata(path).map(|metadata| metadata.ino())
}
