//! The own networks of instances: which names lead where, and which nodes must learn of a change.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use common::application::image::Capability;
use common::application::{InstanceTypeSpec, ServiceSpec};
use common::assignment::ServiceCredentials;
use common::credentials::{FORWARDED, HAND_WRITTEN, address};
use common::id::{ApplicationId, NodeId, ServiceName};
use common::isolation::Confinement;
use common::manifest::service::KINDS;
use common::peers::{AssignedNetwork, Peer, PeerInstance};
use common::replication::fails_over;
use common::secret::Hidden;
use serde_json::{Value, json};

use crate::nodes::has_ability;
use crate::records::applications::{Application, TypeRef, Version};
use crate::services::{ServerState, Source};
use crate::state::State;
use crate::transition::Transition;

/// The port under which a type is reached if it does not name one.
const HTTP_PORT: u16 = 80;

/// The own name of a command whose type has instances.
const COMMAND_NAME: &str = "pm-command";

fn full_name(application: &Application, name: &str) -> String {
    format!("{name}.{}.internal", application.name)
}

fn names(application: &Application, name: &str, aliases: &[String]) -> Vec<String> {
    [&[name.to_owned(), full_name(application, name)], aliases].concat()
}

/// The `HOST:PORT` of a bucket's endpoint, such as `https://s3.example.com`.
fn endpoint_address(endpoint: &str) -> Option<String> {
    let (scheme, rest) = endpoint.split_once("://")?;
    let host = rest.split('/').next()?;
    let has_port = host.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
    Some(match scheme {
        _ if has_port => host.to_owned(),
        "http" => format!("{host}:80"),
        _ => format!("{host}:443"),
    })
}

/// True for a type that only hearts run which can wait for standalone types.
fn is_compose(spec: &InstanceTypeSpec) -> bool {
    let image = spec.runtime.image();
    image.is_some_and(|image| !image.container.is_usual())
}

impl State {
    /// The network of a process of a type on a node; none if it uses the machine's. Marks the credentials whose
    /// addresses only work by name there.
    pub(crate) fn network_of(
        &self,
        node: NodeId,
        TypeRef { application, version, spec }: TypeRef<'_>,
        confinement: Confinement,
        credentials: &mut ServiceCredentials,
    ) -> Option<AssignedNetwork> {
        let is_needed = spec.wants_network() || version.has_failover();
        let is_possible = has_ability(&self.nodes.get(&node)?.node.description, Capability::Network);
        // A confined process rather fails than gets the machine's network.
        if !(confinement.network || is_needed && is_possible) {
            return None;
        }
        // A service comes before a type of the same name, because its credentials use the name.
        let services = version.spec.services.iter().rev();
        let mut peers: Vec<Peer> =
            services.filter_map(|service| self.service_peer(node, application, service, credentials)).collect();
        let others = version.types().filter(|other| other.name != spec.name);
        peers.extend(others.filter_map(|other| self.type_peer(application, version, other)));
        peers.extend(self.allowing_peers(application));
        let mut after = spec.sandbox.after.clone();
        after.retain(|name| {
            *name != spec.name
                && version.quantity(name) > 0
                && version
                    .instance_type(name)
                    .is_some_and(|other| !other.standalone || is_compose(spec) || is_compose(other))
        });
        Some(AssignedNetwork {
            port: spec.sandbox.port,
            tcp_ports: spec.rules.tcp.iter().filter_map(|one| one.to).collect(),
            names: names(application, spec.name.as_str(), &spec.sandbox.aliases),
            peers,
            after,
            is_confined: confinement.network,
            uses_allocated_port: !is_needed,
            offered_servers: if confinement.network {
                self.offered_servers(application, version, credentials)
            } else {
                Vec::new()
            },
        })
    }

