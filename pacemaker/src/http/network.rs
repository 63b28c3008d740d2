//! The firewall, the address records, and the public addresses of nodes.

use std::sync::Arc;

use common::api::NoQuery;
use common::api::network::{
    CHANGE, NetworkChange, NetworkView, PublicAddresses, SET_ADDRESSES, VIEW,
};
use common::id::NodeId;
use pacemaker_core::command::{ChangeNetwork, Command, SetPublicAddresses};

use crate::http::Api;
use crate::http::endpoint::{Call, Route, typed};
use crate::http::error::ApiResult;

pub(crate) fn endpoints() -> Vec<Route> {
    vec![
        typed(&VIEW, view),
        typed(&CHANGE, change),
        typed(&SET_ADDRESSES, set_addresses),
    ]
}

async fn view(api: Arc<Api>, _: Call) -> ApiResult<NetworkView> {
    // During an election, only the failures of single nodes are unknown.
    let reports = api.leader.node_reports().await.unwrap_or_default();
    Ok(api.read(|state| state.network_view(&reports)))
}

async fn change(api: Arc<Api>, call: Call<(), NoQuery, NetworkChange>) -> ApiResult<()> {
    let command = Command::ChangeNetwork(ChangeNetwork { change: call.body });
    api.propose(call.key.once(command)).await.map(drop)
}

async fn set_addresses(
    api: Arc<Api>,
    call: Call<NodeId, NoQuery, PublicAddresses>,
) -> ApiResult<()> {
    let command = Command::SetPublicAddresses(SetPublicAddresses {
        node: call.path,
        addresses: call.body.addresses,
    });
    api.propose(call.key.once(command)).await.map(drop)
}
