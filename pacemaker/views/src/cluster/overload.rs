//! Finds the machines that are overloaded, and what overloads them.

use std::collections::BTreeMap;

use common::assignment::{HeartReport, Shortage};
use common::id::{ApplicationId, NodeId};
use common::size::ByteSize;
use common::time::{Span, Timestamp};
use pacemaker_core::State;
use pacemaker_core::lookups::automatic_takeovers::whole_application;
use pacemaker_core::node_reports::NodeReports;

use crate::cluster::problem::MachineProblem;

/// An overloaded heart reports late. After this long, its machine is more likely dead.
const REPORT_AGE_MAX: Span = Span::seconds(60);

/// The overloaded nodes, each with the resource that it lacks.
pub(super) fn shortages(reports: &NodeReports, now: Timestamp) -> impl Iterator<Item = (NodeId, Shortage)> {
    let recent = reports.hearts.iter().filter(move |(_, heart)| now.since(heart.at) <= REPORT_AGE_MAX);
    recent.filter_map(|(node, heart)| Some((*node, heart.report.shortage?)))
}

/// One problem for each overloaded node.
pub fn overload_problems(state: &State, reports: &NodeReports) -> Vec<MachineProblem> {
    let problems = shortages(reports, reports.now).map(|(node, shortage)| {
        let resource = match shortage {
            Shortage::Processor => "processor time",
            Shortage::Memory => "memory",
        };
        let largest = reports.hearts.get(&node).and_then(|heart| describe_largest(state, &heart.report, shortage));
        let text = format!(
            "The machine of {} is overloaded: it lacks {resource}.{} Its standbys are repaired later. \
             `pm node show {node}` lists what runs there: stop some of it, or add a machine.",
            state.describe_node(node),
            largest.unwrap_or_default(),
        );
        MachineProblem::of(node, text)
    });
    problems.collect()
}

/// A sentence about the application that uses the most of a resource, together with its servers.
fn describe_largest(state: &State, report: &HeartReport, shortage: Shortage) -> Option<String> {
    let mut sums: BTreeMap<ApplicationId, u64> = BTreeMap::new();
    for instance in &report.instances {
        let owner = state.instances().get(&instance.id).and_then(|known| state.applications().get(&known.application));
        let Some((owner, usage)) = owner.zip(instance.usage.as_ref()) else { continue };

        let sum = sums.entry(whole_application(state, owner).id).or_default();
        *sum = sum.saturating_add(match shortage {
            Shortage::Processor => usage.cpu_milli,
            Shortage::Memory => usage.memory,
        });
    }

    let (application, sum) = sums.into_iter().max_by_key(|(_, sum)| *sum)?;
    let amount = match shortage {
        Shortage::Processor => format!("{} % of a core", sum / 10),
        Shortage::Memory => ByteSize(sum).to_string(),
    };
    Some(format!(" Of its applications, `{}` uses the most: {amount}.", state.application_argument(application)))
}
