//! The heart's part in the networks of instances: it tells their forwarders where peers are now, and keeps the firewall
//! up to date. `shim/network.rs` has the rest.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use common::assignment::Assignment;
use common::id::InstanceId;
use common::isolation::Boundary;
use common::peers::Peer;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::nudges::nudge;
use super::snapshot::Snapshot;
use crate::cluster::follow::Assignments;
use crate::firewall::{Family, Firewall, RuleChanges};
use crate::machine::addresses::own_addresses;
use crate::machine::directories::{Directories, WorkDirectory};
use crate::machine::listening::DNS_PORT;
use crate::runtimes::server::sleep_links::pass_permission_on;
use crate::runtimes::server::{direct, pass_settings_on};
use crate::sandbox::Mount;

/// The machine's list of name servers.
pub(crate) const NAME_SERVERS: &str = "/etc/resolv.conf";

/// The list of hostnames.
pub(crate) const HOSTS_FILE: &str = "/etc/hosts";

/// The shortest time between two updates of the firewall. Programs such as fail2ban change it constantly.
const UPDATE_INTERVAL: Duration = Duration::from_millis(100);
/// The delay after a failure.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// Writes `text` to a world-readable file, and returns its mount at `sandbox_path`.
pub(crate) fn mount_text(directory: &WorkDirectory, sandbox_path: &str, text: &str) -> io::Result<Mount> {
    let path = directory.root().join(Path::new(sandbox_path).file_name().unwrap_or_default());
    // Without root, the last run may have changed its mode.
    host::remove_if_present(&path)?;
    fs::write(&path, text)?;
    fs::set_permissions(&path, fs::Permissions::from_mode(0o644))?;
    Ok(Mount::read(path, sandbox_path))
}

