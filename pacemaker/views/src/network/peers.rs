//! The networks that instances have to themselves: which names lead where.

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
use pacemaker_core::State;
use pacemaker_core::data::lost::is_lost;
use pacemaker_core::lookups::confinement;
use pacemaker_core::lookups::managed_servers::{self, ServerState};
use pacemaker_core::lookups::service_kinds::{self, Source};
use pacemaker_core::lookups::suitable_nodes::node_has_capability;
use pacemaker_core::records::applications::{Application, TypeRef, Version};
use pacemaker_core::records::backups::orders::ExchangeStage;
use pacemaker_core::routes::table::serving_instances;
use serde_json::{Value, json};

/// The port under which a type is reached if it does not name a port.
const HTTP_PORT: u16 = 80;

/// A command's name in its network, if the name of its type already resolves to instances.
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

/// True for a type with Compose settings. Every heart that can run such a type can also wait for standalone types.
fn is_compose(spec: &InstanceTypeSpec) -> bool {
    spec.runtime.image().is_some_and(|image| !image.container.is_usual())
}

/// The network of a process of a type on a node; none if it uses the machine's. Marks the credentials whose
/// addresses only work by name there.
pub(crate) fn network_of(
    state: &State,
    node: NodeId,
    TypeRef { application, version, spec }: TypeRef<'_>,
    confinement: Confinement,
    credentials: &mut ServiceCredentials,
) -> Option<AssignedNetwork> {
    let is_needed = spec.wants_network() || version.has_failover();
    let is_possible = node_has_capability(&state.node_records().get(&node)?.node.description, Capability::Network);
    let gets_own_network = is_needed && is_possible;
    // A confined process must fail rather than get the machine's network.
    if !confinement.network && !gets_own_network {
        return None;
    }

    // A service comes before a type of the same name, because its credentials use the name.
    let mut peers: Vec<Peer> = version
        .spec
        .services
        .iter()
        .rev()
        .filter_map(|service| service_peer(state, node, application, service, credentials))
        .collect();
    let other_types = version.types().filter(|other| other.name != spec.name);
    peers.extend(other_types.filter_map(|other| type_peer(state, application, version, other)));
    peers.extend(allowing_peers(state, application));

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
        tcp_ports: spec.rules.tcp.iter().filter_map(|service| service.to).collect(),
        names: names(application, spec.name.as_str(), &spec.sandbox.aliases),
        peers,
        after,
        is_confined: confinement.network,
        is_air_gapped: confinement.network && application.is_air_gapped,
        uses_allocated_port: !is_needed,
        offered_servers: if confinement.network && !application.is_air_gapped {
            offered_servers(state, application, version, credentials)
        } else {
            Vec::new()
        },
    })
}

/// The servers of a version's services that its processes reach at their own addresses, and not as peers.
fn offered_servers(
    state: &State,
    application: &Application,
    version: &Version,
    credentials: &ServiceCredentials,
) -> Vec<String> {
    version
        .spec
        .services
        .iter()
        .filter(|service| is_provided(state, application.id, service))
        .filter_map(|service| credentials.get(service.name.as_str())?.reveal().as_object())
        .filter(|fields| !fields.contains_key(FORWARDED) && !fields.contains_key(HAND_WRITTEN))
        .filter_map(|fields| address(fields).or_else(|| endpoint_address(fields.get("endpoint")?.as_str()?)))
        .collect()
}

/// True if the cluster wrote the address in a service's credentials. Otherwise, a manifest could name any address.
fn is_provided(state: &State, owner: ApplicationId, service: &ServiceSpec) -> bool {
    match service_kinds::source_of(state, owner, service) {
        Source::Serverless => false,
        Source::Borrowed(origin) => {
            // Copies from before protocol version 5 have no mark.
            let is_free_at_origin = state.applications().get(&origin.application).is_some_and(|lender| {
                lender.services.iter().any(|original| {
                    original.name == origin.service
                        && service_kinds::source_of(state, origin.application, original) == Source::Serverless
                })
            });
            !is_free_at_origin
        }
        Source::Own(_) | Source::Offered(_) | Source::Gone => true,
    }
}

/// Like `network_of`, for a release command or a one-off command. The name of the command's own type also
/// resolves to that type's instances. Types whose release has not started resolve to the current release.
pub(crate) fn network_of_command(
    state: &State,
    node: NodeId,
    command: TypeRef<'_>,
    confinement: Confinement,
    credentials: &mut ServiceCredentials,
) -> Option<AssignedNetwork> {
    let application = command.application;
    let mut network = network_of(state, node, command, confinement, credentials)?;

    let current_peers = application
        .current_version()
        .into_iter()
        .flat_map(|version| version.types().filter_map(|spec| type_peer(state, application, version, spec)));
    for peer in current_peers.filter(|peer| !peer.instances.is_empty()) {
        let name = peer.names.first();
        if name == network.names.first() {
            network.names = vec![COMMAND_NAME.to_owned()];
            network.peers.push(peer);
        } else if let Some(absent) = network
            .peers
            .iter_mut()
            .find(|listed| listed.names.first() == name && listed.targets.is_empty() && listed.instances.is_empty())
        {
            *absent = Peer { names: absent.names.clone(), ..peer };
        }
    }

    Some(network)
}

