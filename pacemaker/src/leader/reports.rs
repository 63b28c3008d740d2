//! What the leader has heard: the newest report of each role, without any that came late.
//!
//! Puts reports in order (by incarnation, then by sequence), and notices when this process itself was stalled. It
//! decides nothing.

use std::collections::{BTreeMap, BTreeSet};

use common::assignment::{HeartReport, Report, RouterReport};
use common::id::NodeId;
use common::time::{Span, Timestamp};
use pacemaker_core::node_reports::{NodeReport, NodeReports};

/// If more time than this passes between two passes, this process was stalled, not the nodes: it was stopped or
/// starved, or its clock was set. That is three missed passes.
const STALL_LIMIT: Span = Span(1_500);

/// The newest reports, and what is needed to keep late reports out of them.
#[derive(Debug, Default)]
pub(super) struct LatestReports {
    pub(super) reports: NodeReports,
    /// Hearts that have reported since the last plan.
    pub(super) reported: BTreeSet<NodeId>,
    /// When the last pass of this leader began.
    last_pass: Option<Timestamp>,
    /// The previous incarnation of each node's heart. Its reports come too late.
    previous_hearts: BTreeMap<NodeId, u64>,
    previous_routers: BTreeMap<NodeId, u64>,
}

impl LatestReports {
    /// Forgets the hearts' reports of an earlier term. They would undo what another leader has recorded since.
    pub(super) fn begin_term(&mut self, now: Timestamp) {
        self.reports.hearts.clear();
        self.reported.clear();
        self.reports.elected = now;
        self.last_pass = None;
    }

    /// Notices if this process was stalled. Nodes were not silent just because it did not hear them, so each gets
    /// another TTL, as after an election.
    pub(super) fn begin_pass(&mut self, now: Timestamp) {
        let gap = self.last_pass.map(|last_pass| now.since(last_pass));
        if let Some(gap) = gap.filter(|gap| *gap > STALL_LIMIT) {
            tracing::warn!(%gap, "this pacemaker was stalled: giving nodes time to report");
            self.reports.elected = now;
        }
        self.last_pass = Some(now);
    }

    /// Takes a report. Returns true if it says something new.
    pub(super) fn record(&mut self, report: Report, now: Timestamp) -> bool {
        let node = report.node;
        let mut has_changed = false;

        if let Some(heart) = report.heart {
            let newest = &mut self.reports.hearts;
            has_changed |= store_newest(newest, &mut self.previous_hearts, node, heart, now);
            self.reported.insert(node);
        }
        if let Some(router) = report.router {
            let newest = &mut self.reports.routers;
            has_changed |= store_newest(newest, &mut self.previous_routers, node, router, now);
            self.reports.update_probing(node);
        }

        has_changed
    }
}

/// One role's part of a report.
trait Part {
    fn incarnation(&self) -> u64;
    fn sequence(&self) -> u64;
    /// Copies the fields that change in every report and do not matter for a plan.
    fn copy_noise(&mut self, from: &Self);
}

impl Part for HeartReport {
    fn incarnation(&self) -> u64 {
        self.incarnation
    }

    fn sequence(&self) -> u64 {
        self.sequence
    }

    fn copy_noise(&mut self, from: &Self) {
        self.sequence = from.sequence;
        self.load = from.load;
        self.clock = from.clock;
        self.log_drains.clone_from(&from.log_drains);
    }
}

impl Part for RouterReport {
    fn incarnation(&self) -> u64 {
        self.incarnation
    }

    fn sequence(&self) -> u64 {
        self.sequence
    }

    fn copy_noise(&mut self, from: &Self) {
        self.sequence = from.sequence;
    }
}

/// Stores a role's report, unless it is late. Returns true if it says something new.
fn store_newest<P: Part + PartialEq>(
    newest: &mut BTreeMap<NodeId, NodeReport<P>>,
    previous_incarnations: &mut BTreeMap<NodeId, u64>,
    node: NodeId,
    report: P,
    at: Timestamp,
) -> bool {
    let mut has_changed = true;
    if let Some(stored) = newest.get_mut(&node) {
        let stored = &mut stored.report;
        if stored.incarnation() == report.incarnation() {
            if report.sequence() <= stored.sequence() {
                return false;
            }
            stored.copy_noise(&report);
            has_changed = *stored != report;
        } else if previous_incarnations.get(&node) == Some(&report.incarnation()) {
            return false;
        } else {
            previous_incarnations.insert(node, stored.incarnation());
        }
    }

    newest.insert(node, NodeReport { at, report });
    has_changed
}

#[cfg(test)]
mod tests {
    use common::id::Generation;

    use super::*;

    #[test]
    fn only_changes_trigger_planning_and_late_reports_are_ignored() {
        let mut reports = LatestReports::default();
        let mut record = |incarnation, sequence, routes| {
            let report = Report {
                cluster: String::new(),
                node: NodeId(1),
                heart: None,
                router: Some(RouterReport {
                    incarnation,
                    sequence,
                    routes: Generation(routes),
                    ..RouterReport::default()
                }),
            };
            let has_changed = reports.record(report, Timestamp(sequence));
            let stored = &reports.reports.routers[&NodeId(1)];
            (has_changed, stored.report.routes.0, stored.at.0)
        };

        assert_eq!(record(7, 1, 5), (true, 5, 1), "the first report");
        assert_eq!(record(7, 2, 5), (false, 5, 2), "nothing new");
        assert_eq!(record(7, 4, 6), (true, 6, 4), "an acknowledgement");
        assert_eq!(record(7, 3, 5), (false, 6, 4), "overtaken");
        assert_eq!(record(8, 1, 0), (true, 0, 1), "the router has restarted");
        assert_eq!(record(7, 9, 6), (false, 0, 1), "from before the restart");
    }

    #[test]
    fn reelected_leader_does_not_plan_with_reports_of_its_earlier_term() {
        let mut reports = LatestReports::default();
        let report =
            Report { cluster: String::new(), node: NodeId(1), heart: Some(HeartReport::default()), router: None };
        reports.record(report.clone(), Timestamp(1_000));

        reports.begin_term(Timestamp(9_000));

        assert!(reports.reports.hearts.is_empty());
        assert!(reports.record(report, Timestamp(9_500)));
    }

    #[test]
    fn nodes_are_not_blamed_for_reports_that_a_stalled_leader_missed() {
        let mut reports = LatestReports::default();
        reports.reports.elected = Timestamp(1_000);

        reports.begin_pass(Timestamp(20_000));
        reports.begin_pass(Timestamp(20_500));
        reports.begin_pass(Timestamp(22_000));
        assert_eq!(reports.reports.elected, Timestamp(1_000));

        reports.begin_pass(Timestamp(27_000));
        assert_eq!(reports.reports.elected, Timestamp(27_000));
    }
}
