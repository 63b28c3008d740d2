//! Tells forwarders when to check the machine, so that they do not each have to poll it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use common::assignment::Assignment;
use common::id::InstanceId;
use node::dialer::local;
use tokio_util::sync::CancellationToken;

use crate::cluster::follow::Assignments;
use crate::firewall::RuleChanges;
use crate::machine::directories::Directories;
use crate::machine::listening::listening_ports;

/// The time between two checks of the ports of managed servers. The kernel does not report when one stops listening.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Nudges the forwarders of these instances.
pub(super) async fn nudge(directories: &Directories, instances: impl IntoIterator<Item = InstanceId>) {
    for id in instances {
        // A forwarder that starts later checks the machine by itself.
        local::nudge(directories.instance(id).root()).await.ok();
    }
}

/// Nudges the clients of managed servers when one begins or ceases to listen, or the firewall changes.
pub(crate) async fn watch_servers(directories: Directories, mut assignments: Assignments, shutdown: CancellationToken) {
    let mut ticker = host::aligned_ticker(POLL_INTERVAL);
    let rules = RuleChanges::subscribe();
    let mut clients = BTreeMap::new();
    let mut listening = BTreeSet::new();
    let mut has_new_rules = false;
    assignments.mark_changed();

    loop {
        tokio::select! {
            () = shutdown.cancelled() => return,
            Ok(()) = assignments.changed() => {
                clients = assignments.borrow_and_update().as_deref().map(clients_by_port).unwrap_or_default();
            }
            () = rules.next(), if !has_new_rules => has_new_rules = true,
            _ = ticker.tick(), if !clients.is_empty() => {
                // Without this list, forwarders open no direct paths either.
                let now_listening: BTreeSet<u16> = listening_ports().into_iter().flatten().collect();
                for (port, instances) in &clients {
                    if has_new_rules || now_listening.contains(port) != listening.contains(port) {
                        nudge(&directories, instances.clone()).await;
                    }
                }

                listening = now_listening;
                has_new_rules = false;
            }
        }
    }
}

/// The instances that may have a direct path to each port of this machine.
fn clients_by_port(assignment: &Assignment) -> BTreeMap<u16, Vec<InstanceId>> {
    let mut clients = BTreeMap::<u16, Vec<_>>::new();
    for instance in &assignment.instances {
        for peer in instance.network.iter().flat_map(|network| &network.peers) {
            let primary_port = peer
                .targets
                .iter()
                .take(peer.fails_over.into())
                .filter_map(|target| target.parse().as_ref().map(SocketAddr::port).ok());
            for port in primary_port.chain(peer.local_port) {
                clients.entry(port).or_default().push(instance.id);
            }
        }
    }
    clients
}
