//! The protocol version of each node's program, and which programs are too old for a pacemaker.

use common::api::PROTOCOL_HEADER;
use common::id::NodeId;
use common::node::{NodeDescription, Role};
use common::protocol::ProtocolVersion;
use http::HeaderMap;
use pacemaker_core::State;
use pacemaker_core::node_reports::NodeReports;
use pacemaker_raft::peer::PROTOCOL_TOO_OLD;

use crate::http::Api;
use crate::http::error::{ApiResult, Failure};

/// Refuses a machine that is to be a pacemaker but could not read the log. Hearts and routers of any version are
/// welcome.
pub(crate) fn check_pacemaker(api: &Api, request: &HeaderMap, description: &NodeDescription) -> ApiResult<()> {
    let header = request.get(PROTOCOL_HEADER).and_then(|value| value.to_str().ok());
    let protocol = ProtocolVersion::from_header(header);
    let active = api.read(State::protocol);
    if protocol >= active || !description.roles.contains(&Role::Pacemaker) {
        return Ok(());
    }

    Err(Failure::conflict(
        PROTOCOL_TOO_OLD,
        "This machine's pm is too old for a pacemaker.",
        format!(
            "The cluster uses protocol version {active}, but the pm of `{}` supports version {protocol}: \
             install the new pm there, and start it again.",
            description.name
        ),
    ))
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
