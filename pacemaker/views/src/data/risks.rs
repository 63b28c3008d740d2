//! The cost of losing a machine for each service, and the commands that help.

use std::collections::BTreeMap;

use common::api::data_copies::{CopyKind, DataCopy};
use common::id::{NodeId, ServiceName};
use common::node::Role;
use common::time::{Span, Timestamp};
use pacemaker_core::State;
use pacemaker_core::data::backups::nightly;
use pacemaker_core::lookups::copies::copies_of;
use pacemaker_core::lookups::data_owners;
use pacemaker_core::lookups::rehearsals::is_copy;
use pacemaker_core::nodes::drain;
use pacemaker_core::records::applications::Application;
use pacemaker_core::text::truncate_message;

use crate::data::copies::copies_of_cluster;
use crate::data::standbys::postgres::explain::standby_view;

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
    /// True if none of the data could be brought back.
    pub(crate) loses_everything: bool,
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

/// The risk to a service's data. None if the loss of its machine would cost no data.
pub(crate) fn risk_of(state: &State, application: &Application, service: &ServiceName) -> Option<DataRisk> {
    let copies = copies_of(state, application, service);
    let (live, other_copies) = copies.split_first().filter(|(first, _)| first.kind == CopyKind::Live)?;
    let node = *live.nodes.first()?;
    let name = state.application_argument(application.id);

    let Some(fallback) = other_copies.iter().find(|copy| copy.survives(node)) else {
        let backups =
            if other_copies.is_empty() { "It has no backup" } else { "Its backups are only on the same machine" };
        return Some(DataRisk {
            cost: format!("{backups}, so everything is lost with node {node}."),
            advice: Some(format!("{}.", second_copy_advice(state, application, service, node))),
            loses_everything: true,
        });
    };

    if only_node_of_state(state) == Some(node) {
        return risk_on_last_pacemaker(state, node, other_copies);
    }
    if fallback.kind == CopyKind::Standby {
        let cost = format!(
            "If node {node} is lost, so are the changes since {}: \
             `pm service takeover {name} {service}` continues with the standby.",
            fallback.at?
        );
        return Some(DataRisk { cost, advice: None, loses_everything: false });
    }

    let cost = format!(
        "If node {node} is lost, so are the changes since {}: \
         `pm node remove {node}` and `pm service restore {name} {service}` bring back the rest from {}.",
        fallback.at?,
        fallback.name()
    );
    let cost = match copies_of_cluster(state).first()?.nodes[..] {
        [first, second] if first == node || second == node => {
            format!("{cost} If the other pacemaker only stands by, run `pm cluster recover` there first.")
        }
        _ => cost,
    };

    let (owner, _) = data_owners::owner_of_files(state, application, service).ok()?;
    let has_standby = standby_view(state, owner).is_some();
    let advice = (!has_standby).then(|| format!("`pm service standby {name} {service}` adds a standby."));
    Some(DataRisk { cost, advice, loses_everything: false })
}

/// The risk to data on the only pacemaker. Every command but `pm up --restore` would need that machine.
fn risk_on_last_pacemaker(state: &State, node: NodeId, copies: &[DataCopy]) -> Option<DataRisk> {
    let surviving = copies.iter().find(|copy| copy.is_stored() && copy.survives(node));
    Some(match surviving {
        Some(copy) if cluster_backup_time(state).is_some() => DataRisk {
            cost: format!(
                "If node {node} is lost, so are the changes since {}: \
                 `pm up USER@HOST --restore FILE` brings back the cluster, and the rest from {}.",
                copy.at?,
                copy.name()
            ),
            advice: None,
            loses_everything: false,
        },
        _ => DataRisk {
            cost: format!(
                "Node {node} is the only pacemaker, and without a backup of the cluster, no command could bring \
                 the data back."
            ),
            advice: Some(format!("{}.", cluster_backup_advice(state))),
            loses_everything: true,
        },
    })
}

/// True if a single voter is worth a warning, because the cluster once had more and the risk is not accepted.
pub fn expects_redundancy(state: &State) -> bool {
    (state.was_redundant() || drain::has_redundant_pacemakers(state)) && !state.cluster_backups().is_risk_accepted
}

