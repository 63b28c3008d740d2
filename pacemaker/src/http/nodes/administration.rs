//! Administrators drain, remove and readmit nodes. A node also drains itself for a shutdown.

use std::sync::Arc;

use common::api::nodes::{
    DELETE, DRAIN, NodeRemoval, READMIT, SHUTDOWN, STOP_WORKERS, ShutdownNotice, ShutdownProgress, UNDRAIN, VIEW,
};
use common::api::{NoQuery, NodeView};
use common::assignment::REPORT_INTERVAL;
use common::id::NodeId;
use common::node::NodeState;
use common::time::{Span, Timestamp};
use pacemaker_core::State;
use pacemaker_core::command::{
    Command, DrainForShutdown, DrainNode, ReadmitNode, RemoveNode, StopWorkers, UndrainNode,
};
use pacemaker_core::data::only_copies::{check_only_copies, only_copies};
use pacemaker_core::node_reports::NodeReports;
use pacemaker_core::nodes::drain;
use pacemaker_views::applications::commands;
use pacemaker_views::data::moves::draining;
use pacemaker_views::instances::grace::awaited_workers;
use pacemaker_views::nodes::shutdown;
use pacemaker_views::problems::nodes::outage_of;

use crate::consensus::membership::RemoveError;
use crate::http::Api;
use crate::http::cluster::removal_failure;
use crate::http::endpoint::{Call, Route, typed_route};
use crate::http::error::{ApiResult, Failure};
use crate::http::nodes::missing;
use crate::http::protocol::protocol_of;
use crate::http::written_files::propose_checked;

/// A node is silent after three missed reports.
const SILENT_AFTER: Span = Span(3 * REPORT_INTERVAL.0);

pub(super) fn endpoints() -> Vec<Route> {
    vec![
        typed_route(&VIEW, view),
        typed_route(&DELETE, remove),
        typed_route(&READMIT, readmit),
        typed_route(&DRAIN, drain),
        typed_route(&UNDRAIN, undrain),
        typed_route(&STOP_WORKERS, stop_workers),
        typed_route(&SHUTDOWN, shutdown),
    ]
}

async fn view(api: Arc<Api>, call: Call<NodeId>) -> ApiResult<NodeView> {
    let id = call.path;
    let (node, instances, data) = api
        .read(|state| Some((state.node(id)?.clone(), state.instances_on(id), only_copies(state, id))))
        .ok_or_else(|| missing(id))?;

    // Without a leader there are no reports, but the rest can still be shown.
    let reports = api.leader.node_reports().await.ok();
    let heart = reports.as_ref().and_then(|reports| Some(&reports.hearts.get(&id)?.report));
    let load = heart.map(|report| report.load);
    let isolation = heart.and_then(|report| report.isolation.clone());

    Ok(NodeView {
        protocol: protocol_of(&api, reports.as_ref(), id),
        node,
        silent_for: reports.and_then(|reports| silent_for(&reports, id)),
        load,
        isolation,
        instances: instances as u64,
        data,
        is_moving_data: api.read(|state| draining::is_moving_data_from(state, id)),
        commands: api.read(|state| commands::running_on(state, id)),
        finishing: api.read(|state| awaited_workers(state, id)),
        certificate_expires: certificate_expires(&api, id),
        outage: api.read(|state| outage_of(state, id)),
    })
}

fn silent_for(reports: &NodeReports, node: NodeId) -> Option<Span> {
    let heart = reports.hearts.get(&node).map(|report| report.at);
    let router = reports.routers.get(&node).map(|report| report.at);
    Some(reports.now.since(heart.max(router)?))
}

fn certificate_expires(api: &Api, node: NodeId) -> Option<Timestamp> {
    if node.0 == api.member
        && let Some(tls) = &api.tls
    {
        return Some(tls.expires());
    }
    api.certificates.expiry(node)
}

async fn drain(api: Arc<Api>, call: Call<NodeId>) -> ApiResult<()> {
    let command = Command::DrainNode(DrainNode { node: call.path });
    propose_checked(&api, call.key.attach_to(command)).await.map(drop)
}

