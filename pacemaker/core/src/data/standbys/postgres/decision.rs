//! Finds the next step for the servers of a database, and the role that each of them gets.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use common::id::{ApplicationId, NodeId};
use common::manifest::service::{POSTGRES, server};
use common::replication::{ICU_PREFIX, Partner, ServerDuty, ServerRole, ServerStage, ServerStatus, SupervisorRequest};
use common::time::{Span, Timestamp};

use super::{ReplicationStep, StepReplication};
use crate::nodes::runs_tools;
use crate::records::applications::Application;
use crate::records::nodes::NodeRecord;
use crate::records::outcome::{Rejection, RejectionCode};
use crate::records::replication::{Replication, StandbyPhase};
use crate::state::State;

/// The number of TTLs after which a standby that makes no progress is replaced. Before, it may only be restarting.
const REPLACE_AFTER_TTLS: u64 = 10;
/// The time without progress after which a minor update gives up. A slow node may be downloading the toolchain.
const UPDATE_TIMEOUT: Span = Span::seconds(900);

/// A request to one server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Instruction {
    /// The server's node.
    pub node: NodeId,
    /// Its address; none until it has been started.
    pub address: Option<SocketAddr>,
    /// Its role.
    pub request: SupervisorRequest,
}

/// The responses of a database's servers to one leader. Its times come from a clock that cannot be set.
#[derive(Clone, Debug, Default)]
pub struct ServerNodeReports {
    now: Timestamp,
    servers: BTreeMap<NodeId, NodeReport>,
}

#[derive(Clone, Debug)]
struct NodeReport {
    /// The last response; none if the last request failed.
    status: Option<ServerStatus>,

    /// When it last did its work, or was first asked.
    healthy_at: Timestamp,
}

impl ServerNodeReports {
    /// Records one round of responses.
    pub fn record(&mut self, now: Timestamp, responses: Vec<(NodeId, Option<ServerStatus>)>) {
        let mut before = std::mem::take(&mut self.servers);
        let has_primary = responses.iter().any(|(_, status)| status.as_ref().is_some_and(|one| one.stage.is_up()));
        for (node, status) in responses {
            let healthy = status.as_ref().filter(|one| one.trouble.is_none()).is_some_and(|one| {
                let must_wait = !has_primary && !one.is_primary;
                one.stage.is_up() || must_wait || matches!(one.stage, ServerStage::Copying | ServerStage::Streaming)
            });
            let healthy_at = before.remove(&node).filter(|_| !healthy).map_or(now, |last| last.healthy_at);
            self.servers.insert(node, NodeReport { status, healthy_at });
        }
        self.now = now;
    }

    /// Gives all servers time for their new roles.
    pub fn restart_clocks(&mut self) {
        for report in self.servers.values_mut() {
            report.healthy_at = self.now;
        }
    }

    pub(crate) fn status(&self, node: NodeId) -> Option<&ServerStatus> {
        self.servers.get(&node)?.status.as_ref()
    }

    pub(super) fn unhealthy_for(&self, node: NodeId) -> Span {
        self.servers.get(&node).map_or(Span(0), |one| self.now.since(one.healthy_at))
    }
}

/// A database with a standby, as the leader sees it.
pub(super) struct Pair<'a> {
    pub(crate) state: &'a State,
    pub(crate) server: &'a Application,
    pub(crate) record: &'a Replication,
    pub(crate) primary: NodeId,
    pub(crate) seen: &'a ServerNodeReports,
}

impl State {
    /// The managed servers that have a standby, or are giving one up.
    pub fn replicated_servers(&self) -> Vec<ApplicationId> {
        let all = self.applications.values();
        all.filter(|one| one.replication.is_some()).map(|one| one.id).collect()
    }

    /// The requests to all servers of a database.
    pub fn instructions(&self, server: ApplicationId, seen: &ServerNodeReports) -> Vec<Instruction> {
        let Some(pair) = self.pair(server, seen) else {
            return Vec::new();
        };
        let nodes = std::iter::once(pair.primary).chain(pair.record.members());
        nodes.map(|node| pair.instruction(node)).collect()
    }

