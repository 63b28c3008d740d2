//! The cost of losing a machine for each service, and the commands that help.

use std::collections::BTreeMap;

use common::api::data_copies::{CopyKind, DataCopy};
use common::id::{NodeId, ServiceName};
use common::node::Role;
use common::protocol::Feature;
use common::time::{Span, Timestamp};

use crate::records::applications::Application;
use crate::state::State;
use crate::text::truncate_message;

/// The way to get all backups off the machines.
const USE_A_BUCKET: &str =
    "`pm cluster bucket s3://BUCKET --access-key NAME` keeps backups elsewhere, including the cluster's own";
/// The way to get the cluster's state off the machines, once the cluster has a bucket.
const BACK_UP_CLUSTER: &str = "`pm cluster backup --every 1d` backs it up";
/// The age at which a backup of the cluster no longer protects it, unless its schedule is slower.
const CLUSTER_BACKUP_AGE_MAX: Span = Span::seconds(2 * 24 * 3_600);
/// The time in which a scheduled backup of the cluster must include a new application.
const NEW_APPLICATION_GRACE: Span = Span::seconds(3_600);

/// The consequence of losing the machine that has a service's data.
pub(crate) struct DataRisk {
    cost: String,
    pub(crate) advice: Option<String>,
}

impl DataRisk {
    /// The cost, followed by the advice.
    pub(crate) fn describe(&self) -> String {
        match &self.advice {
            Some(advice) => format!("{} {advice}", self.cost),
            None => self.cost.clone(),
        }
    }
}

impl State {
    /// The risk to a service's data. None if the loss of its machine would cost no data.
    pub(crate) fn risk_of(&self, application: &Application, service: &ServiceName) -> Option<DataRisk> {
        let copies = self.copies_of(application, service);
        let (live, other_copies) = copies.split_first().filter(|(first, _)| first.kind == CopyKind::Live)?;
        let node = *live.nodes.first()?;
        let name = self.application_argument(application.id);

        let Some(fallback) = other_copies.iter().find(|copy| copy.survives(node)) else {
            let backups =
                if other_copies.is_empty() { "It has no backup" } else { "Its backups are only on the same machine" };
            return Some(DataRisk {
                cost: format!("{backups}, so everything is lost with node {node}."),
                advice: Some(format!("{}.", self.second_copy_advice(application, service, node))),
            });
        };

        if self.only_node_of_state() == Some(node) {
            return self.risk_on_last_pacemaker(node, other_copies);
        }
        if fallback.kind == CopyKind::Standby {
            let cost = format!(
                "If node {node} is lost, so are the changes since {}: \
                 `pm service takeover {name} {service}` continues with the standby.",
                fallback.at?
            );
            return Some(DataRisk { cost, advice: None });
        }

        let cost = format!(
            "If node {node} is lost, so are the changes since {}: \
             `pm node remove {node}` and `pm service restore {name} {service}` bring back the rest from {}.",
            fallback.at?,
            fallback.name()
        );
        let cost = match self.copies_of_cluster().first()?.nodes[..] {
            [first, second] if first == node || second == node => {
                format!("{cost} If the other pacemaker only stands by, run `pm cluster recover` there first.")
            }
            _ => cost,
        };

        let (owner, _) = self.owner_of_files(application, service).ok()?;
        let has_standby = self.standby_view(owner).is_some();
        let advice = (!has_standby).then(|| format!("`pm service standby {name} {service}` adds a standby."));
        Some(DataRisk { cost, advice })
    }

    /// The risk to data on the only pacemaker. Every command but `pm up --restore` would need that machine.
    fn risk_on_last_pacemaker(&self, node: NodeId, copies: &[DataCopy]) -> Option<DataRisk> {
        let surviving = copies.iter().find(|copy| copy.is_stored() && copy.survives(node));
        Some(match surviving {
            Some(copy) if self.cluster_backup_time().is_some() => DataRisk {
                cost: format!(
                    "If node {node} is lost, so are the changes since {}: \
                     `pm up root@NEW --restore FILE` brings back the cluster, and the rest from {}.",
                    copy.at?,
                    copy.name()
                ),
                advice: None,
            },
            _ => DataRisk {
                cost: format!(
                    "Node {node} is the only pacemaker, and without a backup of the cluster, no command could bring \
                     the data back."
                ),
                advice: Some(format!("{}.", self.cluster_backup_advice())),
            },
        })
    }

    /// True with three or more pacemakers. While a single pacemaker is moved or restored, there are two.
    pub(crate) fn has_redundant_pacemakers(&self) -> bool {
        self.nodes_with_role(Role::Pacemaker).count() >= 3
    }

    /// True if a single voter is worth a warning, because the cluster once had more and the risk is not accepted.
    pub fn expects_redundancy(&self) -> bool {
        (self.was_redundant || self.has_redundant_pacemakers()) && !self.cluster_backups.is_risk_accepted
    }

    /// The node that has the only live copy of the cluster's state.
    fn only_node_of_state(&self) -> Option<NodeId> {
        match self.copies_of_cluster().first()?.nodes[..] {
            [node] => Some(node),
            _ => None,
        }
    }

    fn cluster_backup_time(&self) -> Option<Timestamp> {
        self.copies_of_cluster().iter().find_map(|copy| copy.at)
    }

