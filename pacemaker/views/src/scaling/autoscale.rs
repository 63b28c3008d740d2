//! Automatic scaling. The leader measures each [`ScaledType`], a `Scaler` decides, and [`Autoscale`] records the
//! new quantity with its reason.

pub mod rule;

use std::collections::BTreeMap;

use common::application::{InstanceTypeSpec, ScaleSpec};
use common::id::{ApplicationId, InstanceTypeName, NodeId, VersionNumber};
use common::instance::InstanceState;
use common::routing_table::Backend;
use pacemaker_core::State;
use pacemaker_core::command::{Autoscale, Command};
use pacemaker_core::lookups::suitable_nodes;
use pacemaker_core::node_reports::NodeReports;
use pacemaker_core::records::applications::{Application, Scaling, Version};
use pacemaker_core::routes::table;
use pacemaker_core::workspaces::quota::{VersionPlacement, check_quota};

use crate::crons::calls;
use crate::definition::dropped_files::{CheckedChange, FileDecision};
use crate::routes::table::is_asleep;

/// The limit of a type whose written files would be split or dropped by another quantity.
const FILES_LIMIT: &str = "that stays so until the files that it has written are kept or declared disposable";

/// An instance type of a current version that has `scale`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScaledType {
    /// The application.
    pub application: ApplicationId,
    /// The application's current version.
    pub version: VersionNumber,
    /// The name of the type.
    pub name: InstanceTypeName,
    /// The limits on the number of instances, and the load targets.
    pub scale: ScaleSpec,
    /// The instances that it should have now.
    pub quantity: u32,
    /// The instances that are running.
    pub running: u32,
    /// The running instances that are asleep.
    pub asleep: usize,
    /// The processor time of which `cpu` is a share, in thousandths of a core.
    pub cpu_milli: u32,
    /// The memory limit of an instance, if the type sets a limit.
    pub memory: Option<u64>,
    /// The nodes that could run more instances.
    pub nodes: Vec<NodeId>,
    /// An instance that answers the type's `url`, and the hostname for that request.
    pub site: Option<BacklogSource>,
}

/// The place where the leader asks for the backlog of a type.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BacklogSource {
    /// The instance that answers.
    pub backend: Backend,
    /// The hostname for the request.
    pub hostname: String,
}

/// The types to measure. The types of an application with a job are left out until that job ends.
pub fn scaled_types(state: &State) -> Vec<ScaledType> {
    state
        .applications()
        .values()
        .filter(|application| {
            application.busy_with().is_none() && !application.is_held && application.stopped.is_none()
        })
        .filter_map(|application| Some((application, application.current_version()?)))
        .flat_map(|(application, version)| {
            version.types().filter_map(move |spec| scaled_type(state, application, version, spec))
        })
        .collect()
}

fn scaled_type(
    state: &State,
    application: &Application,
    version: &Version,
    spec: &InstanceTypeSpec,
) -> Option<ScaledType> {
    let scale = spec.scale.clone()?;

    let running: Vec<_> = state
        .instances_of(version)
        .filter(|instance| {
            instance.instance_type == spec.name
                && instance.wants_process()
                && instance.seen.state == InstanceState::Running
        })
        .collect();
    let site = version.types().find(|spec| spec.is_public()).and_then(|site| {
        Some(BacklogSource {
            backend: table::backends(state, version, site).into_iter().next()?,
            hostname: calls::internal_host(state, application, version, site)?,
        })
    });

    Some(ScaledType {
        application: application.id,
        version: version.number,
        name: spec.name.clone(),
        scale,
        quantity: version.quantity(&spec.name),
        running: u32::try_from(running.len()).unwrap_or(u32::MAX),
        asleep: running.iter().filter(|instance| is_asleep(state, instance)).count(),
        cpu_milli: spec.limits.cpu_milli.unwrap_or(1000),
        memory: spec.limits.memory,
        nodes: suitable_nodes::feasible_nodes(state, spec).map(|node| node.node.id).collect(),
        site,
    })
}

