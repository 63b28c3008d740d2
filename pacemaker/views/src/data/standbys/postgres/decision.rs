//! Finds the next step for the servers of a database, and the role that each of them gets.

mod links;
mod overload;
mod problems;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use common::id::{ApplicationId, NodeId};
use common::replication::{CopyStage, Partner, ServerDuty, ServerRole, ServerStage, ServerStatus, SupervisorRequest};
use common::time::{Span, Timestamp};
use pacemaker_core::State;
use pacemaker_core::command::StepReplication;
use pacemaker_core::data::standbys::postgres::ReplicationStep;
use pacemaker_core::data::standbys::postgres::destination::{icu_of, postgres_versions};
use pacemaker_core::data::upgrades::{self, rolling};
use pacemaker_core::lookups::suitable_nodes::runs_tools;
use pacemaker_core::lookups::takeovers;
use pacemaker_core::records::applications::Application;
use pacemaker_core::records::nodes::NodeRecord;
use pacemaker_core::records::replication::{Replication, StandbyPhase};
use pacemaker_core::toolchains::servers;

use crate::cluster::conditions::NodeConditions;

/// The number of TTLs after which a standby that makes no progress is replaced. Until then, it may just be restarting.
const REPLACE_AFTER_TTLS: u64 = 10;
/// The time without progress after which a minor update gives up. A slow node may be downloading the toolchain.
const UPDATE_TIMEOUT: Span = Span::seconds(900);

/// A request to one server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Instruction {
    /// The server's node.
    pub node: NodeId,
    /// The server's address; none until it has been started.
    pub address: Option<SocketAddr>,
    /// The server's role.
    pub request: SupervisorRequest,
}

/// The responses of a database's servers to one leader. Its times come from a clock that cannot be set.
#[derive(Clone, Debug, Default)]
pub struct ServerNodeReports {
    now: Timestamp,
    servers: BTreeMap<NodeId, NodeReport>,
    /// The conditions of all nodes at the last round.
    pub conditions: Arc<NodeConditions>,
    /// True if the standby has its turn to copy the primary's data.
    pub may_copy: bool,
}

#[derive(Clone, Debug)]
struct NodeReport {
    /// The last response; none if the last request failed.
    status: Option<ServerStatus>,
    /// When the server last did its work, or was first asked.
    healthy_at: Timestamp,
    /// When the server last missed a request, or was stopped by its fence.
    faltered_at: Option<Timestamp>,
}

impl ServerNodeReports {
    /// Records one round of responses.
    pub fn record(&mut self, now: Timestamp, responses: Vec<(NodeId, Option<ServerStatus>)>) {
        let mut previous = std::mem::take(&mut self.servers);
        let has_primary =
            responses.iter().any(|(_, status)| status.as_ref().is_some_and(|status| status.stage.is_up()));

        for (node, status) in responses {
            let is_healthy = status.as_ref().is_some_and(|status| {
                let is_following =
                    matches!(status.stage, ServerStage::Copying | ServerStage::Streaming | ServerStage::Halted);
                let waits_for_primary = !has_primary && !status.is_primary;
                let is_waiting = waits_for_primary || status.copy == Some(CopyStage::Wanted);
                status.trouble.is_none() && (status.stage.is_up() || is_following || is_waiting)
            });
            let has_faltered = status.as_ref().is_none_or(|status| status.stage == ServerStage::Fenced);

            let last = previous.remove(&node);
            let healthy_at = match &last {
                Some(last) if !is_healthy => last.healthy_at,
                _ => now,
            };
            let faltered_at = if has_faltered { Some(now) } else { last.and_then(|last| last.faltered_at) };
            self.servers.insert(node, NodeReport { status, healthy_at, faltered_at });
        }

        self.now = now;
    }

    /// Gives all servers time for their new roles.
    pub fn restart_clocks(&mut self) {
        for report in self.servers.values_mut() {
            report.healthy_at = self.now;
        }
    }

    /// The progress of the copy that the server on a node needs, by its last response.
    pub fn copy_stage(&self, node: NodeId) -> Option<CopyStage> {
        self.status(node)?.copy
    }

    fn status(&self, node: NodeId) -> Option<&ServerStatus> {
        self.servers.get(&node)?.status.as_ref()
    }

    fn unhealthy_for(&self, node: NodeId) -> Span {
        self.servers.get(&node).map_or(Span(0), |report| self.now.since(report.healthy_at))
    }
}

/// A database with a standby, as the leader sees it.
struct Pair<'a> {
    pub(crate) state: &'a State,
    pub(crate) server: &'a Application,
    pub(crate) record: &'a Replication,
    pub(crate) primary: NodeId,
    pub(crate) reports: &'a ServerNodeReports,
}

