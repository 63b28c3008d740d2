//! The budget that all repairs share: copies for standbys, and the rescue of files after a takeover.
//!
//! Each repair reads and writes a whole service. After a failure, many are due at once, and together they would cause
//! the next failure.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use common::id::NodeId;
use pacemaker_views::cluster::conditions::NodeConditions;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::BackupRunner;

/// The most repairs that one node takes part in at once, as their source or their target.
const REPAIRS_PER_NODE: usize = 2;
/// After this long, one repair at a time runs on an overloaded node too. Data must not stay without a standby for good.
pub(super) const OVERLOAD_WAIT_MAX: Duration = Duration::from_mins(10);
/// The time between two looks at the budget by a repair that waits.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The number of running repairs on each node; clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct RepairBudget(Arc<Mutex<BTreeMap<NodeId, usize>>>);

/// A repair between two nodes. Its share of the budget is free again when it is dropped.
#[derive(Debug)]
pub(crate) struct Repair {
    budget: RepairBudget,
    pub(crate) nodes: [NodeId; 2],
    due_since: Instant,
    has_begun: bool,
}

impl RepairBudget {
    /// A repair that is due from now on.
    pub(crate) fn request(&self, nodes: [NodeId; 2]) -> Repair {
        Repair { budget: self.clone(), nodes, due_since: Instant::now(), has_begun: false }
    }
}

impl Repair {
    pub(crate) const fn has_begun(&self) -> bool {
        self.has_begun
    }

    /// Begins the repair if its nodes can bear it.
    pub(crate) fn try_begin(&mut self, conditions: &NodeConditions) {
        let limit = if conditions.has_overloaded(&self.nodes) {
            usize::from(self.due_since.elapsed() >= OVERLOAD_WAIT_MAX)
        } else {
            REPAIRS_PER_NODE
        };
        self.begin_within(limit);
    }

    /// Counts a repair that is running already, such as one that an earlier leader has allowed.
    pub(crate) fn adopt(&mut self) {
        self.begin_within(usize::MAX);
    }

    fn begin_within(&mut self, limit: usize) {
        let mut running = self.budget.0.lock();
        if self.has_begun || self.nodes.iter().any(|node| running.get(node).copied().unwrap_or(0) >= limit) {
            return;
        }

        for node in self.nodes {
            *running.entry(node).or_default() += 1;
        }
        self.has_begun = true;
    }
}

impl Drop for Repair {
    fn drop(&mut self) {
        if !self.has_begun {
            return;
        }

        let mut running = self.budget.0.lock();
        for node in self.nodes {
            running.entry(node).and_modify(|count| *count -= 1);
        }
    }
}

impl BackupRunner {
    /// Waits until two nodes can bear another repair, and begins it.
    pub(super) async fn begin_repair(&self, nodes: [NodeId; 2]) -> Repair {
        let mut repair = self.permits.repairs.request(nodes);
        loop {
            repair.try_begin(&self.leader.conditions());
            if repair.has_begun() {
                return repair;
            }
            host::delay(POLL_INTERVAL).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn try_repair(budget: &RepairBudget, nodes: [u64; 2], conditions: &NodeConditions) -> Repair {
        let mut repair = budget.request(nodes.map(NodeId));
        repair.try_begin(conditions);
        repair
    }

    #[test]
    fn third_repair_on_a_node_waits_until_another_has_ended() {
        let budget = RepairBudget::default();
        let calm = NodeConditions::default();

        let [first, second, mut third, elsewhere] =
            [[1, 2], [3, 1], [1, 4], [2, 3]].map(|nodes| try_repair(&budget, nodes, &calm));
        assert_eq!([&first, &second, &third, &elsewhere].map(Repair::has_begun), [true, true, false, true]);

        drop(first);
        third.try_begin(&calm);
        assert!(third.has_begun());
    }

    #[tokio::test(start_paused = true)]
    async fn overloaded_node_gets_one_repair_after_a_long_wait() {
        let budget = RepairBudget::default();
        let overloaded = NodeConditions { overloaded: [NodeId(1)].into(), ..NodeConditions::default() };
        let mut repairs = [[1, 2], [1, 3]].map(|nodes| try_repair(&budget, nodes, &overloaded));
        assert_eq!(repairs.each_ref().map(Repair::has_begun), [false, false]);

        tokio::time::advance(OVERLOAD_WAIT_MAX).await;
        for repair in &mut repairs {
            repair.try_begin(&overloaded);
        }

        assert_eq!(repairs.each_ref().map(Repair::has_begun), [true, false]);
    }
}
