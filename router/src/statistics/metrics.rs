//! The router's metrics: the sums of all workers' counters, calculated for each scrape.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use common::metrics::Names;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, MetricEncoder};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::exemplar::Exemplar;
use prometheus_client::registry::Registry;

use crate::buffer::budget::Budget;
use crate::connections::keyring::Keyring;
use crate::http::refusal::Refusal;
use crate::statistics::{BUCKETS, Counter, RouteCounters, RouteLabels, RouteStatistics, WorkerStatistics};
use crate::worker::Shared;

const PREFIX: &str = "pm_router";
const STATUS_CLASSES: [&str; 5] = ["1xx", "2xx", "3xx", "4xx", "5xx"];
/// Name, help text, and the worker's counter.
type Described<Counters> = (&'static str, &'static str, fn(&Counters) -> &Counter);

const SECONDS_PER_MICROSECOND: f64 = 1e-6;

/// Returns the function that a scrape calls. Its result is OpenMetrics text without the `# EOF` line.
pub(crate) fn scraper(shared: &Arc<Shared>) -> Arc<dyn Fn(Names) -> String + Send + Sync> {
    let registry = |names| {
        let mut registry = Registry::with_prefix(PREFIX);
        let shared = Arc::clone(shared);
        registry.register_collector(Box::new(Workers { shared, names }));
        registry
    };

    let without_names = registry(Names::Hidden);
    let with_names = registry(Names::Shown);
    Arc::new(move |names| {
        let registry = match names {
            Names::Hidden => &without_names,
            Names::Shown => &with_names,
        };
        let mut text = String::new();
        if let Err(error) = prometheus_client::encoding::text::encode_registry(&mut text, registry) {
            tracing::error!(%error, "could not encode the router's metrics");
        }
        text
    })
}

/// The sums of the workers' counters.
#[derive(Debug)]
struct Workers {
    shared: Arc<Shared>,
    names: Names,
}

impl Collector for Workers {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let shared = &self.shared;
        let routes = shared.tables.with_registry(|registry| match self.names {
            Names::Hidden => registry.statistics_of_all_time(),
            Names::Shown => registry.statistics(),
        });
        encode_requests(&mut encoder, &series(&routes, self.names))?;
        encode_refusals(&mut encoder, &shared.statistics)?;
        encode_workers(&mut encoder, shared)?;
        encode_levels(&mut encoder, shared)?;
        encode_buffers(&mut encoder, &shared.buffers)?;
        encode_table(&mut encoder, shared)?;
        encode_certificates(&mut encoder, &shared.tls.current())
    }
}

/// The labels of a series.
type Labels<'a> = Vec<(&'static str, &'a str)>;

/// The instance types that share one series.
struct Series<'a>(Vec<&'a RouteStatistics>);

impl Series<'_> {
    fn sum(&self, counter: impl Fn(&RouteCounters) -> &Counter) -> u64 {
        self.0.iter().map(|route| route.sum(&counter)).sum()
    }
}

fn series(routes: &[Arc<RouteStatistics>], names: Names) -> BTreeMap<Labels<'_>, Series<'_>> {
    let mut series_by_labels = BTreeMap::new();
    for route in routes {
        let series = series_by_labels.entry(labels(&route.labels, names)).or_insert_with(|| Series(Vec::new()));
        series.0.push(route);
    }
    series_by_labels
}

fn encode_requests(
    encoder: &mut DescriptorEncoder<'_>,
    series_by_labels: &BTreeMap<Labels<'_>, Series<'_>>,
) -> Result<(), fmt::Error> {
    let mut requests = encoder.encode_descriptor(
        "requests",
        "Requests that have ended, by instance type and status",
        None,
        MetricType::Counter,
    )?;
    for (labels, series) in series_by_labels {
        for (index, class) in STATUS_CLASSES.into_iter().enumerate() {
            let mut labels = labels.clone();
            labels.push(("class", class));
            let count = series.sum(|counters| &counters.statuses[index]);
            write_counter(requests.encode_family(&labels)?, count)?;
        }
    }

    let sums: [Described<RouteCounters>; 3] = [
        ("requests_aborted", "Requests that ended before their response was complete", |counters| &counters.aborted),
        ("request_bytes", "Bytes of request bodies", |counters| &counters.bytes_in),
        ("response_bytes", "Bytes of response bodies", |counters| &counters.bytes_out),
    ];
    for (name, help, sum) in sums {
        let mut metric = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
        for (labels, series) in series_by_labels {
            write_counter(metric.encode_family(labels)?, series.sum(sum))?;
        }
    }

    let mut durations = encoder.encode_descriptor(
        "request_duration_seconds",
        "Time from a request's head to the end of its response",
        None,
        MetricType::Histogram,
    )?;
    for (labels, series) in series_by_labels {
        write_histogram(durations.encode_family(labels)?, series)?;
    }
    Ok(())
}

