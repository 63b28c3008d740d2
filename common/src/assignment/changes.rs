//! Assignments and reports that leave out the instances which have not changed.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Assignment, HeartReport, InstanceReport};
use crate::changes::{Continuity, Followed, Mismatch};
use crate::id::{Generation, InstanceId};

impl Followed for Assignment {
    fn continuity(&self) -> &Continuity {
        &self.continuity
    }

    fn continuity_mut(&mut self) -> &mut Continuity {
        &mut self.continuity
    }

    fn position(&self) -> (u64, Generation) {
        (self.term, self.generation)
    }

    fn add_unchanged(&mut self, previous: &Self, unchanged: &[u64]) -> Result<(), Mismatch> {
        for id in unchanged {
            let position =
                previous.instances.binary_search_by_key(id, |instance| instance.id.0).map_err(|_| Mismatch)?;
            self.instances.extend(previous.instances.get(position).cloned());
        }
        self.instances.sort_by_key(|instance| instance.id);
        Ok(())
    }
}

/// Marks a report that has only the instances which have changed since an earlier report.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReportChanges {
    /// The sequence of the earlier report, which the leader has acknowledged.
    pub since: u64,
    /// The instances of the earlier report that are gone.
    pub removed: BTreeSet<InstanceId>,
}

impl HeartReport {
    /// This report without the instances that are the same in an acknowledged one. Both must be sorted by ID.
    #[must_use]
    pub fn changes_since(&mut self, acknowledged: &Self) -> Self {
        let mut earlier = acknowledged.instances.iter().peekable();
        let mut removed = BTreeSet::new();
        let mut changed = Vec::new();
        for instance in &self.instances {
            while let Some(gone) = earlier.next_if(|earlier| earlier.id < instance.id) {
                removed.insert(gone.id);
            }
            if earlier.next_if(|earlier| earlier.id == instance.id) != Some(instance) {
                changed.push(instance.clone());
            }
        }
        removed.extend(earlier.map(|gone| gone.id));

        // The instances are taken out for a moment, so that they are not cloned with the rest.
        let all = std::mem::take(&mut self.instances);
        let changes = Some(ReportChanges { since: acknowledged.sequence, removed });
        let report = Self { instances: changed, changes, ..self.clone() };
        self.instances = all;
        report
    }

    /// The whole report.
    ///
    /// # Errors
    /// If it has only changes, and `previous` is not the report that they refer to.
    pub fn complete(mut self, previous: Option<&Self>) -> Result<Self, Mismatch> {
        let Some(ReportChanges { since, removed }) = self.changes.take() else {
            return Ok(self);
        };
        let previous = previous.ok_or(Mismatch)?;
        if previous.incarnation != self.incarnation || previous.sequence != since {
            return Err(Mismatch);
        }

        let mut changed: BTreeMap<InstanceId, InstanceReport> =
            self.instances.drain(..).map(|instance| (instance.id, instance)).collect();
        let remaining = previous.instances.iter().filter(|instance| !removed.contains(&instance.id));
        self.instances.extend(remaining.map(|old| changed.remove(&old.id).unwrap_or_else(|| old.clone())));
        self.instances.extend(changed.into_values());
        self.instances.sort_by_key(|instance| instance.id);
        Ok(self)
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::btree_map;
    use proptest::prelude::*;

    use super::*;
    use crate::instance::InstanceState;

    fn report(sequence: u64, restarts: &BTreeMap<u64, u32>) -> HeartReport {
        let instance = |(id, restarts): (&u64, &u32)| InstanceReport {
            id: InstanceId(*id),
            state: InstanceState::Running,
            port: None,
            pid: None,
            restarts: *restarts,
            failure: None,
            unready: None,
            usage: None,
        };
        HeartReport { sequence, instances: restarts.iter().map(instance).collect(), ..HeartReport::default() }
    }

    proptest! {
        #[test]
        fn changes_have_only_what_differs_and_give_the_whole_report(
            before in btree_map(0..12_u64, 0..2_u32, 0..10),
            after in btree_map(0..12_u64, 0..2_u32, 0..10),
        ) {
            let acknowledged = report(1, &before);
            let mut next = report(2, &after);

            let changes = next.changes_since(&acknowledged);

            let differing = after.iter().filter(|(id, restarts)| before.get(id) != Some(restarts)).count();
            prop_assert_eq!(changes.instances.len(), differing);
            prop_assert_eq!(changes.clone().complete(Some(&next)), Err(Mismatch));
            prop_assert_eq!(changes.complete(Some(&acknowledged)), Ok(next));
        }
    }
}
