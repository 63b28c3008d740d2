//! A model of the supervisors of one PostgreSQL: their roles, their leases, and the rows that they have.

use std::collections::BTreeMap;

use common::id::NodeId;
use common::replication::{Partner, ServerDuty, ServerRole, ServerStage, ServerStatus, SupervisorRequest};
use common::time::{Span, Timestamp};

/// The length of a lease on real servers.
const LEASE: Span = Span::seconds(3);

/// True if two nodes can reach each other.
pub(super) type Network<'a> = &'a dyn Fn(NodeId, NodeId) -> bool;

#[derive(Default)]
pub(super) struct Supervisors {
    servers: BTreeMap<NodeId, Supervisor>,
    /// The rows that the application knows to be stored.
    acknowledged: u64,
}

#[derive(Default)]
struct Supervisor {
    role: Option<ServerRole>,
    stage: ServerStage,
    lease_until: Timestamp,
    granted_until: Timestamp,
    rows: u64,
}

impl Supervisor {
    fn duty(&self) -> Option<ServerDuty> {
        self.role.as_ref().map(|role| role.duty)
    }

    fn is_primary(&self) -> bool {
        self.duty().is_some_and(ServerDuty::is_primary)
    }

    fn is_open(&self, now: Timestamp) -> bool {
        self.is_primary() && self.granted_until <= now && now < self.lease_until
    }
}

impl Supervisors {
    /// Answers the leader.
    pub(super) fn instruct(&mut self, node: NodeId, request: SupervisorRequest, now: Timestamp) -> ServerStatus {
        let server = self.servers.entry(node).or_default();
        if let SupervisorRequest::Instruct { role: Some(role), predecessor_has_stopped, .. } = request {
            if server.duty() != Some(role.duty) {
                server.stage = ServerStage::Starting;
            }
            if matches!(role.duty, ServerDuty::Alone(_)) {
                server.lease_until = now.after(LEASE);
            }
            if predecessor_has_stopped && role.duty.is_primary() {
                server.granted_until = Timestamp(0);
            }
            server.role = Some(role);
        }

        ServerStatus {
            epoch: server.role.as_ref().map_or(0, |role| role.epoch),
            is_primary: server.is_primary(),
            stage: server.stage,
            major: Some(15),
            has_granted_lease: now < server.granted_until,
            ..ServerStatus::default()
        }
    }

    /// Lets each server do the work of its role. Checks that at most one is open, and that it has every row.
    pub(super) fn work(&mut self, network: Network<'_>, now: Timestamp) {
        for node in Vec::from_iter(self.servers.keys().copied()) {
            let stage = match self.servers[&node].duty() {
                None | Some(ServerDuty::Single | ServerDuty::Halted) => ServerStage::Starting,
                Some(ServerDuty::Retired(_)) => ServerStage::Deleted,
                Some(ServerDuty::Standby(primary)) if self.streams(primary.node, node, network) => {
                    ServerStage::Streaming
                }
                Some(ServerDuty::Standby(_)) => ServerStage::Waiting,
                Some(_) if now < self.servers[&node].granted_until => ServerStage::Starting,
                Some(ServerDuty::Alone(standby)) => {
                    let is_joinable = standby.is_some_and(|standby| self.renew(node, standby, network, now));
                    if is_joinable { ServerStage::Joinable } else { ServerStage::Serving }
                }
                Some(ServerDuty::Paired(standby)) => self.serve_paired(node, standby, network, now),
            };
            self.servers.get_mut(&node).unwrap().stage = stage;
        }

        let open = Vec::from_iter(self.servers.values().filter(|server| server.is_open(now)));
        assert!(open.len() <= 1, "two servers take writes");
        assert!(open.iter().all(|server| server.rows >= self.acknowledged), "acknowledged rows are lost");
    }

    fn serve_paired(&mut self, node: NodeId, standby: Partner, network: Network<'_>, now: Timestamp) -> ServerStage {
        let is_renewed = self.renew(node, standby, network, now);
        let server = self.servers.get_mut(&node).unwrap();
        if is_renewed {
            server.lease_until = now.after(LEASE);
            return ServerStage::InSync;
        }
        if now < server.lease_until { ServerStage::Serving } else { ServerStage::Fenced }
    }

    fn streams(&self, primary: NodeId, standby: NodeId, network: Network<'_>) -> bool {
        let duty = self.servers.get(&standby).and_then(Supervisor::duty);
        let follows = matches!(duty, Some(ServerDuty::Standby(partner)) if partner.node == primary);
        follows && network(primary, standby) && self.servers.get(&primary).is_some_and(Supervisor::is_primary)
    }

    /// Sends the rows to the standby, which grants a lease for them. Returns false if it does not stream.
    fn renew(&mut self, primary: NodeId, standby: Partner, network: Network<'_>, now: Timestamp) -> bool {
        if !self.streams(primary, standby.node, network) {
            return false;
        }

        let rows = self.servers[&primary].rows;
        let standby = self.servers.get_mut(&standby.node).unwrap();
        standby.rows = rows;
        standby.granted_until = now.after(LEASE);
        true
    }

    /// Writes a row. Returns true if the server has acknowledged it.
    pub(super) fn commit(&mut self, node: NodeId, network: Network<'_>, now: Timestamp) -> bool {
        let Some(server) = self.servers.get_mut(&node).filter(|server| server.is_open(now)) else {
            return false;
        };

        server.rows += 1;
        let rows = server.rows;
        if let Some(ServerDuty::Paired(standby)) = server.duty()
            && !self.renew(node, standby, network, now)
        {
            return false;
        }
        self.acknowledged = rows;
        true
    }
}
