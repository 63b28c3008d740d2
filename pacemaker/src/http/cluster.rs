//! The cluster as a whole, and whether this pacemaker is ready.

use std::sync::Arc;

use axum::extract::State;
use axum::routing::get;
use common::api::cluster::{
    FORGET_HOSTNAME, PEER, PROTOCOL, ProtocolView, READY, REMOVE_MEMBER, SET_HOSTNAME, STATUS, VIEW,
};
use common::api::outdated::OutdatedKind;
use common::api::{ClusterStatus, ClusterView};
use common::id::{HostPattern, NodeId};
use common::protocol::Feature;
use node::tls::wall_clock;
use pacemaker_core::command::{Command, ForgetHostname, RecordMemberRemoved, SetHostname};
use pacemaker_core::lookups::missing_software::{advice_on_software, problems_of_software};
use pacemaker_core::node_reports::NodeReports;
use pacemaker_core::routes::hostnames::old_hostnames;
use pacemaker_raft::ProposeError;
use pacemaker_views::applications::holes;
use pacemaker_views::certificates::view::problems_of_certificates;
use pacemaker_views::cluster::outdated;
use pacemaker_views::data::backups::encryption::advice_on_encryption;
use pacemaker_views::data::backups::failing::problems_of_backups;
use pacemaker_views::data::lost_writes::problems_of_losses;
use pacemaker_views::data::standbys::files::explain::problems_of_file_standbys;
use pacemaker_views::data::standbys::postgres::explain::problems_of_standbys;
use pacemaker_views::data::{problems_of_data, risks};
use pacemaker_views::health::condition;
use pacemaker_views::instances::network_faults::describe_network_faults;
use pacemaker_views::instances::problems::problems_of_instances;
use pacemaker_views::isolation::view::isolation_problems;
use pacemaker_views::managed_servers::programs::problems_of_programs;
use pacemaker_views::network::firewall;
use pacemaker_views::notifications::alerts::add_reported_problems;
use pacemaker_views::notifications::channels::problems_of_channels;
use pacemaker_views::routes::addresses;

use crate::consensus::membership::RemoveError;
use crate::http::endpoint::{Call, Route, raw_route, typed_route};
use crate::http::error::{ApiResult, Failure};
use crate::http::protocol::is_from_older_pm;
use crate::http::{Api, peer};

pub(crate) fn endpoints() -> Vec<Route> {
    vec![
        raw_route(&READY, get(ready)),
        raw_route(&PEER, get(peer::connect)),
        typed_route(&VIEW, view),
        typed_route(&PROTOCOL, protocol),
        typed_route(&STATUS, status),
        typed_route(&REMOVE_MEMBER, remove_member),
        typed_route(&SET_HOSTNAME, set_hostname),
        typed_route(&FORGET_HOSTNAME, forget_hostname),
    ]
}

async fn ready(State(api): State<Arc<Api>>) -> ApiResult<&'static str> {
    if api.proposer.is_removed() {
        return Err(Failure::unavailable("member_removed", "This pacemaker was removed from the cluster."));
    }
    api.check_reachable()?;
    if !api.is_ready() {
        return Err(Failure::unavailable("not_ready", "This pacemaker is catching up with its log."));
    }
    if !api.proposer.has_leader() {
        return Err(Failure::unavailable("no_leader", "There is no leader: too few pacemakers can reach each other."));
    }

    Ok("ready\n")
}

async fn view(api: Arc<Api>, _: Call) -> ApiResult<ClusterView> {
    let status = api.proposer.status();
    let applied = api.replica.applied();

    api.read(|state| {
        let cluster = state
            .cluster()
            .ok_or_else(|| Failure::unavailable("not_ready", "The cluster has not been created yet."))?;
        Ok(ClusterView {
            id: cluster.id.to_owned(),
            hostname: cluster.hostname.to_owned(),
            console_url: addresses::console_url(state, api.routers),
            public_api: state.node_by_key(&api.node_key).and_then(|node| state.node(node)?.public_api()),
            former_hostnames: old_hostnames(state).map(str::to_owned).collect(),
            leader: status.leader.and_then(|leader| node_of(&api, state, leader)),
            term: status.term,
            applied,
            release: api.members.version().to_owned(),
        })
    })
}

async fn protocol(api: Arc<Api>, _: Call) -> ApiResult<ProtocolView> {
    api.catch_up().await;
    // Without a leader, the request that follows waits for one, or fails with the better message.
    let reports = api.reports().await.unwrap_or_default();
    Ok(api.read(|state| {
        let live_hearts = reports.hearts.iter().filter(|(node, _)| !state.is_silent(**node));
        let protocol = live_hearts.map(|(_, heart)| heart.report.protocol).fold(state.protocol(), Ord::min);
        ProtocolView { protocol, adopted: Some(state.protocol()) }
    }))
}

