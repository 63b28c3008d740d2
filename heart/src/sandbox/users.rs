//! The range of users that images, their builders and `apt-get` need, in a user namespace.
//!
//! Root inside is the application's ordinary user outside. The other IDs depend only on the application's number, so
//! they are the same on every node. The namespace owns none of the sandbox's other namespaces: its root cannot change
//! mounts or the network.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::fchown;

use common::id::ApplicationId;
use nix::sched::{CloneFlags, setns, unshare};
use nix::unistd::{Gid, Uid, setgroups, setresgid, setresuid};
use package::Owners;
use rustix::fs::{Mode, fchmod};
use rustix::io::Errno;
use rustix::process::{DumpableBehavior, set_dumpable_behavior};
use rustix::thread::{CapabilitySet, remove_capability_from_bounding_set};
use serde::{Deserialize, Serialize};

/// The first ID of all ranges. No distribution or container manager assigns IDs from here on.
pub(crate) const FIRST_OFFSET: u32 = 1 << 31;

/// The IDs in a range.
const IDS_PER_RANGE: u32 = 1 << 16;

/// The number of ranges. Applications whose numbers differ by this share one, but still see nothing of each other.
const RANGE_COUNT: u64 = 32_767;

/// The rights of root in an image: Docker's, without those for raw sockets, devices and file capabilities.
const CAPABILITIES: CapabilitySet = CapabilitySet::CHOWN
    .union(CapabilitySet::DAC_OVERRIDE)
    .union(CapabilitySet::FOWNER)
    .union(CapabilitySet::FSETID)
    .union(CapabilitySet::KILL)
    .union(CapabilitySet::SETGID)
    .union(CapabilitySet::SETUID)
    .union(CapabilitySet::SETPCAP)
    .union(CapabilitySet::NET_BIND_SERVICE)
    .union(CapabilitySet::SYS_CHROOT);

/// The IDs on the node of an application whose ordinary user is `root`.
pub(crate) fn owners(application: ApplicationId, root: u32) -> Owners {
    let number = u32::try_from(application.0 % RANGE_COUNT).unwrap_or_default();
    Owners { root, offset: FIRST_OFFSET + number * IDS_PER_RANGE }
}

/// The users of a sandbox.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserRange {
    /// The IDs on the node, as root and offset. None if the agent is not root: then only `user` exists.
    pub on_node: Option<(u32, u32)>,
    /// The user as whom the program starts.
    pub user: u32,
    /// The user's primary group.
    pub group: u32,
    /// The user's other groups.
    pub groups: Vec<u32>,
    /// True for a builder, which has all rights in the namespace, and mounts in a copy of the sandbox's mounts.
    pub may_mount: bool,
}

impl UserRange {
    /// The range of an application, for a program that starts as root.
    pub(crate) fn of(application: ApplicationId, user: Option<u32>) -> Self {
        Self { on_node: user.map(|root| (root, owners(application, root).offset)), ..Self::default() }
    }

    /// The IDs on the node.
    pub(crate) fn owners(&self) -> Option<Owners> {
        self.on_node.map(|(root, offset)| Owners { root, offset })
    }

    /// The ID on the node of the user as whom the program starts.
    pub(crate) fn host_user(&self) -> Option<u32> {
        self.owners().map(|owners| owners.host_id(self.user.into()))
    }

    /// Gives the range to the new user namespace of a process.
    pub(crate) fn map(&self, pid: u32) -> io::Result<()> {
        let (root, offset) = self.on_node.ok_or(io::ErrorKind::InvalidInput)?;
        let map = format!("0 {root} 1\n1 {} {}\n", offset + 1, IDS_PER_RANGE - 1);
        fs::write(format!("/proc/{pid}/uid_map"), &map)?;
        fs::write(format!("/proc/{pid}/gid_map"), &map)
    }

    /// Moves the calling process into the namespace, as `user`. Without root, the process is in it already.
    pub(super) fn enter(&self, namespace: Option<&File>) -> io::Result<()> {
        if let Some(namespace) = namespace {
            for output in [rustix::stdio::stdout(), rustix::stdio::stderr()] {
                // Programs open `/dev/stdout` by name, even after they have switched to another user.
                fchown(output, self.host_user(), self.host_user())?;
                fchmod(output, Mode::from_raw_mode(0o666))?;
            }
            // This process is still the node's root, so nothing in the namespace may trace it. Executing the program
            // undoes this setting.
            set_dumpable_behavior(DumpableBehavior::NotDumpable)?;
            setns(namespace, CloneFlags::CLONE_NEWUSER)?;
        }

        if self.may_mount {
            unshare(CloneFlags::CLONE_NEWNS)?;
        } else {
            drop_capabilities()?;
        }

        if namespace.is_some() {
            let user = Uid::from_raw(self.user);
            let group = Gid::from_raw(self.group);
            setgroups(&self.groups.iter().copied().map(Gid::from_raw).collect::<Vec<_>>())?;
            setresgid(group, group, group)?;
            setresuid(user, user, user)?;
        }

        Ok(())
    }
}

/// Limits the programs that the calling process executes to [`CAPABILITIES`].
fn drop_capabilities() -> io::Result<()> {
    let capabilities = (0..u64::BITS).map(|bit| CapabilitySet::from_bits_retain(1 << bit));
    for capability in capabilities.filter(|capability| !CAPABILITIES.contains(*capability)) {
        match remove_capability_from_bounding_set(capability) {
            // This is past the last capability of the kernel.
            Err(Errno::INVAL) => break,
            removed => removed?,
        }
    }
    Ok(())
}
