//! Holds back the steps that would only add to an overload.

use common::id::NodeId;
use common::time::Span;

use super::Pair;

/// How long overloaded servers must answer every request before commits wait for the standby again.
const STEADY_FOR: Span = Span::seconds(30);
/// The time from a server's first missed response until its heart has reported an overload.
const REPORTED_WITHIN: Span = Span::seconds(8);
/// How long an overload excuses a standby that does not work. Data must not stay without a standby for good.
const EXCUSED_FOR: Span = Span::seconds(600);

impl Pair<'_> {
    /// True if the standby would be no better than a primary that is slow. A failover then only costs a copy.
    ///
    /// A primary that stays stopped is replaced in any case.
    pub(super) fn are_both_slow(&self, standby: NodeId) -> bool {
        let Some(primary) = self.reports.servers.get(&self.primary) else {
            return false;
        };
        let is_healthy = primary.healthy_at == self.reports.now;
        let overloaded = &self.reports.conditions.overloaded;
        if is_healthy || self.is_dead(self.primary) || self.has_failed(self.primary) {
            return false;
        }

        // The servers are slow before their hearts have measured and reported the reason.
        let faltered_at = self.reports.servers.get(&standby).and_then(|standby| standby.faltered_at);
        let has_just_faltered =
            faltered_at.is_some_and(|at| at > primary.healthy_at && self.reports.now.since(at) < REPORTED_WITHIN);
        overloaded.contains(&standby) || has_just_faltered
    }

    /// True if an overload explains why the standby does not work, so that another standby would be no better.
    pub(super) fn may_only_be_slow(&self, standby: NodeId) -> bool {
        self.reports.conditions.has_overloaded(&[self.primary, standby])
            && !self.is_dead(standby)
            && self.reports.unhealthy_for(standby) < EXCUSED_FOR
    }

    fn is_dead(&self, node: NodeId) -> bool {
        self.state.is_silent(node) && !self.reports.conditions.has_overloaded(&[node])
    }

    /// True if pairing the servers would soon stop the primary again.
    pub(super) fn would_falter_again(&self, standby: NodeId) -> bool {
        let nodes = [self.primary, standby];
        let faltered_at = nodes.iter().filter_map(|node| self.reports.servers.get(node)?.faltered_at).max();
        self.reports.conditions.has_overloaded(&nodes)
            && faltered_at.is_some_and(|at| self.reports.now.since(at) < STEADY_FOR)
    }
}
