//! The interfaces and routes of a sandbox's own network, made with `ip`, `nft` and `pasta`.
//!
//! The rules that keep a program from its neighbors are inside of its network. It has no right to change them, and
//! flushing the machine's firewall does not affect them.

use std::fmt::Write as _;
use std::fs;
use std::io::{self, Write as _};
use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use rustix::thread::{
    CapabilitySet, capabilities, configure_capability_in_ambient_set, set_capabilities,
};

use crate::sandbox::network::Network;

/// The start of the names of our interfaces on the machine.
pub(crate) const INTERFACE_PREFIX: &str = "pm-veth";

/// The addresses of all veth pairs, a /16. They are reserved for benchmarks, so no real network has them.
pub(crate) const SUBNET: Ipv4Addr = Ipv4Addr::new(198, 19, 0, 0);

/// The number of pairs that fit into the subnet.
const PAIRS: u32 = 1 << 15;

/// The most attempts to find a free pair. The first number depends on the shim's PID, and is nearly always free.
const TRIES: u32 = 256;

/// The address from which a program gets requests. It is private, so that programs trust the router's headers, but not
/// loopback, for which some skip their login.
pub(super) const VISITOR: Ipv4Addr = Ipv4Addr::new(192, 168, 255, 254);

/// The networks in which the other nodes usually are.
const PRIVATE: [&str; 5] = [
    "10.0.0.0/8",
    "172.16.0.0/12",
    "192.168.0.0/16",
    "100.64.0.0/10",
    "198.18.0.0/15",
];

/// Finds a program of the system.
pub(crate) fn find_tool(name: &str) -> Option<PathBuf> {
    let directories = [
        "/usr/local/sbin",
        "/usr/local/bin",
        "/usr/sbin",
        "/usr/bin",
        "/sbin",
        "/bin",
    ];
    directories
        .into_iter()
        .map(|directory| Path::new(directory).join(name))
        .find(|path| path.is_file())
}

/// Runs a program of the system with this input, in the network of the calling thread. An error has its messages.
pub(crate) fn run_tool(name: &str, arguments: &[&str], input: &str) -> io::Result<()> {
    let program =
        find_tool(name).ok_or_else(|| io::Error::other(format!("`{name}` is not installed")))?;
    // A pipe would stay open in a program that continues in the background.
    let messages = fs::File::from(rustix::fs::memfd_create(
        "messages",
        rustix::fs::MemfdFlags::CLOEXEC,
    )?);
    let mut command = Command::new(program);
    command
        .args(arguments)
        .env_clear()
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(messages.try_clone()?);
    let mut child = command.spawn()?;
    let written = child
        .stdin
        .take()
        .map_or(Ok(()), |mut pipe| pipe.write_all(input.as_bytes()));
    if child.wait()?.success() {
        return written;
    }
    let messages = fs::read_to_string(crate::sandbox::descriptor_path(&messages))?;
    let parts: Vec<&str> = messages.split_whitespace().collect();
    Err(io::Error::other(format!("{name}: {}", parts.join(" "))))
}

/// Connects the network of a process to the machine's. Returns the commands of `ip` for the inner end.
pub(super) fn add_veth(pid: u32) -> io::Result<String> {
    for number in (pid..pid + TRIES).map(|number| number % PAIRS) {
        let name = format!("{INTERFACE_PREFIX}{number}");
        let [outer, inner] =
            [0, 1].map(|end| Ipv4Addr::from_bits(SUBNET.to_bits() + 2 * number + end));
        let commands = format!(
            "link add {name} type veth peer name eth0 netns {pid}\naddress add {outer}/31 dev {name}\nlink set {name} up\n"
        );
        match run_tool("ip", &["-batch", "-"], &commands) {
            Err(error) if error.to_string().contains("File exists") => continue,
            added => added?,
        }
        // Through a link-local address, the program would bypass its rules. The file is missing without IPv6.
        fs::write(format!("/proc/sys/net/ipv6/conf/{name}/disable_ipv6"), "1").ok();
        return Ok(format!(
            "address add {inner}/31 dev eth0\nlink set eth0 up\nroute add default via {outer}\n"
        ));
    }
    Err(io::Error::other("found no free address for its interface"))
}

/// Starts `pasta`, which carries the outgoing connections of a process's network without root.
pub(super) fn start_pasta(pid: u32) -> io::Result<()> {
    let arguments = format!(
        "--config-net --quiet --ipv4-only --no-map-gw -t none -u none -T none -U none {pid}"
    );
    run_tool("pasta", &arguments.split(' ').collect::<Vec<_>>(), "")
}

/// The commands of `ip` that every own network needs.
pub(super) fn commands_inside(network: &Network) -> String {
    let mut commands = format!("link set lo up\naddress add {VISITOR}/32 dev lo\n");
    let (first, last) = network.instance_ports;
    let node = matches!(network.node, IpAddr::V4(_)).then(|| network.node.to_string());
    // 6 is TCP. The name needs `/etc/protocols`, which a minimal Debian lacks.
    let neighbors = PRIVATE
        .iter()
        .copied()
        .chain(node.as_deref())
        .map(|to| format!("{to} ipproto 6 dport {first}-{last}"));
    // Clouds hand out the machine's credentials at the last address.
    for target in neighbors.chain([
        format!("{SUBNET}/16"),
        "169.254.169.254 ipproto 6 dport 80".to_owned(),
    ]) {
        writeln!(commands, "rule add to {target} prohibit")
            .expect("writing to a String cannot fail");
    }
    commands
}

/// Sets up the network that the calling thread has entered.
pub(super) fn configure(commands: &str) -> io::Result<()> {
    fs::write("/proc/sys/net/ipv4/ip_unprivileged_port_start", "0")?;
    // Without this, the programs that an ordinary user starts would lose the right.
    let mut sets = capabilities(None)?;
    sets.inheritable |= CapabilitySet::NET_ADMIN;
    set_capabilities(None, sets)?;
    configure_capability_in_ambient_set(CapabilitySet::NET_ADMIN, true)?;
    run_tool("ip", &["-batch", "-"], commands)
}

/// Leads connections to a port of an address to another port, in the network of the calling thread.
pub(super) fn redirect(address: Ipv4Addr, from: u16, to: u16) -> io::Result<()> {
    let chain = "type nat hook output priority -100";
    let rule = format!("ip daddr {address} tcp dport {from} dnat to {address}:{to}");
    run_tool(
        "nft",
        &["-f", "-"],
        &format!("table ip paasmaker {{ chain output {{ {chain}; {rule}; }}; }}\n"),
    )
}
