//! `pm node`: shows and changes the nodes of the cluster.

mod drain;
mod remove;
pub(crate) mod workers;

use clap::Subcommand;
use common::api::network::{PublicAddresses, SET_ADDRESSES};
use common::api::nodes::{LIST, NodeOutage, UNDRAIN};
use common::api::{NodeEntry, NodeView, ProblemCode};
use common::application::image::Capability;
use common::assignment::{Files, Isolation};
use common::fetched_language::FETCHED;
use common::id::NodeId;
use common::manifest::runtime::IMAGE;
use common::node::Node;
use common::size::ByteSize;

use crate::connection::Connection;
use crate::error::{CommandError, CommandResult};
use crate::program::ServerArguments;
use crate::terminal::output::{in_future, table, variant_name};
use crate::terminal::value::{self, NodeArgument};

#[derive(Debug, Subcommand)]
pub(crate) enum NodeVerb {
    /// List the nodes.
    List,
    /// Show a node, its state, and what runs on it.
    Show {
        /// The node's number or name.
        #[arg(value_parser = value::node)]
        node: NodeArgument,
    },
    /// Move all instances away from a node, and wait until it is empty.
    Drain {
        /// The node's number or name.
        #[arg(value_parser = value::node)]
        node: NodeArgument,
        /// Return immediately instead of waiting.
        #[arg(long)]
        detach: bool,
        /// Skip the confirmation prompt if files would stay behind, or no other machine takes instances.
        #[arg(long)]
        yes: bool,
    },
    /// Stop waiting for the workers that are finishing on a node: they are killed after 30 more seconds.
    StopWorkers {
        /// The node's number or name.
        #[arg(value_parser = value::node)]
        node: NodeArgument,
    },
    /// Set the addresses at which visitors and users reach a node.
    Address {
        /// The node's number or name.
        #[arg(value_parser = value::node)]
        node: NodeArgument,
        /// An address of IPv4, one of IPv6, or both.
        #[arg(required = true, value_delimiter = ',')]
        addresses: Vec<std::net::IpAddr>,
    },
    /// Let a drained node take instances again.
    Undrain {
        /// The node's number or name.
        #[arg(value_parser = value::node)]
        node: NodeArgument,
    },
    /// Remove a node that is drained or down, and refuse its certificate from then on.
    Remove {
        /// The node's number or name.
        #[arg(value_parser = value::node)]
        node: NodeArgument,
        /// Skip the confirmation prompt before the only copy of some data is given up.
        #[arg(long)]
        lose_data: bool,
    },
    /// Take back a node that was removed with the only copy of some data.
    Readmit {
        /// The number that the node had.
        #[arg(value_parser = value::node)]
        node: NodeArgument,
    },
    /// Give this machine a room in which the copies of a PostgreSQL share their unchanged blocks; needs root.
    Room(ServerArguments),
}

pub(crate) async fn run(connection: &Connection, verb: &NodeVerb) -> CommandResult {
    match verb {
        NodeVerb::List => list(connection).await,
        NodeVerb::Show { node } => show(connection, connection.node(node).await?).await,
        NodeVerb::Drain { node, detach, yes } => {
            let node = connection.node(node).await?;
            drain::confirm_risky_drain(connection, node, *yes).await?;
            drain::run(connection, node, *detach).await
        }
        NodeVerb::StopWorkers { node } => workers::stop(connection, connection.node(node).await?).await,
        NodeVerb::Address { node, addresses } => {
            let node = connection.node(node).await?;
            let body = PublicAddresses { addresses: addresses.clone() };
            connection.change(&SET_ADDRESSES, node, &body, SET_ADDRESSES.action).await?;
            connection.print(&body, |_| format!("Visitors reach node {node} at {}.", common::network::list(addresses)))
        }
        NodeVerb::Undrain { node } => undrain(connection, connection.node(node).await?).await,
        NodeVerb::Remove { node, lose_data } => remove::run(connection, connection.node(node).await?, *lose_data).await,
        NodeVerb::Readmit { node } => remove::readmit(connection, connection.node(node).await?).await,
        NodeVerb::Room(_) => unreachable!("it needs no connection"),
    }
}

async fn list(connection: &Connection) -> CommandResult {
    let nodes = connection.get(&LIST, (), "list the nodes").await?;
    connection.print(&nodes, |nodes| {
        let mut text = table(&["NODE", "NAME", "STATE", "ROLES", "ZONE", "RELEASE", "API"], nodes.iter().map(row));
        text.extend(nodes.iter().filter_map(|entry| Some(describe_outage(&entry.node, entry.outage.as_ref()?))));
        text
    })
}

fn describe_outage(node: &Node, outage: &NodeOutage) -> String {
    format!("\n{}\n", host::printable(&outage.describe(node)))
}

async fn show(connection: &Connection, node: NodeId) -> CommandResult {
    let view = fetch_node(connection, node, &format!("show node {node}")).await?;
    connection.print(&view, detail)
}

/// Fetches a node. If the node does not exist, the error points to the list of nodes.
async fn fetch_node(connection: &Connection, node: NodeId, action: &str) -> CommandResult<NodeView> {
    connection.client.node(node).await.map_err(connection.failed(action)).map_err(suggest_list)
}

