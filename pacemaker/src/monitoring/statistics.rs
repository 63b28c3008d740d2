//! The cluster's statistics: every node is asked for what it has counted, and the results are added up.
//!
//! The same question within a second gets the same answer, so many open pages cost the nodes no more than one page.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use common::api::statistics::{NodePoint, NodeSeries, Point, QUERY_NODE, Question, SeriesGrouping};
use common::id::{ApplicationId, NodeId};
use common::node::Node;
use common::statistics::{Machine, PeriodMetrics, Record, Subject, Window};
use futures_util::{StreamExt as _, stream};
use host::error_chain;
use node::tls::wall_clock;
use parking_lot::Mutex;
use tokio::sync::OnceCell;
use tokio::time::{Instant, timeout_at};

use crate::nodes::requests::NodeRequests;

/// How long a node may take. A node that reads a busy month from its disk takes two seconds.
const NODE_TIMEOUT: Duration = Duration::from_secs(4);
/// How long a node may take that did not answer last time, so that a lost machine does not cause a long wait each
/// time.
const SUSPECT_TIMEOUT: Duration = Duration::from_millis(500);
/// How long all nodes together may take, because people are waiting.
const TIMEOUT: Duration = Duration::from_secs(8);
/// Nodes that are asked at once.
const CONCURRENCY: usize = 128;
/// The longest time for which an answer is reused. Answers with long steps seldom change, but silent nodes come back.
const CACHE_TTL: Duration = Duration::from_secs(10);
/// The most answers that are kept.
const CACHE_MAX: usize = 32;

/// A question to all nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct StatisticsRequest {
    pub(crate) window: Window,
    /// The grouping of the series; none for the series of the machines themselves.
    pub(crate) by: Option<SeriesGrouping>,
    pub(crate) application: Option<ApplicationId>,
    /// See [`Question::needs_requests`].
    pub(crate) needs_requests: bool,
}

impl StatisticsRequest {
    /// A question about all periods.
    pub(crate) fn new(window: Window, by: Option<SeriesGrouping>, application: Option<ApplicationId>) -> Self {
        Self { window, by, application, needs_requests: false }
    }
}

/// The answers of all nodes together.
#[derive(Debug, Default)]
pub(crate) struct MergedStatistics {
    /// The amounts by step; steps without activity are left out.
    pub(crate) applications: BTreeMap<Subject, BTreeMap<u64, PeriodMetrics>>,
    pub(crate) nodes: Vec<NodeSeries>,
    /// The nodes that did not answer.
    pub(crate) silent: BTreeSet<NodeId>,
}

/// An answer that has arrived or will arrive.
#[derive(Debug)]
struct CachedAnswers {
    requested_at: Instant,
    answers: Arc<OnceCell<Arc<MergedStatistics>>>,
}

/// Asks nodes for their statistics.
#[derive(Debug)]
pub(crate) struct StatisticsCollector {
    requests: NodeRequests,
    cache: Mutex<BTreeMap<StatisticsRequest, CachedAnswers>>,
    /// Nodes that did not answer last time.
    suspects: Mutex<BTreeSet<NodeId>>,
}

impl StatisticsCollector {
    pub(crate) fn new(requests: NodeRequests) -> Self {
        Self { requests, cache: Mutex::default(), suspects: Mutex::default() }
    }

    /// The answers of these nodes, which may have just been given to another caller.
    pub(crate) async fn query(&self, subjects: StatisticsRequest, nodes: Vec<Node>) -> Arc<MergedStatistics> {
        let answers = self.cache_entry(subjects);
        let fetch = || async { Arc::new(self.query_all(subjects, nodes).await) };
        Arc::clone(answers.get_or_init(fetch).await)
    }

    fn cache_entry(&self, subjects: StatisticsRequest) -> Arc<OnceCell<Arc<MergedStatistics>>> {
        let mut cache = self.cache.lock();
        cache.retain(|subjects, cached| {
            cached.requested_at.elapsed() < subjects.window.shift_interval().duration().min(CACHE_TTL)
        });
        if cache.len() >= CACHE_MAX
            && let Some((oldest, _)) = cache.iter().min_by_key(|(_, cached)| cached.requested_at)
        {
            // Callers that are still waiting for this answer get it anyway.
            let oldest = *oldest;
            cache.remove(&oldest);
        }

        let cached = cache
            .entry(subjects)
            .or_insert_with(|| CachedAnswers { requested_at: Instant::now(), answers: Arc::default() });
        Arc::clone(&cached.answers)
    }

