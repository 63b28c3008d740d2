//! The status of the cluster, as its pacemakers report it.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use common::api::disks::{DiskFill, LOW_FREE_BYTES};
use common::api::{ClusterStatus, MemberPart, MemberView};
use common::id::{Generation, NodeId};
use common::node::{Node, NodeState, Role};
use common::protocol::ProtocolVersion;
use common::size::ByteSize;
use common::time::{Span, Timestamp};
use host::{disk_space, free_bytes};
use node::tls::{Tls, wall_clock};
use pacemaker_client::Comparison;
use pacemaker_core::State;
use pacemaker_raft::peer::{Group, Member, MemberStatus, PeerResponse, Request};
use pacemaker_views::cluster::problem::MachineProblem;
use pacemaker_views::data::risks;
use pacemaker_views::problems::nodes::outage_of;

use super::faults::Findings;
use super::machines::{MachineChecker, MachineChecks, PINGS};
use super::{Members, clocks};

/// Where a pacemaker finds its own status.
#[derive(Clone)]
pub(crate) struct StatusSource {
    /// The directory that holds the log.
    pub(crate) data_dir: PathBuf,
    /// This pacemaker's certificate, if it has one.
    pub(crate) tls: Option<Tls>,
    /// The version of its program.
    pub(crate) version: &'static str,
    /// Checks the machines of all nodes.
    pub(crate) machines: Arc<MachineChecker>,
}

common::debug_fields!(StatusSource, data_dir);

/// How long the members may take to report their status, while a person waits.
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);
/// A member that lacks more entries than this is reported as a problem.
const LAG_THRESHOLD: u64 = 1_000;
/// A certificate is normally renewed long before this little of its lifetime is left.
const EXPIRY_WARNING: Span = Span::seconds(2 * 3600);

impl Members {
    /// The group with the status that every member reports, and everything that is wrong with machines.
    pub(crate) async fn examine(&self) -> Option<(ClusterStatus, Vec<MachineProblem>)> {
        let local = self.proposer.group();
        let cluster_id = self.replica.read(|state| state.cluster().map(|cluster| cluster.id.to_owned()))?;
        let nodes = self.replica.read(State::nodes);

        let query_members = async {
            let leaders_view = self.leaders_view(&local).await;
            let group = leaders_view.unwrap_or_else(|| local.clone());
            let statuses = self.query_all(&group, STATUS_TIMEOUT).await;
            (group, statuses)
        };
        let ((group, statuses), checks) = tokio::join!(query_members, self.source.machines.check(&nodes));

        // Raft keeps naming a leader that is gone, or has lost its majority, until there is another.
        let leader = group.leader.filter(|leader| self.still_leads(*leader, &statuses));
        let group = Group { leader, ..group };

        let protocols = self.proposer.member_protocols();
        let protocol_of = |number: u64| protocols.iter().find(|entry| entry.member == number)?.protocol;
        let mut members: Vec<MemberView> = group
            .members
            .iter()
            .map(|member| MemberView {
                known_protocol: protocol_of(member.number),
                clock_ahead_ms: clock_ahead_ms(&statuses, leader, member.number),
                cannot_reach: unreachable_from(&statuses, local.own, &checks, member.number),
                ..member_view(&group, member, &nodes, statuses.get(&member.number))
            })
            .collect();

        let removed = Arc::clone(&self.proposer.removed_members().borrow());
        for node in &nodes {
            let is_pacemaker = node.description.roles.contains(&Role::Pacemaker);
            let is_new = group.member(node.id.0).is_none() && !removed.contains(&node.id.0);
            if is_pacemaker && is_new {
                members.push(joining_view(node));
            }
        }

        let status = ClusterStatus {
            id: cluster_id,
            answered_by: NodeId(local.own),
            leader: leader.map(NodeId),
            term: local.term,
            committed: Generation(group.committed),
            applied: self.replica.applied(),
            protocol: self.replica.read(State::protocol),
            members,
            problems: Vec::new(),
            application_problems: Vec::new(),
            outdated: Vec::new(),
            advice: Vec::new(),
        };

        let findings = Findings { status: &status, nodes: &nodes, checks: &checks };
        let mut problems = problems_of_group(&group, &findings, &statuses, wall_clock());
        let has_shrunk_to_one = group.voters().len() == 1 && removed.len() > 1;
        if has_shrunk_to_one && self.replica.read(risks::expects_redundancy) {
            problems.push(MachineProblem::general(
                "Only one pacemaker is left: if it fails, nothing can be changed. \
                 Add two with `pm cluster token --roles pacemaker,heart,router`.",
            ));
        }
        problems.extend(self.problems_of_machines(&findings, &statuses));

        Some((status, problems))
    }

