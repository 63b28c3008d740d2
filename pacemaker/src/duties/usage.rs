//! Measures what applications use, from the statistics and the disks of the nodes, and records it once an hour.

use std::sync::Arc;
use std::time::Duration;

use common::api::ANSWER_SECONDS;
use common::api::disks::{DiskMeasurement, MEASURE_NODE, NodeDisk};
use common::api::statistics::{POINTS_MAX, SeriesGrouping};
use common::api::usage::Consumption;
use common::node::Node;
use common::statistics::Window;
use common::time::{Span, Timestamp};
use futures_util::{StreamExt as _, stream};
use node::tls::wall_clock;
use pacemaker_core::State;
use pacemaker_core::command::{Command, RecordUsage};
use pacemaker_core::workspaces::usage::{Amounts, HOUR};
use pacemaker_raft::{Proposer, Replica};
use pacemaker_views::applications::disk_usage;
use pacemaker_views::workspaces::usage;
use tokio::time::Instant;

use super::runner::{AttemptOutcome, Duty};
use crate::monitoring::statistics::{StatisticsCollector, StatisticsRequest};
use crate::nodes::requests::NodeRequests;

/// The timeout for the disks of all nodes together. Counting millions of files takes nearly all the time that a request
/// has. A client that turns to another pacemaker meanwhile gets the result of the same count.
const DISK_QUERY_TIMEOUT: Duration = Duration::from_secs(ANSWER_SECONDS - 10);

/// Nodes that are asked at once.
const CONCURRENCY: usize = 64;

/// The time between the end of an hour and its record, in which nodes may restart.
const RECORDING_DELAY: Span = Span::seconds(10 * 60);

/// Measures usage.
#[derive(Clone, Debug)]
pub(crate) struct Meter {
    pub(crate) proposer: Proposer,
    pub(crate) replica: Arc<Replica>,
    pub(crate) statistics: Arc<StatisticsCollector>,
    pub(crate) nodes: NodeRequests,
}

impl Duty for Meter {
    type Key = ();
    /// The disks, once they have been measured for all hours that are due.
    type Task = Option<Vec<NodeDisk>>;

    const POLL_DELAY: Duration = Duration::from_secs(60);

    fn due(&mut self, state: &State) -> Vec<((), Self::Task)> {
        if due_hour(state).is_some() { vec![((), None)] } else { Vec::new() }
    }

    async fn attempt(&self, disks: &mut Self::Task) -> AttemptOutcome {
        let Some(from) = self.replica.read(due_hour) else {
            return AttemptOutcome::Done;
        };

        if disks.is_none() {
            // A node that needs longer to count its files keeps the result for the second request.
            self.disks().await;
            *disks = Some(self.disks().await);
        }

        let amounts = self.usage_between(from, from.after(HOUR), disks.get_or_insert_default()).await;
        match self.proposer.propose(Command::RecordUsage(RecordUsage { from, amounts })).await {
            Ok(Ok(_)) => AttemptOutcome::RetryAfter(Duration::ZERO),
            outcome => {
                tracing::warn!(?outcome, "could not record the usage of an hour: trying again");
                AttemptOutcome::RetryAfter(Self::POLL_DELAY)
            }
        }
    }
}

fn due_hour(state: &State) -> Option<Timestamp> {
    let now = wall_clock();
    usage::unrecorded_since(state, now).filter(|from| from.after(HOUR).after(RECORDING_DELAY) <= now)
}

impl Meter {
    /// The usage from the start of a minute until a later time. The disks count for the whole period.
    pub(crate) async fn usage_between(&self, from: Timestamp, until: Timestamp, disks: &[NodeDisk]) -> Amounts {
        let minutes = until.since(from).0.div_ceil(60_000).min(POINTS_MAX);
        let window = Window { from: from.0 / 1000, step: 60, count: minutes };
        let subjects = StatisticsRequest::new(window, Some(SeriesGrouping::Application), None);
        let measured = self.statistics.query(subjects, self.replica.read(State::nodes)).await;

        let mut amounts = Amounts::new();
        for (subject, steps) in &measured.applications {
            for amount in steps.values() {
                amounts.entry(subject.application).or_default().add(Consumption {
                    cpu_ms: amount.cpu_ms,
                    memory_kib_minutes: amount.memory >> 10,
                    disk_kib_minutes: 0,
                    requests: amount.latency.requests(),
                });
            }
        }

        self.replica.read(|state| {
            for disk in disks.iter().flat_map(|node| &node.applications) {
                if let Some(application) = state.deployed_to(&disk.workspace, &disk.name) {
                    let disk_kib_minutes = (disk.total() >> 10).saturating_mul(minutes);
                    amounts
                        .entry(application.id)
                        .or_default()
                        .add(Consumption { disk_kib_minutes, ..Consumption::default() });
                }
            }
        });

        amounts
    }

    /// The use of each node's disk. Every node measures its data directory, and the state says who owns each part.
    pub(crate) async fn disks(&self) -> Vec<NodeDisk> {
        let deadline = Instant::now() + DISK_QUERY_TIMEOUT;
        let requests = stream::iter(self.replica.read(State::nodes)).map(|node| async move {
            let measured = measure(&self.nodes, &node, deadline).await;
            (node, measured)
        });
        let measured = requests.buffered(CONCURRENCY).collect().await;
        self.replica.read(|state| disk_usage::disks(state, measured))
    }
}

/// Asks a node for the use of its disk. An error says why the node has no measurement.
async fn measure(nodes: &NodeRequests, node: &Node, deadline: Instant) -> Result<DiskMeasurement, String> {
    let request = nodes.get(node, MEASURE_NODE.path)?.timeout(deadline.saturating_duration_since(Instant::now()));
    let answer = async { request.send().await?.error_for_status()?.json().await };

    answer.await.map_err(|error: reqwest::Error| {
        tracing::debug!(node = node.id.0, %error, "could not get the disk usage of a node");
        let reason = if error.is_timeout() && !error.is_connect() {
            "it is still counting files: try again in a moment"
        } else {
            "it does not answer"
        };
        reason.to_owned()
    })
}