/// The node that has the only live copy of the cluster's state.
fn only_node_of_state(state: &State) -> Option<NodeId> {
    match copies_of_cluster(state).first()?.nodes[..] {
        [node] => Some(node),
        _ => None,
    }
}

fn cluster_backup_time(state: &State) -> Option<Timestamp> {
    copies_of_cluster(state).iter().find_map(|copy| copy.at)
}

fn cluster_backup_advice(state: &State) -> &'static str {
    if state.buckets().current.is_some() { BACK_UP_CLUSTER } else { USE_A_BUCKET }
}

/// The cost of losing a node for the cluster's state; none if another node also has the state.
pub(crate) fn risk_of_state(state: &State, node: NodeId) -> Option<String> {
    if only_node_of_state(state) != Some(node) {
        return None;
    }

    let risk = format!("The cluster's state, with its code, settings, secrets and users, is only on node {node}");
    Some(match cluster_backup_time(state) {
        Some(at) => {
            format!("{risk}, and its last backup is from {at}: `pm up USER@HOST --restore FILE` brings that back.")
        }
        None => format!("{risk}, and has no backup. {}.", cluster_backup_advice(state)),
    })
}

/// Everything that the loss of one machine would destroy, unless an administrator has accepted that.
pub fn copy_problems(state: &State, now: Timestamp) -> Vec<String> {
    if state.cluster_backups().is_risk_accepted {
        return Vec::new();
    }

    let mut problems = problems_of_services_on_one_node(state);
    problems.extend(problem_of_state(state, now));
    if let Some(last) = problems.last_mut() {
        last.push_str(" To accept this risk, run `pm cluster backup --accept-risk`.");
    }

    problems
}

/// When the first application or service was added after `at`. None if the state is on more than one machine.
fn first_addition_after(state: &State, at: Timestamp) -> Option<Timestamp> {
    only_node_of_state(state)?;

    let permanent = state
        .applications()
        .values()
        .filter(|application| application.expires.is_none() && !is_copy(state, application));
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

fn problem_of_state(state: &State, now: Timestamp) -> Option<String> {
    let node = only_node_of_state(state)?;
    let Some(at) = cluster_backup_time(state) else {
        return risk_of_state(state, node);
    };

    let interval = state.cluster_backups().every.unwrap_or(Span(0));
    let age_max = CLUSTER_BACKUP_AGE_MAX.max(Span(interval.0.saturating_mul(2)));
    // A schedule makes a backup at once, which takes a while.
    let is_overdue = |added: Timestamp| interval == Span(0) || now.since(added) > NEW_APPLICATION_GRACE;
    let is_outdated = now.since(at) > age_max || first_addition_after(state, at).is_some_and(is_overdue);

    is_outdated.then(|| {
        format!("The changes to the cluster since {at} are only on node {node}. {}.", cluster_backup_advice(state))
    })
}

/// The services whose backups are all on the machine that has their data. A service without backups is left out:
/// it is new, or its users want none.
fn problems_of_services_on_one_node(state: &State) -> Vec<String> {
    let mut by_remedy: BTreeMap<(NodeId, String), Vec<String>> = BTreeMap::new();
    for (application, service, _) in nightly::all_backups(state) {
        if let [live, other_copies @ ..] = &copies_of(state, application, service)[..]
            && let (CopyKind::Live, &[node]) = (live.kind, &live.nodes[..])
            && !other_copies.is_empty()
            && !other_copies.iter().any(|copy| copy.survives(node))
            && nightly::schedule_of(state, application, service).is_some()
        {
            let names = by_remedy.entry((node, second_copy_advice(state, application, service, node))).or_default();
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
pub(crate) fn backups_only_on(state: &State, node: NodeId) -> Vec<String> {
    let affected = nightly::all_backups(state).filter(|(application, service, _)| {
        let (stored, current): (Vec<_>, Vec<_>) =
            copies_of(state, application, service).into_iter().partition(DataCopy::is_stored);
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
fn second_copy_advice(state: &State, application: &Application, service: &ServiceName, node: NodeId) -> String {
    let has_other_pacemaker =
        state.node_records().values().any(|other| other.node.id != node && other.has_role(Role::Pacemaker));
    if state.buckets().current.is_none() && !has_other_pacemaker {
        return USE_A_BUCKET.to_owned();
    }
    format!("`pm service backup {} {service}` makes a backup elsewhere", state.application_argument(application.id))
}