    /// True if the leader that Raft names has answered. If that is this pacemaker, it must also have its majority.
    fn still_leads(&self, leader: u64, statuses: &BTreeMap<u64, MemberStatus>) -> bool {
        if !statuses.contains_key(&leader) {
            return false;
        }

        let is_self = leader == self.proposer.local_id();
        !is_self || self.proposer.has_quorum()
    }

    /// The problems of machines.
    fn problems_of_machines(
        &self,
        findings: &Findings<'_>,
        statuses: &BTreeMap<u64, MemberStatus>,
    ) -> Vec<MachineProblem> {
        let skewed_clocks: BTreeMap<NodeId, i64> =
            statuses.values().flat_map(|status| status.differing_clocks.clone()).collect();
        let mut problems = findings.problems();
        problems.extend(clocks::problems(findings.status, findings.nodes, &skewed_clocks));
        problems.extend(self.replica.read(|state| problems_of_nodes(state, findings.nodes)));

        for (node, status) in statuses {
            let Some(line) = &status.bug else { continue };
            let text = format!(
                "Node {node} hit a bug at {line}, and one request or task failed. \
                 Please report it, with the lines from that agent's log."
            );
            problems.push(MachineProblem::of(NodeId(*node), text));
        }

        problems
    }

    /// The package disk with the least free space. Only pacemakers that answer immediately are considered.
    pub(crate) async fn fullest_disk(&self) -> Option<DiskFill> {
        let statuses = self.query_all(&self.proposer.group(), STATUS_TIMEOUT / 4).await;
        statuses
            .values()
            .map(|status| status.packages_disk)
            .filter(|disk| *disk != DiskFill::default())
            .min_by_key(|disk| disk.free)
    }

    /// The most bytes by which the disk with a pacemaker's packages is too full.
    pub(crate) async fn disk_excess(&self) -> u64 {
        let statuses = self.query_all(&self.proposer.group(), STATUS_TIMEOUT).await;
        statuses.values().map(|status| status.packages_disk.excess()).max().unwrap_or_default()
    }

    /// The group as the leader sees it, because only the leader knows how far each member is. Returns none if this
    /// pacemaker is the leader, or if no leader answers.
    async fn leaders_view(&self, local: &Group) -> Option<Group> {
        if local.is_leader {
            return None;
        }

        let leader = local.leader?;
        let deadline = std::time::Instant::now() + STATUS_TIMEOUT;
        match self.proposer.call(leader, &Request::Group, deadline).await {
            Ok(PeerResponse::Group(group)) => Some(*group),
            Ok(_) | Err(_) => None,
        }
    }

    /// The status of each member that answers in time.
    pub(super) async fn query_all(&self, group: &Group, timeout: Duration) -> BTreeMap<u64, MemberStatus> {
        let deadline = std::time::Instant::now() + timeout;
        let requests = group.members.iter().map(|member| async move {
            if member.number == self.proposer.local_id() {
                return Some((member.number, self.local_status()));
            }

            let comparison = Comparison::begin();
            let answer = self.proposer.call(member.number, &Request::Status, deadline);
            match answer.await {
                Ok(PeerResponse::Status(mut status)) => {
                    status.behind_ms = status.clock.and_then(|clock| comparison.ahead_of(clock));
                    Some((member.number, *status))
                }
                Ok(_) | Err(_) => None,
            }
        });

        let answers = futures_util::future::join_all(requests).await;
        answers.into_iter().flatten().collect()
    }

    /// The version of this pacemaker's program.
    pub(crate) fn version(&self) -> &'static str {
        self.source.version
    }

    /// The status of this pacemaker.
    pub(crate) fn local_status(&self) -> MemberStatus {
        let packages = self.source.data_dir.join("packages");
        let disk = disk_space(&packages).unwrap_or_default();

        MemberStatus {
            applied: self.replica.applied(),
            disk_available: free_bytes(&self.source.data_dir),
            certificate_expires: self.source.tls.as_ref().map(Tls::expires),
            release: self.source.version.to_owned(),
            clock: Some(wall_clock()),
            differing_clocks: self.clocks.skewed(),
            leads_in: self.term_with_quorum(),
            unreached: Some(self.unreachable()),
            packages_disk: DiskFill { used: disk.used, free: disk.free },
            behind_ms: Some(0),
            bug: host::bugs::recent(),
        }
    }

    /// The current term, if this pacemaker leads and a majority has answered recently.
    fn term_with_quorum(&self) -> Option<u64> {
        let term = self.proposer.status().term;
        self.proposer.has_quorum().then_some(term)
    }
}