/// The command for a decision, within the range, the workspace's limits, and the `headroom` for more instances on
/// the nodes. None if the command would change nothing.
pub fn autoscale(state: &State, scaled: &ScaledType, wanted: u32, reason: String, headroom: u32) -> Option<Autoscale> {
    let application = state.applications().get(&scaled.application)?;
    let mut version = application.current_version()?.clone();

    let capacity = scaled.running.saturating_add(headroom).max(scaled.quantity);
    let highest = scaled.scale.clamp_quantity(wanted.min(capacity));
    let mut is_allowed = |quantity: &u32| {
        version.quantities.insert(scaled.name.clone(), *quantity);
        check_quota(state, application, &version, VersionPlacement::Current).is_ok()
    };
    let quantity = (scaled.quantity.min(highest)..=highest).rfind(|quantity| is_allowed(quantity))?;

    let limit = (quantity < wanted).then_some(if quantity < highest {
        "its workspace allows no more"
    } else if quantity < scaled.scale.max {
        "the nodes have no room for more"
    } else {
        "its `max` allows no more"
    });
    let last_limit = application.scalings.get(&scaled.name).and_then(|last| last.limit.as_deref());
    if quantity == scaled.quantity && limit == last_limit {
        return None;
    }

    Some(Autoscale {
        application: scaled.application,
        version: scaled.version,
        instance_type: scaled.name.clone(),
        quantity,
        reason,
        limit: limit.map(str::to_owned),
    })
}

/// The command to propose for a new quantity, so that no written files are split or dropped. It keeps the files first,
/// or records that they prevent the change. None if there is nothing to do yet.
pub fn respecting_files(state: &State, command: Autoscale, reports: &NodeReports) -> Option<Command> {
    let quantities = BTreeMap::from([(command.instance_type.clone(), command.quantity)]);
    let change = CheckedChange::of_scaling(state, command.application, &quantities);

    match change.map_or(FileDecision::Continue, |change| change.decide_from_reports(reports)) {
        FileDecision::Continue => Some(Command::Autoscale(command)),
        FileDecision::KeepFirst(keep) => Some(Command::KeepPaths(keep)),
        FileDecision::KeepInPlace(keep) => Some(Command::KeepInPlace(keep)),
        FileDecision::Wait(_) => None,
        FileDecision::Stop(_) => {
            let application = state.applications().get(&command.application)?;
            let quantity = application.current_version()?.quantity(&command.instance_type);
            let last_limit = application.scalings.get(&command.instance_type).and_then(|last| last.limit.as_deref());
            let held = Autoscale { quantity, limit: Some(FILES_LIMIT.to_owned()), ..command };
            (last_limit != Some(FILES_LIMIT)).then_some(Command::Autoscale(held))
        }
    }
}

/// Explains the quantity of a type that scales, and the instances that sleep.
pub(crate) fn describe_demand(
    state: &State,
    application: &Application,
    version: &Version,
    spec: &InstanceTypeSpec,
) -> Vec<String> {
    let name = &spec.name;
    let scaling = spec.scale.as_ref().map(|ScaleSpec { min, max, .. }| {
        let last_change = application
            .scalings
            .get(name)
            .filter(|last| last.quantity == version.quantity(name))
            .map_or_else(String::new, |Scaling { at, quantity, reason, limit }| {
                let limit = limit.as_ref().map(|limit| format!(", and {limit}")).unwrap_or_default();
                format!("; it has had {quantity} since {at}, because {reason}{limit}")
            });
        format!("`{name}` scales from {min} to {max} instances{last_change}")
    });

    let sleeping = spec.sleep.map(|sleep| {
        let asleep = state
            .instances_of(version)
            .filter(|instance| instance.instance_type == *name && is_asleep(state, instance));
        format!(
            "`{name}` sleeps after {sleep} without requests, until the next one; instances asleep now: {}",
            asleep.count()
        )
    });

    scaling.into_iter().chain(sleeping).collect()
}
