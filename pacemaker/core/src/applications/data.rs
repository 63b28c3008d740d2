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
        let services = self.spec.services.iter();
        services.filter(|service| service.is_directory())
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

    /// The same, but an application's first kept paths go to the node `written_on` if it can run the version.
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
        let before = application.data_node;
        let node = before.filter(|node| may_have_written && self.nodes.contains_key(node));
        // Files can only be carried over to kept paths on the node where they were written.
        let is_first_keep = !version.spec.keep.is_empty() && !application.has_files;
        let writers = is_first_keep.then(|| self.nodes_of_writers(application));
        let earlier = || self.last_node_of(application, &version.spec);
        let node = writers.and_then(|nodes| nodes.first().copied().or_else(earlier)).or(node);
        let written_on = written_on
            .filter(|id| is_first_keep && self.nodes.get(id).is_some_and(|node| can_run(node, &version.spec)));
        let node = written_on.or(node).or_else(|| self.node_for_files(&version.spec));
        let Some(record) = node.and_then(|node| self.nodes.get(&node)) else {
            return Err(RejectionCode::NotOffered.with(format!(
                    "no node can run every instance type of `{}`, which its files (`paasmaker.service.filesystem`) require: change `placement` or `runtime`, or what the nodes have (`pm node show N`)",
                    application.name
                ),
            ));
        };
        if written_on.is_none() {
            self.check_writers(application, version, record.node.id)?;
        }
        application.data_node = node;
        let key = Some(record.node.description.key.as_str());
        version.pin_to_data_node(key);
        if before != node {
            for version in application.versions.values_mut() {
                version.pin_to_data_node(key);
            }
        }
        let types = version.types();
        let mut stranded = types.filter(|spec| !self.has_feasible_node(spec, &[]));
        stranded.next().map_or(Ok(()), |spec| {
            Err(RejectionCode::NotOffered.with(self.describe_stranded(record, spec.name.as_str())))
        })
    }

    /// The node of the application's latest instance, even a removed one, among those that can run a version.
    fn last_node_of(&self, application: &Application, spec: &VersionSpec) -> Option<NodeId> {
        if !self.supports(Feature::KeptPathNode) {
            return None;
        }
        let placed = self.instances_of_application(application);
        let removed = application.gone.iter().map(|one| (one.id, one.node));
        let all = placed.map(|one| (one.id, one.node)).chain(removed);
        let suitable = all.filter(|(_, node)| self.nodes.get(node).is_some_and(|node| can_run(node, spec)));
        suitable.max().map(|(_, node)| node)
    }

    /// Explains that a type cannot run on the node that has its files.
    pub(crate) fn describe_stranded(&self, node: &NodeRecord, instance_type: &str) -> String {
        let id = node.node.id;
        format!(
            "the application's files are on {}, which cannot run instance type `{instance_type}` now: `pm node show {id}` shows its state and what it offers",
            self.describe_node(id)
        )
    }

    /// The node with this key.
    pub(crate) fn node_of_key(&self, key: &str) -> Option<&NodeRecord> {
        self.nodes.get(&self.node_by_key(key)?)
    }

    /// The best node for an application's files, wherever they are now.
    pub(crate) fn new_node_for(&self, application: &Application) -> Option<NodeId> {
        let mut versions = application.versions.values();
        let mut version = versions.rfind(|version| version.directories().next().is_some())?.clone();
        version.pin_to_data_node(None);
        self.node_for_files(&version.spec)
    }

    /// Returns the node that can run every type of a version and has the fewest instances.
    fn node_for_files(&self, spec: &VersionSpec) -> Option<NodeId> {
        let nodes = self.nodes.values().filter(|node| can_run(node, spec));
        let best = nodes.min_by_key(|node| (node.instances.len(), node.node.id));
        best.map(|node| node.node.id)
    }
}

/// True if a node can run every type of a version.
fn can_run(node: &NodeRecord, spec: &VersionSpec) -> bool {
    let mut types = spec.instance_types.iter();
    node.takes_instances() && types.all(|one| suits(&node.node.description, one))
}

impl Transition<'_> {
    /// Looks for a node for applications that no other node could run when their own was removed, because a node has a
    /// new offer. Applications that have lost data wait.
    pub(crate) fn place_lost_files(&mut self) {
        let applications = self.state.applications.values();
        let waiting = applications.filter(|application| application.lost.is_empty());
        let lost = waiting.filter_map(|application| {
            let node = application.data_node?;
            (!self.state.nodes.contains_key(&node)).then_some((application.id, node))
        });
        let lost: Vec<(ApplicationId, NodeId)> = lost.collect();
        for (application, node) in lost {
            self.leave_node(application, node);
        }
    }

    /// Handles the removal of a node that has files.
    pub(crate) fn mark_files_lost(&mut self, id: NodeId) {
        let applications = self.state.applications.values();
        let bound = applications.filter(|application| application.data_node == Some(id));
        let bound: Vec<ApplicationId> = bound.map(|application| application.id).collect();
        for application in bound {
            self.leave_node(application, id);
        }
    }

    /// Moves an application to another node, unless it has data on the removed one.
    fn leave_node(&mut self, id: ApplicationId, node: NodeId) {
        let application = self.state.applications.get(&id);
        let has_data = application.is_some_and(Application::may_have_written);
        if has_data && self.state.supports(Feature::LostData) {
            self.mark_directories_lost(id, node);
        } else {
            self.reassign_files(id, node);
        }
    }

    /// Chooses another node for the files of an application, if one can run it.
    pub(super) fn reassign_files(&mut self, id: ApplicationId, lost: NodeId) {
        let application = self.state.applications.get(&id);
        let node = application.and_then(|one| self.state.new_node_for(one)).filter(|node| *node != lost);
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
