//! Explains which nodes could run an instance, and why the others cannot.

use common::application::InstanceTypeSpec;
use common::application::image::Capability;
use common::id::NodeId;
use common::node::{NodeState, Role};

use super::offers::{has_files, offers};
use crate::records::applications::{Application, Version};
use crate::records::nodes::NodeRecord;
use crate::state::State;

/// The number of nodes that are listed. Nobody reads more.
const NODES_LISTED_MAX: usize = 50;

impl State {
    /// For each node with a heart, whether it could run an instance of this type, and if not, why.
    pub(crate) fn describe_nodes(
        &self,
        application: &Application,
        version: &Version,
        spec: &InstanceTypeSpec,
    ) -> Vec<String> {
        let hearts: Vec<&NodeRecord> = self.nodes_with_role(Role::Heart).collect();
        if hearts.is_empty() {
            return vec!["no node runs a heart: start one".to_owned()];
        }

        let failing: Vec<NodeId> = self.failing_nodes(version, spec).collect();
        let mut lines = Vec::from_iter(self.describe_files(application, spec));
        for node in hearts.iter().take(NODES_LISTED_MAX) {
            let verdict = verdict(node, spec, &failing);
            lines.push(format!("{} {verdict}", self.describe_node(node.node.id)));
        }

        let omitted = hearts.len().saturating_sub(NODES_LISTED_MAX);
        if omitted > 0 {
            lines.push(format!("and {omitted} more nodes"));
        }
        lines
    }

    /// The node with the data of an application, which restricts it to that node, and how to change that.
    fn describe_files(&self, application: &Application, spec: &InstanceTypeSpec) -> Option<String> {
        let node = self.node_of_key(spec.placement.node.as_ref()?)?.node.id;
        let advice = if let Some(takeover) = self.takeover_advice(application) {
            format!("start that machine again, or {takeover}")
        } else if self.is_silent(node) {
            format!(
                "start that machine again, or if it is lost for good, `pm node remove {node}` shows the backups that \
                 can be restored elsewhere"
            )
        } else if self.is_being_emptied(node) && self.is_moving_data_from(node) {
            let command = self.move_command(application)?;
            format!("the drain moves it as {command} would, and `pm job list` shows whether that has failed")
        } else {
            format!("{} moves it", self.move_command(application)?)
        };

        Some(format!("its data is on {}, so it runs only there: {advice}", self.describe_node(node)))
    }

    /// What will happen to the instances on nodes that are being drained, while `missing_count` instances have no node.
    pub(crate) fn describe_drains(
        &self,
        application: &Application,
        version: &Version,
        spec: &InstanceTypeSpec,
        missing_count: u32,
    ) -> Vec<String> {
        let mut lines: Vec<String> = self
            .assigned_of_type(version, spec)
            .filter(|instance| {
                self.nodes
                    .get(&instance.node)
                    .is_some_and(|node| node.is_draining && !node.silent.contains(&Role::Heart))
            })
            .map(|instance| {
                format!("instance {} is on {}, which is being drained", instance.id, self.describe_node(instance.node))
            })
            .collect();
        if lines.is_empty() {
            return Vec::new();
        }

        let failing: Vec<NodeId> = self.failing_nodes(version, spec).collect();
        if application.wanted_standby().is_some() {
            lines.push("it will be stopped when both servers of the database are on other nodes".to_owned());
        } else if self.has_feasible_node(spec, &failing) {
            lines.push("it will be stopped when its replacement on another node serves".to_owned());
        } else if let Some(files) = self.describe_files(application, spec) {
            lines.push(files);
        } else {
            lines.push(format!("no other node can run `{}`, so it stays there: add a node, or undrain one", spec.name));
            if missing_count == 0 {
                lines.extend(self.describe_nodes(application, version, spec));
            }
        }

        lines
    }

    pub(crate) fn describe_node(&self, node: NodeId) -> String {
        match self.nodes.get(&node) {
            Some(record) => format!("node {node} ({})", record.node.description.name),
            None => format!("node {node}"),
        }
    }
}

/// The first reason why a node cannot run an instance of this type.
fn verdict(node: &NodeRecord, spec: &InstanceTypeSpec, failing: &[NodeId]) -> String {
    let description = &node.node.description;
    let runtime = &spec.runtime;
    if node.silent.contains(&Role::Heart) {
        return "is silent".to_owned();
    }
    if node.lacks_isolation {
        return format!("cannot isolate applications: it needs {}", Capability::Isolation.needs());
    }
    if !offers(description, runtime) {
        return format!("does not offer {} version {}", runtime.plugin, runtime.version);
    }

    let placement = &spec.placement;
    if !has_files(description, placement) {
        return "does not have its files".to_owned();
    }
    for (name, wanted) in &placement.tags {
        match description.tags.get(name) {
            Some(value) if value == wanted => {}
            Some(value) => {
                return format!("has the tag {name}: {value}, but `placement` requires {wanted}");
            }
            None => return format!("has no tag `{name}`, but `placement` requires {wanted}"),
        }
    }

    if let Some(wanted) = &placement.zone
        && description.zone.as_ref() != Some(wanted)
    {
        return match &description.zone {
            Some(zone) => format!("is in zone {zone}, but `placement` requires {wanted}"),
            None => format!("is in no zone, but `placement` requires {wanted}"),
        };
    }

    if node.is_draining {
        return "is being drained".to_owned();
    }
    if failing.contains(&node.node.id) {
        return "has an instance that keeps crashing or cannot be reached".to_owned();
    }
    match node.node.state {
        NodeState::Stopped => "was shut down".to_owned(),
        NodeState::Active | NodeState::Draining | NodeState::Down => "can run it".to_owned(),
    }
}
