//! Describes what the checks of machines have found, each fault with the command that fixes it.

use std::collections::BTreeSet;

use common::api::ClusterStatus;
use common::api::disks::SLOW_WRITE;
use common::id::NodeId;
use common::node::{Node, NodeState};
use pacemaker_views::cluster::problem::MachineProblem;

use super::clocks::describe;
use super::machines::{MachineCheck, MachineChecks, PINGS};

/// Fewer lost handshakes than this happen on any network.
const LOSS_THRESHOLD: usize = 2;
/// A clock that differs by more makes certificates count as expired before they are renewed. Nodes report smaller
/// differences themselves.
const SKEW_THRESHOLD_MS: u64 = 3_600_000;
/// A disk is reported only if it is at least this full, in percent, although old packages were deleted.
const FULL_PERCENT: u64 = 90;
/// A disk with at least this many free bytes is never reported as full.
const AMPLE_BYTES: u64 = 10_000_000_000;

/// The status so far, and what the checks of its machines have found.
pub(super) struct Findings<'a> {
    pub(super) status: &'a ClusterStatus,
    pub(super) nodes: &'a [Node],
    pub(super) checks: &'a MachineChecks,
}

impl Findings<'_> {
    /// Why pacemakers that answer have no leader, as the end of a sentence. None if no cause is known.
    pub(super) fn cause_of_no_leader(&self) -> Option<&'static str> {
        let members = || self.status.members.iter();
        let checks = || members().filter_map(|member| self.checks.get(&member.node));
        if checks().any(is_slow) {
            Some("their disks record votes too slowly")
        } else if members().any(|member| member.is_reachable && !self.observers(member.node).is_empty()) {
            Some("they cannot reach each other")
        } else {
            checks().any(is_lossy).then_some("their network loses packets")
        }
    }

    /// One sentence for each fault.
    pub(super) fn problems(&self) -> Vec<MachineProblem> {
        let unreachable = |node: &Node| Some(MachineProblem::of(node.id, self.unreachable(node)?));
        let mut problems: Vec<_> = self.nodes.iter().filter_map(unreachable).collect();
        problems.extend(self.broken_links());
        problems.extend(self.packet_loss());
        for (node, check) in self.checks {
            let texts = self.disk_faults(*node, check).into_iter().chain(self.clock_fault(*node, check));
            problems.extend(texts.map(|text| MachineProblem::of(*node, text)));
        }
        problems
    }

    /// The pacemakers that cannot reach a node.
    fn observers(&self, node: NodeId) -> BTreeSet<NodeId> {
        self.status
            .members
            .iter()
            .filter(|member| member.cannot_reach.iter().flatten().any(|unreachable| *unreachable == node))
            .map(|member| member.node)
            .collect()
    }

    /// True if two pacemakers both answer, and neither reaches the other. A closed port would only block one of them.
    fn is_link_broken(&self, first: NodeId, second: NodeId) -> bool {
        self.observers(first).contains(&second) && self.observers(second).contains(&first)
    }

    /// One message for each pair of pacemakers whose link is broken.
    fn broken_links(&self) -> Vec<MachineProblem> {
        let members = self.status.members.iter().map(|member| member.node);
        members
            .flat_map(|first| self.observers(first).into_iter().map(move |second| (first, second)))
            .filter(|(first, second)| first < second && self.is_link_broken(*first, *second))
            .map(|(first, second)| {
                let text = format!(
                    "The machines of {} and {} cannot reach each other, although both run: \
                     check the network and the firewalls between them.",
                    self.name(first),
                    self.name(second)
                );
                MachineProblem::of(first, text)
            })
            .collect()
    }

    /// The message for a node whose API cannot be reached. There is none for a node that is down, which is reported as
    /// such, or whose clock is wrong, which explains refused connections by itself.
    fn unreachable(&self, node: &Node) -> Option<String> {
        let is_up = matches!(node.state, NodeState::Active | NodeState::Draining);
        let check = self.checks.get(&node.id);
        let has_wrong_clock = check.is_some_and(|check| self.clock_fault(node.id, check).is_some());
        let observers = self.observers(node.id).into_iter().filter(|observer| !self.is_link_broken(node.id, *observer));
        let observers: Vec<String> = observers.map(|observer| self.name(observer)).collect();
        if !is_up || has_wrong_clock || observers.is_empty() {
            return None;
        }

        let api = &node.description.api;
        let port = api.trim_end_matches('/').rsplit(':').next()?;
        Some(format!(
            "The API of {} cannot be reached at {api} from {}: if its agent runs, open the port there \
             (`ufw allow {port}/tcp`), or correct `advertise` in its paasmaker.yml and run \
             `systemctl restart paasmaker`.",
            self.name(node.id),
            observers.join(" and ")
        ))
    }

    /// The messages about lost packets. If packets to all other machines get lost, the fault is at this machine.
    fn packet_loss(&self) -> Vec<MachineProblem> {
        let local_node = self.status.answered_by;
        let others = self.checks.iter().filter(|(node, check)| **node != local_node && check.lost < PINGS);
        let lossy: Vec<_> = others.clone().filter(|(_, check)| is_lossy(check)).collect();
        let advice = "check the cable and the switch; `ip -s link` shows errors";

        if lossy.len() > 1 && lossy.len() == others.count() {
            let name = self.name(local_node);
            let text = format!("The network loses packets between {name} and all other machines: {advice}.");
            return vec![MachineProblem::of(local_node, text)];
        }

        let messages = lossy.into_iter().map(|(node, check)| {
            let text = format!(
                "The network loses packets between {} and {}, {} of {PINGS} in a test: {advice}.",
                self.name(*node),
                self.name(local_node),
                check.lost
            );
            MachineProblem::of(*node, text)
        });
        messages.collect()
    }

    fn disk_faults(&self, node: NodeId, check: &MachineCheck) -> Vec<String> {
        let name = self.name(node);
        let mut faults = Vec::new();

        if is_slow(check) {
            let seconds = SLOW_WRITE.duration().as_secs_f32();
            faults.push(format!(
                "The disk of {name} takes more than {seconds}s for a write: \
                 find the cause with `iostat -x 1` there, or move its work away with `pm node drain {node}`."
            ));
        }

        if let Some(disk) = check.disk
            && disk.fill.percent() >= FULL_PERCENT
            && disk.fill.free < AMPLE_BYTES
        {
            let percent = disk.fill.percent();
            faults.push(if disk.is_by_inodes {
                format!(
                    "The disk of {name} has used {percent} % of its inodes, and cannot create files without them: \
                     `du --inodes -x /var | sort -n | tail` there shows the directories with the most files."
                )
            } else {
                format!("The disk of {name} is {percent} % full: `pm cluster disk` shows what takes the space.")
            });
        }

        faults
    }

    fn clock_fault(&self, node: NodeId, check: &MachineCheck) -> Option<String> {
        let name = self.name(node);
        let local_node = self.name(self.status.answered_by);
        let advice = "run `timedatectl set-ntp true` on the machine whose `date` is wrong";
        if check.is_expired {
            return Some(format!("The certificate of {name} has expired by the clock of {local_node}: {advice}."));
        }

        let is_compared =
            self.status.members.iter().any(|member| member.node == node && member.clock_ahead_ms.is_some());
        if is_compared {
            return None;
        }

        let ahead = check.clock_ahead_ms.filter(|ahead| ahead.unsigned_abs() > SKEW_THRESHOLD_MS)?;
        Some(format!("The clock of {name} is {} that of {local_node}: {advice}.", describe(ahead)))
    }

    fn name(&self, id: NodeId) -> String {
        let node = self.nodes.iter().find(|node| node.id == id);
        format!("node {id} ({})", node.map_or("", |node| &node.description.name))
    }
}

fn is_slow(check: &MachineCheck) -> bool {
    check.disk.is_some_and(|disk| disk.is_slow)
}

fn is_lossy(check: &MachineCheck) -> bool {
    (LOSS_THRESHOLD..PINGS).contains(&check.lost)
}
