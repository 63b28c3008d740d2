//! What instances use, for Prometheus and for the node's statistics. For Prometheus, each instance has its own series
//! if the reader may know its name; otherwise there are only totals.

use std::fmt;
use std::sync::atomic::AtomicU64;

use common::assignment::{Assignment, Usage};
use common::metrics::Names;
use common::statistics::{Moment, PeriodMetrics, Subject};
use common::time::Span;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use crate::instances::snapshot::Usages;

/// The labels of a series; none for totals.
type Labels = Vec<(&'static str, String)>;
type Series = Family<Labels, Gauge<f64, AtomicU64>>;

/// The source of the series.
pub(crate) struct UsageCollector<'a> {
    /// The assignment, which has the names of the instances.
    pub(crate) assignment: Option<&'a Assignment>,
    /// The resource usage of each instance.
    pub(crate) usages: &'a Usages,
    /// Whether to show names.
    pub(crate) names: Names,
}

impl UsageCollector<'_> {
    /// Appends the series to `text`.
    pub(super) fn encode(&self, text: &mut String) -> fmt::Result {
        let [memory, cpu, disk] = std::array::from_fn(|_| Series::default());
        #[expect(clippy::cast_precision_loss, reason = "no machine has that much")]
        for (labels, usage) in self.instances() {
            memory.get_or_create(&labels).inc_by(usage.memory as f64);
            cpu.get_or_create(&labels).inc_by(usage.cpu_milli as f64 / 1000.0);
            disk.get_or_create(&labels).inc_by(usage.disk as f64);
        }

        let mut registry = Registry::with_prefix("pm_heart_instance");
        for (name, help, series) in [
            ("memory_bytes", "Memory that instances use", memory),
            ("cpu_cores", "Processor time that instances use", cpu),
            ("disk_bytes", "What instances have written", disk),
        ] {
            match self.names {
                Names::Shown => registry.register(name, help, series),
                Names::Hidden => {
                    let total = series.get_or_create(&Labels::new()).clone();
                    registry.register(name, help, total);
                }
            }
        }

        prometheus_client::encoding::text::encode_registry(text, &registry)
    }

    fn instances(&self) -> impl Iterator<Item = (Labels, &Usage)> {
        self.assignment.iter().flat_map(|assignment| &assignment.instances).filter_map(|instance| {
            let usage = self.usages.get(&instance.id)?;
            let labels = match self.names {
                Names::Hidden => Vec::new(),
                Names::Shown => vec![
                    ("workspace", instance.subject.workspace_stub.to_string()),
                    ("application", instance.subject.application.to_string()),
                    ("instance_type", instance.instance_type.to_string()),
                    ("instance", instance.id.to_string()),
                ],
            };
            Some((labels, usage))
        })
    }
}

/// Adds what each instance used during `elapsed`.
pub(crate) fn count(assignment: Option<&Assignment>, usages: &Usages, elapsed: Span, moment: &mut Moment) {
    for instance in assignment.iter().flat_map(|assignment| &assignment.instances) {
        let Some(usage) = usages.get(&instance.id) else {
            continue;
        };
        let subject = Subject {
            application: instance.subject.application_id,
            instance_type: Some(instance.instance_type.clone()),
            version: Some(instance.subject.version),
            instance: Some(instance.id),
        };
        let amount = PeriodMetrics {
            memory: usage.memory,
            cpu_ms: usage.cpu_milli.saturating_mul(elapsed.0) / 1000,
            ..PeriodMetrics::default()
        };

        moment.add(subject, amount);
    }
}

#[cfg(test)]
mod tests {
    use common::id::InstanceId;

    use super::*;
    use crate::tests::samples;

    #[test]
    fn only_authorized_readers_see_application_names() {
        let assignment = samples::assignment(vec![samples::instance(1), samples::instance(2)]);
        let usage = Usage { memory: 1000, cpu_milli: 250, ..Usage::default() };
        let usages = Usages::from([(InstanceId(1), usage.clone()), (InstanceId(2), usage)]);
        let text = |names| {
            let mut text = String::new();
            let collector = UsageCollector { assignment: Some(&assignment), usages: &usages, names };
            collector.encode(&mut text).unwrap();
            text
        };

        let shown = text(Names::Shown);
        let hidden = text(Names::Hidden);

        let series = "memory_bytes{workspace=\"test\",application=\"hello\",instance_type=\"web\",instance=\"2\"} 1000";
        assert!(shown.contains(series), "{shown}");
        assert!(hidden.contains("pm_heart_instance_cpu_cores 0.5"), "{hidden}");
        assert!(!hidden.contains("hello"), "{hidden}");
    }

    #[test]
    fn cpu_time_is_the_usage_rate_times_the_elapsed_time() {
        let assignment = samples::assignment(vec![samples::instance(1), samples::instance(2)]);
        let usage = Usage { memory: 1000, cpu_milli: 250, ..Usage::default() };
        let mut moment = Moment::default();

        let usages = Usages::from([(InstanceId(2), usage)]);
        count(Some(&assignment), &usages, Span::seconds(2), &mut moment);

        let (subject, amount) = moment.amounts.pop_first().unwrap();
        assert_eq!(subject.instance, Some(InstanceId(2)));
        assert_eq!((amount.memory, amount.cpu_ms), (1000, 500));
        assert!(moment.amounts.is_empty());
    }
}
