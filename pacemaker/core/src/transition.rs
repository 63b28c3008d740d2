//! The change that one command makes to the state, and what it has really changed.
//!
//! Commands check first, and then change the state through a `Transition`. It remembers what they touch.
//! `consequences::finish` compares before and after, so that a generation changes exactly when the data that it counts
//! does.

mod derived;
mod generations;

use std::collections::{BTreeMap, BTreeSet};

use common::application::CronKey;
use common::id::{ApplicationId, Generation, InstanceId, JobId, NodeId, VersionNumber};
use common::instance::{GONE_INSTANCES_KEPT, GoneInstance, InstanceGoal, InstanceState};
use common::job::Job;
use common::time::Timestamp;

use crate::lookups::confinement::confinement_on;
use crate::records::applications::{Application, Version};
use crate::records::crons::CronRecord;
use crate::records::instances::{Exposure, Instance};
use crate::records::jobs::JobRecord;
use crate::records::nodes::{NodeRecord, NodeSummary};
use crate::records::outcome::ApplyContext;
use crate::replay::ReplayRule;
use crate::state::State;

/// A change in progress.
#[derive(Debug)]
pub(crate) struct Transition<'a> {
    /// The state. Read it freely, but change nodes, applications, instances and jobs only through the methods here.
    pub(crate) state: &'a mut State,
    ctx: ApplyContext,
    /// The author of the change, if it is a user or a program.
    pub(crate) author: Option<String>,
    /// The touched nodes as they were before the command. None for a node that did not exist.
    nodes: BTreeMap<NodeId, Option<NodeBefore>>,
    /// Touched nodes with other changes than a new instance.
    altered: BTreeSet<NodeId>,
    /// The touched instances as they were before the command.
    instances: BTreeMap<InstanceId, Option<InstanceBefore>>,
    /// The touched jobs as they were before the command.
    jobs: BTreeMap<JobId, Option<Job>>,
    /// The applications whose record, instances or crons were touched.
    applications: BTreeSet<ApplicationId>,
    /// Touched applications whose own record may have changed, and not only their instances.
    rewritten: BTreeSet<ApplicationId>,
    /// What consecutive placements of one type need not compute again.
    pub(crate) placing: Option<PlacementCache>,
}

/// The properties of a node that its observers depend on.
#[derive(Debug)]
struct NodeBefore {
    builds: BTreeSet<JobId>,
    changed: Generation,
}

/// The properties of an instance that its heart and routers depend on.
#[derive(Debug, PartialEq, Eq)]
struct InstanceBefore {
    /// The instance's node and its goal, while it is part of that node's assignment.
    assigned: Option<(NodeId, InstanceGoal)>,
    application: ApplicationId,
    /// Set while it is in the routing table.
    backend: Option<Backend>,
    /// The instance's node, while it counts as starting there.
    starting: Option<NodeId>,
    /// The instance's node, while that node's assignment shortens its grace period.
    shortened: Option<NodeId>,
}

/// The properties of an instance that its routes depend on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Backend {
    state: InstanceState,
    port: Option<u16>,
    is_ready: bool,
    is_overloaded: bool,
}

impl InstanceBefore {
    fn of(instance: &Instance) -> Self {
        Self {
            assigned: instance.assigned.then_some((instance.node, instance.goal)),
            application: instance.application,
            backend: (instance.exposure == Exposure::In).then_some(Backend {
                state: instance.seen.state,
                port: instance.seen.port,
                is_ready: instance.seen.unready.is_none(),
                is_overloaded: instance.seen.is_overloaded,
            }),
            starting: instance.is_starting().then_some(instance.node),
            shortened: instance.shortened_grace.is_some().then_some(instance.node),
        }
    }
}

impl<'a> Transition<'a> {
    pub(crate) fn new(state: &'a mut State, ctx: ApplyContext) -> Self {
        Self {
            state,
            ctx,
            author: None,
            nodes: BTreeMap::new(),
            altered: BTreeSet::new(),
            instances: BTreeMap::new(),
            jobs: BTreeMap::new(),
            applications: BTreeSet::new(),
            rewritten: BTreeSet::new(),
            placing: None,
        }
    }

    /// When the leader proposed this change.
    pub(crate) fn now(&self) -> Timestamp {
        self.ctx.now
    }