    fn cluster_backup_advice(&self) -> &'static str {
        if self.buckets.current.is_some() { BACK_UP_CLUSTER } else { USE_A_BUCKET }
    }

    /// The cost of losing a node for the cluster's state; none if another node also has the state.
    pub(crate) fn risk_of_state(&self, node: NodeId) -> Option<String> {
        if self.only_node_of_state() != Some(node) {
            return None;
        }

        let state = format!("The cluster's state, with its code, settings, secrets and users, is only on node {node}");
        Some(match self.cluster_backup_time() {
            Some(at) => {
                format!("{state}, and its last backup is from {at}: `pm up root@NEW --restore FILE` brings that back.")
            }
            None => format!("{state}, and has no backup. {}.", self.cluster_backup_advice()),
        })
    }

    /// Everything that the loss of one machine would destroy, unless an administrator has accepted that.
    pub fn copy_problems(&self, now: Timestamp) -> Vec<String> {
        if self.cluster_backups.is_risk_accepted {
            return Vec::new();
        }

        let mut problems = self.problems_of_services_on_one_node();
        problems.extend(self.problem_of_state(now));
        if let Some(last) = problems.last_mut()
            && self.supports(Feature::CompleteClusterBackups)
        {
            last.push_str(" To accept this risk, run `pm cluster backup --accept-risk`.");
        }

        problems
    }

    /// When the first application or service was added after `at`. None if the state is on more than one machine.
    pub(crate) fn first_addition_after(&self, at: Timestamp) -> Option<Timestamp> {
        self.only_node_of_state()?;

        let permanent = self.applications.values().filter(|application| application.expires.is_none());
        let additions = permanent.filter_map(|application| {
            let services = &application.current_version()?.spec.services;
            let with_all_services = application.versions.values().filter(|version| {
                let has_service = |name: &ServiceName| version.spec.services.iter().any(|spec| spec.name == *name);
                services.iter().all(|service| has_service(&service.name))
            });
            with_all_services.map(|version| version.created).min()
        });

        additions.filter(|added| *added > at).min()
    }

    fn problem_of_state(&self, now: Timestamp) -> Option<String> {
        let node = self.only_node_of_state()?;
        let Some(at) = self.cluster_backup_time() else {
            return self.risk_of_state(node);
        };

        let interval = self.cluster_backups.every.unwrap_or(Span(0));
        let age_max = CLUSTER_BACKUP_AGE_MAX.max(Span(interval.0.saturating_mul(2)));
        // A schedule makes a backup at once, which takes a while.
        let is_overdue = |added: Timestamp| interval == Span(0) || now.since(added) > NEW_APPLICATION_GRACE;
        let is_outdated = now.since(at) > age_max || self.first_addition_after(at).is_some_and(is_overdue);

        is_outdated.then(|| {
            format!("The changes to the cluster since {at} are only on node {node}. {}.", self.cluster_backup_advice())
        })
    }

    /// The services whose backups are all on the machine that has their data. A service without backups is left out:
    /// it is new, or its users want none.
    fn problems_of_services_on_one_node(&self) -> Vec<String> {
        let mut by_remedy: BTreeMap<(NodeId, String), Vec<String>> = BTreeMap::new();
        for (application, service, _) in self.all_backups() {
            if let [live, other_copies @ ..] = &self.copies_of(application, service)[..]
                && let (CopyKind::Live, &[node]) = (live.kind, &live.nodes[..])
                && !other_copies.is_empty()
                && !other_copies.iter().any(|copy| copy.survives(node))
                && self.schedule_of(application, service).is_some()
            {
                let names = by_remedy.entry((node, self.second_copy_advice(application, service, node))).or_default();
                names.push(format!("`{service}` of `{}`", application.name));
            }
        }

        by_remedy
            .into_iter()
            .map(|((node, remedy), names)| {
                let names = truncate_message(&names.join(", "));
                format!("All copies of {names} are on node {node}, including the backups. {remedy}.")
            })
            .collect()
    }

    /// One sentence for each service whose live data is elsewhere, but whose backups are all on this node.
    pub(crate) fn backups_only_on(&self, node: NodeId) -> Vec<String> {
        let affected = self.all_backups().filter(|(application, service, _)| {
            let (stored, current): (Vec<_>, Vec<_>) =
                self.copies_of(application, service).into_iter().partition(DataCopy::is_stored);
            let any_survives = |copies: &[DataCopy]| copies.iter().any(|copy| copy.survives(node));
            !stored.is_empty() && !any_survives(&stored) && (current.is_empty() || any_survives(&current))
        });

        affected
            .map(|(application, service, _)| {
                format!("The backups of `{service}` of `{}` are only on this node. {USE_A_BUCKET}.", application.name)
            })
            .collect()
    }

    /// The command that makes a copy that survives this node.
    fn second_copy_advice(&self, application: &Application, service: &ServiceName, node: NodeId) -> String {
        let has_other_pacemaker =
            self.nodes.values().any(|other| other.node.id != node && other.has_role(Role::Pacemaker));
        if self.buckets.current.is_none() && !has_other_pacemaker {
            return USE_A_BUCKET.to_owned();
        }
        format!("`pm service backup {} {service}` makes a backup elsewhere", self.application_argument(application.id))
    }
}