fn member_view(group: &Group, member: &Member, nodes: &[Node], status: Option<&MemberStatus>) -> MemberView {
    let node = nodes.iter().find(|node| node.id.0 == member.number);
    MemberView {
        node: NodeId(member.number),
        name: node.map_or_else(String::new, |node| node.description.name.clone()),
        api: node.map_or_else(|| member.address.clone(), |node| node.description.api.clone()),
        part: if member.is_voter { MemberPart::Voter } else { MemberPart::Learner },
        is_leader: group.leader == Some(member.number),
        is_reachable: status.is_some(),
        lag: member.matched.map(|matched| group.last.saturating_sub(matched)),
        disk_available: status.and_then(|status| status.disk_available),
        certificate_expires: status.and_then(|status| status.certificate_expires),
        release: status.map(|status| status.release.clone()),
        known_protocol: None,
        clock_ahead_ms: None,
        cannot_reach: None,
    }
}

/// The nodes that a member cannot reach. The pacemaker `local` has also pinged all machines, so its list includes the
/// machines that answered no ping.
fn unreachable_from(
    statuses: &BTreeMap<u64, MemberStatus>,
    local: u64,
    checks: &MachineChecks,
    member: u64,
) -> Option<Vec<NodeId>> {
    let mut unreachable = statuses.get(&member)?.unreached.clone()?;
    if member == local {
        let silent = checks.iter().filter(|(_, check)| check.lost == PINGS).map(|(node, _)| node.0);
        unreachable.extend(silent.filter(|node| *node != local));
    }
    Some(unreachable.into_iter().map(NodeId).collect())
}

/// By how many milliseconds a member's clock is ahead of the leader's.
fn clock_ahead_ms(statuses: &BTreeMap<u64, MemberStatus>, leader: Option<u64>, member: u64) -> Option<i64> {
    // Both clocks were compared with the clock of this pacemaker.
    let leader_behind_ms = statuses.get(&leader?)?.behind_ms?;
    let member_behind_ms = statuses.get(&member)?.behind_ms?;
    leader_behind_ms.checked_sub(member_behind_ms)
}

fn joining_view(node: &Node) -> MemberView {
    MemberView {
        node: node.id,
        name: node.description.name.clone(),
        api: node.description.api.clone(),
        part: MemberPart::Joining,
        is_leader: false,
        is_reachable: false,
        lag: None,
        disk_available: None,
        certificate_expires: None,
        release: None,
        known_protocol: None,
        clock_ahead_ms: None,
        cannot_reach: None,
    }
}

/// Describes each problem of the group in one sentence, worst first.
fn problems_of_group(
    group: &Group,
    findings: &Findings<'_>,
    statuses: &BTreeMap<u64, MemberStatus>,
    now: Timestamp,
) -> Vec<MachineProblem> {
    let status = findings.status;
    let voters = group.voters();
    let alive = voters.iter().filter(|voter| statuses.contains_key(voter)).count();
    let needed = voters.len() / 2 + 1;
    let has_no_spare = voters.len() > 1 && alive == needed;

    let mut problems = Vec::new();
    if alive < needed {
        problems.push(format!(
            "No pacemaker leads: {alive} of {} voters answer, and {needed} are needed to change anything. \
             Applications keep running; start the other pacemakers again.",
            voters.len(),
        ));
    } else if group.leader.is_none() {
        problems.push(match findings.cause_of_no_leader() {
            Some(cause) => format!("No pacemaker leads, although enough of them answer: {cause}."),
            None => "No pacemaker leads at the moment; a new leader is being elected.".to_owned(),
        });
    } else if has_no_spare && alive < voters.len() {
        problems.push(format!(
            "Only {alive} of {} voters answer: if one more fails, nothing can be changed.",
            voters.len()
        ));
    }
    if group.is_joint {
        problems.push("The group of pacemakers is changing.".to_owned());
    }
    if status.protocol.is_too_old() {
        problems.push(format!(
            "The cluster still uses protocol version {}, so it accepts no changes, runs no crons or backups, and \
             replaces nothing that fails. Start every pacemaker with the new pm, or remove a lost pacemaker with \
             `pm cluster remove`.",
            status.protocol
        ));
    }

    let mut problems: Vec<_> = problems.into_iter().map(MachineProblem::general).collect();
    let needed_protocol = status.protocol.max(ProtocolVersion::PREVIOUS);
    for member in &status.members {
        for text in problems_of_member(member, needed_protocol, now) {
            problems.push(MachineProblem::of(member.node, text));
        }
    }

    if voters.len().is_multiple_of(2) {
        problems.push(MachineProblem::general(format!(
            "{} pacemakers vote, which is an even number: with one more, the cluster could survive one more failure. \
             Add one with `pm cluster token --roles pacemaker,heart,router`.",
            voters.len()
        )));
    }

    problems
}

