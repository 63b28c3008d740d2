//! Placement of an application's files (`paasmaker.service.filesystem`): they are on one node, where the whole
//! application runs.
//!
//! The node is chosen when the application first has such files. From then on, every version has the node's key in its
//! placement. When the node is removed, the files are lost (`lost`).

use common::application::{ServiceSpec, VersionSpec};
use common::id::{ApplicationId, NodeId};
use common::protocol::Feature;

use crate::nodes::suits;
use crate::records::applications::{Application, Version};
use crate::records::nodes::NodeRecord;
use crate::records::outcome::{Rejection, RejectionCode};
use crate::state::State;
use crate::transition::Transition;

impl Version {
    /// The persistent directories that its instances write to.
    pub fn directories(&self) -> impl Iterator<Item = &ServiceSpec> {
        self.spec.services.iter().filter(|service| service.is_directory())
    }

    /// Restricts instances to the node with this key if the version has directories. Without a key, they may run
    /// anywhere.
    pub(crate) fn pin_to_data_node(&mut self, node: Option<&str>) {
        if self.directories().next().is_none() {
            return;
        }
        for spec in &mut self.spec.instance_types {
            spec.placement.node = node.map(str::to_owned);
        }
    }
}

impl State {
    /// Binds a version that is about to be added to the node of its application's files, or chooses a node for them.
    pub(crate) fn bind_to_files(&self, application: &mut Application, version: &mut Version) -> Result<(), Rejection> {
        self.bind_to_written_files(application, version, None)
    }

    /// Like [`Self::bind_to_files`], but an application's first kept paths go to the node `written_on` if that node can
    /// run the version.
    pub(super) fn bind_to_written_files(
        &self,
        application: &mut Application,
        version: &mut Version,
        written_on: Option<NodeId>,
    ) -> Result<(), Rejection> {
        if version.directories().next().is_none() {
            return Ok(());
        }

        let may_have_written = application.may_have_written();
        let previous_node = application.data_node;
        let node_with_files = previous_node.filter(|node| may_have_written && self.nodes.contains_key(node));

        // Files can only be carried over to kept paths on the node where they were written.
        let is_first_keep = !version.spec.keep.is_empty() && !application.has_files;
        let node_of_writer = if is_first_keep {
            self.nodes_of_writers(application)
                .first()
                .copied()
                .or_else(|| self.last_node_of(application, &version.spec))
        } else {
            None
        };
        let written_on = written_on
            .filter(|id| is_first_keep && self.nodes.get(id).is_some_and(|node| can_run(node, &version.spec)));

        let node = written_on.or(node_of_writer).or(node_with_files).or_else(|| self.node_for_files(&version.spec));
        let Some(record) = node.and_then(|node| self.nodes.get(&node)) else {
            return Err(RejectionCode::NotOffered.with(format!(
                "no node can run every instance type of `{}`, which its files (`paasmaker.service.filesystem`) \
                 require: change `placement` or `runtime`, or what the nodes have (`pm node show N`)",
                application.name
            )));
        };
        if written_on.is_none() {
            self.check_writers(application, version, record.node.id)?;
        }

        application.data_node = node;
        let key = Some(record.node.description.key.as_str());
        version.pin_to_data_node(key);
        if previous_node != node {
            for version in application.versions.values_mut() {
                version.pin_to_data_node(key);
            }
        }

        if let Some(stranded) = version.types().find(|spec| !self.has_feasible_node(spec, &[])) {
            return Err(RejectionCode::NotOffered.with(self.describe_stranded(record, stranded.name.as_str())));
        }
        Ok(())
    }

