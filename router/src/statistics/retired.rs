//! The counts of instance types that have left the routing table. They keep sums over all applications from falling,
//! which Prometheus would take for a restart.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use common::id::InstanceTypeName;

use super::RouteStatistics;

/// Counters of instance types that the newest table does not name.
#[derive(Debug, Default)]
pub(crate) struct RetiredCounters {
    /// Types whose last requests may still be counted.
    leaving: Vec<Arc<RouteStatistics>>,
    /// All others, added up by the name of the type.
    sums: BTreeMap<InstanceTypeName, Arc<RouteStatistics>>,
}

impl RetiredCounters {
    /// Takes over the counters of types that have just left the table.
    pub(crate) fn retire(&mut self, removed: impl IntoIterator<Item = Arc<RouteStatistics>>) {
        self.leaving.extend(removed);
        for mut statistics in std::mem::take(&mut self.leaving) {
            // If this is the only reference, no worker can count here any more.
            if Arc::get_mut(&mut statistics).is_none() {
                self.leaving.push(statistics);
                continue;
            }
            match self.sums.entry(statistics.labels.instance_type.clone()) {
                Entry::Vacant(entry) => {
                    entry.insert(statistics);
                }
                Entry::Occupied(sum) => sum.get().merge(&statistics),
            }
        }
    }

    /// All counters.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Arc<RouteStatistics>> {
        self.leaving.iter().chain(self.sums.values())
    }
}
