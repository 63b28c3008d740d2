//! The agent's part in the tunnel, on nodes of any role: follows the mesh, installs its rules, and reports.
//!
//! `process` starts the tunnel, `process::shim::tunnel` is its code, and `node::dialer` its client.

mod process;

use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use common::api::WatchQuery;
use common::api::network::{MESH, REPORT_TUNNEL};
use common::id::{Generation, NodeId};
use common::mesh::{Mesh, TunnelPorts, TunnelStatus};
use host::{Backoff, TCP_ESTABLISHED, TCP_TABLES, blocking, tcp_sockets};
use node::dialer::{Dialer, MESH_FILE, tunnel_directory};
use pacemaker_client::Client;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

use self::process::TunnelProcess;
use crate::firewall::{self, tables::Table};
use crate::machine::addresses::own_addresses;

/// The delays after failed requests to the pacemakers.
const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(1));
/// The delays between two checks while something has failed, or unencrypted connections remain.
const RECHECK_BACKOFF: Backoff = Backoff::new(Duration::from_millis(500), Duration::from_secs(5));
/// The time between two checks while nothing is wrong.
const REPAIR_INTERVAL: Duration = Duration::from_secs(60);
/// The shortest time between two updates. Programs such as fail2ban change the firewall constantly.
const UPDATE_INTERVAL: Duration = Duration::from_millis(50);

/// Keeps the tunnel of a node running.
#[derive(Debug)]
pub struct TunnelKeeper {
    heart: PathBuf,
    node: NodeId,
    ports: RangeInclusive<u16>,
    dialer: Dialer,
    process: Option<TunnelProcess>,
    status: TunnelStatus,
}

/// Stops the tunnel that an agent has left running next to this directory of a heart, and removes its rules.
///
/// # Errors
/// If the process cannot be signaled, or the rules cannot be removed.
pub fn stop(heart: &Path) -> io::Result<()> {
    match process::recorded(heart) {
        Some(tunnel) => crate::process::shim::request_stop(&tunnel).and_then(|()| Table::no_tunnel().install()),
        None => Ok(()),
    }
}

impl TunnelKeeper {
    /// Starts the tunnel with the mesh on disk, if there is one. This comes before any instance.
    pub async fn start(heart: &Path, node: NodeId, ports: RangeInclusive<u16>) -> Self {
        if let Err(error) = host::create_private_directory(&tunnel_directory(heart)) {
            tracing::warn!(%error, "could not create the directory of the tunnel");
        }

        let mut keeper = Self {
            heart: heart.to_owned(),
            node,
            ports,
            dialer: Dialer::for_role(heart),
            process: None,
            status: TunnelStatus::default(),
        };

        if let Some(mesh) = keeper.dialer.mesh() {
            keeper.update(&mesh).await;
        }
        keeper
    }

    /// Follows the pacemakers until the shutdown. The tunnel keeps running.
    ///
    /// # Errors
    /// None: failures are reported to the cluster.
    pub async fn follow(mut self, client: Client, shutdown: CancellationToken) -> Result<(), !> {
        let meshes = watch::Sender::new(self.dialer.mesh());
        let statuses = watch::Sender::default();
        let reporting = report(&client, self.node, statuses.subscribe());
        tokio::select! {
            () = watch_mesh(&client, &meshes) => {}
            () = self.maintain(meshes.subscribe(), &statuses) => {}
            () = reporting => {}
            () = shutdown.cancelled() => {}
        }
        Ok(())
    }

    async fn maintain(
        &mut self,
        mut meshes: watch::Receiver<Option<Arc<Mesh>>>,
        statuses: &watch::Sender<TunnelStatus>,
    ) {
        let mut recheck = RECHECK_BACKOFF;
        let rules = firewall::RuleChanges::subscribe();
        let mut pace = host::ticker(UPDATE_INTERVAL);
        let mut reported_generation = None;

        loop {
            pace.tick().await;
            let mesh = meshes.borrow_and_update().clone();
            if let Some(mesh) = mesh {
                self.update(&mesh).await;
                // The cluster may have forgotten an unchanged status, if it was restored.
                let is_new_generation = reported_generation != Some(mesh.generation);
                reported_generation = Some(mesh.generation);
                if is_new_generation || *statuses.borrow() != self.status {
                    statuses.send_replace(self.status.clone());
                }
            }

            let is_settled = self.status.failure.is_none() && self.status.plain_ports.is_empty();
            let delay = if is_settled { REPAIR_INTERVAL } else { recheck.next_wait() };
            tokio::select! {
                Ok(()) = meshes.changed() => recheck = RECHECK_BACKOFF,
                () = rules.next() => {}
                Some(()) = async { self.process.as_mut()?.ended().await } => {}
                () = host::delay(delay) => {}
            }
        }
    }

