//! The metrics of this process, and those of the cluster as this pacemaker knows it, which are counted at each scrape.
//! All pacemakers that are up to date report the same about the cluster.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use common::api::conditions::Condition;
use common::id::InstanceTypeName;
use common::instance::InstanceState;
use common::metrics::Names;
use common::node::NodeState;
use common::time::Timestamp;
use pacemaker_core::State;
use pacemaker_core::lookups::scopes::scope_names;
use pacemaker_core::records::applications::{Version, VersionGoal};
use pacemaker_core::records::users::Scope;
use pacemaker_raft::{Proposer, Replica};
use pacemaker_views::crons::views::failing_crons;
use pacemaker_views::data::backups::failing::problems_of_backups;
use pacemaker_views::data::standbys::files::explain;
use pacemaker_views::health::condition;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Registry;

use super::metrics::{Metrics, PREFIX, write};

/// The names of the states of nodes.
const NODE_STATES: [(NodeState, &str); 4] = [
    (NodeState::Active, "active"),
    (NodeState::Draining, "draining"),
    (NodeState::Down, "down"),
    (NodeState::Stopped, "stopped"),
];

type Labels = Vec<(&'static str, String)>;

/// Creates the function that a scrape calls, which returns the text without the closing `# EOF`.
pub(crate) fn scraper(
    metrics: Metrics,
    proposer: &Proposer,
    replica: &Arc<Replica>,
) -> Arc<dyn Fn(Names) -> String + Send + Sync> {
    let registry = |names| Cluster { proposer: proposer.clone(), replica: Arc::clone(replica), names }.registry();
    let without_names = registry(Names::Hidden);
    let with_names = registry(Names::Shown);

    let replica = Arc::clone(replica);
    Arc::new(move |names| {
        let now = replica.now();
        let (crons, backups) = replica.read(|state| {
            let backups = problems_of_backups(state, now);
            (failing_crons(state).len(), backups.len())
        });
        let gauges = [(&metrics.crons_failing, crons), (&metrics.backups_failing, backups)];
        for (gauge, count) in gauges {
            gauge.set(i64::try_from(count).unwrap_or(i64::MAX));
        }

        let cluster = match names {
            Names::Hidden => &without_names,
            Names::Shown => &with_names,
        };
        metrics.text() + &write(cluster)
    })
}

/// The source of the cluster's metrics.
struct Cluster {
    proposer: Proposer,
    replica: Arc<Replica>,
    names: Names,
}

/// How many instances the current versions should have, and how many are running.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Instances {
    wanted: u64,
    running: u64,
}

common::debug_fields!(Cluster, names);

impl Cluster {
    /// A registry that counts at each scrape.
    fn registry(self) -> Registry {
        let mut registry = Registry::with_prefix(PREFIX);
        registry.register_collector(Box::new(self));
        registry
    }
}

impl Collector for Cluster {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let has_leader = BTreeMap::from([(Vec::new(), u64::from(self.proposer.has_leader()))]);
        gauge(
            &mut encoder,
            "raft_has_leader",
            "1 while this pacemaker reaches a leader that has a majority",
            &has_leader,
        )?;

        // A pacemaker that was removed from the group only knows an outdated state.
        if self.proposer.is_removed() {
            return Ok(());
        }

        let (nodes, instances) = self.replica.read(|state| (count_nodes(state), count_instances(state, self.names)));
        gauge(&mut encoder, "nodes", "Nodes by state", &nodes)?;
        let states = self.replica.read(|state| count_applications(state, self.names));
        gauge(&mut encoder, "applications", "Applications by state", &states)?;

        let now = self.replica.now();
        gauge(
            &mut encoder,
            "standby_age_seconds",
            "Age of the copies that asynchronous standbys have",
            &self.replica.read(|state| standby_ages(state, self.names, now)),
        )?;

        let wanted = instances.iter().map(|(labels, count)| (labels.clone(), count.wanted));
        gauge(&mut encoder, "instances_wanted", "Instances that the current versions should have", &wanted.collect())?;
        let running = instances.into_iter().map(|(labels, count)| (labels, count.running));
        gauge(&mut encoder, "instances_running", "How many of the wanted instances are running", &running.collect())
    }
}