/// The managed servers that have a standby, or are giving one up.
pub fn replicated_servers(state: &State) -> Vec<ApplicationId> {
    state.applications().values().filter(|server| server.replication.is_some()).map(|server| server.id).collect()
}

/// The requests to all servers of a database.
pub fn instructions(state: &State, server: ApplicationId, reports: &ServerNodeReports) -> Vec<Instruction> {
    let Some(pair) = pair(state, server, reports) else {
        return Vec::new();
    };
    std::iter::once(pair.primary).chain(pair.record.members()).map(|node| pair.instruction(node)).collect()
}

/// The next step for the servers of a database, if one is due.
pub fn replication_step(state: &State, server: ApplicationId, reports: &ServerNodeReports) -> Option<StepReplication> {
    let pair = pair(state, server, reports)?;
    let step = pair.next_step().or_else(|| pair.report_step())?;
    Some(StepReplication { server, epoch: pair.record.epoch, step })
}

/// The pair of a managed server. None while it is moved, upgraded or restored like a server without a standby.
fn pair<'a>(state: &'a State, server: ApplicationId, reports: &'a ServerNodeReports) -> Option<Pair<'a>> {
    let server = state.applications().get(&server)?;
    let has_order = server.backups.values().any(|backups| backups.wanted.is_some());
    let is_upgrading_alone = server.upgrade.is_some() && !server.is_rolling();
    if has_order || is_upgrading_alone || !server.lost.is_empty() || server.current.is_none() {
        return None;
    }

    Some(Pair { state, server, record: server.replication.as_deref()?, primary: server.data_node?, reports })
}

