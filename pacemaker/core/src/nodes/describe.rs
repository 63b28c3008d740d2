//! Descriptions that nodes send of themselves.

use std::collections::BTreeSet;

use common::id::{ApplicationId, Generation, NodeId};
use common::network::is_private;
use common::node::{Node, NodeDescription, NodeState, Role};
use serde::{Deserialize, Serialize};

use crate::applications::files::place_lost_files;
use crate::limits::{NODE_DESCRIPTION_MAX_BYTES, NODES_MAX};
use crate::log_command::{AuditMessage, LogCommand};
use crate::nodes::silence::{self, refresh_node_state};
use crate::records::nodes::NodeRecord;
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::state::State;
use crate::text::{check_tags, check_text};
use crate::transition::Transition;

/// Registers a node of a cluster without certificates. A known key updates its node, and a new key creates one.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RegisterNode {
    /// The node's description.
    pub description: NodeDescription,
}

impl LogCommand for RegisterNode {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        check_description(&self.description)?;
        match change.state.node_by_key(&self.description.key) {
            Some(id) => update_node(change, id, &self.description),
            None => insert_node(change, &self.description, None),
        }
    }
}

/// Updates the description of a node that has joined. A removed node is refused.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DescribeNode {
    /// The node, according to its certificate.
    pub node: NodeId,
    /// The node's description, with the key that it joined with.
    pub description: NodeDescription,
}

impl LogCommand for DescribeNode {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let Self { node: id, description } = self;
        check_description(description)?;
        let Some(node) = change.state.nodes.get(id) else {
            return Err(node_not_found(*id));
        };
        if node.node.description.key != description.key {
            return Err(RejectionCode::Invalid
                .with(format!("node {id} joined with another key, and a node cannot change its key")));
        }

        update_node(change, *id, description)
    }
}

/// Updates the description of a known node, within its granted roles.
pub(crate) fn update_node(
    change: &mut Transition<'_>,
    id: NodeId,
    description: &NodeDescription,
) -> Result<Outcome, Rejection> {
    let granted = change.state.nodes.get(&id).and_then(|node| node.granted.as_ref());
    if let Some(granted) = granted {
        check_granted(granted, &description.roles)?;
    }

    if !description.roles.contains(&Role::Heart) {
        for instance in silence::instances_on(change, id) {
            change.mark_lost(instance);
        }
    }

    let old_addresses = change.state.node(id).map(|node| node.description.peer_addresses());
    if old_addresses != Some(description.peer_addresses()) {
        change.renew_firewalls();
    }

    let is_changed = change.state.node(id).is_some_and(|node| node.description != *description);
    let now = change.now();
    for application in applications_on(change, id) {
        // The node's new address is also the address of its backends.
        change.touch_application(application);
    }

    if let Some(node) = change.node(id) {
        // A public address that was also the address for peers moves with the machine.
        let old = node.node.description.address;
        let new = description.address;
        if is_private(old) == is_private(new) {
            for address in node.node.public_addresses.iter_mut().filter(|address| **address == old) {
                *address = new;
            }
        }

        node.node.description = description.clone();
        node.registered = now;
        if std::mem::take(&mut node.is_shutting_down) {
            node.is_draining = false;
        }
        node.silent.retain(|role| description.roles.contains(role));
        refresh_node_state(node);
    }

    if is_changed {
        change.renew_isolation();
    }
    place_lost_files(change);
    change.update_summary(id);
    Ok(Outcome::Node(id))
}

/// Adds a node with a new ID.
pub(crate) fn insert_node(
    change: &mut Transition<'_>,
    description: &NodeDescription,
    granted: Option<&BTreeSet<Role>>,
) -> Result<Outcome, Rejection> {
    check_node_limit(change)?;
    let counter = &mut change.state.counters.node;
    *counter = counter.saturating_add(1);
    let id = NodeId(*counter);

    let record = NodeRecord {
        silent_since: None,
        node: Node { id, description: description.clone(), state: NodeState::Active, public_addresses: Vec::new() },
        registered: change.now(),
        silent: BTreeSet::new(),
        assignment_generation: Generation(0),
        instances: BTreeSet::new(),
        builds: BTreeSet::new(),
        is_draining: false,
        is_shutting_down: false,
        starting: Some(0),
        altered: Generation(0),
        changed: Generation(0),
        granted: granted.cloned(),
        deleted_applications: Vec::new(),
        deleted_directories: Vec::new(),
        router_ports: None,
        trusted_clients: None,
        tcp_ports: Vec::new(),
        lacks_isolation: false,
    };

    add_node_record(change, record);
    Ok(Outcome::Node(id))
}

pub(super) fn check_node_limit(change: &Transition<'_>) -> Result<(), Rejection> {
    if change.state.nodes.len() < NODES_MAX {
        return Ok(());
    }
    let reason = format!("the cluster has {NODES_MAX} nodes, which is the limit");
    Err(RejectionCode::LimitExceeded.with(reason))
}

pub(super) fn add_node_record(change: &mut Transition<'_>, record: NodeRecord) {
    let id = record.node.id;
    // Mark the node as changed before it exists: its new assignment needs a generation, even if it is empty.
    change.touch_node(id);
    change.state.nodes.insert(id, record);
    change.renew_firewalls();
    place_lost_files(change);
    change.update_summary(id);
}

pub(crate) fn applications_on(change: &Transition<'_>, node: NodeId) -> BTreeSet<ApplicationId> {
    change
        .state
        .placed_on(node)
        .filter_map(|instance| change.state.instances.get(instance))
        .map(|instance| instance.application)
        .collect()
}

/// Checks that a node's description is within the limits of the state.
pub(crate) fn check_description(description: &NodeDescription) -> Result<(), Rejection> {
    check_text("a node's key", &description.key)?;
    check_text("a node's name", &description.name)?;
    check_tags("a node", &description.tags)?;

    let size = serde_json::to_vec(description).map_or(usize::MAX, |bytes| bytes.len());
    if size > NODE_DESCRIPTION_MAX_BYTES {
        return Err(RejectionCode::LimitExceeded.with(format!(
            "a node's description has {size} bytes of JSON, and the limit is {NODE_DESCRIPTION_MAX_BYTES}"
        )));
    }
    Ok(())
}

/// Refuses roles that a node's join token did not grant.
pub(crate) fn check_granted(granted: &BTreeSet<Role>, roles: &BTreeSet<Role>) -> Result<(), Rejection> {
    if roles.is_subset(granted) {
        return Ok(());
    }

    let describe = |roles: &BTreeSet<Role>| {
        let names: Vec<&str> = roles.iter().copied().map(describe_role).collect();
        names.join(", ")
    };
    Err(RejectionCode::TokenRefused.with(format!(
        "the join token grants the roles {}, not {}: start the agent with fewer roles, or create a token for these",
        describe(granted),
        describe(roles)
    )))
}

fn describe_role(role: Role) -> &'static str {
    match role {
        Role::Pacemaker => "pacemaker",
        Role::Heart => "heart",
        Role::Router => "router",
    }
}

pub(crate) fn node_not_found(id: NodeId) -> Rejection {
    RejectionCode::NodeNotFound.with(format!("there is no node {id}: `pm node list` lists them"))
}