    /// The generation of this change.
    pub(crate) fn index(&self) -> Generation {
        self.ctx.index
    }

    /// Returns a node whose assignment may change.
    pub(crate) fn node(&mut self, id: NodeId) -> Option<&mut NodeRecord> {
        self.touch_node(id);
        self.state.nodes.get_mut(&id)
    }

    /// Records that the assignment of a node may change. The node need not exist yet.
    pub(crate) fn touch_node(&mut self, id: NodeId) {
        self.placing = None;
        self.snapshot_node(id);
        self.altered.insert(id);
    }

    /// Returns an application whose routes may change.
    pub(crate) fn application(&mut self, id: ApplicationId) -> Option<&mut Application> {
        self.touch_application(id);
        self.state.applications.get_mut(&id)
    }

    /// Records that an application and its routes may change. The application need not exist yet.
    pub(crate) fn touch_application(&mut self, id: ApplicationId) {
        self.placing = None;
        self.applications.insert(id);
        self.rewritten.insert(id);
    }

    /// Returns a version whose routes may change.
    pub(crate) fn version(&mut self, application: ApplicationId, version: VersionNumber) -> Option<&mut Version> {
        self.application(application)?.versions.get_mut(&version)
    }

    /// Returns a cron. Its runs affect nothing else: a finished run is no reason for routes or the planner of
    /// instances to examine the application.
    pub(crate) fn cron(&mut self, id: ApplicationId, cron: &CronKey) -> Option<&mut CronRecord> {
        self.mark_crons_changed();
        self.state.applications.get_mut(&id)?.crons.get_mut(cron)
    }

    /// Records that crons or their runs may have changed, so that the cron planner runs again.
    pub(crate) fn mark_crons_changed(&mut self) {
        self.state.crons_generation = self.index();
    }

    /// Records that the set of an application's active crons, or their next slots, may have changed.
    pub(crate) fn touch_crons(&mut self, id: ApplicationId) {
        self.mark_crons_changed();
        let index = self.index();
        self.applications.insert(id);
        if let Some(application) = self.state.applications.get_mut(&id) {
            application.crons_changed = index;
        }
    }

    /// Returns an instance. Its node's assignment and its application's routes may change.
    pub(crate) fn instance(&mut self, id: InstanceId) -> Option<&mut Instance> {
        self.placing = None;
        let instance = self.state.instances.get(&id)?;
        let node = instance.node;
        let application = instance.application;

        self.snapshot_instance(id);
        self.snapshot_node(node);
        self.altered.insert(node);
        self.applications.insert(application);
        self.state.instances.get_mut(&id)
    }

    /// Returns a job that may change.
    pub(crate) fn job(&mut self, id: JobId) -> Option<&mut JobRecord> {
        let state = &self.state;
        self.jobs.entry(id).or_insert_with(|| state.jobs.get(&id).map(|record| record.job.clone()));
        self.state.jobs.get_mut(&id)
    }

    /// Adds an instance to its node, its version and the state.
    pub(crate) fn insert_instance(&mut self, instance: Instance) {
        let id = instance.id;
        let application = instance.application;

        self.snapshot_instance(id);
        self.snapshot_node(instance.node);
        self.assign_log_drains(application, instance.node);
        self.applications.insert(application);

        if let Some(node) = self.state.nodes.get_mut(&instance.node) {
            node.instances.insert(id);
        }
        if let Some(application) = self.state.applications.get_mut(&application)
            && let Some(version) = application.versions.get_mut(&instance.version)
        {
            version.instances.insert(id);
        }
        self.state.instances.insert(id, instance);
    }

    /// Removes an instance from its node, its version and the state.
    pub(crate) fn remove_instance(&mut self, id: InstanceId) {
        let Some(instance) = self.state.instances.get(&id) else {
            return;
        };
        let node = instance.node;
        let application = instance.application;
        let version = instance.version;
        let gone = self.gone_record(instance);

        self.snapshot_instance(id);
        if let Some(node) = self.node(node) {
            node.instances.remove(&id);
        }
        if let Some(version) = self.version(application, version) {
            version.instances.remove(&id);
            version.adopted.remove(&id);
        }

        if let Some(gone) = gone
            && let Some(application) = self.application(application)
        {
            application.gone.push(gone);
            let surplus = application.gone.len().saturating_sub(GONE_INSTANCES_KEPT);
            application.gone.drain(..surplus);
        }

        self.state.instances.remove(&id);
    }

