//! Simulated machines: network namespaces that are connected by a switch, with cables that can be cut.
//!
//! ```text
//!   the test (198.18.N.254) ──┐
//!                             │ switch (a bridge in a namespace of its own)
//!   machine 1 (198.18.N.1) ───┤
//!   machine 2 (198.18.N.2) ───┘
//! ```
//! A [`Network`] owns a number N, so that tests can run concurrently, and with it the namespaces `pmtN-s` (the
//! switch), `pmtN-1`, `pmtN-2` … and the interface `pmtN`. They are removed when it is dropped. If the owner has died
//! before that, the next test removes them.
//!
//! There are two kinds of faults. A machine notices a pulled cable ([`unplug`](Network::unplug)), which also separates
//! it from the test. Nobody notices dropped packets ([`isolate`](Network::isolate), [`part`](Network::part) and so
//! on), and those between a machine and the test are never dropped, so the test can still query a machine that is cut
//! off.

mod disk;
mod leftovers;
mod processes;
mod tools;

use std::collections::BTreeMap;
use std::fs::File;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, bail, ensure};
use rustix::fs::{FlockOperation, flock};
use testing::{need, require};

pub(crate) use self::disk::seen_by;
pub use self::disk::{Disk, Stall};
pub use self::processes::ProcessHandle;

use self::tools::{ip_batch, nft, run};

/// One lock file for each number. They are not in a temporary directory, because the whole machine shares its
/// namespaces.
const LOCK_DIRECTORY: &str = "/run/paasmaker-test-networks";
/// Where `ip netns` keeps the namespaces.
const NAMESPACES: &str = "/run/netns";
/// The prefix of all names, followed by the number.
const PREFIX: &str = "pmt";
/// Networks of 198.18.0.0/16, a range that is reserved for testing networks.
const NETWORK_COUNT: u8 = 200;
/// The interface of a machine.
const MACHINE_INTERFACE: &str = "eth0";
/// The last number of the test's own address.
const OBSERVER_OCTET: u8 = 254;
/// More machines than any test needs.
const MACHINES_MAX: u8 = 16;
/// The default ports of instances.
const INSTANCE_PORTS: &str = "20000-23999";
/// The chains with the rules that drop packets.
const FAULT_CHAINS: &str = "table inet faults {
    chain hears { type filter hook input priority 0; policy accept; }
    chain says { type filter hook output priority 0; policy accept; }
}
";

/// Mounts the boot ID and the disk, and then runs the program.
const WITH_BOOT_ID: &str = r#"mount --bind "$0" /proc/sys/kernel/random/boot_id || exit
if [ -n "$1" ]; then mount -o loop "$1" "$2" || exit; fi
shift 2
exec "$@""#;

/// A switch with machines, which are numbered from 1.
#[derive(Debug)]
pub struct Network {
    number: u8,
    machines: u8,
    /// The last numbers of the addresses of machines that have moved.
    moved: BTreeMap<u8, u8>,
    /// The lock on the number, which is released when the process exits for any reason.
    _lock: File,
}

impl Network {
    /// Connects this many machines, or skips the test if this machine does not allow it.
    ///
    /// # Errors
    /// When a tool is missing or refuses.
    pub fn build(machines: u8) -> Result<Self> {
        require(&[need::ROOT, need::IPROUTE, need::NFTABLES]);
        ensure!((1..=MACHINES_MAX).contains(&machines), "{machines} machines");

        leftovers::remove()?;
        let (number, lock) = reserve_number()?;
        let network = Self { number, machines, moved: BTreeMap::new(), _lock: lock };
        network.create_links()?;
        Ok(network)
    }

    fn create_links(&self) -> Result<()> {
        let number = self.number;
        let switch = self.switch();
        let mut lines = vec![format!("netns add {switch}")];
        lines.extend((1..=self.machines).map(|machine| format!("netns add {PREFIX}{number}-{machine}")));
        lines.extend([
            format!("link add {PREFIX}{number} type veth peer name test netns {switch}"),
            format!("addr add 198.18.{number}.{OBSERVER_OCTET}/24 dev {PREFIX}{number}"),
            format!("link set {PREFIX}{number} up"),
        ]);
        ip_batch(None, &lines)?;

        let mut lines = vec![
            "link add switch type bridge stp_state 0 forward_delay 0".to_owned(),
            "link set switch up".to_owned(),
            "link set test master switch up".to_owned(),
        ];
        for machine in 1..=self.machines {
            let namespace = self.namespace(machine);
            lines.push(format!("link add port{machine} type veth peer name {MACHINE_INTERFACE} netns {namespace}"));
            lines.push(format!("link set port{machine} master switch up"));
        }
        ip_batch(Some(&switch), &lines)?;

        for machine in 1..=self.machines {
            let namespace = self.namespace(machine);
            let address = self.address(machine);
            ip_batch(
                Some(&namespace),
                &[
                    "link set lo up".to_owned(),
                    format!("addr add {address}/24 dev {MACHINE_INTERFACE}"),
                    format!("link set {MACHINE_INTERFACE} up"),
                ],
            )?;
            nft(&namespace, FAULT_CHAINS)?;
        }
        Ok(())
    }