fn encode_refusals(encoder: &mut DescriptorEncoder<'_>, workers: &[WorkerStatistics]) -> Result<(), fmt::Error> {
    let mut metric = encoder.encode_descriptor(
        "refusals",
        "Errors that the router generated, by code",
        None,
        MetricType::Counter,
    )?;
    for refusal in Refusal::ALL {
        let count = sum(workers, |worker| &worker.refusals.0[refusal.index()]);
        write_counter(metric.encode_family(&[("code", refusal.code())])?, count)?;
    }
    Ok(())
}

fn encode_workers(encoder: &mut DescriptorEncoder<'_>, shared: &Shared) -> Result<(), fmt::Error> {
    let counters: [Described<WorkerStatistics>; 10] = [
        ("connections_accepted", "Client connections", |worker| &worker.connections_accepted),
        ("connections_timed_out", "Client connections closed after a timeout", |worker| &worker.connections_timed_out),
        ("connections_evicted", "Idle client connections closed to make room for new ones", |worker| {
            &worker.connections_evicted
        }),
        ("responses_stalled", "Responses aborted because an HTTP/2 client stopped reading", |worker| {
            &worker.responses_stalled
        }),
        ("tls_handshakes", "TLS handshakes that succeeded", |worker| &worker.handshakes),
        ("tls_handshakes_failed", "TLS handshakes that failed", |worker| &worker.handshakes_failed),
        ("backend_connections", "Connection attempts to backends", |worker| &worker.backend_connections),
        ("retries", "Repeated attempts to send a request", |worker| &worker.retries),
        ("ejections", "Backends ejected because they could not be reached", |worker| &worker.ejections),
        ("readmissions", "Ejected backends that accept connections again", |worker| &worker.readmissions),
    ];
    for (name, help, select_counter) in counters {
        let metric = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
        write_counter(metric, sum(&shared.statistics, select_counter))?;
    }

    let dropped = shared.log.as_ref().map_or(0, |log| log.dropped());
    let metric = encoder.encode_descriptor(
        "access_log_lines_dropped",
        "Access log lines dropped because the writer was too slow",
        None,
        MetricType::Counter,
    )?;
    write_counter(metric, dropped)
}

fn encode_levels(encoder: &mut DescriptorEncoder<'_>, shared: &Shared) -> Result<(), fmt::Error> {
    let difference = |up: fn(&WorkerStatistics) -> &Counter, down: fn(&WorkerStatistics) -> &Counter| {
        let down = sum(&shared.statistics, down);
        sum(&shared.statistics, up).saturating_sub(down)
    };
    let held = shared.statistics.iter().map(|worker| worker.requests_held.load(Ordering::Relaxed)).sum();

    let gauges = [
        (
            "connections_open",
            "Open client connections without tunnels",
            difference(|worker| &worker.connections_accepted, |worker| &worker.connections_closed),
        ),
        (
            "connections_idle",
            "Open client connections that have been idle for some seconds",
            difference(|worker| &worker.connections_parked, |worker| &worker.connections_resumed),
        ),
        (
            "tunnels_open",
            "Upgraded connections",
            difference(|worker| &worker.tunnels_opened, |worker| &worker.tunnels_closed),
        ),
        ("requests_held", "Requests that are waiting for a backend", held),
        (
            "requests_in_flight",
            "Requests and tunnels that are in progress at backends",
            shared.tables.with_registry(|registry| registry.in_flight()),
        ),
    ];

    for (name, help, value) in gauges {
        write_gauge(encoder, name, help, value)?;
    }
    Ok(())
}

