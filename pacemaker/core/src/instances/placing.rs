//! Adds instances: a planned placement is checked again, and becomes a record.
//!
//! A plan places many instances of a type in a row. What they have in common is computed only once
//! ([`PlacementCache`]).

use common::application::InstanceTypeSpec;
use common::id::{ApplicationId, Generation, InstanceId, InstanceTypeName, NodeId, VersionNumber};
use common::instance::{InstanceGoal, InstanceState};

use crate::nodes::suits;
use crate::records::applications::{Application, Version, VersionTarget};
use crate::records::instances::{Exposure, Instance, ObservedState};
use crate::records::outcome::{Rejection, stale};
use crate::transition::{PlacementCache, Transition};

/// The records to which a [`PlacementCache`] refers.
struct PlacedType<'a> {
    application: &'a Application,
    version: &'a Version,
    spec: &'a InstanceTypeSpec,
}

impl Transition<'_> {
    /// Adds an instance if one is missing and the node can run it.
    pub(crate) fn place(
        &mut self,
        id: ApplicationId,
        number: VersionNumber,
        instance_type: &InstanceTypeName,
        node: NodeId,
    ) -> Result<(), Rejection> {
        let placing = match self.placing.take() {
            Some(placing) if self.is_placing(&placing, id, number, instance_type) => Some(placing),
            Some(_) | None => self.begin_placing(id, number, instance_type),
        };
        let Some(mut placing) = placing.filter(|placing| placing.missing > 0) else {
            return Err(stale(format!(
                "release {number} of application {id} needs no more instances of `{instance_type}`"
            )));
        };
        let goal =
            self.initial_goal(&placing, node).ok_or_else(|| stale(format!("node {node} cannot run this instance")))?;

        let target = VersionTarget::new(id, number);
        let instance_id = self.add_instance(target, instance_type, node, goal);
        placing.missing = placing.missing.saturating_sub(1);
        self.placing = Some(placing);

        if goal == InstanceGoal::Registered && self.is_startable(instance_id) {
            self.set_goal(instance_id, InstanceGoal::Running, true);
        }
        Ok(())
    }

    /// Adds an instance without any checks.
    pub(crate) fn add_instance(
        &mut self,
        target: VersionTarget,
        instance_type: &InstanceTypeName,
        node: NodeId,
        goal: InstanceGoal,
    ) -> InstanceId {
        let counter = &mut self.state.counters.instance;
        *counter = counter.saturating_add(1);
        let instance_id = InstanceId(*counter);

        let index = self.index();
        let now = self.now();
        let confinement = self.state.confinement_on(node, target.application, target.version);

        self.insert_instance(Instance {
            id: instance_id,
            application: target.application,
            version: target.version,
            instance_type: instance_type.clone(),
            node,
            goal,
            assigned: true,
            goal_generation: index,
            goal_at: now,
            generation: index,
            seen: ObservedState {
                state: InstanceState::Allocated,
                port: None,
                pid: None,
                restarts: 0,
                failure: None,
                unreachable: None,
                unready: None,
                is_overloaded: false,
            },
            since: now,
            exposure: Exposure::Out,
            left: Generation(0),
            left_at: now,
            draining_since: None,
            // The heart was never told to start the instance, or is told now.
            quiet: goal == InstanceGoal::Registered,
            is_moving: false,
            confinement,
        });
        instance_id
    }

    fn is_placing(
        &self,
        placing: &PlacementCache,
        id: ApplicationId,
        number: VersionNumber,
        instance_type: &InstanceTypeName,
    ) -> bool {
        placing.application == id
            && placing.version == number
            && self.placed_type(placing).is_some_and(|placed| placed.spec.name == *instance_type)
    }

    fn begin_placing(
        &self,
        id: ApplicationId,
        number: VersionNumber,
        instance_type: &InstanceTypeName,
    ) -> Option<PlacementCache> {
        let application = self.state.applications.get(&id)?;
        let version = application.versions.get(&number)?;
        version.package.as_ref()?;
        let position = version.types().position(|spec| spec.name == *instance_type)?;
        let spec = version.spec.instance_types.get(position)?;

        let desired = self.state.desired_type(application, version, spec);
        Some(PlacementCache {
            application: id,
            version: number,
            position,
            missing: desired.missing,
            failing: desired.failing,
        })
    }

    fn placed_type(&self, placing: &PlacementCache) -> Option<PlacedType<'_>> {
        let application = self.state.applications.get(&placing.application)?;
        let version = application.versions.get(&placing.version)?;
        let spec = version.spec.instance_types.get(placing.position)?;
        Some(PlacedType { application, version, spec })
    }

    /// The goal of a new instance. None if the node cannot run it.
    ///
    /// An instance that may run next to others starts immediately. An exclusive instance waits for its turn.
    fn initial_goal(&self, placing: &PlacementCache, node: NodeId) -> Option<InstanceGoal> {
        let PlacedType { application, version, spec } = self.placed_type(placing)?;
        let record = self.state.nodes.get(&node)?;

        let is_feasible =
            record.takes_instances() && suits(&record.node.description, spec) && !placing.failing.contains(&node);
        if !is_feasible {
            return None;
        }

        if spec.exclusive {
            Some(InstanceGoal::Registered)
        } else {
            self.state.goal_of_type(application, version, spec)
        }
    }
}
