//! Moving instances, and the consequences of losing a node.

use std::collections::BTreeSet;
use std::sync::Arc;

use common::api::moves::{InstanceMove, InstanceMoveRequest, LOSS, NodeLoss, PLAN, REBALANCE, START};
use common::api::{JobStarted, NoQuery};
use common::id::NodeId;
use pacemaker_core::command::{Command, MoveInstance, Rebalance};
use pacemaker_core::node_reports::NodeReports;
use pacemaker_views::data::standbys::files::explain::standbys_after_losing;
use pacemaker_views::instances::spread;
use pacemaker_views::instances::spread::loss::consequences_of_losing;

use crate::http::Api;
use crate::http::deployments::job_started;
use crate::http::endpoint::{Call, Route, typed_route};
use crate::http::error::{ApiResult, Failure};
use crate::http::nodes::missing;

pub(crate) fn endpoints() -> Vec<Route> {
    vec![
        typed_route(&PLAN, plan),
        typed_route(&START, start),
        typed_route(&REBALANCE, rebalance),
        typed_route(&LOSS, loss),
    ]
}

async fn plan(api: Arc<Api>, _: Call) -> ApiResult<Vec<InstanceMove>> {
    let reports = node_reports(&api).await?;
    Ok(api.read(|state| spread::rebalancing(state, &reports)))
}

async fn start(api: Arc<Api>, call: Call<(), NoQuery, InstanceMoveRequest>) -> ApiResult<()> {
    let InstanceMoveRequest { instance, to } = call.body;
    let command = Command::MoveInstance(MoveInstance { instance, to });
    api.submit(call.key.attach_to(command)).await
}

async fn rebalance(api: Arc<Api>, call: Call) -> ApiResult<JobStarted> {
    let reports = node_reports(&api).await?;
    let moves = api.read(|state| spread::rebalancing(state, &reports)).len();
    let command = Command::Rebalance(Rebalance { moves });
    job_started(&api.propose(call.key.attach_to(command)).await?, Vec::new())
}

async fn loss(api: Arc<Api>, call: Call<NodeId>) -> ApiResult<NodeLoss> {
    let reports = node_reports(&api).await?;
    let group = api.proposer.group();
    let voters = group.voters();
    let live_members = api.members.live_members(&group).await;
    let reachable: BTreeSet<NodeId> = live_members.into_iter().filter(|node| voters.contains(&node.0)).collect();

    let node = call.path;
    let now = api.replica.now();
    let loss = api.read(|state| {
        let mut loss = consequences_of_losing(state, node, &reports, voters.len(), &reachable)?;
        loss.suffers.extend(standbys_after_losing(state, node, now));
        Some(loss)
    });
    loss.ok_or_else(|| missing(call.path))
}

async fn node_reports(api: &Api) -> ApiResult<NodeReports> {
    api.leader.node_reports().await.map_err(|error| Failure::unavailable("no_leader", error.to_string()))
}
