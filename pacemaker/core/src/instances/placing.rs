//! Adds instances: a planned placement is checked again, and becomes a record.
//!
//! A plan places many instances of a type in a row. What they have in common is computed only once (`PlacementCache`).

use common::application::InstanceTypeSpec;
use common::id::{ApplicationId, Generation, InstanceId, InstanceTypeName, NodeId, VersionNumber};
use common::instance::{InstanceGoal, InstanceState};

use crate::instances::{desired_state, goals};
use crate::lookups::confinement::confinement_on;
use crate::lookups::suitable_nodes::suits;
use crate::records::applications::{Application, Version, VersionTarget};
use crate::records::instances::{Exposure, Instance, ObservedState};
use crate::records::outcome::{Rejection, stale};
use crate::transition::{PlacementCache, Transition};

/// The records to which a `PlacementCache` refers.
struct PlacedType<'a> {
    application: &'a Application,
    version: &'a Version,
    spec: &'a InstanceTypeSpec,
}

/// Adds an instance if one is missing and the node can run it.
pub(crate) fn place(
    change: &mut Transition<'_>,
    id: ApplicationId,
    number: VersionNumber,
    instance_type: &InstanceTypeName,
    node: NodeId,
) -> Result<(), Rejection> {
    let placing = match change.placing.take() {
        Some(placing) if is_placing(change, &placing, id, number, instance_type) => Some(placing),
        Some(_) | None => begin_placing(change, id, number, instance_type),
    };
    let Some(mut placing) = placing.filter(|placing| placing.missing > 0) else {
        return Err(stale(format!(
            "release {number} of application {id} needs no more instances of `{instance_type}`"
        )));
    };
    let goal =
        initial_goal(change, &placing, node).ok_or_else(|| stale(format!("node {node} cannot run this instance")))?;

    let target = VersionTarget::new(id, number);
    let instance_id = add_instance(change, target, instance_type, node, goal);
    placing.missing = placing.missing.saturating_sub(1);
    change.placing = Some(placing);

    if goal == InstanceGoal::Registered && goals::is_startable(change, instance_id) {
        change.set_goal(instance_id, InstanceGoal::Running, true);
    }
    Ok(())
}

/// Adds an instance without any checks.
pub(crate) fn add_instance(
    change: &mut Transition<'_>,
    target: VersionTarget,
    instance_type: &InstanceTypeName,
    node: NodeId,
    goal: InstanceGoal,
) -> InstanceId {
    let counter = &mut change.state.counters.instance;
    *counter = counter.saturating_add(1);
    let instance_id = InstanceId(*counter);

    let index = change.index();
    let now = change.now();
    let confinement = confinement_on(change.state, node, target.application, target.version);

    change.insert_instance(Instance {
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
        shortened_grace: None,
    });
    instance_id
}

fn is_placing(
    change: &Transition<'_>,
    placing: &PlacementCache,
    id: ApplicationId,
    number: VersionNumber,
    instance_type: &InstanceTypeName,
) -> bool {
    placing.application == id
        && placing.version == number
        && placed_type(change, placing).is_some_and(|placed| placed.spec.name == *instance_type)
}

fn begin_placing(
    change: &Transition<'_>,
    id: ApplicationId,
    number: VersionNumber,
    instance_type: &InstanceTypeName,
) -> Option<PlacementCache> {
    let application = change.state.applications.get(&id)?;
    let version = application.versions.get(&number)?;
    version.package.as_ref()?;
    let position = version.types().position(|spec| spec.name == *instance_type)?;
    let spec = version.spec.instance_types.get(position)?;

    let desired = desired_state::desired_type(change.state, application, version, spec);
    Some(PlacementCache {
        application: id,
        version: number,
        position,
        missing: desired.missing,
        failing: desired.failing,
    })
}

fn placed_type<'a>(change: &'a Transition<'_>, placing: &PlacementCache) -> Option<PlacedType<'a>> {
    let application = change.state.applications.get(&placing.application)?;
    let version = application.versions.get(&placing.version)?;
    let spec = version.spec.instance_types.get(placing.position)?;
    Some(PlacedType { application, version, spec })
}

/// The goal of a new instance. None if the node cannot run it.
///
/// An instance that may run next to others starts immediately. An exclusive instance waits for its turn.
fn initial_goal(change: &Transition<'_>, placing: &PlacementCache, node: NodeId) -> Option<InstanceGoal> {
    let PlacedType { application, version, spec } = placed_type(change, placing)?;
    let record = change.state.nodes.get(&node)?;

    let is_feasible =
        record.takes_instances() && suits(&record.node.description, spec) && !placing.failing.contains(&node);
    if !is_feasible {
        return None;
    }

    if spec.exclusive {
        Some(InstanceGoal::Registered)
    } else {
        desired_state::goal_of_type(change.state, application, version, spec)
    }
}
