//! Decides whether everything that was healthy before an upgrade or a reboot is healthy again.
//!
//! It compares facts, not the sentences of `pm cluster status`, because those differ between versions.

use std::collections::BTreeMap;

use common::api::applications::{InstanceTypeView, InstanceView, ServiceView};
use common::api::{ApplicationView, ClusterStatus};
use common::id::NodeId;
use common::instance::InstanceState;
use common::node::{Node, NodeState};

use crate::connection::Connection;
use crate::error::CommandResult;

/// The most entries of the log that a pacemaker may lack and still count as caught up.
const LAG_MAX: u64 = 100;

/// The number of healthy instances, by the name of their type.
pub(super) type HealthyInstances = BTreeMap<String, usize>;

/// The state of a cluster at one moment.
pub(super) struct ClusterHealth {
    pub(super) status: ClusterStatus,
    pub(super) nodes: Vec<Node>,
    applications: Vec<ApplicationView>,
}

impl ClusterHealth {
    pub(super) async fn read(connection: &Connection, action: &str) -> CommandResult<Self> {
        let client = &connection.client;
        let (status, nodes, applications) =
            tokio::try_join!(client.cluster_status(), client.nodes(), client.applications(None, None))
                .map_err(connection.failed(action))?;
        Ok(Self { status, nodes, applications })
    }

    pub(super) fn is_pacemaker(&self, node: NodeId) -> bool {
        self.status.members.iter().any(|member| member.node == node)
    }

    /// The first reason not to continue: any machine that is missing, or instances that were healthy `before`.
    pub(super) fn regression_since(&self, before: &HealthyInstances) -> Option<String> {
        if self.status.leader.is_none() {
            return Some("the cluster has no leader".to_owned());
        }
        if let Some(member) = self
            .status
            .members
            .iter()
            .find(|member| !member.is_reachable || member.lag.is_some_and(|lag| lag > LAG_MAX))
        {
            return Some(format!("the pacemaker of node {} is unreachable or behind", member.node));
        }
        let is_down = |node: &&Node| matches!(node.state, NodeState::Down | NodeState::Stopped);
        if let Some(node) = self.nodes.iter().find(is_down) {
            return Some(format!("node {} is down", node.id));
        }

        self.types().find_map(|(name, instance_type)| {
            // Someone may have scaled the type down in the meantime.
            let expected = (*before.get(&name)?).min(usize::try_from(instance_type.quantity).ok()?);
            (healthy(instance_type) < expected)
                .then(|| format!("{name} has {} healthy instances, but had {expected}", healthy(instance_type)))
        })
    }

    /// The first reason not to reboot another machine. A reboot also needs the nodes and standbys that could take over.
    pub(super) fn regression_after_reboot(&self, before: &Self) -> Option<String> {
        let earlier = before.takeover_obstacles();
        self.regression_since(&before.instances())
            .or_else(|| self.takeover_obstacles().into_iter().find(|obstacle| !earlier.contains(obstacle)))
    }

    fn takeover_obstacles(&self) -> Vec<String> {
        let is_drained = |node: &&Node| node.state == NodeState::Draining;
        let describe = |node: &Node| format!("node {} is still drained", node.id);
        let mut obstacles: Vec<_> = self.nodes.iter().filter(is_drained).map(describe).collect();
        for application in &self.applications {
            let owner = format!("{}/{}", application.workspace, application.name);
            for ServiceView { name, standby, .. } in &application.services {
                if standby.as_ref().is_some_and(|standby| !standby.has_copy()) {
                    obstacles.push(format!("the standby of `{name}` of `{owner}` is behind"));
                }
            }
        }
        obstacles
    }

    /// The number of healthy instances of each type.
    pub(super) fn instances(&self) -> HealthyInstances {
        self.types().map(|(name, instance_type)| (name, healthy(instance_type))).collect()
    }

    fn types(&self) -> impl Iterator<Item = (String, &InstanceTypeView)> {
        self.applications.iter().flat_map(|application| {
            let name = |instance_type: &InstanceTypeView| {
                format!("`{}` of `{}/{}`", instance_type.name, application.workspace, application.name)
            };
            current_types(application).map(move |instance_type| (name(instance_type), instance_type))
        })
    }
}

fn current_types(application: &ApplicationView) -> impl Iterator<Item = &InstanceTypeView> {
    application.versions.iter().filter(|version| version.is_current).flat_map(|version| &version.instance_types)
}

fn healthy(instance_type: &InstanceTypeView) -> usize {
    let is_healthy = |instance: &&InstanceView| {
        instance.state == InstanceState::Running && instance.unready.is_none() && instance.unreachable_from.is_empty()
    };
    instance_type.instances.iter().filter(is_healthy).count()
}
