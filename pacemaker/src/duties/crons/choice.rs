//! Chooses the instance for a call: the instance with the fewest current calls. Equally busy instances take turns.

use std::collections::BTreeMap;
use std::sync::Arc;

use common::id::{InstanceId, RunId};
use pacemaker_views::crons::calls::CronTarget;
use parking_lot::{Mutex, MutexGuard};

/// The number of this pacemaker's current calls for each instance; clones share their state.
#[derive(Clone, Debug, Default)]
pub(super) struct Balancer(Arc<Mutex<BTreeMap<InstanceId, u32>>>);

/// A current call; it ends when this is dropped.
#[derive(Debug)]
pub(super) struct CallGuard {
    balancer: Balancer,
    instance: InstanceId,
}

impl Balancer {
    /// Takes one of the targets that were not tried yet. Among equally busy targets, the run's number decides.
    pub(super) fn pick(
        &self,
        run: RunId,
        targets: &[CronTarget],
        tried: &[InstanceId],
    ) -> Option<(CronTarget, CallGuard)> {
        let mut calls = self.calls();
        let offset = usize::try_from(run.0).unwrap_or_default() % targets.len().max(1);
        let (before_offset, from_offset) = targets.split_at(offset);
        let target = *from_offset
            .iter()
            .chain(before_offset)
            .filter(|target| !tried.contains(&target.instance))
            .min_by_key(|target| calls.get(&target.instance).copied().unwrap_or_default())?;

        *calls.entry(target.instance).or_default() += 1;
        let guard = CallGuard { balancer: self.clone(), instance: target.instance };
        Some((target, guard))
    }

    fn calls(&self) -> MutexGuard<'_, BTreeMap<InstanceId, u32>> {
        self.0.lock()
    }
}

impl Drop for CallGuard {
    fn drop(&mut self) {
        let mut calls = self.balancer.calls();
        if let Some(count) = calls.get_mut(&self.instance) {
            *count -= 1;
        }
        calls.retain(|_, count| *count > 0);
    }
}

#[cfg(test)]
mod tests {
    use common::id::NodeId;

    use super::*;

    #[test]
    fn calls_go_to_the_least_busy_instance_and_then_round_robin() {
        let balancer = Balancer::default();
        let targets = [1, 2, 3].map(|instance| CronTarget {
            instance: InstanceId(instance),
            node: NodeId(1),
            address: ([127, 0, 0, 1], 80).into(),
        });
        let pick = |run, tried: &[u64]| {
            let tried: Vec<InstanceId> = tried.iter().copied().map(InstanceId).collect();
            balancer.pick(RunId(run), &targets, &tried)
        };
        let number = |picked: Option<(CronTarget, CallGuard)>| picked.map(|(target, _guard)| target.instance.0);

        let first = pick(3, &[]);
        assert_eq!(number(pick(3, &[])), Some(2), "1 is busy");
        assert_eq!(number(first), Some(1));
        assert_eq!([3, 4, 5].map(|run| number(pick(run, &[]))), [1, 2, 3].map(Some));
        assert_eq!(number(pick(3, &[1, 2])), Some(3));
        assert_eq!(number(pick(3, &[1, 2, 3])), None);
    }
}