    /// The number of machines.
    pub fn machines(&self) -> u8 {
        self.machines
    }

    /// The address of a machine.
    pub fn address(&self, machine: u8) -> Ipv4Addr {
        let last = self.moved.get(&machine).unwrap_or(&machine);
        Ipv4Addr::new(198, 18, self.number, *last)
    }

    /// Gives a machine a new address that ends in the number `last`.
    ///
    /// # Errors
    /// If the tool fails.
    pub fn readdress(&mut self, machine: u8, last: u8) -> Result<()> {
        let before = self.address(machine);
        self.moved.insert(machine, last);
        let after = self.address(machine);
        let lines = [
            format!("addr del {before}/24 dev {MACHINE_INTERFACE}"),
            format!("addr add {after}/24 dev {MACHINE_INTERFACE}"),
        ];
        ip_batch(Some(&self.namespace(machine)), &lines)
    }

    /// The address at which machines reach the test.
    pub fn observer(&self) -> Ipv4Addr {
        Ipv4Addr::new(198, 18, self.number, OBSERVER_OCTET)
    }

    /// The machine's network namespace.
    pub fn namespace(&self, machine: u8) -> String {
        format!("{PREFIX}{}-{machine}", self.number)
    }

    fn switch(&self) -> String {
        format!("{PREFIX}{}-s", self.number)
    }

    /// Pulls the machine's cable.
    ///
    /// # Errors
    /// If the tool fails.
    pub fn unplug(&self, machine: u8) -> Result<()> {
        ip_batch(Some(&self.switch()), &[format!("link set port{machine} down")])
    }

    /// Puts the machine's cable back.
    ///
    /// # Errors
    /// If the tool fails.
    pub fn plug(&self, machine: u8) -> Result<()> {
        ip_batch(Some(&self.switch()), &[format!("link set port{machine} up")])
    }

    /// Drops all packets between the machine and the others.
    ///
    /// # Errors
    /// If the tool fails.
    pub fn isolate(&self, machine: u8) -> Result<()> {
        self.drop_inbound(machine)?;
        self.mute(machine)
    }

    /// Drops all packets from other machines to this one, which can send but not receive.
    ///
    /// # Errors
    /// If the tool fails.
    pub fn drop_inbound(&self, machine: u8) -> Result<()> {
        let rule =
            format!("add rule inet faults hears iifname {MACHINE_INTERFACE} ip saddr != {} drop", self.observer());
        nft(&self.namespace(machine), &rule)
    }

    /// Drops all packets from this machine to others, so that it can receive but not send.
    ///
    /// # Errors
    /// If the tool fails.
    pub fn mute(&self, machine: u8) -> Result<()> {
        let rule =
            format!("add rule inet faults says oifname {MACHINE_INTERFACE} ip daddr != {} drop", self.observer());
        nft(&self.namespace(machine), &rule)
    }

    /// Drops all packets from other machines to the ports of this one's instances, like a misconfigured firewall.
    ///
    /// # Errors
    /// If the tool fails.
    pub fn block_instances(&self, machine: u8) -> Result<()> {
        let rule = format!("add rule inet faults hears iifname {MACHINE_INTERFACE} tcp dport {INSTANCE_PORTS} drop");
        nft(&self.namespace(machine), &rule)
    }

    /// Drops all packets from other machines to this one's API port, like a firewall that was just enabled.
    ///
    /// # Errors
    /// If the tool fails.
    pub fn block_api(&self, machine: u8) -> Result<()> {
        let observer = self.observer();
        let rule = format!(
            "add rule inet faults hears iifname {MACHINE_INTERFACE} ip saddr != {observer} tcp dport 4250 drop"
        );
        nft(&self.namespace(machine), &rule)
    }

    /// Drops a random part of the packets from other machines to this one, like a bad cable.
    ///
    /// # Errors
    /// If the tool fails.
    pub fn lose_packets(&self, machine: u8, percent: u8) -> Result<()> {
        let observer = self.observer();
        let rule = format!(
            "add rule inet faults hears iifname {MACHINE_INTERFACE} ip saddr != {observer} numgen random mod 100 < {percent} drop"
        );
        nft(&self.namespace(machine), &rule)
    }

    /// Drops all packets between two machines. Both can reach the others.
    ///
    /// # Errors
    /// If the tool fails.
    pub fn part(&self, first: u8, second: u8) -> Result<()> {
        for (local, remote) in [(first, second), (second, first)] {
            let rule = format!("add rule inet faults hears ip saddr {} drop", self.address(remote));
            nft(&self.namespace(local), &rule)?;
        }
        Ok(())
    }

