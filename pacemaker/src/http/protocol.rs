//! The protocol version of each node's program, and which programs are too old for a pacemaker.

use common::api::{DeployRequest, PROTOCOL_HEADER, ProblemCode, nodes, routes};
use common::id::NodeId;
use common::node::{NodeDescription, Role};
use common::protocol::{Feature, ProtocolVersion};
use http::HeaderMap;
use pacemaker_core::node_reports::NodeReports;
use pacemaker_views::releases::plan::last_release;

use crate::http::Api;
use crate::http::error::{ApiResult, Failure};

/// The endpoints through which a node takes part in the cluster.
const ROUTES_OF_AGENTS: [&str; 4] =
    [nodes::REGISTER.path, nodes::REPORT.path, nodes::ASSIGNMENT.path, routes::TABLE.path];

/// Refuses the plan of an older `pm` for an application that a newer one has planned.
// Upgrade from format 7: its `pm` takes such an application for one without a plan, and would drop its migrations.
pub(super) fn check_planner(api: &Api, headers: &HeaderMap, request: &DeployRequest) -> ApiResult<()> {
    let is_concluded = request.project.observation.as_ref().is_some_and(|observation| observation.is_concluded);
    if !is_concluded || !is_from_older_pm(headers, Feature::OnePlan) {
        return Ok(());
    }
    // An invalid manifest is refused later, with its faults.
    let Ok(checked) = common::manifest::parse(&request.manifest) else {
        return Ok(());
    };

    let name = &checked.spec.application;
    let running = api.read(|state| Some(last_release(state.deployed_to(&request.workspace, name)?)?.manifest.clone()));
    if running.is_some_and(|manifest| common::manifest::has_recorded_plan(&manifest)) {
        return Err(too_old(format!("A newer pm has planned `{name}`: install the new pm on this machine.")));
    }
    Ok(())
}

/// The protocol version that a request names.
fn named_protocol(request: &HeaderMap) -> Option<ProtocolVersion> {
    let header = request.get(PROTOCOL_HEADER)?;
    Some(ProtocolVersion::from_header(header.to_str().ok()))
}

/// True for a request from a `pm` that lacks a feature. Scripts name no protocol version.
pub(super) fn is_from_older_pm(request: &HeaderMap, feature: Feature) -> bool {
    named_protocol(request).is_some_and(|protocol| !protocol.supports(feature))
}

/// Refuses a node or a `pm` from before the previous release.
///
/// A request that names no version is from a script, and is accepted. The first release names none either. Its agents
/// are recognized by their certificates, because they would ignore the access rules and sandboxes that they are sent.
pub(super) fn check_caller(request: &HeaderMap, node: Option<NodeId>, route: &str) -> ApiResult<()> {
    let is_agent = node.is_some() && ROUTES_OF_AGENTS.contains(&route);
    let protocol = named_protocol(request).or_else(|| is_agent.then_some(ProtocolVersion::FIRST));
    let Some(protocol) = protocol.filter(|protocol| protocol.is_too_old()) else {
        return Ok(());
    };

    let needed = ProtocolVersion::PREVIOUS;
    Err(match node {
        Some(node) => node_too_old(&format!("node {node}"), protocol, needed),
        None => too_old(format!(
            "This pm has protocol version {protocol}, but the cluster needs version {needed} or later: \
             install the new pm on this machine."
        )),
    })
}

/// Refuses a machine that is too old to join the cluster with its roles.
pub(super) fn check_joining(api: &Api, request: &HeaderMap, description: &NodeDescription) -> ApiResult<()> {
    // Only agents join, so this is not a script.
    let protocol = named_protocol(request).unwrap_or(ProtocolVersion::FIRST);
    check_roles(api, protocol, description)
}

/// Refuses a node that is too old for the roles with which it registers.
pub(super) fn check_registering(api: &Api, request: &HeaderMap, description: &NodeDescription) -> ApiResult<()> {
    named_protocol(request).map_or(Ok(()), |protocol| check_roles(api, protocol, description))
}

fn check_roles(api: &Api, protocol: ProtocolVersion, description: &NodeDescription) -> ApiResult<()> {
    // A pacemaker must also understand everything in the log.
    let is_pacemaker = description.roles.contains(&Role::Pacemaker);
    let needed = if is_pacemaker { api.replica.oldest_peer_protocol() } else { ProtocolVersion::PREVIOUS };
    if protocol < needed {
        return Err(node_too_old(&format!("`{}`", description.name), protocol, needed));
    }
    Ok(())
}

fn node_too_old(node: &str, protocol: ProtocolVersion, needed: ProtocolVersion) -> Failure {
    too_old(format!(
        "The pm of {node} has protocol version {protocol}, but the cluster needs version {needed} or later: \
         install the new pm there, and restart its agent."
    ))
}

fn too_old(detail: String) -> Failure {
    Failure::conflict(ProblemCode::ProtocolTooOld.as_str(), "This pm is too old for the cluster.", detail)
}

/// The protocol version of a node, from its last report or from the connections between pacemakers.
pub(crate) fn protocol_of(api: &Api, reports: Option<&NodeReports>, node: NodeId) -> Option<ProtocolVersion> {
    let reported = reports.and_then(|reports| {
        let heart = reports.hearts.get(&node);
        let router = reports.routers.get(&node);
        heart.map(|report| report.report.protocol).or_else(|| router.map(|report| report.report.protocol))
    });

    let is_local = node.0 == api.member;
    reported
        .or_else(|| is_local.then_some(ProtocolVersion::CURRENT))
        .or_else(|| api.peers.quick_link(node.0)?.protocol())
}
