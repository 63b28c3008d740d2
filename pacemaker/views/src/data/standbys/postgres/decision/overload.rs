//! Holds back the steps that would only add to an overload.

use common::id::NodeId;
use common::time::Span;

use super::Pair;

/// How long overloaded servers must answer every request before commits wait for the standby again.
const STEADY_FOR: Span = Span::seconds(30);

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
        let is_dead = self.state.is_silent(self.primary) && !overloaded.contains(&self.primary);
        if is_healthy || is_dead || self.has_failed(self.primary) {
            return false;
        }

        // The servers are slow before their hearts have measured and reported the reason.
        let faltered_at = self.reports.servers.get(&standby).and_then(|standby| standby.faltered_at);
        overloaded.contains(&standby) || faltered_at.is_some_and(|at| at > primary.healthy_at)
    }

    /// True if pairing the servers would soon stop the primary again.
    pub(super) fn would_falter_again(&self, standby: NodeId) -> bool {
        let nodes = [self.primary, standby];
        let faltered_at = nodes.iter().filter_map(|node| self.reports.servers.get(node)?.faltered_at).max();
        self.reports.conditions.has_overloaded(&nodes)
            && faltered_at.is_some_and(|at| self.reports.now.since(at) < STEADY_FOR)
    }
}