    /// The next step for the servers of a database, if one is due.
    pub fn replication_step(&self, server: ApplicationId, seen: &ServerNodeReports) -> Option<StepReplication> {
        let pair = self.pair(server, seen)?;
        let report =
            || Some(pair.problem()).filter(|trouble| *trouble != pair.record.trouble).map(ReplicationStep::Report);
        Some(StepReplication { server, epoch: pair.record.epoch, step: pair.next_step().or_else(report)? })
    }

    /// None while the server is moved, upgraded or restored as a single one.
    fn pair<'a>(&'a self, server: ApplicationId, seen: &'a ServerNodeReports) -> Option<Pair<'a>> {
        let server = self.applications.get(&server)?;
        let is_moving = server.backups.values().any(|orders| orders.wanted.is_some());
        let is_busy = is_moving
            || (server.upgrade.is_some() && !server.is_rolling())
            || !server.lost.is_empty()
            || server.current.is_none();
        let record = server.replication.as_deref().filter(|_| !is_busy)?;
        Some(Pair { state: self, server, record, primary: server.data_node?, seen })
    }

    /// Refuses to move a primary with a standby to a node that cannot have the standby.
    pub(super) fn check_destination(&self, server: &Application, node: NodeId) -> Result<(), Rejection> {
        if server.replication.as_ref().is_some_and(|one| one.destination.is_some()) {
            return Err(RejectionCode::Busy.with(format!("`{}` is being moved", server.name)));
        }
        let icu = |node: Option<NodeId>| self.nodes.get(&node?).and_then(icu_of);
        if icu(Some(node)).is_none() || icu(Some(node)) != icu(server.data_node) {
            let reason = format!(
                "{} has another version of ICU or of `pm`, so it cannot be a standby: remove the standby to move the database there",
                self.describe_node(node)
            );
            return Err(RejectionCode::NotOffered.with(reason));
        }
        Ok(())
    }
}

