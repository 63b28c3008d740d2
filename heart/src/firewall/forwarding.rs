//! Lets own networks connect out under the machine's address, without making the machine a router for others.

use std::path::Path;
use std::{fs, io};

use super::other_firewalls;
use super::tables::{Family, Table};
use crate::machine::processes::ProcessIdentity;
use crate::records;

/// Installs the rules, and turns forwarding on. `record` notes that this heart has done so, and `tunnel` gets a copy of
/// the rules.
pub(super) fn apply(family: Family, record: &Path, tunnel: &Path) -> io::Result<()> {
    let (switch, suffix) = match family {
        Family::V4 => ("/proc/sys/net/ipv4/ip_forward", ""),
        Family::V6 => ("/proc/sys/net/ipv6/conf/all/forwarding", "v6"),
    };

    let table = Table::own_networks(family);
    let record = record.with_extension(suffix);
    table.install()?;
    table.save(&tunnel.join(format!("own-networks{suffix}.nft")));

    let boot_id = ProcessIdentity::current()?.boot_id;
    let is_off = fs::read_to_string(switch)?.trim() == "0";
    if is_off {
        fs::write(&record, format!("{boot_id} {}", interfaces()?.join(" ")))?;
    }

    // There is no record if another program has turned forwarding on.
    let record_text = records::read_with(&record, |path| fs::read_to_string(path)).unwrap_or_default();
    if let Some(interfaces) = record_text.strip_prefix(&boot_id) {
        let interfaces: Vec<&str> = interfaces.split_whitespace().collect();
        Table::no_transit(family, &interfaces).install()?;
    }

    if is_off {
        if family == Family::V6 {
            keep_router_advertisements()?;
        }
        fs::write(switch, "1")?;
    }

    if let Err(error) = other_firewalls::allow_own_networks(family) {
        tracing::warn!(%error, "could not let own networks pass the machine's firewall");
    }
    Ok(())
}

/// With `accept_ra` at 1, a machine that forwards would lose the route that it has learned from its router.
fn keep_router_advertisements() -> io::Result<()> {
    for interface in fs::read_dir("/proc/sys/net/ipv6/conf")? {
        let file = interface?.path().join("accept_ra");
        // The interface of an own network may vanish meanwhile.
        if fs::read_to_string(&file).is_ok_and(|value| value.trim() == "1")
            && let Err(error) = fs::write(file, "2")
            && error.kind() != io::ErrorKind::NotFound
        {
            return Err(error);
        }
    }
    Ok(())
}

/// The machine's network cards, without the bridges and tunnels of programs that may need forwarding themselves.
fn interfaces() -> io::Result<Vec<String>> {
    let names = fs::read_dir("/proc/sys/net/ipv4/conf")?
        .flatten()
        .filter_map(|entry| entry.file_name().into_string().ok())
        .filter(|name| ["en", "eth", "bond", "vlan", "wl"].iter().any(|prefix| name.starts_with(prefix)))
        .collect();
    Ok(names)
}
