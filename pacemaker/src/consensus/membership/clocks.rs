//! Nodes whose clocks differ from the leader's.
//!
//! Crons use the leader's clock; certificates and logs use each machine's own. Pacemakers are asked for their time
//! whenever someone requests the status of the cluster. Other nodes ask for the time, and report by how much their
//! clock was ahead.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use common::api::{CLOCK_DIFFERENCE_MAX, CLOCK_INTERVAL, ClusterStatus};
use common::id::NodeId;
use common::node::Node;
use common::time::{Span, Timestamp};
use node::tls::wall_clock;
use pacemaker_client::Comparison;
use pacemaker_raft::peer::{PeerResponse, Request};
use pacemaker_views::cluster::problem::MachineProblem;
use parking_lot::Mutex;

use super::Members;

/// How long a pacemaker may take to report its time. A later answer says nothing about its clock.
const CLOCK_QUERY_TIMEOUT: Duration = Duration::from_millis(500);
/// A node that has not asked for this long now asks another pacemaker, or none.
const RETENTION: Duration = CLOCK_INTERVAL.duration().saturating_mul(2);
/// With this many pacemakers, most of them can be right against the leader.
const CLOCKS_MIN: usize = 3;

/// The nodes that told this pacemaker that their clocks differ.
#[derive(Debug, Default)]
pub(crate) struct Clocks {
    skewed: Mutex<BTreeMap<NodeId, Skew>>,
}

#[derive(Debug)]
struct Skew {
    ahead_ms: i64,
    reported_at: Instant,
}

impl Clocks {
    /// Records by how many milliseconds a node's clock is ahead.
    pub(crate) fn record(&self, node: NodeId, ahead_ms: i64) {
        let now = Instant::now();
        let mut skewed = self.skewed.lock();
        skewed.retain(|_, skew| now.duration_since(skew.reported_at) < RETENTION);
        if is_skewed(ahead_ms) {
            skewed.insert(node, Skew { ahead_ms, reported_at: now });
        } else {
            skewed.remove(&node);
        }
    }

    /// The nodes whose clocks differ, and by how many milliseconds they are ahead.
    pub(super) fn skewed(&self) -> BTreeMap<NodeId, i64> {
        self.skewed
            .lock()
            .iter()
            .filter(|(_, skew)| skew.reported_at.elapsed() < RETENTION)
            .map(|(node, skew)| (*node, skew.ahead_ms))
            .collect()
    }
}

impl Members {
    /// The time on the leader's clock; `None` while it is unknown.
    pub(crate) async fn leaders_clock(&self) -> Option<Timestamp> {
        let status = self.proposer.status();
        if status.is_leader {
            return Some(wall_clock());
        }

        let deadline = Instant::now() + CLOCK_QUERY_TIMEOUT;
        let comparison = Comparison::begin();
        let request = self.proposer.call(status.leader?, &Request::Status, deadline);
        let Ok(PeerResponse::Status(leader)) = request.await else {
            return None;
        };

        let ahead = comparison.ahead_of(leader.clock?)?;
        let now = i64::try_from(wall_clock().0).ok()?.checked_sub(ahead)?;
        Some(Timestamp(u64::try_from(now).ok()?))
    }
}

/// Describes each clock problem in one sentence. `others` are the nodes that are not pacemakers.
pub(super) fn problems(status: &ClusterStatus, nodes: &[Node], others: &BTreeMap<NodeId, i64>) -> Vec<MachineProblem> {
    let Some(leader) = status.leader else {
        return Vec::new();
    };

    let name = |id: NodeId| {
        let node = nodes.iter().find(|node| node.id == id);
        let name = node.map_or("", |node| &node.description.name);
        format!("node {id} ({name})")
    };
    let members: BTreeMap<NodeId, i64> =
        status.members.iter().filter_map(|member| Some((member.node, member.clock_ahead_ms?))).collect();
    let reference = majority_offset(members.values().copied().collect());

    let mut problems = Vec::new();
    if is_skewed(reference) {
        let text = format!(
            "The clock of {}, the leader, is {} those of most pacemakers: set it right, because crons use it.",
            name(leader),
            describe(reference.saturating_neg()),
        );
        problems.push(MachineProblem::of(leader, text));
    }

    let non_members = others.iter().filter(|(node, _)| !members.contains_key(node));
    for (node, ahead_ms) in members.iter().chain(non_members) {
        let ahead_ms = ahead_ms.saturating_sub(reference);
        if *node != leader && is_skewed(ahead_ms) {
            let compared_to = if is_skewed(reference) {
                "those of most pacemakers".to_owned()
            } else {
                format!("that of {}, the leader", name(leader))
            };
            let text = format!(
                "The clock of {} is {} {compared_to}: run NTP on every machine.",
                name(*node),
                describe(ahead_ms),
            );
            problems.push(MachineProblem::of(*node, text));
        }
    }

    problems
}

