//! The cost of losing a machine for each service, and the commands that help.

use std::collections::BTreeMap;

use common::api::data_copies::{CopyKind, DataCopy};
use common::id::{NodeId, ServiceName};
use common::node::Role;

use crate::limits::MESSAGE_MAX_BYTES;
use crate::records::applications::Application;
use crate::state::State;
use crate::text::truncate;

/// The way to get backups off the machines.
const USE_A_BUCKET: &str = "`pm cluster bucket s3://BUCKET --access-key NAME` keeps backups elsewhere, and `pm cluster backup --every 1d` the cluster's own";

/// The consequence of losing the machine that has a service's data.
pub(crate) struct DataRisk {
    cost: String,
    pub(crate) advice: Option<String>,
}

impl DataRisk {
    /// The cost, followed by the advice.
    pub(crate) fn describe(&self) -> String {
        let advice = self.advice.as_ref();
        advice.map_or_else(
            || self.cost.clone(),
            |advice| format!("{} {advice}", self.cost),
        )
    }
}

impl State {
    /// The risk to a service's data. None if the loss of its machine would cost no data.
    pub(crate) fn risk_of(
        &self,
        application: &Application,
        service: &ServiceName,
    ) -> Option<DataRisk> {
        let copies = self.copies_of(application, service);
        let (live, others) = copies
            .split_first()
            .filter(|(first, _)| first.kind == CopyKind::Live)?;
        let (node, typed) = (*live.nodes.first()?, self.typed(application.id));
        let Some(fallback) = others.iter().find(|copy| copy.survives(node)) else {
            let backups = if others.is_empty() {
                "It has no backup"
            } else {
                "Its backups are only on the same machine"
            };
            return Some(DataRisk {
                cost: format!("{backups}, so everything is lost with node {node}."),
                advice: Some(format!(
                    "{}.",
                    self.second_copy_advice(application, service, node)
                )),
            });
        };
        if fallback.kind == CopyKind::Standby {
            let cost = format!(
                "If node {node} is lost, so are the changes since {}: `pm service takeover {typed} {service}` continues with the standby.",
                fallback.at?
            );
            return Some(DataRisk { cost, advice: None });
        }
        let cost = format!(
            "If node {node} is lost, so are the changes since {}: `pm node remove {node}` and `pm service restore {typed} {service}` bring back the rest from {}.",
            fallback.at?,
            fallback.name()
        );
        let (owner, _) = self.owner_of_files(application, service).ok()?;
        let has_standby = self.standby_view(owner).is_some();
        let advice = (!has_standby)
            .then(|| format!("`pm service standby {typed} {service}` adds a standby."));
        Some(DataRisk { cost, advice })
    }

    /// The services whose backups are all on the machine that has their data. One without backups is new, or its users
    /// want none.
    #[must_use]
    pub fn copy_problems(&self) -> Vec<String> {
        let mut by_remedy: BTreeMap<(NodeId, String), Vec<String>> = BTreeMap::new();
        for (application, service, _) in self.all_backups() {
            if let [live, others @ ..] = &self.copies_of(application, service)[..]
                && let (CopyKind::Live, &[node]) = (live.kind, &live.nodes[..])
                && !others.is_empty()
                && !others.iter().any(|copy| copy.survives(node))
                && self.schedule_of(application, service).is_some()
            {
                let names = by_remedy
                    .entry((node, self.second_copy_advice(application, service, node)))
                    .or_default();
                names.push(format!("`{service}` of `{}`", application.name));
            }
        }
        let problems = by_remedy.into_iter().map(|((node, remedy), names)| {
            let names = truncate(&names.join(", "), MESSAGE_MAX_BYTES);
            format!("All copies of {names} are on node {node}, including the backups. {remedy}.")
        });
        problems.collect()
    }

    /// One sentence for each service whose live data is elsewhere, but whose backups are all on this node.
    pub(crate) fn backups_only_on(&self, node: NodeId) -> Vec<String> {
        let affected = self.all_backups().filter(|(application, service, _)| {
            let (stored, current): (Vec<_>, Vec<_>) = self
                .copies_of(application, service)
                .into_iter()
                .partition(DataCopy::is_stored);
            let any_survives = |copies: &[DataCopy]| copies.iter().any(|copy| copy.survives(node));
            !stored.is_empty()
                && !any_survives(&stored)
                && (current.is_empty() || any_survives(&current))
        });
        affected
            .map(|(application, service, _)| {
                format!(
                    "The backups of `{service}` of `{}` are only on this node. {USE_A_BUCKET}.",
                    application.name
                )
            })
            .collect()
    }

    /// The command that makes a copy that survives this node.
    fn second_copy_advice(
        &self,
        application: &Application,
        service: &ServiceName,
        node: NodeId,
    ) -> String {
        let has_other_pacemaker = self
            .nodes
            .values()
            .any(|one| one.node.id != node && one.has_role(Role::Pacemaker));
        if self.buckets.current.is_none() && !has_other_pacemaker {
            return USE_A_BUCKET.to_owned();
        }
        format!(
            "`pm service backup {} {service}` makes a backup elsewhere",
            self.typed(application.id)
        )
    }
}