/// The problems of one pacemaker, given the oldest protocol version that it may have.
fn problems_of_member(member: &MemberView, needed: ProtocolVersion, now: Timestamp) -> Vec<String> {
    let name = format!("Node {} ({})", member.node, member.name);
    if let Some(old) = member.known_protocol.filter(|protocol| *protocol < needed) {
        return vec![format!(
            "{name} has a pm with protocol version {old}, but the cluster needs version {needed} or later: \
             install the new pm there, and restart its agent."
        )];
    }
    if member.part == MemberPart::Joining {
        return vec![format!(
            "{name} has joined as a pacemaker, but could not be added to the group yet: check that it is running, \
             that its pm has protocol version {needed} or later, and that it is reachable at {}.",
            member.api
        )];
    }

    let mut problems = Vec::new();
    if !member.is_reachable {
        problems.push(format!("{name} does not answer at {}.", member.api));
    }
    if let Some(lag) = member.lag.filter(|lag| *lag > LAG_THRESHOLD) {
        problems.push(format!("{name} is {lag} log entries behind."));
    }
    if let Some(free) = member.disk_available.filter(|free| *free < LOW_FREE_BYTES) {
        let free = ByteSize(free);
        problems.push(format!(
            "The disk of {name} has {free} left for its log: `pm cluster disk` shows what takes the space."
        ));
    }
    match member.certificate_expires {
        Some(expires) if expires <= now => {
            problems.push(format!("The certificate of {name} has expired."));
        }
        Some(expires) if expires.since(now) < EXPIRY_WARNING => {
            problems.push(format!("The certificate of {name} expires soon and was not renewed; its log says why."));
        }
        Some(_) | None => {}
    }

    problems
}

/// Hearts and routers that are down, and a cluster without a working router.
fn problems_of_nodes(state: &State, nodes: &[Node]) -> Vec<MachineProblem> {
    let has_role = |node: &&Node, role| node.description.roles.contains(&role);
    let is_down = |node: &&Node| node.state == NodeState::Down;

    let mut problems: Vec<_> = nodes
        .iter()
        .filter(|node| has_role(node, Role::Heart) || has_role(node, Role::Router))
        .filter_map(|node| Some(MachineProblem::of(node.id, outage_of(state, node.id)?.describe(node))))
        .collect();

    let routers: Vec<&Node> = nodes.iter().filter(|node| has_role(node, Role::Router)).collect();
    if !routers.is_empty() && routers.iter().all(is_down) {
        problems.push(MachineProblem::general("No router runs: no application can be reached."));
    }

    problems
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outdated_pacemaker_is_reported_only_as_needing_an_upgrade() {
        let member = MemberView {
            node: NodeId(3),
            name: "three".to_owned(),
            api: "https://10.0.0.3:4250".to_owned(),
            part: MemberPart::Voter,
            is_leader: false,
            is_reachable: false,
            lag: None,
            disk_available: None,
            certificate_expires: None,
            release: None,
            known_protocol: Some(ProtocolVersion::PREVIOUS),
            clock_ahead_ms: None,
            cannot_reach: None,
        };

        let problems = |needed| problems_of_member(&member, needed, Timestamp(0));

        let no_answer = "Node 3 (three) does not answer at https://10.0.0.3:4250.";
        assert_eq!(problems(ProtocolVersion::PREVIOUS), [no_answer]);
        let [problem] = &problems(ProtocolVersion::CURRENT)[..] else {
            panic!("one thing is wrong");
        };
        assert!(problem.contains("install the new pm there"), "{problem}");
    }
}