    /// The record that is kept of a removed instance. None if it never had a process.
    fn gone_record(&self, instance: &Instance) -> Option<GoneInstance> {
        let has_run = !matches!(instance.seen.state, InstanceState::Allocated | InstanceState::Registered);
        (has_run && self.state.follows(ReplayRule::GoneInstances)).then(|| GoneInstance {
            id: instance.id,
            instance_type: instance.instance_type.clone(),
            version: instance.version,
            node: instance.node,
            at: self.now(),
        })
    }

    /// Removes an application without instances. Its routes are removed at the end of the command.
    pub(crate) fn remove_application_record(&mut self, id: ApplicationId) {
        self.placing = None;
        self.rewritten.insert(id);
        self.remove_log_drains(id, |_| true);
        if let Some(application) = self.state.applications.remove(&id) {
            self.state.changed_applications.remove(&(application.changed, id));
        }
    }

    /// Removes a node that has no instances.
    pub(crate) fn remove_node_record(&mut self, id: NodeId) {
        self.placing = None;
        self.snapshot_node(id);
        self.state.nodes.remove(&id);
        self.state.node_summaries.remove(&id);
        self.state.network.tunnels.remove(&id);
        self.renew_firewalls();
    }

    /// Updates the cached address and draining state of a node.
    pub(crate) fn update_summary(&mut self, id: NodeId) {
        if let Some(node) = self.state.nodes.get(&id) {
            self.state.node_summaries.insert(id, NodeSummary::from(node));
        }
    }

    fn snapshot_node(&mut self, id: NodeId) {
        let state = &self.state;
        self.nodes.entry(id).or_insert_with(|| {
            state.nodes.get(&id).map(|node| NodeBefore { builds: node.builds.clone(), changed: node.changed })
        });
    }

    fn snapshot_instance(&mut self, id: InstanceId) {
        let state = &self.state;
        self.instances.entry(id).or_insert_with(|| state.instances.get(&id).map(InstanceBefore::of));
    }

    /// Changes the goal of an instance.
    pub(crate) fn set_goal(&mut self, id: InstanceId, goal: InstanceGoal, assigned: bool) {
        let index = self.index();
        let now = self.now();
        let instance = self.state.instances.get(&id);
        let confinement =
            instance.map(|instance| confinement_on(self.state, instance.node, instance.application, instance.version));
        let Some((instance, confinement)) = self.instance(id).zip(confinement) else {
            return;
        };

        let wanted_process = instance.wants_process();
        instance.goal = goal;
        instance.assigned = assigned;
        instance.goal_generation = index;
        instance.goal_at = now;
        instance.generation = index;

        if !wanted_process && instance.wants_process() {
            instance.confinement = confinement;
            instance.shortened_grace = None;
        }
        // A quiet instance stays quiet until its goal requires a process.
        instance.quiet &= !wanted_process && !instance.wants_process();
    }

    /// Removes an instance from the routing table, or adds it.
    pub(crate) fn set_exposure(&mut self, id: InstanceId, exposure: Exposure) {
        let index = self.index();
        let now = self.now();
        let Some(instance) = self.instance(id) else {
            return;
        };

        if instance.exposure == Exposure::In && exposure != Exposure::In {
            instance.draining_since = None;
            instance.left = index;
            instance.left_at = now;
        }
        if exposure == Exposure::In {
            instance.draining_since = None;
        }

        instance.exposure = exposure;
        instance.generation = index;
    }

    /// Marks an instance as lost with its node.
    pub(crate) fn mark_lost(&mut self, id: InstanceId) {
        let index = self.index();
        let now = self.now();
        let Some(instance) = self.instance(id) else {
            return;
        };
        instance.generation = index;
        instance.seen.state = InstanceState::Lost;
        instance.seen.pid = None;
        instance.since = now;
    }
}

/// A type whose instances are being placed, which is cached until anything else changes.
#[derive(Debug)]
pub(crate) struct PlacementCache {
    pub(crate) application: ApplicationId,
    pub(crate) version: VersionNumber,
    /// The position of the type in the version.
    pub(crate) position: usize,
    /// How many instances are missing.
    pub(crate) missing: u32,
    /// Nodes that have already failed to run the type.
    pub(crate) failing: Vec<NodeId>,
}