impl Pair<'_> {
    fn partner(&self, node: NodeId) -> Option<Partner> {
        let port = rolling::server_on(self.state, self.server, node)?.seen.port?;
        Some(Partner { node, address: SocketAddr::new(self.state.node_summary(node)?.address, port) })
    }

    /// The stage of a server that has its current role and no trouble.
    fn stage(&self, node: NodeId) -> Option<ServerStage> {
        let status = self.reports.status(node)?;
        (status.epoch == self.record.epoch && status.trouble.is_none()).then_some(status.stage)
    }

    fn instruction(&self, node: NodeId) -> Instruction {
        let Replication { epoch, standby, .. } = *self.record;
        let has_stopped = |stage| matches!(stage, ServerStage::Waiting | ServerStage::Copying | ServerStage::Streaming);
        let lease = self.state.settings().node_ttl;

        let request = SupervisorRequest::Instruct {
            role: self.duty(node).map(|duty| ServerRole { epoch, node, lease, duty }),
            // The predecessor keeps the standby's place at least until the new primary is up.
            predecessor_has_stopped: standby.and_then(|standby| self.stage(standby)).is_some_and(has_stopped),
            must_delay_copy: !self.reports.may_copy,
        };
        Instruction { node, address: self.partner(node).map(|partner| partner.address), request }
    }

    /// The duty of the server on a node. None while an address is unknown, or a retired server must keep its data.
    fn duty(&self, node: NodeId) -> Option<ServerDuty> {
        let record = self.record;
        if node == self.primary {
            if !record.is_wanted {
                return Some(ServerDuty::Single);
            }
            // The primary exchanges its files only once it has no standby to watch.
            if self.is_exchanging() && self.has_standby_stopped() {
                return Some(ServerDuty::Alone(None));
            }
            let standby = record.standby.and_then(|standby| self.partner(standby));
            return match record.phase {
                StandbyPhase::Joining => Some(ServerDuty::Alone(standby)),
                StandbyPhase::Pairing | StandbyPhase::InSync => standby.map(ServerDuty::Paired),
            };
        }

        if self.is_exchanging() {
            return Some(ServerDuty::Halted);
        }
        let primary = self.partner(self.primary)?;
        if record.standby == Some(node) {
            return Some(ServerDuty::Standby(primary));
        }

        let needed_stage = if record.is_wanted { ServerStage::InSync } else { ServerStage::Serving };
        (self.stage(self.primary) == Some(needed_stage)).then_some(ServerDuty::Retired(primary))
    }

    /// True while a restore gives the primary other files.
    fn is_exchanging(&self) -> bool {
        let Some(served) = &self.server.serves else {
            return false;
        };
        let owner = self.state.applications().get(&served.application);
        owner.is_some_and(|owner| owner.exchange_stage(&served.service).is_some())
    }

    /// True if the standby has stopped its PostgreSQL, or does not respond.
    fn has_standby_stopped(&self) -> bool {
        let status = self.record.standby.and_then(|standby| self.reports.status(standby));
        status.is_none_or(|status| status.epoch == self.record.epoch && status.stage == ServerStage::Halted)
    }

    fn next_step(&self) -> Option<ReplicationStep> {
        if self.is_exchanging() {
            return self.release_step();
        }
        if let Some((node, status)) = self.newer_server() {
            return status.is_primary.then_some(ReplicationStep::Adopt(node, status.epoch));
        }
        if self.reports.status(self.primary).is_some_and(|status| status.stage == ServerStage::Forced) {
            return Some(ReplicationStep::Unpair);
        }

        self.update_step()
            .or_else(|| self.promotion_step())
            .or_else(|| self.follow_step())
            .or_else(|| self.release_step())
            .or_else(|| self.pairing_step())
            .or_else(|| self.end_of_move())
            .or_else(|| self.placement_step())
    }

    /// True if both servers report that the standby has every write.
    fn is_streaming_to(&self, standby: NodeId) -> bool {
        self.stage(self.primary) == Some(ServerStage::InSync) && self.stage(standby) == Some(ServerStage::Streaming)
    }

    /// The next step of a minor update. A standby that could take over is only stopped while its primary is healthy.
    fn update_step(&self) -> Option<ReplicationStep> {
        rolling::rolls_to(self.server)?;
        let standby = self.record.standby?;
        if self.record.successor().is_none() {
            return Some(ReplicationStep::EndUpdate(Some(self.update_failure(standby)?)));
        }

        // A switchover would interrupt a backup or a restore.
        if !self.is_streaming_to(standby) || upgrades::has_order(self.state, self.server.serves.as_ref()?) {
            return None;
        }

        let updated_instance = |node| rolling::updated_server(self.state, self.server, node);
        Some(match (updated_instance(standby), updated_instance(self.primary)) {
            (None, _) => ReplicationStep::UpdateStandby,
            (Some(_), None) => self.switchover_step("it was being updated"),
            (Some(_), Some(_)) => ReplicationStep::EndUpdate(None),
        })
    }

    fn update_failure(&self, standby: NodeId) -> Option<String> {
        let cause = rolling::updated_server(self.state, self.server, standby).and_then(|instance| {
            let failure = instance.seen.failure.as_ref().map(|failure| &failure.message);
            failure.or_else(|| self.reports.status(standby)?.trouble.as_ref())
        });
        if let Some(cause) = cause {
            let node = self.state.describe_node(standby);
            return Some(format!("the standby on {node} did not start with the update: {cause}"));
        }

        let stuck = [self.primary, standby].into_iter().find(|node| {
            let is_down = self.state.is_silent(*node) && self.has_failed(*node);
            self.reports.unhealthy_for(*node) >= UPDATE_TIMEOUT || is_down
        });
        stuck.map(|node| format!("the server on {} made no progress", self.state.describe_node(node)))
    }

    /// The server with the latest role, if that is later than the record.
    fn newer_server(&self) -> Option<(NodeId, &ServerStatus)> {
        std::iter::once(self.primary)
            .chain(self.record.members())
            .filter_map(|node| Some((node, self.reports.status(node)?)))
            .filter(|(_, status)| status.epoch > self.record.epoch)
            .max_by_key(|(_, status)| (status.epoch, status.is_primary))
    }

    /// The step that makes the standby the primary, if that is due.
    fn promotion_step(&self) -> Option<ReplicationStep> {
        let fail_over = |reason: &str| ReplicationStep::Promote(reason.to_owned());
        let successor = self.record.successor().filter(|node| self.stage(*node).is_some())?;
        // The successor must have data: it may have restarted on an empty disk.
        self.reports.status(successor)?.major?;

        if self.are_both_slow(successor) {
            return None;
        }

        let Some(primary) = self.reports.status(self.primary) else {
            // While the standby hears from the primary, only the leader is cut off.
            return (!self.reports.status(successor)?.has_granted_lease).then(|| fail_over("it did not respond"));
        };
        if self.reports.unhealthy_for(self.primary) >= self.state.settings().node_ttl {
            return Some(fail_over(primary.trouble.as_deref().unwrap_or("PostgreSQL was not running")));
        }

        // A planned switchover waits until both servers report that the standby has every write.
        if !self.is_streaming_to(successor) {
            return None;
        }
        if self.record.destination == Some(successor) {
            return Some(self.switchover_step("a user moved it"));
        }
        let must_leave = self.state.is_draining(self.primary) && !self.state.is_draining(successor);
        must_leave.then(|| self.switchover_step("it was being drained"))
    }

    /// The next step of a planned switchover, which holds new connections before it promotes the standby.
    fn switchover_step(&self, reason: &str) -> ReplicationStep {
        if !self.record.holds_clients {
            return ReplicationStep::HoldClients;
        }
        ReplicationStep::Promote(reason.to_owned())
    }

    /// Releases the held connections once the primary knows its role. Its gate then holds them until it serves.
    fn release_step(&self) -> Option<ReplicationStep> {
        let has_role = self.reports.status(self.primary)?.epoch == self.record.epoch;
        (self.record.holds_clients && has_role).then_some(ReplicationStep::ReleaseClients)
    }

    fn pairing_step(&self) -> Option<ReplicationStep> {
        let standby = self.record.standby?;
        let is_shutting_down = self.state.node_records().get(&standby)?.is_shutting_down;
        // A primary that has no successor must continue alone whatever its trouble is.
        let primary = self.reports.status(self.primary).filter(|status| status.epoch == self.record.epoch)?;

        match (self.record.phase, primary.stage) {
            (StandbyPhase::Joining, ServerStage::Joinable) => {
                let can_pair = self.stage(standby) == Some(ServerStage::Streaming) && !is_shutting_down;
                (can_pair && !self.would_falter_again(standby)).then_some(ReplicationStep::Pair)
            }
            (StandbyPhase::Joining, _) => None,
            (_, ServerStage::Fenced) if self.awaits_links() => None,
            (_, stage) if stage == ServerStage::Fenced || (is_shutting_down && stage.is_up()) => {
                Some(ReplicationStep::Unpair)
            }
            (StandbyPhase::Pairing, ServerStage::InSync) => Some(ReplicationStep::Confirm),
            (StandbyPhase::Pairing | StandbyPhase::InSync, _) => None,
        }
    }

    fn end_of_move(&self) -> Option<ReplicationStep> {
        let node = self.record.destination?;
        if node == self.primary && self.stage(node).is_some_and(ServerStage::is_up) {
            return Some(ReplicationStep::EndMove(None));
        }

        let has_failed = !self.state.is_node(node) || self.has_failed(node) || self.has_failed(self.primary);
        if !has_failed {
            return None;
        }

        let reason = self.problem().unwrap_or_else(|| format!("node {node} is gone"));
        Some(ReplicationStep::EndMove(Some(reason)))
    }

    fn has_failed(&self, node: NodeId) -> bool {
        self.reports.unhealthy_for(node).0 >= self.state.settings().node_ttl.0.saturating_mul(REPLACE_AFTER_TTLS)
    }

    /// The step that places a standby, or cleans up after one. It needs a primary that is up in the current epoch.
    fn placement_step(&self) -> Option<ReplicationStep> {
        let record = self.record;
        let primary =
            self.reports.status(self.primary).filter(|status| status.epoch == record.epoch && status.stage.is_up())?;

        if let Some(node) = record.retired.iter().find(|node| self.stage(**node) == Some(ServerStage::Deleted)) {
            return Some(ReplicationStep::Forget(*node));
        }
        if !record.is_wanted {
            return record.retired.is_empty().then_some(ReplicationStep::Finish);
        }
        if let Some(node) = record.destination {
            return (node != self.primary && Some(node) != record.standby).then_some(ReplicationStep::Place(node));
        }
        if record.standby.is_some_and(|standby| !self.must_replace(standby, primary)) {
            return None;
        }

        self.candidate(primary.major?).map(ReplicationStep::Place)
    }

    /// True if the standby has failed, or its node is being drained. It is never replaced during a minor update.
    fn must_replace(&self, standby: NodeId, primary: &ServerStatus) -> bool {
        if rolling::rolls_to(self.server).is_some() {
            return false;
        }

        // If the primary answers and has a lease from the standby, only the leader is cut off.
        let is_only_unseen = primary.stage == ServerStage::InSync && self.reports.status(standby).is_none();
        let is_broken = self.has_failed(standby) && !is_only_unseen && !self.may_only_be_slow(standby);
        is_broken || takeovers::is_being_emptied(self.state, standby)
    }

    /// The best other node for a standby: preferably not a retired standby, in another zone, and with few instances.
    fn candidate(&self, major: u32) -> Option<NodeId> {
        let primary = self.state.node_records().get(&self.primary)?;
        let major = major.to_string();
        let has_same_programs = |node: &NodeRecord| {
            let has_major = postgres_versions(node).any(|version| version.split('.').next() == Some(&major));
            has_major && icu_of(node).is_some() && icu_of(node) == icu_of(primary)
        };

        let tools = self.server.current_version()?.spec.tools();
        let suitable_nodes = self.state.node_records().values().filter(|node| {
            let is_other = node.node.id != self.primary && Some(node.node.id) != self.record.standby;
            let has_programs = servers::live_toolchain(self.server).is_some() || has_same_programs(node);
            is_other
                && node.takes_instances()
                && has_programs
                && runs_tools(&node.node.description, tools.iter().copied())
        });

        let rank = |node: &&NodeRecord| {
            let shares_zone = node.node.description.zone == primary.node.description.zone;
            (self.record.retired.contains(&node.node.id), shares_zone, node.instances.len(), node.node.id)
        };
        suitable_nodes.min_by_key(rank).map(|node| node.node.id)
    }
}