fn encode_buffers(encoder: &mut DescriptorEncoder<'_>, budget: &Budget) -> Result<(), fmt::Error> {
    write_gauge(encoder, "buffer_memory_bytes", "Memory of the buffers for slow visitors", budget.memory.used())?;
    write_gauge(encoder, "buffer_disk_bytes", "Disk space of the buffers for slow visitors", budget.disk.used())?;
    write_gauge(encoder, "buffer_files", "Files of the buffers for slow visitors", budget.files.used())?;

    let metric = encoder.encode_descriptor(
        "buffer_limits_reached",
        "Bodies that were streamed because their buffer had reached a limit",
        None,
        MetricType::Counter,
    )?;
    write_counter(metric, budget.limits_reached())
}

fn encode_table(encoder: &mut DescriptorEncoder<'_>, shared: &Shared) -> Result<(), fmt::Error> {
    let table = shared.tables.current.load();
    let routes = u64::try_from(table.len()).unwrap_or(u64::MAX);
    write_gauge(
        encoder,
        "table_generation",
        "The generation of this router's newest routing table",
        table.generation.0,
    )?;
    write_gauge(
        encoder,
        "table_applied",
        "The generation of the routing table that all workers use",
        shared.tables.applied().0,
    )?;
    write_gauge(encoder, "table_routes", "Hostnames and wildcards in the routing table", routes)?;
    write_gauge(
        encoder,
        "pacemaker_contact",
        "1 if a pacemaker has responded since the router started",
        u64::from(shared.tables.has_had_contact()),
    )?;

    let mut metric = encoder.encode_descriptor(
        "table_age_seconds",
        "Time since a pacemaker last responded to a watch of the routes, including before a restart; \
         up to 30 is normal",
        None,
        MetricType::Gauge,
    )?;
    metric.encode_gauge(&shared.tables.staleness().as_secs_f64())
}

fn encode_certificates(encoder: &mut DescriptorEncoder<'_>, keyring: &Keyring) -> Result<(), fmt::Error> {
    let names = u64::try_from(keyring.len()).unwrap_or(u64::MAX);
    write_gauge(
        encoder,
        "certificates_generation",
        "The generation of this router's newest certificates",
        keyring.generation.0,
    )?;
    write_gauge(encoder, "certificate_names", "Hostnames and wildcards that have a certificate", names)?;

    let Some(expires_at) = keyring.earliest_expiry() else {
        return Ok(());
    };
    write_gauge(
        encoder,
        "certificate_expires_timestamp_seconds",
        "When the first of the certificates in use expires",
        u64::try_from(expires_at).unwrap_or(0),
    )
}

fn labels(labels: &RouteLabels, names: Names) -> Labels<'_> {
    let instance_type = ("instance_type", labels.instance_type.as_str());
    match names {
        Names::Hidden => vec![instance_type],
        Names::Shown => {
            vec![("workspace", &labels.workspace), ("application", &labels.application_name), instance_type]
        }
    }
}

fn sum(workers: &[WorkerStatistics], select_counter: impl Fn(&WorkerStatistics) -> &Counter) -> u64 {
    workers.iter().map(|worker| select_counter(worker).get()).sum()
}

fn write_counter(mut metric: MetricEncoder<'_>, value: u64) -> Result<(), fmt::Error> {
    metric.encode_counter(&value, None::<&Exemplar<[(&str, &str); 0], u64>>)
}

fn write_gauge(encoder: &mut DescriptorEncoder<'_>, name: &str, help: &str, value: u64) -> Result<(), fmt::Error> {
    let mut metric = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
    metric.encode_gauge(&value)
}

fn write_histogram(mut metric: MetricEncoder<'_>, series: &Series<'_>) -> Result<(), fmt::Error> {
    let mut buckets = Vec::with_capacity(BUCKETS.len() + 1);
    for index in 0..=BUCKETS.len() {
        // Bounds in microseconds are exact as floats. The last bucket is unbounded; without it, Prometheus calculates
        // no quantiles.
        let bound = BUCKETS.get(index).map_or(f64::INFINITY, |microseconds| {
            f64::from(u32::try_from(*microseconds).unwrap_or(u32::MAX)) * SECONDS_PER_MICROSECOND
        });
        buckets.push((bound, series.sum(|counters| &counters.durations[index])));
    }

    let count = buckets.iter().map(|(_, count)| count).sum();
    #[expect(clippy::cast_precision_loss, reason = "a sum of times is shown, not calculated with")]
    let sum = series.sum(|counters| &counters.duration_sum_us) as f64 * SECONDS_PER_MICROSECOND;
    metric.encode_histogram::<[(&str, &str); 0]>(sum, count, &buckets, None)
}