    /// Drops all packets on these links, in one direction, and on no others.
    ///
    /// # Errors
    /// If the tool fails.
    pub fn block_links(&self, links: &[(u8, u8)]) -> Result<()> {
        for machine in 1..=self.machines {
            let rules: String = links
                .iter()
                .filter(|(_, to)| *to == machine)
                .map(|(from, _)| {
                    let from = self.address(*from);
                    format!("add rule inet faults hears ip saddr {from} drop\n")
                })
                .collect();
            // Replace the rules atomically.
            let script = format!("flush table inet faults\n{rules}");
            nft(&self.namespace(machine), &script)?;
        }
        Ok(())
    }

    /// Lets all packets through again.
    ///
    /// # Errors
    /// If the tool fails.
    pub fn heal(&self) -> Result<()> {
        for machine in 1..=self.machines {
            nft(&self.namespace(machine), "flush table inet faults")?;
        }
        Ok(())
    }

    /// Limits the machine's incoming bandwidth, for example to `1mbit`.
    ///
    /// # Errors
    /// If the tool fails.
    pub fn throttle(&self, machine: u8, rate: &str) -> Result<()> {
        let switch = self.switch();
        let port = format!("port{machine}");
        run(
            "tc",
            &[
                "-n", &switch, "qdisc", "replace", "dev", &port, "root", "tbf", "rate", rate, "burst", "16kb",
                "latency", "400ms",
            ],
        )
    }

    /// Reverts [`throttle`](Self::throttle).
    ///
    /// # Errors
    /// If the tool fails.
    pub fn unthrottle(&self, machine: u8) -> Result<()> {
        let switch = self.switch();
        let port = format!("port{machine}");
        run("tc", &["-n", &switch, "qdisc", "del", "dev", &port, "root"])
    }

    /// A command that runs on a machine, with its own mounts and boot ID.
    ///
    /// The boot ID is read from the file `boot_id` at the start. The command's process is the program itself, so a
    /// signal reaches only it. A disk is mounted for the program and its child processes.
    pub fn command(&self, machine: u8, boot_id: &Path, disk: Option<&Disk>, program: &Path) -> Command {
        let nothing = Path::new("");
        let (image, directory) = disk.map_or((nothing, nothing), Disk::mount);
        // This mount identifies a process of the machine that has entered a network of its own.
        let marker = format!("mount -t tmpfs {} {LOCK_DIRECTORY}", self.namespace(machine));

        let mut command = Command::new("nsenter");
        command
            .arg(format!("--net={NAMESPACES}/{}", self.namespace(machine)))
            .args(["unshare", "--mount", "--propagation", "private"])
            .args(["sh", "-c", &format!("{marker} || exit\n{WITH_BOOT_ID}")])
            .args([boot_id, image, directory, program]);
        command
    }

    /// All processes of a machine.
    ///
    /// # Errors
    /// If the machine does not exist.
    pub fn processes(&self, machine: u8) -> Result<Vec<ProcessHandle>> {
        processes::in_namespace(&self.namespace(machine))
    }

    /// Cuts the power of these machines: kills every process at once, including applications.
    ///
    /// # Errors
    /// If a process does not exit.
    pub fn cut_power(&self, machines: &[u8]) -> Result<()> {
        let namespaces: Vec<String> = machines.iter().map(|machine| self.namespace(*machine)).collect();
        processes::end_all(&namespaces)
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        if let Err(error) = leftovers::remove_number(self.number) {
            tracing::warn!(error = format!("{error:#}"), "namespaces are left behind");
        }
    }
}

/// Reserves a free number.
fn reserve_number() -> Result<(u8, File)> {
    // Start at a number that depends on the process, so that addresses are not reused immediately.
    let start = u8::try_from(std::process::id() % u32::from(NETWORK_COUNT)).unwrap_or_default();
    for step in 0..NETWORK_COUNT {
        let number = u8::try_from((u16::from(start) + u16::from(step)) % u16::from(NETWORK_COUNT))
            .context("a number of a network is small")?;
        if let Some(lock) = lock(number)? {
            return Ok((number, lock));
        }
    }
    bail!("all {NETWORK_COUNT} networks are held by other tests")
}

/// Reserves a number if it is free.
fn lock(number: u8) -> Result<Option<File>> {
    std::fs::create_dir_all(LOCK_DIRECTORY).context("making the directory of network locks")?;
    let file = std::fs::OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(false)
        .open(PathBuf::from(LOCK_DIRECTORY).join(number.to_string()))
        .context("opening a network lock")?;
    Ok(flock(&file, FlockOperation::NonBlockingLockExclusive).is_ok().then_some(file))
}
