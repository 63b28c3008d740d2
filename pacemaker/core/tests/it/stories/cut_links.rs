//! The judge of cut links: a shop with uploads and a PostgreSQL on three servers, with every cut and every placement.
//!
//! The decisions are the product's own. The network, the supervisors and the load balancer are models, with the delays
//! of real servers. Every connection needs both directions, so a link that drops one direction is cut: the 63 ways to
//! cut six directions are seven different cuts. `cluster_up::whole_application::cut_links` checks a sample of them.

mod cluster;
mod supervisors;

use std::collections::BTreeMap;

use common::protocol::ProtocolVersion;
use common::time::Span;

use self::cluster::{Case, Cluster, Verdict};

/// The promised time from a cut until the shop serves every visitor again.
const OUTAGE_MAX: Span = Span::seconds(30);
/// The links, between the servers with the uploads (0), with their standby (1), and the third server (2).
const LINKS: [(usize, usize); 3] = [(0, 1), (0, 2), (1, 2)];

fn all_cases() -> Vec<Case> {
    let mut cases = Vec::new();
    for mask in 1..8 {
        let cut: Vec<_> = (0..3).filter(|bit| mask & (1 << bit) != 0).map(|bit| LINKS[bit]).collect();
        for leader in 0..3 {
            for database in LINKS.into_iter().flat_map(|(first, second)| [[first, second], [second, first]]) {
                cases.push(Case { cut: cut.clone(), leader, database });
            }
        }
    }
    cases
}

fn judge(protocol: ProtocolVersion, cases: impl Iterator<Item = Case>) -> Vec<(Case, Verdict)> {
    cases.map(|case| (case.clone(), Cluster::new(protocol, &case).suffer())).collect()
}

fn has_survived(verdict: &Verdict) -> bool {
    verdict.outage.is_some_and(|outage| outage <= OUTAGE_MAX)
}

/// Prints a row for each number of cut links.
fn print_table(verdicts: &[(Case, Verdict)]) {
    let mut rows: BTreeMap<usize, Vec<&Verdict>> = BTreeMap::new();
    for (case, verdict) in verdicts {
        rows.entry(case.cut.len()).or_default().push(verdict);
    }

    for (links, row) in rows {
        let survived = row.iter().filter(|verdict| has_survived(verdict));
        let longest = survived.clone().filter_map(|verdict| verdict.outage).max().unwrap_or_default();
        let takeovers = row.iter().filter(|verdict| verdict.is_taken_over).count();
        let announced = row.iter().filter(|verdict| verdict.loss_messages == 1).count();
        println!(
            "{links} links cut: {} of {} serve, after {longest} at most; {announced} of {takeovers} takeovers announced",
            survived.count(),
            row.len(),
        );
    }
}

fn check(verdicts: &[(Case, Verdict)]) {
    print_table(verdicts);
    for (case, verdict) in verdicts {
        // Without any link, there is no majority, and no server may assume that it has the only live data.
        let has_majority = case.cut.len() < LINKS.len();
        assert_eq!(has_survived(verdict), has_majority, "{case:?}: {verdict:?}");
        assert_eq!(verdict.loss_messages, usize::from(verdict.is_taken_over), "{case:?}");
        assert!(case.cut.len() > 1 || !verdict.is_taken_over, "one cut link must lose no upload: {case:?}");
    }
}

/// K4, K7
#[test]
fn shop_serves_after_a_sample_of_cuts() {
    check(&judge(ProtocolVersion::CURRENT, all_cases().into_iter().step_by(11)));
}

mod full {
    use super::*;

    #[test]
    fn shop_serves_after_every_cut_that_leaves_a_majority() {
        check(&judge(ProtocolVersion::CURRENT, all_cases().into_iter()));
    }

    /// Shows that the judge can fail.
    #[test]
    fn rules_of_format_7_do_not_survive_every_cut_link() {
        let verdicts = judge(ProtocolVersion::PREVIOUS, all_cases().into_iter());

        print_table(&verdicts);
        assert!(verdicts.iter().any(|(case, verdict)| case.cut.len() == 1 && !has_survived(verdict)));
    }
}