/// By how much most pacemakers' clocks are ahead of the leader's: zero, unless the leader's clock is the wrong one.
fn majority_offset(mut ahead: Vec<i64>) -> i64 {
    ahead.sort_unstable();
    let median = ahead.get(ahead.len() / 2).copied().unwrap_or(0);
    let agreeing = ahead.iter().filter(|other| !is_skewed(median.saturating_sub(**other))).count();
    if ahead.len() >= CLOCKS_MIN && agreeing * 2 > ahead.len() { median } else { 0 }
}

fn is_skewed(ahead_ms: i64) -> bool {
    ahead_ms.unsigned_abs() > CLOCK_DIFFERENCE_MAX.0
}

/// Describes a difference between clocks in one unit, such as `12s ahead of`.
pub(super) fn describe(ahead_ms: i64) -> String {
    // A clock that is an hour off is measured as a little less, so add a thousandth before rounding.
    let amount = Span(ahead_ms.unsigned_abs().saturating_mul(1001) / 1000).rounded();
    let direction = if ahead_ms < 0 { "behind" } else { "ahead of" };
    format!("{amount} {direction}")
}

#[cfg(test)]
mod tests {
    use common::api::{MemberPart, MemberView};
    use common::id::Generation;
    use common::protocol::ProtocolVersion;

    use super::*;

    fn status(ahead: &[i64]) -> ClusterStatus {
        let member = |(node, ahead_ms): (u64, &i64)| MemberView {
            node: NodeId(node),
            name: String::new(),
            api: String::new(),
            part: MemberPart::Voter,
            is_leader: node == 1,
            is_reachable: true,
            lag: None,
            disk_available: None,
            certificate_expires: None,
            release: None,
            known_protocol: None,
            clock_ahead_ms: Some(*ahead_ms),
            cannot_reach: None,
        };
        ClusterStatus {
            id: String::new(),
            answered_by: NodeId(1),
            leader: Some(NodeId(1)),
            term: 1,
            committed: Generation(1),
            applied: Generation(1),
            protocol: ProtocolVersion::CURRENT,
            members: (1..).zip(ahead).map(member).collect(),
            problems: Vec::new(),
            application_problems: Vec::new(),
            outdated: Vec::new(),
            advice: Vec::new(),
        }
    }

    fn messages(ahead: &[i64], others: &[(u64, i64)]) -> Vec<String> {
        let others = others.iter().map(|(node, ahead)| (NodeId(*node), *ahead));
        let problems = problems(&status(ahead), &[], &others.collect());
        problems.into_iter().map(|problem| problem.text).collect()
    }

    #[test]
    fn clock_skew_from_the_leader_is_reported_with_its_size() {
        assert_eq!(messages(&[0, 900, -900], &[(7, 1_000)]), Vec::<String>::new());
        assert_eq!(
            messages(&[0, 3_600_500, 3], &[(7, -12_345)]),
            [
                "The clock of node 2 () is 60m ahead of that of node 1 (), the leader: run NTP on every machine.",
                "The clock of node 7 () is 12s behind that of node 1 (), the leader: run NTP on every machine.",
            ]
        );
        // Either of two clocks may be the right one.
        assert_eq!(messages(&[0, -5_000], &[]).len(), 1);
    }

    #[test]
    fn only_the_leader_is_reported_when_its_own_clock_is_wrong() {
        let problems = messages(&[0, -86_400_000, -86_400_050], &[(7, -86_399_990)]);

        assert_eq!(
            problems,
            ["The clock of node 1 (), the leader, is 24h ahead of those of most pacemakers: \
                 set it right, because crons use it."]
        );
    }

    #[test]
    fn skew_warning_clears_when_the_clock_is_corrected() {
        let clocks = Clocks::default();

        clocks.record(NodeId(4), 5_000);
        clocks.record(NodeId(5), 50);
        assert_eq!(clocks.skewed(), BTreeMap::from([(NodeId(4), 5_000)]));

        clocks.record(NodeId(4), -3);
        assert_eq!(clocks.skewed(), BTreeMap::new());
    }
}