fn gauge(
    encoder: &mut DescriptorEncoder<'_>,
    name: &str,
    help: &str,
    values: &BTreeMap<Labels, u64>,
) -> Result<(), fmt::Error> {
    let mut metric = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
    for (labels, value) in values {
        if labels.is_empty() {
            metric.encode_gauge(value)?;
        } else {
            metric.encode_family(labels)?.encode_gauge(value)?;
        }
    }
    Ok(())
}

fn count_nodes(state: &State) -> BTreeMap<Labels, u64> {
    let nodes = state.nodes();
    let count = |state| nodes.iter().filter(|node| node.state == state).count();
    NODE_STATES.into_iter().map(|(state, name)| (vec![("state", name.to_owned())], count(state) as u64)).collect()
}

fn count_applications(state: &State, names: Names) -> BTreeMap<Labels, u64> {
    let label = |condition: Condition| vec![("state", condition.to_string().replace(' ', "_"))];
    let mut counts = BTreeMap::new();
    if names == Names::Hidden {
        counts.extend(Condition::ALL.map(|condition| (label(condition), 0_u64)));
    }

    let workspaces = state.workspaces();
    for application in state.applications().values() {
        let mut labels = label(condition::condition(state, application).state);
        if names == Names::Shown {
            let workspace = workspaces.iter().find(|workspace| workspace.id == application.workspace);
            labels.extend(workspace.map(|workspace| ("workspace", workspace.stub.to_string())));
            labels.push(("application", application.name.to_string()));
        }
        *counts.entry(labels).or_default() += 1;
    }

    counts
}

/// Without names, the age of the oldest copy.
fn standby_ages(state: &State, names: Names, now: Timestamp) -> BTreeMap<Labels, u64> {
    let mut ages = BTreeMap::new();
    if names == Names::Hidden {
        // Without standbys, the age is still reported, as zero.
        ages.insert(Labels::new(), 0_u64);
    }

    for (id, service, age) in explain::standby_ages(state, now) {
        let (workspace, application) = scope_names(state, Scope::Application(id));
        let mut labels = Labels::new();
        if names == Names::Shown {
            labels.extend(workspace.map(|stub| ("workspace", stub.to_string())));
            labels.extend(application.map(|name| ("application", name.to_string())));
            labels.push(("service", service.to_string()));
        }
        let oldest: &mut u64 = ages.entry(labels).or_default();
        *oldest = age.duration().as_secs().max(*oldest);
    }
    ages
}

fn count_instances(state: &State, names: Names) -> BTreeMap<Labels, Instances> {
    let mut counts = BTreeMap::new();
    if names == Names::Hidden {
        // Without applications, the sum is still reported, as zero.
        counts.insert(Vec::new(), Instances::default());
    }

    let workspaces = state.workspaces();
    for application in state.applications().values() {
        let current = application.current_version();
        let Some(version) = current.filter(|version| version.goal == VersionGoal::Running) else {
            continue;
        };
        let workspace = workspaces
            .iter()
            .find(|workspace| workspace.id == application.workspace)
            .map_or_else(String::new, |workspace| workspace.stub.to_string());
        for instance_type in &version.spec.instance_types {
            let name = &instance_type.name;
            let labels = match names {
                Names::Hidden => Vec::new(),
                Names::Shown => vec![
                    ("workspace", workspace.clone()),
                    ("application", application.name.to_string()),
                    ("instance_type", name.to_string()),
                ],
            };
            let wanted = if application.has_stopped(instance_type) { 0 } else { u64::from(version.quantity(name)) };
            let count = counts.entry(labels).or_default();
            count.wanted += wanted;
            // More instances may run for a moment, but they do not make up for missing instances of other types.
            count.running += wanted.min(count_running(state, version, name));
        }
    }

    counts
}

fn count_running(state: &State, version: &Version, instance_type: &InstanceTypeName) -> u64 {
    version
        .instances
        .iter()
        .filter_map(|id| state.instances().get(id))
        .filter(|instance| instance.instance_type == *instance_type && instance.seen.state == InstanceState::Running)
        .count() as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_state_is_reported_without_names() {
        let counts = count_applications(&State::default(), Names::Hidden);

        assert_eq!(counts.len(), Condition::ALL.len());
        assert_eq!(counts[&vec![("state", "failing_requests".to_owned())]], 0);
    }
}
