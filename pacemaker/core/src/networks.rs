//! The own networks of instances: which names lead where, and which nodes must learn of a change.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use common::application::image::Capability;
use common::application::{InstanceTypeSpec, ServiceSpec};
use common::assignment::ServiceCredentials;
use common::credentials::{FORWARDED, address};
use common::id::{ApplicationId, NodeId, ServiceName};
use common::manifest::service::KINDS;
use common::peers::{AssignedNetwork, Peer};
use common::replication::fails_over;
use common::secret::Hidden;
use serde_json::{Value, json};

use crate::nodes::has_ability;
use crate::records::applications::TypeRef;
use crate::services::{ServerState, Source};
use crate::state::State;
use crate::transition::Transition;

/// The port under which a type is reached if it does not name one.
const HTTP_PORT: u16 = 80;

impl State {
    /// The network of a process of a type on a node; none if it uses the machine's. Marks the credentials whose
    /// addresses only work by name there.
    pub(crate) fn network_of(
        &self,
        node: NodeId,
        TypeRef {
            application,
            version,
            spec,
        }: TypeRef<'_>,
        credentials: &mut ServiceCredentials,
    ) -> Option<AssignedNetwork> {
        if !(spec.wants_network() || version.has_failover())
            || !has_ability(
                &self.nodes.get(&node)?.node.description,
                Capability::Network,
            )
        {
            return None;
        }
        let names = |name: &str, aliases: &[String]| {
            let defaults = [
                name.to_owned(),
                format!("{name}.{}.internal", application.name),
            ];
            [&defaults, aliases].concat()
        };
        let others = version
            .spec
            .instance_types
            .iter()
            .filter(|other| !other.standalone && other.name != spec.name);
        let mut peers: Vec<Peer> = others
            .map(|other| Peer {
                names: names(other.name.as_str(), &other.sandbox.aliases),
                port: other.sandbox.port.unwrap_or(HTTP_PORT),
                targets: self
                    .backends(version, other)
                    .iter()
                    .map(|one| one.address.to_string())
                    .collect(),
                fails_over: false,
            })
            .collect();
        for service in &version.spec.services {
            if let Some((port, targets)) = self.forward(application.id, service, credentials) {
                // A service comes before a type of the same name, because its credentials use the name.
                peers.insert(
                    0,
                    Peer {
                        names: names(service.name.as_str(), &[]),
                        port,
                        targets,
                        fails_over: credentials
                            .get(service.name.as_str())
                            .is_some_and(|one| fails_over(one.reveal())),
                    },
                );
            }
        }
        let mut after = spec.sandbox.after.clone();
        after.retain(|name| *name != spec.name && version.quantity(name) > 0);
        Some(AssignedNetwork {
            port: spec.sandbox.port,
            tcp_ports: spec.rules.tcp.iter().filter_map(|one| one.to).collect(),
            names: names(spec.name.as_str(), &spec.sandbox.aliases),
            peers,
            after,
        })
    }

    /// The usual port of a database, and its current address.
    fn forward(
        &self,
        owner: ApplicationId,
        service: &ServiceSpec,
        all: &mut ServiceCredentials,
    ) -> Option<(u16, Vec<String>)> {
        let credentials = all.get_mut(service.name.as_str())?;
        let mut known = credentials.reveal().as_object()?.clone();
        let protocol = known.get("protocol")?.as_str()?;
        let port = KINDS
            .iter()
            .find(|kind| kind.protocol == protocol && kind.database.is_some())?
            .port;
        // The empty server of a lost database is only for its restore.
        let state_of = |id, name: &ServiceName| {
            if self.is_lost(id, name) {
                ServerState::Absent
            } else {
                self.server_state(id, name)
            }
        };
        let server_state = match self.source_of(owner, service) {
            Source::Free => return None,
            Source::Borrowed(origin) => state_of(origin.application, &origin.service),
            Source::Own(_) | Source::Offered(_) | Source::Gone => state_of(owner, &service.name),
        };
        let target = match server_state {
            ServerState::Running { address, port } => SocketAddr::new(address, port).to_string(),
            ServerState::Absent | ServerState::Waiting(_) | ServerState::Failed(_) => address(
                known
                    .get(FORWARDED)
                    .and_then(Value::as_object)
                    .unwrap_or(&known),
            )?,
        };
        // Other hostnames stay, because certificates are checked against them.
        let host = known.get("hostname")?.as_str()?;
        if host == "localhost" || host.parse::<IpAddr>().is_ok() {
            known.insert(
                FORWARDED.to_owned(),
                json!({ "hostname": service.name, "port": port }),
            );
            *credentials = Hidden::new(Value::Object(known));
        }
        Some((port, vec![target]))
    }
}

impl Transition<'_> {
    /// Renews the assignments of the instances that may reach an application by name: its own, and those that use it
    /// as their managed server.
    pub(crate) fn renew_peers(&mut self, id: ApplicationId) {
        let state = &*self.state;
        let served = state
            .applications
            .get(&id)
            .and_then(|one| one.serves.as_ref());
        let owner = served.map_or(id, |service| service.application);
        let borrowers = served
            .into_iter()
            .flat_map(|_| state.borrowers(owner))
            .map(|(one, _)| one);
        let versions = state
            .applications
            .get(&owner)
            .into_iter()
            .chain(borrowers)
            .flat_map(|one| one.versions.values());
        let versions = versions.filter(|version| {
            !version.instances.is_empty()
                && (version.has_failover()
                    || version
                        .spec
                        .instance_types
                        .iter()
                        .any(InstanceTypeSpec::wants_network))
        });
        let nodes: BTreeSet<NodeId> = versions
            .flat_map(|version| state.instances_of(version))
            .map(|one| one.node)
            .collect();
        let index = self.index();
        for node in nodes {
            if let Some(node) = self.node(node) {
                node.assignment_generation = index;
            }
        }
    }
}