/// Reads a file of the node that a sandbox gets a copy of. Only a missing file counts as empty.
pub(crate) fn read_node_file(path: impl AsRef<Path>) -> io::Result<String> {
    let path = path.as_ref();
    match fs::read(path) {
        Ok(bytes) => Ok(String::from_utf8_lossy(&bytes).into_owned()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(String::new()),
        Err(error) => {
            let message = format!("could not read the node's {}: {error}", path.display());
            Err(io::Error::new(error.kind(), message))
        }
    }
}

/// The addresses in the machine's list of name servers.
pub(crate) fn name_servers() -> Vec<IpAddr> {
    name_servers_in(Path::new(NAME_SERVERS))
}

fn name_servers_in(file: &Path) -> Vec<IpAddr> {
    // A sandbox that gets a copy of the file reports it if the file cannot be read.
    let text = read_node_file(file).unwrap_or_default();
    let servers: BTreeSet<IpAddr> = text
        .lines()
        .filter_map(|line| line.strip_prefix("nameserver"))
        .filter_map(|rest| rest.split_whitespace().next()?.parse().ok())
        .collect();
    servers.into_iter().collect()
}

/// Saves the cluster's boundary for the forwarders, with what this machine knows best: its present addresses, and its
/// name servers, which may be on a node or beside the metadata. Name servers on the loopback interface have their own
/// relay. Returns true if the file has changed.
fn write_boundary(file: &Path, mut boundary: Boundary) -> io::Result<bool> {
    boundary.closed.extend(own_addresses()?);
    let servers = name_servers().into_iter().filter(|server| !server.is_loopback());
    boundary.open.extend(servers.map(|server| SocketAddr::new(server, DNS_PORT)));

    let text = serde_json::to_vec(&boundary)?;
    if fs::read(file).is_ok_and(|saved| saved == text) {
        return Ok(false);
    }
    host::write_private(file, &text)?;
    Ok(true)
}

/// Keeps the boundary on disk up to date, until the heart shuts down.
pub(crate) async fn follow_boundary(
    directories: Directories,
    mut assignments: Assignments,
    shutdown: CancellationToken,
) {
    let mut ticker = host::aligned_ticker(RETRY_INTERVAL);
    let mut last_error = None;
    loop {
        let assignment = assignments.borrow_and_update().clone();
        if let Some(assignment) = assignment
            && let Some(boundary) = assignment.boundary.clone()
        {
            let file = directories.boundary();
            match host::blocking(move || write_boundary(&file, boundary)).await {
                Ok(has_changed) => {
                    last_error = None;
                    if has_changed {
                        nudge(&directories, peers_of(&assignment).into_keys()).await;
                    }
                }
                Err(error) if last_error.replace(error.kind()).is_none() => {
                    tracing::warn!(
                        %error,
                        "could not update the addresses that applications must not reach: trying again"
                    );
                }
                Err(_) => {}
            }
        }

        tokio::select! {
            () = shutdown.cancelled() => return,
            Ok(()) = assignments.changed() => {}
            _ = ticker.tick() => {}
        }
    }
}

/// Keeps the files of peers, and the gates and settings of databases up to date, until the heart shuts down.
pub(crate) async fn follow(directories: Directories, mut assignments: Assignments, shutdown: CancellationToken) {
    let mut ticker = host::aligned_ticker(RETRY_INTERVAL);
    let mut written = None::<AllPeers>;
    let mut last_error = None;
    loop {
        tokio::select! {
            () = shutdown.cancelled() => return,
            Ok(()) = assignments.changed() => {}
            _ = ticker.tick() => {}
        }

        let Some(assignment) = assignments.borrow_and_update().clone() else {
            continue;
        };

        for assigned in assignment.instances.iter().filter(|assigned| assigned.is_server) {
            let directory = directories.instance(assigned.id);
            let passed = pass_settings_on(assigned, &directory).and_then(|()| pass_permission_on(assigned, &directory));
            if let Err(error) = passed {
                tracing::warn!(instance = %assigned.id, %error, "could not give a database its settings: trying again");
            }
            if let Err(error) = direct::follow_assignment(assigned, &directory) {
                tracing::warn!(
                    instance = %assigned.id,
                    %error,
                    "could not prepare a database for its standby: trying again"
                );
            }
        }

        let wanted = peers_of(&assignment);
        if written.as_ref() == Some(&wanted) {
            continue;
        }

        let before = written.take().unwrap_or_default();
        let changed: Vec<InstanceId> =
            wanted.iter().filter(|(id, peers)| before.get(id) != Some(peers)).map(|(id, _)| *id).collect();

        let files = directories.clone();
        let ids = changed.clone();
        let update = host::blocking(move || write_peers(&files, &wanted, &ids).map(|()| wanted)).await;
        nudge(&directories, changed).await;
        match update {
            Ok(wanted) => {
                written = Some(wanted);
                last_error = None;
            }
            Err(error) if last_error.replace(error.kind()).is_none() => {
                tracing::warn!(%error, "could not update the networks of instances: trying again");
            }
            Err(_) => {}
        }
    }
}

/// Keeps the firewall in line with the assignment and the instances.
#[derive(Clone)]
pub(crate) struct FirewallKeeper {
    pub(crate) firewall: Arc<Firewall>,
    pub(crate) assignments: Assignments,
    pub(crate) snapshot: watch::Receiver<Snapshot>,
}

impl FirewallKeeper {
    /// Updates the rules once. The heart does this before it starts any process.
    pub(crate) async fn update(&self) -> io::Result<()> {
        let Some(assignment) = self.assignments.borrow().clone() else {
            return Ok(());
        };

        let Self { firewall, snapshot, .. } = self.clone();
        let update = host::spawn_blocking(move || {
            firewall.update(&assignment, || {
                snapshot.borrow().instances.iter().map(|report| (report.id, report.port)).collect()
            });

            let networks = || assignment.all_instances().filter_map(|instance| instance.network.as_ref());
            if networks().any(|network| network.is_confined && !network.is_air_gapped) {
                firewall.offer_ipv6();
            }
            if networks().next().is_some() { firewall.masquerade(Family::V4) } else { Ok(()) }
        });
        update.await?
    }

    /// Updates and repairs the rules until the heart shuts down.
    pub(crate) async fn follow(mut self, shutdown: CancellationToken) {
        let mut ticker = host::ticker(crate::firewall::CHECK_INTERVAL);
        let changes = RuleChanges::subscribe();
        let mut last_error = None;
        let mut pace = host::ticker(UPDATE_INTERVAL);
        loop {
            let needs_repair = tokio::select! {
                () = shutdown.cancelled() => return,
                Ok(()) = self.assignments.changed() => false,
                () = changes.next() => true,
                _ = ticker.tick() => true,
            };

            let mut result = self.update().await;
            if needs_repair {
                let firewall = Arc::clone(&self.firewall);
                result = result.and(host::blocking(move || firewall.repair()).await);
            }

            let error = result.err().map(|error| error.to_string());
            if error.is_some() && error != last_error {
                tracing::warn!(error, "could not update the firewall: trying again");
            }
            last_error = error;
            pace.tick().await;
        }
    }
}

type AllPeers = BTreeMap<InstanceId, Vec<Peer>>;

fn peers_of(assignment: &Assignment) -> AllPeers {
    assignment
        .all_instances()
        .filter_map(|assigned| Some((assigned.id, assigned.network.as_ref()?.peers.clone())))
        .collect()
}

/// Writes the files that have changed, and removes the files of other instances.
fn write_peers(directories: &Directories, wanted: &AllPeers, changed: &[InstanceId]) -> io::Result<()> {
    for (id, peers) in changed.iter().filter_map(|id| wanted.get_key_value(id)) {
        let file = directories.peers_of(*id);
        fs::create_dir_all(directories.peers())?;
        fs::write(file.with_extension("partial"), serde_json::to_vec(peers)?)?;
        fs::rename(file.with_extension("partial"), file)?;
    }

    for entry in fs::read_dir(directories.peers()).into_iter().flatten() {
        let entry = entry?;
        let id = entry.file_name().to_str().and_then(|name| name.parse().ok());
        if id.is_none_or(|id| !wanted.contains_key(&InstanceId(id))) {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comment_in_latin_1_does_not_hide_the_name_servers() {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, b"# B\xfcro\nnameserver 127.0.0.53\n").unwrap();

        assert_eq!(name_servers_in(file.path()), [IpAddr::from([127, 0, 0, 53])]);
    }

    #[test]
    fn only_a_missing_file_of_the_node_counts_as_empty() {
        let directory = tempfile::tempdir().unwrap();

        let missing = read_node_file(directory.path().join("resolv.conf"));
        let unreadable = read_node_file(directory.path());

        assert_eq!(missing.unwrap(), "");
        assert_eq!(unreadable.unwrap_err().kind(), io::ErrorKind::IsADirectory);
    }
}
