//! The heart's part in the own networks of instances: it plans them, tells their forwarders where peers are now, and
//! keeps the machine masquerading their outgoing connections. `shim/network.rs` has the rest.

use std::collections::BTreeMap;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::time::Duration;
use std::{fs, io};

use common::assignment::Assignment;
use common::id::InstanceId;
use common::peers::Peer;
use rustix::process::geteuid;
use tokio_util::sync::CancellationToken;

use crate::cluster::follow::Assignments;
use crate::machine::directories::{Directories, WorkDirectory};
use crate::process::shim::{INTERFACE_PREFIX, SUBNET, run_tool};
use crate::sandbox::Mount;

/// The machine's list of name servers.
pub(crate) const NAME_SERVERS: &str = "/etc/resolv.conf";

/// The list of hostnames.
pub(crate) const HOSTS: &str = "/etc/hosts";

/// The time between checks whether a reload of the firewall has removed our table.
const TABLE_INTERVAL: Duration = Duration::from_secs(2);

/// Writes a text to a file that all users can read, and returns its mount at `sandbox_path`.
pub(crate) fn mount_text(
    directory: &WorkDirectory,
    sandbox_path: &str,
    text: &str,
) -> io::Result<Mount> {
    let path = directory
        .root()
        .join(Path::new(sandbox_path).file_name().unwrap_or_default());
    // Without root, the last run may have changed its mode.
    host::remove_if_present(&path)?;
    fs::write(&path, text)?;
    fs::set_permissions(&path, fs::Permissions::from_mode(0o644))?;
    Ok(Mount::read(path, sandbox_path))
}

/// Makes the machine forward the connections of own networks under its address, and none into them. Blocks.
pub(crate) fn masquerade() -> io::Result<()> {
    const FORWARDING: &str = "/proc/sys/net/ipv4/ip_forward";
    if !geteuid().is_root() {
        return Ok(());
    }
    if run_tool("nft", &["list", "chain", "ip", "paasmaker", "outgoing"], "").is_err() {
        let table = format!(
            "table ip paasmaker\nflush table ip paasmaker\ntable ip paasmaker {{
                chain outgoing {{ type nat hook postrouting priority 100; ip saddr {SUBNET}/16 masquerade; }}
                chain incoming {{ type filter hook forward priority 0; oifname \"{INTERFACE_PREFIX}*\" ct state new drop; }}
            }}\n"
        );
        run_tool("nft", &["-f", "-"], &table)?;
    }
    if fs::read_to_string(FORWARDING)?.trim() == "0" {
        fs::write(FORWARDING, "1")?;
    }
    Ok(())
}

/// Keeps the files of peers and the firewall's table up to date, until the heart shuts down.
pub(crate) async fn follow(
    directories: Directories,
    mut assignments: Assignments,
    shutdown: CancellationToken,
) {
    let mut ticker = host::ticker(TABLE_INTERVAL);
    let (mut written, mut last_error) = (None, None);
    loop {
        let is_check_due = tokio::select! {
            () = shutdown.cancelled() => return,
            Ok(()) = assignments.changed() => false,
            _ = ticker.tick() => true,
        };
        let Some(wanted) = assignments.borrow_and_update().as_deref().map(peers_of) else {
            continue;
        };
        if wanted.is_empty() && written.as_ref() == Some(&wanted) {
            continue;
        }
        let (directories, before) = (directories.clone(), written.take());
        let update = tokio::task::spawn_blocking(move || {
            write_peers(&directories, &wanted, before.as_ref())?;
            if is_check_due && !wanted.is_empty() {
                masquerade()?;
            }
            Ok(wanted)
        });
        match update.await.map_err(io::Error::other).flatten() {
            Ok(wanted) => (written, last_error) = (Some(wanted), None),
            Err(error) if last_error.replace(error.kind()).is_none() => {
                tracing::warn!(%error, "could not update the networks of instances: trying again");
            }
            Err(_) => {}
        }
    }
}

type AllPeers = BTreeMap<InstanceId, Vec<Peer>>;

fn peers_of(assignment: &Assignment) -> AllPeers {
    let instances = assignment.instances.iter();
    instances
        .filter_map(|one| Some((one.id, one.network.as_ref()?.peers.clone())))
        .collect()
}

/// Writes the files that differ from `before`, and removes those of other instances.
fn write_peers(
    directories: &Directories,
    wanted: &AllPeers,
    before: Option<&AllPeers>,
) -> io::Result<()> {
    if before == Some(wanted) {
        return Ok(());
    }
    for (id, peers) in wanted
        .iter()
        .filter(|(id, peers)| before.and_then(|all| all.get(id)) != Some(peers))
    {
        let file = directories.peers_of(*id);
        fs::create_dir_all(directories.peers())?;
        fs::write(file.with_extension("partial"), serde_json::to_vec(peers)?)?;
        fs::rename(file.with_extension("partial"), file)?;
    }
    for entry in fs::read_dir(directories.peers()).into_iter().flatten() {
        let entry = entry?;
        let id = entry
            .file_name()
            .to_str()
            .and_then(|name| name.parse().ok());
        if id.is_none_or(|id| !wanted.contains_key(&InstanceId(id))) {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}
