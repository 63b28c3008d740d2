//! The firewall, the tunnels, the address records, and the public addresses of nodes.

use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use axum::routing::get;
use common::api::network::{
    CHANGE, MESH, NetworkChange, NetworkView, PublicAddresses, REPORT_TUNNEL, SET_ADDRESSES, VIEW,
};
use common::api::{NoQuery, WatchQuery};
use common::id::NodeId;
use common::mesh::TunnelStatus;
use pacemaker_core::command::{ChangeNetwork, Command, ReportTunnel, SetPublicAddresses};
use pacemaker_views::network::firewall;
use pacemaker_views::network::tunnels::{self, tunnel_of};

use crate::http::Api;
use crate::http::endpoint::{Call, Route, raw_route, typed_route};
use crate::http::error::ApiResult;
use crate::http::extract::Query;
use crate::http::watch::watch;

pub(crate) fn endpoints() -> Vec<Route> {
    vec![
        typed_route(&VIEW, view),
        typed_route(&CHANGE, change),
        typed_route(&SET_ADDRESSES, set_addresses),
        raw_route(&MESH, get(mesh)),
        typed_route(&REPORT_TUNNEL, report_tunnel),
    ]
}

async fn view(api: Arc<Api>, _: Call) -> ApiResult<NetworkView> {
    // During an election, only the failures of single nodes are unknown.
    let reports = api.leader.node_reports().await.unwrap_or_default();
    Ok(api.read(|state| firewall::network_view(state, &reports)))
}

async fn change(api: Arc<Api>, call: Call<(), NoQuery, NetworkChange>) -> ApiResult<()> {
    let command = Command::ChangeNetwork(ChangeNetwork { change: call.body });
    api.submit(call.key.attach_to(command)).await
}

async fn set_addresses(api: Arc<Api>, call: Call<NodeId, NoQuery, PublicAddresses>) -> ApiResult<()> {
    let command = Command::SetPublicAddresses(SetPublicAddresses { node: call.path, addresses: call.body.addresses });
    api.submit(call.key.attach_to(command)).await
}

async fn mesh(State(api): State<Arc<Api>>, Query(query): Query<WatchQuery>) -> ApiResult<Response> {
    // A node is ahead if this pacemaker lags, or after a restore. Only after a restore should the node go back to an
    // older mesh.
    if api.read(tunnels::mesh_generation) < query.after {
        api.proposer.barrier().await?;
    }

    watch(&api, &query, |api, after| {
        Ok(api.read(|state| {
            let has_changed = tunnels::mesh_generation(state) != after;
            has_changed.then(|| tunnels::mesh(state))
        }))
    })
    .await
}

async fn report_tunnel(api: Arc<Api>, call: Call<NodeId, NoQuery, TunnelStatus>) -> ApiResult<()> {
    let node = call.path;
    let status = call.body;
    call.caller.check_acts_for(node)?;

    api.proposer.barrier().await?;

    if api.read(|state| tunnel_of(state, node) != Some(&status)) {
        api.propose(call.key.attach_to(Command::ReportTunnel(ReportTunnel { node, status }))).await?;
    }
    Ok(())
}