    /// The servers of a version's services that its processes reach at their own addresses, and not as peers.
    fn offered_servers(
        &self,
        application: &Application,
        version: &Version,
        credentials: &ServiceCredentials,
    ) -> Vec<String> {
        let services = version.spec.services.iter();
        let provided = services.filter(|service| self.is_provided(application.id, service));
        provided
            .filter_map(|service| credentials.get(service.name.as_str())?.reveal().as_object())
            .filter(|known| !known.contains_key(FORWARDED) && !known.contains_key(HAND_WRITTEN))
            .filter_map(|known| address(known).or_else(|| endpoint_address(known.get("endpoint")?.as_str()?)))
            .collect()
    }

    /// True if the cluster has written the address in a service's credentials. Otherwise, a manifest could name any.
    fn is_provided(&self, owner: ApplicationId, service: &ServiceSpec) -> bool {
        match self.source_of(owner, service) {
            Source::Free => false,
            Source::Borrowed(origin) => {
                let lender = self.applications.get(&origin.application).into_iter();
                let mut lent = lender.flat_map(|lender| &lender.services);
                // Copies from before protocol version 5 have no mark.
                !lent
                    .any(|lent| lent.name == origin.service && self.source_of(origin.application, lent) == Source::Free)
            }
            Source::Own(_) | Source::Offered(_) | Source::Gone => true,
        }
    }

    /// The same for a release command or a one-off command. The name of its own type leads to the instances too, and
    /// types whose release has not started are reached in the current one.
    pub(crate) fn network_of_command(
        &self,
        node: NodeId,
        command: TypeRef<'_>,
        confinement: Confinement,
        credentials: &mut ServiceCredentials,
    ) -> Option<AssignedNetwork> {
        let application = command.application;
        let mut network = self.network_of(node, command, confinement, credentials)?;
        let current = application.current_version().into_iter();
        let running =
            current.flat_map(|version| version.types().filter_map(|spec| self.type_peer(application, version, spec)));
        for peer in running.filter(|peer| !peer.instances.is_empty()) {
            let name = peer.names.first();
            if name == network.names.first() {
                network.names = vec![COMMAND_NAME.to_owned()];
                network.peers.push(peer);
            } else if let Some(absent) = network
                .peers
                .iter_mut()
                .find(|known| known.names.first() == name && known.targets.is_empty() && known.instances.is_empty())
            {
                *absent = Peer { names: absent.names.clone(), ..peer };
            }
        }
        Some(network)
    }

    /// A type as others reach it; none for a standalone one in the machine's network.
    fn type_peer(&self, application: &Application, version: &Version, spec: &InstanceTypeSpec) -> Option<Peer> {
        let version =
            application.current_version().filter(|_| version.untouched.contains(&spec.name)).unwrap_or(version);
        let has_all_ports =
            spec.wants_network() || version.has_failover() || self.confinement(application, version).network;
        let instances: Vec<PeerInstance> = self
            .serving_instances(version, spec)
            .iter()
            .filter_map(|one| {
                Some(PeerInstance { id: one.id, node: self.node_summary(one.node)?.address, port: one.seen.port })
            })
            .collect();
        let targets =
            instances.iter().filter_map(|one| Some(SocketAddr::new(one.node, one.port?).to_string())).collect();
        (has_all_ports || !spec.standalone).then(|| Peer {
            names: names(application, spec.name.as_str(), &spec.sandbox.aliases),
            port: spec.sandbox.port.unwrap_or(HTTP_PORT),
            targets,
            instances,
            has_all_ports,
            sleep: spec.sleep,
            ..Peer::default()
        })
    }

    /// The types of other applications in the workspace that allow this one, under their full names.
    fn allowing_peers(&self, caller: &Application) -> Vec<Peer> {
        let others =
            self.applications.values().filter(|other| other.workspace == caller.workspace && other.id != caller.id);
        let mut peers = Vec::new();
        for (other, version) in others.filter_map(|other| Some((other, other.current_version()?))) {
            let types = version.types();
            for spec in types.filter(|spec| spec.sandbox.allow_from.contains(&caller.name)) {
                let names = vec![full_name(other, spec.name.as_str())];
                peers.extend(self.type_peer(other, version, spec).map(|peer| Peer { names, ..peer }));
            }
        }
        peers
    }

