//! The kernel: whether it is new enough for sandboxes, how this process may confine them, and its reports.

use std::io;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::sync::LazyLock;

use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use rustix::net::{AddressFamily, Protocol, SocketFlags, SocketType, netlink};

/// The first version with `mount_setattr`.
const OLDEST_VERSION: [u32; 2] = [5, 12];

/// The reason why this machine's kernel cannot isolate applications, if it is too old.
pub fn too_old() -> Option<String> {
    describe_if_old(&rustix::system::uname().release().to_string_lossy())
}

/// True if this process can create networks and mounts, and filter system calls. Root in a container often cannot.
pub(crate) fn can_confine() -> bool {
    static RESULT: LazyLock<bool> = LazyLock::new(|| {
        // The new namespaces end with their thread.
        let probe = std::thread::Builder::new().spawn(|| {
            let none = None::<&str>;
            let private = MsFlags::MS_REC | MsFlags::MS_PRIVATE;
            unshare(CloneFlags::CLONE_NEWNET | CloneFlags::CLONE_NEWNS).is_ok()
                && mount(none, "/", none, private, none).is_ok()
        });
        probe.is_ok_and(|thread| thread.join().unwrap_or(false))
            && Path::new("/proc/sys/kernel/seccomp").exists()
            && too_old().is_none()
    });
    *RESULT
}

fn describe_if_old(release: &str) -> Option<String> {
    let mut numbers = release.split(['.', '-']).map(str::parse::<u32>);
    let version = [numbers.next()?.ok()?, numbers.next()?.ok()?];
    (version < OLDEST_VERSION).then(|| {
        format!("Linux {release} is too old for sandboxes, which need {}.{}", OLDEST_VERSION[0], OLDEST_VERSION[1])
    })
}

/// A socket that receives the kernel's reports for some groups of a netlink protocol, without blocking.
pub(crate) fn subscribe(protocol: Option<Protocol>, groups: u32) -> io::Result<OwnedFd> {
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    let socket = rustix::net::socket_with(AddressFamily::NETLINK, SocketType::RAW, flags, protocol)?;
    rustix::net::bind(&socket, &netlink::SocketAddrNetlink::new(0, groups))?;
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kernels_before_5_12_are_too_old() {
        let releases = ["4.18.0-553.el8_10.x86_64", "5.4.0-216-generic", "5.14.0-570.el9", "6.1.0-37-amd64"];
        assert_eq!(releases.map(|release| describe_if_old(release).is_some()), [true, true, false, false]);
    }
}