fn suggest_list(error: CommandError) -> CommandError {
    if error.code == ProblemCode::NodeNotFound { error.next("`pm node list` lists the nodes") } else { error }
}

async fn undrain(connection: &Connection, node: NodeId) -> CommandResult {
    connection.change(&UNDRAIN, node, &(), &format!("undrain node {node}")).await.map_err(suggest_list)?;
    connection.print(&serde_json::json!({ "node": node }), |_| format!("Node {node} can take instances again."))
}

fn roles(node: &Node) -> String {
    let roles: Vec<String> = node.description.roles.iter().map(variant_name).collect();
    roles.join(" ")
}

fn row(entry: &NodeEntry) -> Vec<String> {
    let node = &entry.node;
    vec![
        node.id.to_string(),
        node.description.name.clone(),
        variant_name(&node.state),
        roles(node),
        node.description.zone.clone().unwrap_or_else(|| "-".to_owned()),
        entry.protocol.map_or_else(|| "-".to_owned(), |protocol| protocol.to_string()),
        node.description.api.clone(),
    ]
}

/// How a node keeps applications apart.
fn describe_isolation(isolation: &Isolation) -> String {
    let files = match isolation.files {
        Files::Shared => return "none".to_owned(),
        Files::Copied => "own files (a copy for each instance)",
        Files::Layered => "own files (one copy for all instances, in layers)",
    };
    let users = if isolation.has_users { ", own users" } else { "" };
    let limits = isolation.control_groups.map_or_else(String::new, |version| {
        let disk =
            if isolation.has_quotas { "disk space limited by quotas" } else { "disk space checked at intervals" };
        format!(", limits by cgroups version {version}; {disk}")
    });
    format!("{files}{users}{limits}")
}

/// A line for each capability that comes with images. If the node lacks a capability, the line says what it needs.
fn containers(versions: &[String]) -> [(&'static str, String); 5] {
    [
        ("images", Capability::Images),
        ("own networks", Capability::Network),
        ("confinement", Capability::Isolation),
        ("Dockerfiles", Capability::Dockerfiles),
        ("apt", Capability::Apt),
    ]
    .map(|(name, capability)| {
        let is_supported = versions.iter().any(|version| version == capability.version());
        (name, if is_supported { "yes".to_owned() } else { format!("no: it needs {}", capability.needs()) })
    })
}

/// The node's part in builds, unless that is the default, and its installed runtimes.
fn abilities(description: &common::node::NodeDescription) -> Vec<(&'static str, String)> {
    let mut lines = Vec::new();
    let builds = description.builds;
    if !builds.is_default() {
        let reserved = if builds.is_reserved { ", and no instances" } else { "" };
        lines.push(("builds", format!("{} at once{reserved}", builds.at_once)));
    }

    for (plugin, versions) in &description.runtimes {
        if plugin.as_str() == IMAGE {
            lines.extend(containers(versions));
            continue;
        }
        let installed: Vec<&str> = versions.iter().map(String::as_str).filter(|version| *version != FETCHED).collect();
        if !installed.is_empty() {
            lines.push(("runtime", format!("{plugin} {}", installed.join(" "))));
        }
    }
    lines
}

fn detail(view: &NodeView) -> String {
    let node = &view.node;
    let description = &node.description;
    let mut text = format!(
        "node         {} ({})\nstate        {}\nroles        {}\naddress      {}\npublic       {}\napi          {}\n\
         zone         {}\ntags         {}\ninstances    {}\n",
        node.id,
        description.name,
        variant_name(&node.state),
        roles(node),
        description.address,
        common::network::list(node.visitor_addresses()),
        description.api,
        description.zone.as_deref().unwrap_or("-"),
        serde_json::to_string(&description.tags).unwrap_or_default(),
        view.instances,
    );

    let mut line = |name: &str, value: String| {
        text.push_str(&format!("{name:<13}{value}\n"));
    };
    for command in &view.commands {
        line("command", host::printable(&format!("{} of `{}`", command.describe(), command.application)));
    }
    for worker in &view.finishing {
        line("finishing", worker.describe());
    }
    if let Some(protocol) = view.protocol {
        line("release", protocol.to_string());
    }
    if let Some(silent_for) = view.silent_for {
        line("last report", format!("{} ago", silent_for.rounded()));
    }
    if let Some(expires) = view.certificate_expires {
        line("certificate", in_future(expires));
    }
    if let Some(load) = &view.load {
        line("memory", format!("{} of {} free", ByteSize(load.memory_available), ByteSize(load.memory_total)));
        #[expect(clippy::cast_precision_loss, reason = "for people")]
        let load_average = load.load_milli as f64 / 1000.0;
        line("cpu", format!("load {load_average:.2} on {} cores", load.cpus));
        line("disk", format!("{} free", ByteSize(load.disk_available)));
    }

    if let Some(isolation) = &view.isolation {
        line("isolation", describe_isolation(isolation));
        for missing in &isolation.lacks {
            line("", missing.clone());
        }
    }
    for data in &view.data {
        let service = &data.service;
        let application = &data.application;
        line("only copy", format!("{service} of {application} in {}", data.workspace));
    }
    for (name, value) in abilities(description) {
        line(name, value);
    }

    text.extend(view.outage.as_ref().map(|outage| describe_outage(node, outage)));
    text
}