impl Pair<'_> {
    fn partner(&self, node: NodeId) -> Option<Partner> {
        let port = self.state.server_on(self.server, node)?.seen.port?;
        Some(Partner { node, address: SocketAddr::new(self.state.node_summary(node)?.address, port) })
    }

    /// The stage of a server that has its current role and no trouble.
    pub(crate) fn stage(&self, node: NodeId) -> Option<ServerStage> {
        let status = self.seen.status(node)?;
        (status.epoch == self.record.epoch && status.trouble.is_none()).then_some(status.stage)
    }

    fn instruction(&self, node: NodeId) -> Instruction {
        let Replication { epoch, standby, .. } = *self.record;
        let has_stopped = |stage| matches!(stage, ServerStage::Waiting | ServerStage::Copying | ServerStage::Streaming);
        let lease = self.state.settings().node_ttl;
        let request = SupervisorRequest::Instruct {
            role: self.duty(node).map(|duty| ServerRole { epoch, node, lease, duty }),
            // The predecessor keeps the standby's place at least until the new primary is up.
            predecessor_has_stopped: standby.and_then(|one| self.stage(one)).is_some_and(has_stopped),
        };
        Instruction { node, address: self.partner(node).map(|one| one.address), request }
    }

    fn duty(&self, node: NodeId) -> Option<ServerDuty> {
        let record = self.record;
        if node == self.primary {
            let standby = record.standby.and_then(|one| self.partner(one));
            return match record.phase {
                _ if !record.is_wanted => Some(ServerDuty::Single),
                StandbyPhase::Joining => Some(ServerDuty::Alone(standby)),
                StandbyPhase::Pairing | StandbyPhase::InSync => standby.map(ServerDuty::Paired),
            };
        }
        let primary = self.partner(self.primary)?;
        if record.standby == Some(node) {
            return Some(ServerDuty::Standby(primary));
        }
        let needed = if record.is_wanted { ServerStage::InSync } else { ServerStage::Serving };
        (self.stage(self.primary) == Some(needed)).then_some(ServerDuty::Retired(primary))
    }

    fn next_step(&self) -> Option<ReplicationStep> {
        if let Some((node, status)) = self.newer_server() {
            return status.is_primary.then_some(ReplicationStep::Adopt(node, status.epoch));
        }
        if self.seen.status(self.primary).is_some_and(|one| one.stage == ServerStage::Forced) {
            return Some(ReplicationStep::Unpair);
        }
        let promotion = self.reason_to_promote().map(|reason| ReplicationStep::Promote(reason.to_owned()));
        self.update_step()
            .or(promotion)
            .or_else(|| self.pairing_step())
            .or_else(|| self.end_of_move())
            .or_else(|| self.placement_step())
    }

    /// True if both servers report that the standby has every write.
    fn is_streaming_to(&self, standby: NodeId) -> bool {
        self.stage(self.primary) == Some(ServerStage::InSync) && self.stage(standby) == Some(ServerStage::Streaming)
    }

    /// The next step of a minor update. A standby that could take over is only stopped while its primary is well.
    fn update_step(&self) -> Option<ReplicationStep> {
        let standby = self.server.rolls_to().and(self.record.standby)?;
        if self.record.successor().is_none() {
            return Some(ReplicationStep::EndUpdate(Some(self.update_failure(standby)?)));
        }
        // A switchover would interrupt a backup or a restore.
        if !self.is_streaming_to(standby) || self.state.has_order(self.server.serves.as_ref()?) {
            return None;
        }
        let updated = |node| self.state.updated_server(self.server, node);
        Some(match (updated(standby), updated(self.primary)) {
            (None, _) => ReplicationStep::UpdateStandby,
            (Some(_), None) => ReplicationStep::Promote("it was being updated".to_owned()),
            (Some(_), Some(_)) => ReplicationStep::EndUpdate(None),
        })
    }

    fn update_failure(&self, standby: NodeId) -> Option<String> {
        let cause = self.state.updated_server(self.server, standby).and_then(|instance| {
            let failure = instance.seen.failure.as_ref().map(|failure| &failure.message);
            failure.or_else(|| self.seen.status(standby)?.trouble.as_ref())
        });
        if let Some(cause) = cause {
            let node = self.state.describe_node(standby);
            return Some(format!("the standby on {node} did not start with the update: {cause}"));
        }
        let stuck = [self.primary, standby].into_iter().find(|node| {
            self.seen.unhealthy_for(*node) >= UPDATE_TIMEOUT || (self.state.is_silent(*node) && self.has_failed(*node))
        });
        stuck.map(|node| format!("the server on {} made no progress", self.state.describe_node(node)))
    }

    /// The server with the latest role, if that is later than the record.
    pub(super) fn newer_server(&self) -> Option<(NodeId, &ServerStatus)> {
        let nodes = std::iter::once(self.primary).chain(self.record.members());
        let statuses = nodes.filter_map(|node| Some((node, self.seen.status(node)?)));
        let newer = statuses.filter(|(_, status)| status.epoch > self.record.epoch);
        newer.max_by_key(|(_, status)| (status.epoch, status.is_primary))
    }

    fn reason_to_promote(&self) -> Option<&str> {
        let successor = self.record.successor().filter(|node| self.stage(*node).is_some())?;
        // It may have restarted on an empty disk.
        self.seen.status(successor)?.major?;
        let Some(primary) = self.seen.status(self.primary) else {
            // While the standby hears from the primary, only the leader is cut off.
            return (!self.seen.status(successor)?.has_granted_lease).then_some("it did not respond");
        };
        if self.seen.unhealthy_for(self.primary) >= self.state.settings().node_ttl {
            return Some(primary.trouble.as_deref().unwrap_or("PostgreSQL was not running"));
        }
        if !self.is_streaming_to(successor) {
            return None;
        }
        if self.record.destination == Some(successor) {
            return Some("a user moved it");
        }
        (self.state.is_draining(self.primary) && !self.state.is_draining(successor)).then_some("it was being drained")
    }

    fn pairing_step(&self) -> Option<ReplicationStep> {
        let standby = self.record.standby?;
        let shuts_down = self.state.nodes.get(&standby)?.is_shutting_down;
        // A primary that has no successor must continue alone whatever its trouble is.
        let primary = self.seen.status(self.primary).filter(|one| one.epoch == self.record.epoch)?;
        match (self.record.phase, primary.stage) {
            (StandbyPhase::Joining, ServerStage::Joinable) => {
                (self.stage(standby) == Some(ServerStage::Streaming) && !shuts_down).then_some(ReplicationStep::Pair)
            }
            (StandbyPhase::Joining, _) => None,
            (_, stage) if stage == ServerStage::Fenced || (shuts_down && stage.is_up()) => {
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
        has_failed.then(|| ReplicationStep::EndMove(self.problem().or_else(|| Some(format!("node {node} is gone")))))
    }

    fn has_failed(&self, node: NodeId) -> bool {
        self.seen.unhealthy_for(node).0 >= self.state.settings().node_ttl.0.saturating_mul(REPLACE_AFTER_TTLS)
    }

    fn placement_step(&self) -> Option<ReplicationStep> {
        let record = self.record;
        let primary = self.seen.status(self.primary).filter(|one| one.epoch == record.epoch && one.stage.is_up())?;
        let has_deleted = |node: &&NodeId| self.stage(**node) == Some(ServerStage::Deleted);
        if let Some(node) = record.retired.iter().find(has_deleted) {
            return Some(ReplicationStep::Forget(*node));
        }
        if !record.is_wanted {
            return record.retired.is_empty().then_some(ReplicationStep::Finish);
        }
        if let Some(node) = record.destination {
            return (node != self.primary && Some(node) != record.standby).then_some(ReplicationStep::Place(node));
        }
        let must_leave = |node| {
            let is_drained = self.state.nodes.get(&node).is_some_and(|one| one.is_draining && !one.is_shutting_down);
            // If the primary answers and has a lease from the standby, only the leader is cut off.
            let is_only_unseen = primary.stage == ServerStage::InSync && self.seen.status(node).is_none();
            self.server.rolls_to().is_none() && (is_drained || (self.has_failed(node) && !is_only_unseen))
        };
        record.standby.is_none_or(must_leave).then(|| self.candidate(primary.major?).map(ReplicationStep::Place))?
    }

    /// The best other node for a standby: one that has not failed as one, in another zone, with few instances.
    pub(super) fn candidate(&self, major: u32) -> Option<NodeId> {
        let primary = self.state.nodes.get(&self.primary)?;
        let major = major.to_string();
        let has_same_programs = |node: &NodeRecord| {
            let has_major = postgres_versions(node).any(|version| version.split('.').next() == Some(&major));
            has_major && icu_of(node).is_some() && icu_of(node) == icu_of(primary)
        };
        let tools = self.server.current_version()?.spec.tools();
        let nodes = self.state.nodes.values().filter(|node| {
            let is_other = node.node.id != self.primary && Some(node.node.id) != self.record.standby;
            let has_programs = self.server.live_toolchain().is_some() || has_same_programs(node);
            is_other
                && node.takes_instances()
                && has_programs
                && runs_tools(&node.node.description, tools.iter().copied())
        });
        let rank = |node: &&NodeRecord| {
            let shares_zone = node.node.description.zone == primary.node.description.zone;
            (self.record.retired.contains(&node.node.id), shares_zone, node.instances.len(), node.node.id)
        };
        nodes.min_by_key(rank).map(|node| node.node.id)
    }
}

fn postgres_versions(node: &NodeRecord) -> impl Iterator<Item = &str> {
    let runtime = server(POSTGRES).map(|kind| kind.runtime);
    let runtimes = node.node.description.runtimes.iter();
    runtimes.filter(move |(name, _)| Some(name.as_str()) == runtime).flat_map(|(_, all)| all).map(String::as_str)
}

/// None if the node has no PostgreSQL, or an agent that does not support standbys.
fn icu_of(node: &NodeRecord) -> Option<&str> {
    postgres_versions(node).find_map(|version| version.strip_prefix(ICU_PREFIX))
}