    /// The node of the application's latest instance, even a removed instance, among the nodes that can run a version.
    fn last_node_of(&self, application: &Application, spec: &VersionSpec) -> Option<NodeId> {
        if !self.supports(Feature::KeptPathNode) {
            return None;
        }

        let placed = self.instances_of_application(application).map(|instance| (instance.id, instance.node));
        let removed = application.gone.iter().map(|instance| (instance.id, instance.node));
        placed
            .chain(removed)
            .filter(|(_, node)| self.nodes.get(node).is_some_and(|node| can_run(node, spec)))
            .max()
            .map(|(_, node)| node)
    }

    /// Explains that a type cannot run on the node that has its files.
    pub(crate) fn describe_stranded(&self, node: &NodeRecord, instance_type: &str) -> String {
        let id = node.node.id;
        format!(
            "the application's files are on {}, which cannot run instance type `{instance_type}` now: \
             `pm node show {id}` shows its state and what it offers",
            self.describe_node(id)
        )
    }

    /// The node with this key.
    pub(crate) fn node_of_key(&self, key: &str) -> Option<&NodeRecord> {
        self.nodes.get(&self.node_by_key(key)?)
    }

    /// The best node for an application's files, wherever they are now.
    pub(crate) fn new_node_for(&self, application: &Application) -> Option<NodeId> {
        let mut version =
            application.versions.values().rfind(|version| version.directories().next().is_some())?.clone();
        version.pin_to_data_node(None);
        self.node_for_files(&version.spec)
    }

    /// Returns the node that can run every type of a version and has the fewest instances.
    fn node_for_files(&self, spec: &VersionSpec) -> Option<NodeId> {
        self.nodes
            .values()
            .filter(|node| can_run(node, spec))
            .min_by_key(|node| (node.instances.len(), node.node.id))
            .map(|node| node.node.id)
    }
}

/// True if a node can run every type of a version.
fn can_run(node: &NodeRecord, spec: &VersionSpec) -> bool {
    node.takes_instances()
        && spec.instance_types.iter().all(|instance_type| suits(&node.node.description, instance_type))
}

impl Transition<'_> {
    /// Runs when a node has a new offer. Looks again for a node for the applications that no other node could run when
    /// their own node was removed. Applications that have lost data wait.
    pub(crate) fn place_lost_files(&mut self) {
        let waiting: Vec<(ApplicationId, NodeId)> = self
            .state
            .applications
            .values()
            .filter(|application| application.lost.is_empty())
            .filter_map(|application| {
                let node = application.data_node?;
                (!self.state.nodes.contains_key(&node)).then_some((application.id, node))
            })
            .collect();

        for (application, node) in waiting {
            self.leave_node(application, node);
        }
    }

    /// Handles the removal of a node that has files.
    pub(crate) fn mark_files_lost(&mut self, id: NodeId) {
        let bound: Vec<ApplicationId> = self
            .state
            .applications
            .values()
            .filter(|application| application.data_node == Some(id))
            .map(|application| application.id)
            .collect();

        for application in bound {
            self.leave_node(application, id);
        }
    }

    /// Moves an application to another node, unless it has data on the removed node.
    fn leave_node(&mut self, id: ApplicationId, node: NodeId) {
        let has_data = self.state.applications.get(&id).is_some_and(Application::may_have_written);
        if has_data && self.state.supports(Feature::LostData) {
            self.mark_directories_lost(id, node);
        } else {
            self.reassign_files(id, node);
        }
    }

    /// Chooses another node for the files of an application, if any node can run the application.
    pub(super) fn reassign_files(&mut self, id: ApplicationId, lost: NodeId) {
        let node = self
            .state
            .applications
            .get(&id)
            .and_then(|application| self.state.new_node_for(application))
            .filter(|node| *node != lost);
        let Some(key) =
            node.and_then(|node| self.state.nodes.get(&node)).map(|record| record.node.description.key.clone())
        else {
            // The application waits for a suitable node.
            return;
        };

        if let Some(application) = self.application(id) {
            application.data_node = node;
            for version in application.versions.values_mut() {
                version.pin_to_data_node(Some(&key));
            }
        }
    }
}