/// A type as other types reach it; none for a standalone type in the machine's network.
fn type_peer(state: &State, application: &Application, version: &Version, spec: &InstanceTypeSpec) -> Option<Peer> {
    let is_untouched = version.untouched.contains(&spec.name);
    let version = if is_untouched { application.current_version().unwrap_or(version) } else { version };
    let has_all_ports =
        spec.wants_network() || version.has_failover() || confinement::confinement(state, application, version).network;

    let instances: Vec<PeerInstance> = serving_instances(state, version, spec)
        .iter()
        .filter_map(|instance| {
            Some(PeerInstance {
                id: instance.id,
                node: state.node_summary(instance.node)?.address,
                port: instance.seen.port,
            })
        })
        .collect();
    let targets = instances
        .iter()
        .filter_map(|instance| Some(SocketAddr::new(instance.node, instance.port?).to_string()))
        .collect();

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

/// The types of other applications in the workspace that allow the caller, under their full names.
fn allowing_peers(state: &State, caller: &Application) -> Vec<Peer> {
    if caller.is_air_gapped {
        return Vec::new();
    }

    let others = state
        .applications()
        .values()
        .filter(|other| other.workspace == caller.workspace && other.id != caller.id && !other.is_air_gapped);

    let mut peers = Vec::new();
    for (other, version) in others.filter_map(|other| Some((other, other.current_version()?))) {
        for spec in version.types().filter(|spec| spec.sandbox.allow_from.contains(&caller.name)) {
            let names = vec![full_name(other, spec.name.as_str())];
            peers.extend(type_peer(state, other, version, spec).map(|peer| Peer { names, ..peer }));
        }
    }
    peers
}

/// A database at its usual port, as a process on a node reaches it.
fn service_peer(
    state: &State,
    node: NodeId,
    application: &Application,
    service: &ServiceSpec,
    all_credentials: &mut ServiceCredentials,
) -> Option<Peer> {
    let owner = application.id;
    let credentials = all_credentials.get_mut(service.name.as_str())?;
    let mut fields = credentials.reveal().as_object()?.clone();
    if !is_provided(state, owner, service) || fields.contains_key(HAND_WRITTEN) {
        return None;
    }
    let source = service_kinds::source_of(state, owner, service);
    if application.is_air_gapped && !matches!(source, Source::Own(_)) {
        return None;
    }

    let protocol = fields.get("protocol")?.as_str()?;
    let port = KINDS.iter().find(|kind| kind.protocol == protocol && kind.database.is_some())?.port;

    // The empty server of a lost database is only for its restore.
    let state_of = |id, name: &ServiceName| {
        if is_lost(state, id, name) { ServerState::Absent } else { managed_servers::server_state(state, id, name) }
    };
    let (provider, provided_name) = match source {
        Source::Borrowed(origin) => (origin.application, origin.service),
        Source::Own(_) | Source::Offered(_) | Source::Gone | Source::Serverless => (owner, service.name.clone()),
    };
    let server_state = state_of(provider, &provided_name);
    let replication = state.server_of(provider, &provided_name).and_then(|server| server.replication.as_deref());

    let exchange = state.applications().get(&provider).and_then(|provider| provider.exchange_stage(&provided_name));
    let is_exchanged = exchange == Some(ExchangeStage::Holding);

    let node_address = state.node_summary(node)?.address;
    let fails_over = fails_over(credentials.reveal());
    let local_port = match server_state {
        ServerState::Running { address, port } => (address == node_address && !fails_over).then_some(port),
        ServerState::Absent | ServerState::Waiting(_) | ServerState::Failed(_) => None,
    };
    let targets = match server_state {
        ServerState::Running { address, port } => vec![SocketAddr::new(address, port).to_string()],
        // Another server may have the address in the credentials.
        ServerState::Absent | ServerState::Waiting(_) | ServerState::Failed(_) if application.is_air_gapped => {
            Vec::new()
        }
        ServerState::Absent | ServerState::Waiting(_) | ServerState::Failed(_) => {
            vec![address(fields.get(FORWARDED).and_then(Value::as_object).unwrap_or(&fields))?]
        }
    };

    // Other hostnames stay, because certificates are checked against them.
    let host = fields.get("hostname")?.as_str()?;
    if host == "localhost" || host.parse::<IpAddr>().is_ok() {
        fields.insert(FORWARDED.to_owned(), json!({ "hostname": service.name, "port": port }));
        *credentials = Hidden::new(Value::Object(fields));
    }

    Some(Peer {
        names: names(application, service.name.as_str(), &[]),
        port,
        targets,
        fails_over,
        is_held: is_exchanged || replication.is_some_and(|record| record.holds_clients),
        local_port,
        ..Peer::default()
    })
}
