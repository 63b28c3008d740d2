//! The duty that measures the instance types with `scale`, and changes their quantities as `pacemaker_views` decides.

pub(crate) mod backlog;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use common::api::statistics::{NodeSeries, SeriesGrouping};
use common::id::{ApplicationId, InstanceTypeName};
use common::node::{Node, NodeState};
use common::statistics::{PeriodMetrics, Subject, Window};
use common::time::Span;
use futures_util::future::join_all;
use node::tls::wall_clock;
use pacemaker_client::Waker;
use pacemaker_core::State;
use pacemaker_core::command::{Autoscale, Command};
use pacemaker_raft::{Proposer, Replica};
use pacemaker_views::kept_paths::has_reports_of;
use pacemaker_views::scaling::autoscale::rule::{Demand, Scaler, ScalingDecision, WINDOW};
use pacemaker_views::scaling::autoscale::{self, ScaledType};

use super::runner::{AttemptOutcome, Duty};
use crate::leader::Leader;
use crate::monitoring::statistics::{MergedStatistics, StatisticsCollector, StatisticsRequest, point};

/// The time between two decisions, and the longest wait for a `url`.
const DECISION_INTERVAL: Duration = Duration::from_secs(2);

/// The share of a node's memory that new instances may fill, in percent. The rest is for deployments and bursts.
const MEMORY_PERCENT: u64 = 85;

/// The memory assumed for an instance that has neither a limit nor a larger measurement.
const MEMORY_MIN_BYTES: u64 = 32 << 20;

/// Scales instance types.
#[derive(Clone, Debug)]
pub(crate) struct Autoscaling {
    pub(crate) proposer: Proposer,
    pub(crate) leader: Leader,
    pub(crate) replica: Arc<Replica>,
    pub(crate) statistics: Arc<StatisticsCollector>,
    pub(crate) waker: Waker,
}

type Scalers = BTreeMap<(ApplicationId, InstanceTypeName), Scaler>;

impl Duty for Autoscaling {
    type Key = ();
    type Task = Scalers;

    const POLL_DELAY: Duration = DECISION_INTERVAL;

    fn due(&mut self, state: &State) -> Vec<((), Scalers)> {
        if autoscale::scaled_types(state).is_empty() { Vec::new() } else { vec![((), Scalers::new())] }
    }

    async fn attempt(&self, scalers: &mut Scalers) -> AttemptOutcome {
        let (types, mut nodes) = self.replica.read(|state| (autoscale::scaled_types(state), state.nodes()));
        if types.is_empty() {
            return AttemptOutcome::Done;
        }

        nodes.retain(|node| matches!(node.state, NodeState::Active | NodeState::Draining));
        let backlogs = join_all(types.iter().map(|scaled| backlog::query(scaled, &self.waker)));
        let (measured, backlogs) = tokio::join!(self.measure(Some(SeriesGrouping::Instance), &nodes), backlogs);

        let mut previous_scalers = std::mem::take(scalers);
        let mut machines = None;
        for (scaled, backlog) in types.iter().zip(backlogs) {
            let key = (scaled.application, scaled.name.clone());
            let scaler = scalers.entry(key).or_insert_with_key(|key| previous_scalers.remove(key).unwrap_or_default());
            let (demand, memory) = demand(scaled, &measured, backlog.unwrap_or(None));
            let Some(ScalingDecision { quantity, reason }) = scaler.decide(scaled, demand, self.replica.now()) else {
                continue;
            };

            // The nodes are only measured once a type needs a change.
            if machines.is_none() {
                machines = Some(self.measure(None, &nodes).await.nodes.clone());
            }
            let machines = machines.get_or_insert_default();
            let wanted = quantity.min(scaled.scale.max).saturating_sub(scaled.running);
            let headroom = reserve_memory(machines, scaled, memory, wanted);

            if let Some(command) =
                self.replica.read(|state| autoscale::autoscale(state, scaled, quantity, reason, headroom))
            {
                self.scale(command).await;
            }
        }

        AttemptOutcome::RetryAfter(DECISION_INTERVAL)
    }
}

