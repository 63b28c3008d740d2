//! The leader's checks while it moves files to another node. `draining` finds the moves that a drain needs.

pub mod draining;

use common::id::{ApplicationId, NodeId, ServiceName};
use common::instance::InstanceState;
use common::manifest::service::VALKEY_PREFIX;
use pacemaker_core::State;
use pacemaker_core::command::{Rejection, RejectionCode};
use pacemaker_core::instances::desired::has_no_process;
use pacemaker_core::records::applications::Application;
use pacemaker_core::records::instances::Instance;
use pacemaker_core::toolchains::servers;

/// Refuses a node whose programs cannot read the data of a service's server, which has this version.
///
/// # Errors
/// Says which versions the node has.
pub fn check_version(
    state: &State,
    application: ApplicationId,
    service: &ServiceName,
    node: NodeId,
    version: &str,
) -> Result<(), Rejection> {
    let server = state.server_of(application, service);
    let spec = server.and_then(Application::current_version).and_then(|current| current.spec.instance_types.first());
    let (Some(spec), Some(node)) = (spec, state.node_records().get(&node)) else {
        return Ok(());
    };

    // An image or a toolchain moves with its data.
    let is_installed = spec.runtime.image().is_none() && server.and_then(servers::live_toolchain).is_none();
    if !is_installed {
        return Ok(());
    }

    let plugin = &spec.runtime.plugin;
    let Some(kind) = common::manifest::service::servers().find(|kind| kind.runtime == plugin.as_str()) else {
        return Ok(());
    };
    let offered = node.node.description.runtimes.get(plugin).map_or(&[][..], Vec::as_slice);
    // A node that would start Valkey also offers its bare numbers, which must not count as versions of Redis.
    let valkey = offered.iter().find(|programs| programs.starts_with(VALKEY_PREFIX));
    let offered = valkey.map_or(offered, std::slice::from_ref);
    if offered.iter().any(|programs| kind.reads(programs, version)) {
        return Ok(());
    }

    let reason = format!(
        "the data needs {}, but {} has {}: install the same version there",
        kind.describe_version(version),
        state.describe_node(node.node.id),
        kind.describe_version(&offered.join(", ")),
    );
    Err(RejectionCode::NotOffered.with(reason))
}

/// True if nothing of an application is running.
pub fn is_stopped(state: &State, application: ApplicationId) -> bool {
    let versions = state.versions_of(application);
    let application = state.applications().get(&application);
    let mut instances = versions.flat_map(|version| state.instances_of(version));

    // An instance on a dead machine must not keep a restore on shared storage waiting. A standby has its own files.
    let has_standby = application.is_some_and(|server| server.replication.is_some());
    let is_elsewhere = |instance: &Instance| {
        (instance.seen.state == InstanceState::Lost || has_standby)
            && application.is_some_and(|application| application.data_node != Some(instance.node))
    };

    instances.all(|instance| has_no_process(instance.seen.state) || is_elsewhere(instance))
}