async fn undrain(api: Arc<Api>, call: Call<NodeId>) -> ApiResult<()> {
    let command = Command::UndrainNode(UndrainNode { node: call.path });
    api.submit(call.key.attach_to(command)).await
}

async fn stop_workers(api: Arc<Api>, call: Call<NodeId>) -> ApiResult<()> {
    let command = Command::StopWorkers(StopWorkers { node: call.path });
    api.submit(call.key.attach_to(command)).await
}

async fn shutdown(api: Arc<Api>, call: Call<(), NoQuery, ShutdownNotice>) -> ApiResult<ShutdownProgress> {
    let node = call.body.node;
    call.caller.check_acts_for(node)?;

    // A pacemaker that is cut off would report the same instances forever, and delay the shutdown.
    api.proposer.barrier().await?;
    let (was_draining, has_other_nodes) =
        api.read(|state| (state.is_draining(node), shutdown::has_other_serving_node(state, node)));
    if has_other_nodes && !was_draining {
        let command = Command::DrainForShutdown(DrainForShutdown { node });
        api.propose(call.key.attach_to(command)).await?;
    }

    Ok(ShutdownProgress {
        is_draining: was_draining || has_other_nodes,
        moving: api.read(|state| shutdown::movable_instances_on(state, node)) as u64,
    })
}

/// A pacemaker must leave the group first: once its node is forgotten, the other pacemakers no longer listen to it, and
/// its vote would be missing. A running pacemaker is never removed as a side effect, only by `pm cluster remove`.
async fn remove(api: Arc<Api>, call: Call<NodeId, NodeRemoval>) -> ApiResult<()> {
    let node = call.path;
    let loses_data = call.query.lose_data == Some(true);
    let command = call.key.attach_to(Command::RemoveNode(RemoveNode { node, loses_data }));

    let now = api.replica.now();
    let is_removable = api.read(|state| drain::check_removal(state, node, now).is_ok());
    if !is_removable && let Some(silent_for) = silent_and_not_down(&api, node).await {
        let ttl = api.read(State::settings).node_ttl;
        return Err(Failure::conflict(
            "busy",
            "The node is silent.",
            format!(
                "Node {node} has not reported for {}s. After {ttl} of silence, it is considered down: \
                 its instances are replaced on other nodes, and it can be removed. Try again then.",
                silent_for.0 / 1000
            ),
        ));
    }

    if is_member(&api, node) && api.proposer.can_reach(node.0) {
        return Err(Failure::conflict(
            "node_in_group",
            "The node is a running pacemaker.",
            format!("Node {node} is a running pacemaker. Remove it from the group first: `pm cluster remove {node}`."),
        ));
    }

    if is_removable && !loses_data {
        // The log checks this too, but only once every pacemaker has been upgraded.
        api.read(|state| check_only_copies(state, node))?;
    }
    // Only a removable node leaves the group: the log refuses to remove a node that is still in use.
    if is_removable && is_member(&api, node) {
        match api.members.remove(node).await {
            Ok(()) | Err(RemoveError::NotMember(_)) => {}
            Err(error) => return Err(removal_failure(error)),
        }
    }

    api.propose(command).await?;
    tracing::info!(node = node.0, "removed a node");
    Ok(())
}

async fn readmit(api: Arc<Api>, call: Call<NodeId>) -> ApiResult<()> {
    let node = call.path;
    let command = Command::ReadmitNode(ReadmitNode { node });
    api.propose(call.key.attach_to(command)).await?;
    tracing::info!(node = node.0, "readmitted a node");
    Ok(())
}

/// How long a node has been silent, if it is not considered down yet. A dead node cannot be drained, so the caller is
/// told to wait instead.
async fn silent_and_not_down(api: &Api, node: NodeId) -> Option<Span> {
    let state = api.read(|state| Some(state.node(node)?.state))?;
    if state == NodeState::Down {
        return None;
    }

    let reports = api.leader.node_reports().await.ok()?;
    silent_for(&reports, node).filter(|silence| *silence > SILENT_AFTER)
}

fn is_member(api: &Api, node: NodeId) -> bool {
    api.tls.is_some() && api.proposer.group().member(node.0).is_some()
}