    /// The applications that any version of this one allows, so that they also learn of a withdrawal.
    fn allowed_callers(&self, application: &Application) -> Vec<&Application> {
        let types = application.versions.values().flat_map(|version| &version.spec.instance_types);
        let names: BTreeSet<_> = types.flat_map(|spec| &spec.sandbox.allow_from).collect();
        if names.is_empty() {
            return Vec::new();
        }
        self.applications
            .values()
            .filter(|other| other.workspace == application.workspace && names.contains(&other.name))
            .collect()
    }

    /// A database at its usual port, as a process on a node reaches it.
    fn service_peer(
        &self,
        node: NodeId,
        application: &Application,
        service: &ServiceSpec,
        all: &mut ServiceCredentials,
    ) -> Option<Peer> {
        let owner = application.id;
        let credentials = all.get_mut(service.name.as_str())?;
        let mut known = credentials.reveal().as_object()?.clone();
        if !self.is_provided(owner, service) || known.contains_key(HAND_WRITTEN) {
            return None;
        }
        let protocol = known.get("protocol")?.as_str()?;
        let port = KINDS.iter().find(|kind| kind.protocol == protocol && kind.database.is_some())?.port;
        // The empty server of a lost database is only for its restore.
        let state_of = |id, name: &ServiceName| {
            if self.is_lost(id, name) { ServerState::Absent } else { self.server_state(id, name) }
        };
        let server_state = match self.source_of(owner, service) {
            Source::Borrowed(origin) => state_of(origin.application, &origin.service),
            Source::Own(_) | Source::Offered(_) | Source::Gone | Source::Free => state_of(owner, &service.name),
        };
        let (here, fails_over) = (self.node_summary(node)?.address, fails_over(credentials.reveal()));
        let local_port = match server_state {
            ServerState::Running { address, port } => (address == here && !fails_over).then_some(port),
            ServerState::Absent | ServerState::Waiting(_) | ServerState::Failed(_) => None,
        };
        let target = match server_state {
            ServerState::Running { address, port } => SocketAddr::new(address, port).to_string(),
            ServerState::Absent | ServerState::Waiting(_) | ServerState::Failed(_) => {
                address(known.get(FORWARDED).and_then(Value::as_object).unwrap_or(&known))?
            }
        };
        // Other hostnames stay, because certificates are checked against them.
        let host = known.get("hostname")?.as_str()?;
        if host == "localhost" || host.parse::<IpAddr>().is_ok() {
            known.insert(FORWARDED.to_owned(), json!({ "hostname": service.name, "port": port }));
            *credentials = Hidden::new(Value::Object(known));
        }
        Some(Peer {
            names: names(application, service.name.as_str(), &[]),
            port,
            targets: vec![target],
            fails_over,
            local_port,
            ..Peer::default()
        })
    }
}

impl Transition<'_> {
    /// Renews the assignments of the instances that may reach an application by name: its own, allowed ones, and those that use it
    /// as their managed server.
    pub(crate) fn renew_peers(&mut self, id: ApplicationId) {
        let state = &*self.state;
        let changed = state.applications.get(&id);
        let served = changed.and_then(|one| one.serves.as_ref());
        let owner = served.map_or(id, |service| service.application);
        let borrowers = served.into_iter().flat_map(|_| state.borrowers(owner)).map(|(one, _)| one);
        let versions = state
            .applications
            .get(&owner)
            .into_iter()
            .chain(borrowers)
            .chain(changed.into_iter().flat_map(|one| state.allowed_callers(one)))
            .flat_map(|one| one.versions.values());
        let versions = versions.filter(|version| {
            !version.instances.is_empty()
                && (version.has_failover()
                    || state.instances_of(version).any(|instance| instance.confinement.network)
                    || version.types().any(InstanceTypeSpec::wants_network))
        });
        // The heart of a server must learn that a deployment is about to add a standby.
        let servers = changed
            .into_iter()
            .flat_map(|one| &one.servers)
            .filter(|(service, _)| state.is_adding_standby(id, service));
        let servers = servers.filter_map(|(_, server)| state.applications.get(server));
        let nodes: BTreeSet<NodeId> = versions
            .chain(servers.flat_map(|one| one.versions.values()))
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
