//! The instances in which commands run: one-off commands, and the commands of crons in a node's assignment.

use common::assignment::{AssignedCommand, AssignedInstance};
use common::id::NodeId;
use common::instance::InstanceGoal;
use common::time::Span;
use pacemaker_core::State;
use pacemaker_core::crons::assigned::commands_on;
use pacemaker_core::lookups::confinement;
use pacemaker_core::records::applications::TypeRef;
use pacemaker_core::records::crons::CronRun;
use pacemaker_core::services::service_credentials;

use super::{PlacedInstance, instance_of};
use crate::crons::commands::add_variables;
use crate::network::peers;

/// The longest grace period of a command. Its run has ended as soon as it is told to stop, so that neither the next run
/// nor a drain waits for it. With the grace period of a worker, it could continue unseen for an hour.
const GRACE_MAX: Span = Span::seconds(30);

/// The commands in the assignment of a node.
pub(super) fn assigned_commands(state: &State, node: NodeId) -> Vec<AssignedCommand> {
    commands_on(state, node).filter_map(|run| assigned_command(state, run)).collect()
}

fn assigned_command(state: &State, run: &CronRun) -> Option<AssignedCommand> {
    let command = run.running_command()?;
    let application = state.applications().get(&run.application)?;
    let version = application.versions.get(&run.version)?;
    let spec = version.instance_type(&run.cron.instance_type)?;

    let confinement = confinement::confinement(state, application, version);
    let placed = PlacedInstance { id: command.instance, goal: InstanceGoal::Running, node: command.node, confinement };
    let mut instance = command_instance(state, TypeRef { application, version, spec }, placed)?;
    add_variables(&mut instance, run.id, run.scheduled, run.attempts);
    instance.stop.grace = instance.stop.grace.min(GRACE_MAX);
    Some(AssignedCommand { instance, arguments: command.arguments.clone(), timeout: run.timeout })
}

/// An instance that gets no requests, and does not count as an instance of its type.
pub(in crate::instances) fn command_instance(
    state: &State,
    type_ref: TypeRef<'_>,
    placed: PlacedInstance,
) -> Option<AssignedInstance> {
    let TypeRef { application, version, spec } = type_ref;
    let mut assigned = instance_of(state, application, version, spec, placed)?;

    assigned.standalone = true;
    assigned.exclusive = false;
    assigned.network =
        peers::network_of_command(state, placed.node, type_ref, placed.confinement, &mut service_credentials(version));
    Some(assigned)
}
