//! Decides the order and the pace in which instances start again after a reboot. Pure.
//!
//! If all of them started at once, they would share the processors and the disk, and none would serve until almost all
//! did. Only instances that this heart has found without a process wait here. A deployment, a restart after a crash and
//! the request for a sleeping instance never do.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use common::assignment::Assignment;
use common::id::InstanceId;
use common::time::Span;

use super::local::{Condition, Local, LocalInstance, Resumption, Work};
use super::plan::HeartAction;
use crate::machine::clock::Moment;
use crate::machine::run_queue::RunQueue;

/// The time between two looks at the machine while instances wait.
pub(crate) const POLL_INTERVAL: Span = Span(50);

/// A start also waits for the disk and for other instances, so one for each processor would leave them idle.
const STARTS_PER_PROCESSOR: usize = 2;
/// On a machine with idle processors, a start keeps its slot only until its load must have become visible.
const SLOT_TIME_IDLE: Span = Span(250);
/// On a busy machine, a start that hangs gives up its slot after this time.
const SLOT_TIME_BUSY: Span = Span::seconds(10);

/// The instances that these actions would resume, the most urgent first.
pub(crate) fn in_order(actions: &[HeartAction], assignment: &Assignment, local: &Local) -> Vec<InstanceId> {
    let launches: BTreeSet<InstanceId> = actions
        .iter()
        .filter_map(|action| if let HeartAction::Launch(id) = action { Some(*id) } else { None })
        .collect();
    let mut queue: Vec<_> = assignment
        .instances
        .iter()
        .filter(|assigned| launches.contains(&assigned.id))
        .filter_map(|assigned| Some((assigned, local.instances.get(&assigned.id)?)))
        .filter(|(_, actual)| actual.resumption == Some(Resumption::Due))
        .collect();

    // Everything else needs the databases, and a visitor notices a missing site sooner than a missing worker.
    queue.sort_by_key(|(assigned, actual)| {
        (Reverse(assigned.is_server), assigned.standalone, Reverse(actual.entry.activity), assigned.id)
    });
    queue.iter().map(|(assigned, _)| assigned.id).collect()
}

/// The number of further instances that the machine can start now.
pub(crate) fn free_slots(local: &Local, now: Moment, machine: RunQueue) -> usize {
    let slot_time = if machine.is_busy() { SLOT_TIME_BUSY } else { SLOT_TIME_IDLE };
    let has_slot = |actual: &&LocalInstance| {
        let is_starting = actual.work == Some(Work::Launching) || matches!(actual.condition, Condition::Starting(_));
        is_starting && matches!(actual.resumption, Some(Resumption::Begun(at)) if now.since(at) < slot_time)
    };

    let taken = local.instances.values().filter(has_slot).count();
    (machine.processors * STARTS_PER_PROCESSOR).saturating_sub(taken)
}

#[cfg(test)]
mod tests {
    use common::assignment::AssignedInstance;

    use super::*;
    use crate::instances::local::Event;
    use crate::instances::plan::plan;
    use crate::machine::ports::{PortCheck, Ports};
    use crate::tests::samples;

    const IDLE: RunQueue = RunQueue { processors: 1, threads: 1 };
    const BUSY: RunQueue = RunQueue { processors: 1, threads: 9 };

    struct RebootedNode {
        assignment: Assignment,
        local: Local,
    }

    impl RebootedNode {
        fn new(instances: Vec<AssignedInstance>) -> Self {
            let mut local = Local { ports: Ports::new(&(100..=120), &[]), ..Local::default() };
            for assigned in &instances {
                let actual = LocalInstance { resumption: Some(Resumption::Due), ..samples::laid_out(assigned) };
                local.instances.insert(assigned.id, actual);
            }
            Self { assignment: samples::assignment(instances), local }
        }

        /// Launches the instances whose turn has come, and returns their IDs.
        fn launch(&mut self, now: Moment, machine: RunQueue) -> Vec<u64> {
            let actions = plan(&self.assignment, &self.local, now);
            let queue = in_order(&actions, &self.assignment, &self.local);
            let waiting = Vec::from_iter(queue.into_iter().skip(free_slots(&self.local, now, machine)));

            let mut launched = Vec::new();
            for assigned in &self.assignment.instances {
                if actions.contains(&HeartAction::Launch(assigned.id)) && !waiting.contains(&assigned.id) {
                    let all_free = PortCheck { is_free: |_| true, has_no_listener: |_| true };
                    self.local.begin_launch(assigned, all_free, now).unwrap();
                    launched.push(assigned.id.0);
                }
            }
            launched
        }
    }

    #[test]
    fn databases_start_first_then_the_busiest_sites_and_workers_last() {
        let mut instances = Vec::from_iter((1..=6).map(samples::instance));
        instances[0].standalone = true;
        instances[5].is_server = true;
        let mut node = RebootedNode::new(instances);
        let used = [(1, 90_000), (3, 300), (4, 40), (5, 8_000)].map(|(id, time)| (InstanceId(id), Span(time)));
        node.local.apply(Event::ActivityMeasured { processor_times: used.into() }, Moment(0));

        let rounds = [0, 1000, 2000].map(|now| node.launch(Moment(now), IDLE));

        assert_eq!(rounds, [[5, 6], [3, 4], [1, 2]]);
    }

    #[test]
    fn busy_machine_starts_the_next_instance_when_one_has_started_or_hangs() {
        let mut node = RebootedNode::new((1..=5).map(samples::instance).collect());
        assert_eq!(node.launch(Moment(0), BUSY), [1, 2]);
        assert!(node.launch(Moment(3000), BUSY).is_empty());

        let instance = InstanceId(1);
        node.local.apply(Event::Launched { instance, outcome: Ok(samples::process(7)) }, Moment(3000));
        assert!(node.launch(Moment(3000), BUSY).is_empty());
        node.local.apply(Event::Passed { instance, run: 1, unready: None }, Moment(4000));

        assert_eq!(node.launch(Moment(4000), BUSY), [3]);
        assert_eq!(node.launch(Moment(0).after(SLOT_TIME_BUSY), BUSY), [4]);
    }

    #[test]
    fn deployment_does_not_wait_for_the_queue() {
        let mut node = RebootedNode::new((1..=4).map(samples::instance).collect());
        node.local.instances.insert(InstanceId(4), samples::laid_out(&samples::instance(4)));

        assert_eq!(node.launch(Moment(0), BUSY), [1, 2, 4]);
    }
}