async fn status(api: Arc<Api>, call: Call) -> ApiResult<ClusterStatus> {
    let (mut status, mut machine_problems) = api
        .members
        .examine()
        .await
        .ok_or_else(|| Failure::unavailable("not_ready", "The cluster has not been created yet."))?;

    // Without a leader, asking for the reports would only wait in vain.
    let reports = match status.leader {
        Some(_) => api.leader.node_reports().await.unwrap_or_else(|error| {
            // The rest of the status is needed most while the leader is failing.
            tracing::warn!(%error, "could not get the reports of nodes: the cluster's status omits their problems");
            NodeReports::default()
        }),
        None => NodeReports::default(),
    };

    api.read(|state| {
        add_reported_problems(state, &reports, &mut machine_problems);
        status.problems = machine_problems.into_iter().map(|problem| problem.text).collect();

        for application in state.applications().values() {
            let condition = condition::condition(state, application);
            if condition.state.is_problem() {
                let line = format!("`{}` is {condition}", state.application_argument(application.id));
                status.application_problems.push(line);
            }
        }

        status.outdated = outdated::outdated(state, &reports, api.replica.now());
        // Upgrade from format 7: its `pm` cannot read a status with this kind.
        if is_from_older_pm(&call.headers, Feature::ServerRestarts) {
            status.outdated.retain(|row| !matches!(row.kind, OutdatedKind::Supervisor | OutdatedKind::Url));
        }
        status.advice = advice_on_software(state);
        // `pm dev` has no authority, so it cannot have a passphrase.
        if api.authority.is_some() {
            status.advice.extend(advice_on_encryption(state, wall_clock()));
        }
        let problems = &mut status.problems;
        problems.extend(problems_of_data(state));
        // `pm dev` has no authority, and is not meant to survive its machine.
        if api.authority.is_some() {
            // Scripts expect these risks among the problems. Listing them as advice too says that nothing has failed.
            let copy_problems = risks::copy_problems(state, wall_clock());
            status.advice.extend_from_slice(&copy_problems);
            problems.extend(copy_problems);
        }
        problems.extend(problems_of_losses(state, api.replica.now()));
        problems.extend(problems_of_standbys(state));
        problems.extend(problems_of_file_standbys(state, api.replica.now()));
        problems.extend(problems_of_certificates(state, wall_clock()));
        problems.extend(problems_of_backups(state, wall_clock()));
        problems.extend(describe_network_faults(state, &reports));
        problems.extend(problems_of_programs(state, &reports));
        problems.extend(problems_of_software(state));
        problems.extend(problems_of_instances(state, &reports));
        problems.extend(problems_of_channels(state));
        problems.extend(holes::problems_of_recipes(state));
        problems.extend(firewall::network_view(state, &reports).problems);
        problems.extend(isolation_problems(state));
    });

    Ok(status)
}

async fn set_hostname(api: Arc<Api>, call: Call<HostPattern>) -> ApiResult<()> {
    let hostname = call.path;
    let command = Command::SetHostname(SetHostname { hostname });
    api.submit(call.key.attach_to(command)).await
}

async fn forget_hostname(api: Arc<Api>, call: Call<HostPattern>) -> ApiResult<()> {
    let hostname = call.path;
    let command = Command::ForgetHostname(ForgetHostname { hostname });
    api.submit(call.key.attach_to(command)).await
}

async fn remove_member(api: Arc<Api>, call: Call<NodeId>) -> ApiResult<()> {
    let by = call.caller.author().map(|author| author.name);
    tracing::info!(node = %call.path, by, "removing a pacemaker from the group");
    let node = call.path;
    api.members.remove(node).await.map_err(removal_failure)?;

    // The pacemaker has been removed, so the request succeeds even if the audit log cannot be written.
    let record = Command::RecordMemberRemoved(RecordMemberRemoved { node });
    let recorded = tokio::select! {
        recorded = api.propose(call.key.without_key().attach_to(record)) => recorded.map(drop),
        () = api.proposer.until_removed() => Err(ProposeError::NoLeader.into()),
    };
    if let Err(error) = recorded {
        tracing::warn!(%node, ?error, "could not add the removal of a pacemaker to the audit log");
    }

    Ok(())
}

/// The reason why a pacemaker was not removed from the group.
pub(crate) fn removal_failure(error: RemoveError) -> Failure {
    match error {
        RemoveError::NotMember(_) => Failure::not_found("member_not_found", error.to_string()),
        RemoveError::Refused(reason) => {
            Failure::conflict("majority_at_risk", "The other pacemakers could not continue without it.", reason)
        }
        RemoveError::Propose(error) => error.into(),
    }
}

/// The node of a member. Both have the same number, unless nodes registered themselves. Then there is only one
/// pacemaker, which finds its machine by its key.
fn node_of(api: &Api, state: &pacemaker_core::State, member: u64) -> Option<NodeId> {
    if member != api.member {
        return Some(NodeId(member));
    }
    state.nodes().iter().find(|node| node.description.key == api.node_key).map(|node| node.id)
}