    async fn query_all(&self, subjects: StatisticsRequest, nodes: Vec<Node>) -> MergedStatistics {
        let deadline = Instant::now() + TIMEOUT;
        let mut requests = stream::iter(nodes)
            .map(|node| async move {
                let record = timeout_at(deadline, self.query_one(&subjects, &node)).await.ok().flatten();
                if record.is_some() {
                    self.suspects.lock().remove(&node.id);
                } else {
                    self.suspects.lock().insert(node.id);
                }
                (node, record)
            })
            .buffer_unordered(CONCURRENCY);

        let mut answers = MergedStatistics::default();
        while let Some((node, record)) = requests.next().await {
            match record {
                Some(record) => answers.add(&subjects, &node, record),
                None => {
                    answers.silent.insert(node.id);
                }
            }
        }

        answers.nodes.sort_by_key(|series| series.node);
        answers
    }

    /// None if the node does not answer.
    async fn query_one(&self, subjects: &StatisticsRequest, node: &Node) -> Option<Record> {
        let StatisticsRequest { window: Window { from, step, count }, by, application, needs_requests } = *subjects;
        let query = Question { from, step, count, by, application, needs_requests, now: wall_clock() };
        let is_suspect = self.suspects.lock().contains(&node.id);
        let timeout = if is_suspect { SUSPECT_TIMEOUT } else { NODE_TIMEOUT };

        let fetch = async {
            let request = self.requests.get(node, QUERY_NODE.path)?.query(&query).timeout(timeout);
            let response = request
                .send()
                .await
                .and_then(reqwest::Response::error_for_status)
                .map_err(|error| error_chain(&error))?;
            let bytes = response.bytes().await.map_err(|error| error_chain(&error))?;
            Record::from_bytes(&bytes).map_err(|error| error_chain(&error))
        };

        match fetch.await {
            Ok(record) => Some(record),
            Err(error) => {
                tracing::debug!(node = node.id.0, error, "could not get the statistics of a node");
                None
            }
        }
    }
}

impl MergedStatistics {
    fn add(&mut self, subjects: &StatisticsRequest, node: &Node, record: Record) {
        let mut machine_usage = BTreeMap::new();
        for (step, sample) in record.steps {
            if let Some(usage) = sample.machine {
                machine_usage.insert(step, usage);
            }
            for (subject, amount) in sample.amounts {
                let steps = self.applications.entry(subject).or_default();
                steps.entry(step).or_default().add_part(&amount);
            }
        }

        if subjects.by.is_none() {
            self.nodes.push(NodeSeries {
                node: node.id,
                name: node.description.name.clone(),
                cores_milli: record.cores_milli,
                memory_size: record.memory_size,
                disk_size: record.disk_size,
                points: (0..subjects.window.count).map(|step| node_point(machine_usage.get(&step))).collect(),
            });
        }
    }
}

fn node_point(machine: Option<&Machine>) -> NodePoint {
    machine.map_or_else(NodePoint::default, |machine| NodePoint {
        cpu_milli: Some(machine.cpu_milli()),
        memory: machine.memory,
        disk_free: machine.disk_free,
    })
}

/// The activity in a step of this many seconds.
pub(crate) fn point(amount: &PeriodMetrics, seconds: u64) -> Point {
    let latency = &amount.latency;
    Point {
        requests: latency.requests(),
        errors: amount.errors,
        median_us: latency.percentile(50),
        p95_us: latency.percentile(95),
        p99_us: latency.percentile(99),
        bytes_in: amount.bytes_in,
        bytes_out: amount.bytes_out,
        memory: amount.memory,
        // Milliseconds of CPU time per second.
        cpu_milli: amount.cpu_ms / seconds.max(1),
    }
}
