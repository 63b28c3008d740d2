//! Decides which processes are isolated, and what their networks must not reach. The hearts enforce it.
//!
//! The setting applies to processes that start from now on. An instance keeps the [`Confinement`] with which it was
//! started, so a change restarts applications, one at a time (`change`). `view` reports what is left.

pub(crate) mod change;
mod view;

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use common::id::{ApplicationId, NodeId, VersionNumber};
use common::isolation::{Boundary, Confinement};
use common::node::Role;

use crate::nodes::cannot_isolate;
use crate::records::applications::{Application, Version};
use crate::records::nodes::NodeRecord;
use crate::state::State;
use crate::transition::Transition;

impl State {
    pub(crate) fn is_isolated(&self) -> bool {
        self.network.isolation.is_on == Some(true)
    }

    fn exemption(&self, application: ApplicationId) -> Confinement {
        self.network.isolation.exempt.get(&application).copied().unwrap_or_default()
    }

    /// The confinement of a release's new processes while isolation is on.
    fn confinement_if_on(&self, application: &Application, version: &Version) -> Confinement {
        // Users reach a server only through its protocol, except for the shell that runs beside a server in an image.
        let is_plain_server = application.serves.is_some() && version.spec.images().next().is_none();
        if is_plain_server || !version.has_sandbox {
            return Confinement::NONE;
        }
        Confinement::FULL.without(self.exemption(application.id))
    }

    /// The confinement of a release's new processes.
    pub(crate) fn confinement(&self, application: &Application, version: &Version) -> Confinement {
        if self.is_isolated() { self.confinement_if_on(application, version) } else { Confinement::NONE }
    }

    /// The confinement of an instance that starts on a node now. A node that cannot isolate gets no new instances, but
    /// may have stopped instances from before.
    pub(crate) fn confinement_on(
        &self,
        node: NodeId,
        application: ApplicationId,
        version: VersionNumber,
    ) -> Confinement {
        let lookup = || {
            self.nodes.get(&node).filter(|node| !node.lacks_isolation)?;
            let application = self.applications.get(&application)?;
            Some(self.confinement(application, application.versions.get(&version)?))
        };
        lookup().unwrap_or_default()
    }

    /// The boundary of confined networks. After isolation is turned off, instances still need it until they restart.
    pub(crate) fn boundary(&self) -> Option<Boundary> {
        let isolation = &self.network.isolation;
        isolation.is_on?;

        let mut boundary = Boundary { closed: BTreeSet::new(), open: isolation.opened.clone() };
        for node in self.nodes.values() {
            let addresses = self.addresses_of(node);
            for port in public_ports(node) {
                let open = addresses.iter().map(|address| SocketAddr::new(*address, port));
                boundary.open.extend(open);
            }
            boundary.closed.extend(addresses);
        }

        Some(boundary)
    }

    fn addresses_of(&self, record: &NodeRecord) -> BTreeSet<IpAddr> {
        let mut addresses = record.node.description.peer_addresses();
        addresses.extend(&record.node.public_addresses);
        let tunnel = self.tunnel_of(record.node.id);
        addresses.extend(tunnel.iter().flat_map(|tunnel| &tunnel.addresses));
        addresses
    }
}

/// The ports on which a node's router listens. A TCP port that another program has taken is not among them.
fn public_ports(node: &NodeRecord) -> Vec<u16> {
    match node.router_ports {
        Some(ports) if node.has_role(Role::Router) => [&[ports.http], ports.https.as_slice(), &node.tcp_ports].concat(),
        _ => Vec::new(),
    }
}

impl Transition<'_> {
    /// Marks the nodes that cannot isolate, and sends every node the boundary, after the setting or a node changed.
    pub(crate) fn renew_isolation(&mut self) {
        let Some(is_on) = self.state.network.isolation.is_on else {
            return;
        };

        let index = self.index();
        for node in self.state.nodes.keys().copied().collect::<Vec<_>>() {
            if let Some(node) = self.node(node) {
                node.lacks_isolation = is_on && cannot_isolate(&node.node.description);
                node.assignment_generation = index;
            }
        }
    }
}