    async fn update(&mut self, mesh: &Arc<Mesh>) {
        let failure = self.apply(mesh).await.err().map(|error| error.to_string());
        if failure.is_some() && failure != self.status.failure && mesh.wants_encryption {
            tracing::warn!(failure, "could not encrypt all traffic to other machines");
        }
        self.status.is_encrypting = mesh.wants_encryption && failure.is_none();
        self.status.failure = failure;

        match blocking(own_addresses).await {
            Ok(addresses) => self.status.addresses = addresses,
            Err(error) => tracing::warn!(%error, "could not list the addresses of this machine"),
        }
    }

    async fn apply(&mut self, mesh: &Arc<Mesh>) -> io::Result<()> {
        let directory = tunnel_directory(&self.heart);
        let node = self.node;
        let is_new = self.dialer.mesh().as_ref() != Some(mesh);
        // A busy machine has many sockets to look through.
        let may_have_plain = is_new || !self.status.is_encrypting || !self.status.plain_ports.is_empty();

        let mut saved = Ok(());
        if is_new {
            let file = directory.join(MESH_FILE);
            let text = serde_json::to_vec(&**mesh)?;
            saved = blocking(move || save(&file, &text)).await;
        }

        // After a failure, the tunnel and its rules continue with the last mesh.
        let Some(mesh) = self.dialer.mesh() else {
            return saved;
        };

        let recorded_ports = mesh.ports_of(node);
        let process = match &mut self.process {
            Some(process) => process,
            empty @ None => empty.insert(
                TunnelProcess::listen(&self.heart, &self.ports, recorded_ports.map(|ports| ports.tunnel)).await?,
            ),
        };

        // Instances keep their ports when the node's settings change.
        let earlier_range = recorded_ports.map_or(&self.ports, |ports| &ports.instances);
        let instances = *earlier_range.start().min(self.ports.start())..=*earlier_range.end().max(self.ports.end());
        let ports = TunnelPorts { tunnel: process.port, instances };
        self.status.ports = Some(ports.clone());
        process.start(&self.heart).await?;

        self.status.plain_ports = blocking(move || {
            if let Some(obstacle) = firewall::obstacle() {
                return Err(io::Error::other(obstacle));
            }
            let table = Table::tunnel(&mesh, node, ports.tunnel);
            table.install()?;
            table.save(&directory.join("tunnel.nft"));
            if may_have_plain { plain_ports(&mesh, node, &ports) } else { Ok(BTreeSet::new()) }
        })
        .await?;

        saved.map_err(|error| io::Error::other(format!("could not save the list of nodes: {error}")))
    }
}

/// Replaces the mesh on disk. A reserve makes room for the next one, so that a full disk still learns of removed nodes.
fn save(file: &Path, text: &[u8]) -> io::Result<()> {
    let reserve = file.with_extension("reserve");
    host::remove_if_present(&reserve)?;
    host::write_private(file, text)?;
    // On a full disk, this write fails, and the reserve takes whatever space is left.
    std::fs::write(reserve, text.repeat(2)).unwrap_or_default();
    Ok(())
}

async fn watch_mesh(client: &Client, meshes: &watch::Sender<Option<Arc<Mesh>>>) {
    let mut retry = RETRY_BACKOFF;
    loop {
        let generation = meshes.borrow().as_ref().map_or(Generation(0), |mesh| mesh.generation);
        match client.watch(&MESH, (), WatchQuery::after(generation)).await {
            Ok(Some(mesh)) => {
                meshes.send_replace(Some(Arc::new(mesh)));
            }
            Ok(None) => retry = RETRY_BACKOFF,
            Err(error) => {
                tracing::debug!(%error, "could not watch the tunnels");
                let delay = if error.is_removal() { REPAIR_INTERVAL } else { retry.next_wait() };
                sleep_until(Instant::now() + delay).await;
            }
        }
    }
}

async fn report(client: &Client, node: NodeId, mut statuses: watch::Receiver<TunnelStatus>) {
    let mut retry = RETRY_BACKOFF;
    while statuses.changed().await.is_ok() {
        let status = statuses.borrow_and_update().clone();
        if let Err(error) = client.change(&REPORT_TUNNEL, node, &status, None).await
            && !error.is_removal()
        {
            tracing::debug!(%error, "could not report the tunnel");
            host::delay(retry.next_wait()).await;
            statuses.mark_changed();
        }
    }
}

/// The ports at which other nodes have connections that bypass the tunnel, although the cluster is encrypted.
fn plain_ports(mesh: &Mesh, node: NodeId, ports: &TunnelPorts) -> io::Result<BTreeSet<u16>> {
    let other_machines: BTreeSet<IpAddr> = mesh.remote_tunnels(node).map(|remote| remote.address).collect();
    if !mesh.wants_encryption || other_machines.is_empty() {
        return Ok(BTreeSet::new());
    }

    let mut unencrypted = BTreeSet::new();
    for table in TCP_TABLES {
        let local_ports = tcp_sockets(table)?
            .filter(|socket| {
                socket.state == TCP_ESTABLISHED && other_machines.contains(&socket.remote.ip().to_canonical())
            })
            .map(|socket| socket.local.port());
        unencrypted.extend(local_ports.filter(|port| ports.leads_to(*port)));
    }
    Ok(unencrypted)
}
