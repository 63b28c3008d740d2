//! Keeps the primary of a database where its application can reach it.

use common::id::NodeId;
use common::links::LinkState;
use common::replication::ServerStage;
use common::time::Timestamp;
use pacemaker_core::data::standbys::postgres::ReplicationStep;

use super::Pair;
use crate::cluster::links::client_nodes;

/// The time by which a new leader has had all links checked, by the clock of its reports.
const LINKS_KNOWN_AT: Timestamp = Timestamp(3_000);

impl Pair<'_> {
    /// The step that promotes the standby, if no instance of the application reaches the primary, but some reach the
    /// standby.
    pub(super) fn follow_step(&self) -> Option<ReplicationStep> {
        let successor = self.possible_successor()?;

        let is_cut_off = match self.link_to(self.primary)? {
            LinkState::Up => false,
            // A fenced primary would otherwise continue alone, and its standby could no longer take over.
            LinkState::Failing => self.stage(self.primary) == Some(ServerStage::Fenced),
            LinkState::Down => true,
        };
        (is_cut_off && self.link_to(successor) == Some(LinkState::Up)).then_some(ReplicationStep::Follow)
    }

    /// True while a new leader does not know yet which of the two servers the application reaches.
    pub(super) fn awaits_links(&self) -> bool {
        let Some(successor) = self.possible_successor() else {
            return false;
        };

        let is_unknown = match self.link_to(self.primary) {
            Some(LinkState::Up) => false,
            Some(LinkState::Failing | LinkState::Down) => self.link_to(successor).is_none(),
            None => true,
        };
        is_unknown && self.reports.now < LINKS_KNOWN_AT
    }

    /// The standby, if the database could follow its application there.
    fn possible_successor(&self) -> Option<NodeId> {
        let conditions = &self.reports.conditions;
        let successor = self.record.successor()?;
        self.stage(successor)?;
        self.reports.status(successor)?.major?;

        // An overloaded server drops connections, and a drained node would hand the primary straight back.
        let is_unsuitable = conditions.has_overloaded(&[self.primary, successor]) || self.state.is_draining(successor);
        (self.record.may_follow(conditions.now) && !is_unsuitable).then_some(successor)
    }

    fn link_to(&self, node: NodeId) -> Option<LinkState> {
        self.reports.conditions.best_link(&client_nodes(self.state, self.server), node)
    }
}