impl Autoscaling {
    /// Proposes a new quantity, or what its type's written files need first. A failure is only logged, because the next
    /// round decides again.
    async fn scale(&self, wanted: Autoscale) {
        // This fails only if the leadership is lost, which also ends this duty.
        let Ok(reports) = self.leader.local_reports().await else { return };
        let application = wanted.application;
        let command = self.replica.read(|state| {
            // A new leader does not know yet what the instances have written.
            let is_known = has_reports_of(state, application, &reports);
            if is_known { autoscale::respecting_files(state, wanted, &reports) } else { None }
        });
        let Some(command) = command else { return };

        if let Command::Autoscale(scaling) = &command {
            tracing::info!(
                %application,
                instance_type = %scaling.instance_type,
                quantity = scaling.quantity,
                reason = scaling.reason,
                "scaling an instance type"
            );
        } else {
            tracing::info!(%application, "keeping written files before scaling an instance type");
        }
        if let outcome @ (Err(_) | Ok(Err(_))) = self.proposer.propose(command).await {
            tracing::debug!(?outcome, "could not scale an instance type");
        }
    }

    async fn measure(&self, by: Option<SeriesGrouping>, nodes: &[Node]) -> Arc<MergedStatistics> {
        let seconds = WINDOW.duration().as_secs();
        let subjects = StatisticsRequest::new(Window::recent(seconds, seconds, wall_clock()), by, None);
        self.statistics.query(subjects, nodes.to_vec()).await
    }
}

/// The demand on a type, and the memory that one more instance needs.
fn demand(scaled: &ScaledType, measured: &MergedStatistics, backlog: Option<u64>) -> (Demand, u64) {
    let subject = Subject { instance_type: Some(scaled.name.clone()), ..Subject::of(scaled.application) };
    let seconds = WINDOW.duration().as_secs();
    let point = point(&sum_instances(&subject, measured), seconds);

    let lacks_backlog = scaled.scale.url.is_some() && backlog.is_none();
    let demand = Demand {
        requests: point.requests / seconds,
        latency: Span(point.p95_us.unwrap_or(0) / 1000),
        cpu_milli: point.cpu_milli,
        backlog: backlog.unwrap_or(0),
        is_partial: !measured.silent.is_empty() || lacks_backlog,
    };
    let memory = scaled.memory.unwrap_or_else(|| point.memory / u64::from(scaled.running.max(1)));
    (demand, memory.max(MEMORY_MIN_BYTES))
}

/// The metrics of a type's instances. Requests that a router has refused belong to none of them.
fn sum_instances(type_subject: &Subject, measured: &MergedStatistics) -> PeriodMetrics {
    let parts = measured
        .applications
        .range(type_subject.clone()..)
        .take_while(|(subject, _)| {
            subject.application == type_subject.application && subject.instance_type == type_subject.instance_type
        })
        .filter(|(subject, _)| subject.instance.is_some());

    let mut sum = PeriodMetrics::default();
    for amount in parts.filter_map(|(_, steps)| steps.values().next()) {
        sum.add_part(amount);
    }
    sum
}

/// Reserves memory for up to `wanted` instances, so that no other type counts on it. Returns how many fit.
fn reserve_memory(machines: &mut [NodeSeries], scaled: &ScaledType, memory: u64, wanted: u32) -> u32 {
    let mut remaining = u64::from(wanted);
    for machine in machines.iter_mut().filter(|machine| scaled.nodes.contains(&machine.node)) {
        if let Some(point) = machine.points.first_mut().filter(|point| point.memory > 0) {
            let free = (machine.memory_size / 100 * MEMORY_PERCENT).saturating_sub(point.memory);
            let taken = remaining.min(free / memory);
            point.memory += taken * memory;
            remaining -= taken;
        }
    }
    wanted - u32::try_from(remaining).unwrap_or(wanted)
}

#[cfg(test)]
mod tests {
    use common::id::{InstanceId, VersionNumber};
    use common::statistics::Latency;

    use super::*;

    #[test]
    fn refused_requests_are_not_demand() {
        let subject = |name: &str, instance: Option<u64>| Subject {
            application: ApplicationId(1),
            instance_type: InstanceTypeName::parse(name).ok(),
            version: instance.map(|_| VersionNumber(1)),
            instance: instance.map(InstanceId),
        };
        let mut measured = MergedStatistics::default();
        for (name, instance, requests) in
            [("web", None, 277), ("web", Some(1), 20), ("web", Some(2), 3), ("wiki", Some(3), 9)]
        {
            let amount = PeriodMetrics { latency: Latency::new([requests].into()), ..PeriodMetrics::default() };
            measured.applications.insert(subject(name, instance), [(0, amount)].into());
        }

        let sum = sum_instances(&subject("web", None), &measured);

        assert_eq!(sum.latency.requests(), 23);
    }
}
