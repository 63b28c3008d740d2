//! Log drains: adding and removing them, assigning them to nodes, and adding up what the nodes report.
//!
//! Hearts do the sending. Their figures are in their reports, and never enter the log.

use common::api::log_drains::LogDrainView;
use common::id::{ApplicationId, InstanceId, LogDrainId, NodeId};
use common::log_drain::{AssignedLogDrain, LogDrainStatus};
use common::node::Role;
use common::protocol::Feature;
use common::secret::Secret;
use serde::{Deserialize, Serialize};

use crate::limits::LOG_DRAINS_PER_APPLICATION_MAX;
use crate::log_command::{AuditMessage, LogCommand};
use crate::node_reports::NodeReports;
use crate::records::log_drains::LogDrain;
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::records::settings::Sealed;
use crate::state::State;
use crate::text::check_text;
use crate::transition::Transition;

/// Adds a log drain. Adding the same URL again changes nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddLogDrain {
    /// The application.
    pub application: ApplicationId,
    /// The receiver's URL.
    pub url: Sealed,
    /// The part of the URL that is not secret.
    pub receiver: String,
}

impl LogCommand for AddLogDrain {
    const NEEDS: Option<Feature> = Some(Feature::LogDrains);

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let text = format!("added a log drain to {}", self.receiver);
        Some(AuditMessage::application(self.application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let state = &*change.state;
        state.find_application(self.application)?;
        check_text("the host of a log drain", &self.receiver)?;

        let existing = state.log_drains(self.application);
        if existing.iter().any(|drain| drain.url == self.url) {
            return Ok(Outcome::Done);
        }
        if existing.len() >= LOG_DRAINS_PER_APPLICATION_MAX {
            let reason = format!(
                "an application can have at most {LOG_DRAINS_PER_APPLICATION_MAX} log drains: remove one first"
            );
            return Err(RejectionCode::LimitExceeded.with(reason));
        }

        change.insert_log_drain(self.application, &self.receiver, &self.url);
        Ok(Outcome::Done)
    }
}

/// Removes a log drain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveLogDrain {
    /// The application.
    pub application: ApplicationId,
    /// The drain.
    pub drain: LogDrainId,
}

impl RemoveLogDrain {
    fn find<'state>(&self, state: &'state State) -> Option<&'state LogDrain> {
        state.log_drains(self.application).iter().find(|drain| drain.id == self.drain)
    }
}

impl LogCommand for RemoveLogDrain {
    const NEEDS: Option<Feature> = Some(Feature::LogDrains);

    fn audit(&self, state: &State) -> Option<AuditMessage> {
        let text = format!("removed the log drain to {}", self.find(state)?.receiver);
        Some(AuditMessage::application(self.application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        change.state.find_application(self.application)?;
        if self.find(change.state).is_none() {
            let drain = self.drain;
            let argument = change.state.application_argument(self.application);
            let reason =
                format!("the application has no log drain {drain}: `pm app log-drain list {argument}` shows them");
            return Err(RejectionCode::Invalid.with(reason));
        }

        change.remove_log_drains(self.application, |id| id == self.drain);
        Ok(Outcome::Done)
    }
}

impl Transition<'_> {
    pub(crate) fn insert_log_drain(&mut self, id: ApplicationId, receiver: &str, url: &Sealed) {
        let state = &*self.state;
        let instances = state.versions_of(id).flat_map(|version| state.instances_of(version));
        let drain = LogDrain {
            id: LogDrainId(state.log_drains.last.saturating_add(1)),
            url: url.clone(),
            receiver: receiver.to_owned(),
            added_by: self.author.clone(),
            newest_instance: InstanceId(state.counters.instance),
            added: self.now(),
            nodes: instances.map(|instance| instance.node).collect(),
        };

        self.renew_assignments(&drain);
        let log_drains = &mut self.state.log_drains;
        log_drains.last = drain.id.0;
        log_drains.by_application.entry(id).or_default().push(drain);
    }

    /// Removes the chosen drains of an application.
    pub(crate) fn remove_log_drains(&mut self, application: ApplicationId, is_chosen: impl Fn(LogDrainId) -> bool) {
        let by_application = &mut self.state.log_drains.by_application;
        let (removed, remaining): (Vec<_>, Vec<_>) =
            by_application.remove(&application).into_iter().flatten().partition(|drain| is_chosen(drain.id));

        if !remaining.is_empty() {
            by_application.insert(application, remaining);
        }

        for drain in &removed {
            self.renew_assignments(drain);
        }
    }

    /// Assigns an application's drains to the node of a new instance, whose assignment changes anyway.
    pub(crate) fn assign_log_drains(&mut self, application: ApplicationId, node: NodeId) {
        let drains = self.state.log_drains.by_application.get_mut(&application);
        for drain in drains.into_iter().flatten() {
            drain.nodes.insert(node);
        }
    }

    fn renew_assignments(&mut self, drain: &LogDrain) {
        let index = self.index();
        for node in &drain.nodes {
            if let Some(node) = self.node(*node) {
                node.assignment_generation = index;
            }
        }
    }
}

impl State {
    /// The log drains of an application, oldest first.
    pub fn log_drains(&self, application: ApplicationId) -> &[LogDrain] {
        self.log_drains.by_application.get(&application).map_or(&[], Vec::as_slice)
    }

    /// True if any application has a log drain.
    pub fn has_log_drains(&self) -> bool {
        !self.log_drains.by_application.is_empty()
    }

    /// The drains in a node's assignment. Their URLs are still sealed.
    pub(crate) fn assigned_log_drains(&self, node: NodeId) -> Vec<AssignedLogDrain> {
        self.log_drains
            .by_application
            .iter()
            .flat_map(|(application, drains)| {
                drains.iter().filter(|drain| drain.nodes.contains(&node)).map(|drain| AssignedLogDrain {
                    id: drain.id,
                    application: *application,
                    url: Secret::new(drain.url.0.clone()),
                    newest_instance: drain.newest_instance,
                    added: drain.added,
                })
            })
            .collect()
    }

    /// A drain as the API shows it.
    pub fn log_drain_view(&self, drain: &LogDrain, reports: &NodeReports) -> LogDrainView {
        let status_on = |node: &NodeId| reports.hearts.get(node)?.report.log_drains.get(&drain.id);
        let nodes = drain.nodes.iter().filter(|node| self.is_node(**node));
        let statuses = nodes.clone().filter_map(|node| Some((*node, status_on(node)?)));
        let total = |metric: fn(&LogDrainStatus) -> u64| {
            statuses.clone().map(|(_, status)| metric(status)).fold(0, u64::saturating_add)
        };

        let errors =
            statuses.clone().filter_map(|(node, status)| Some((node, status.failures, status.last_error.as_ref()?)));
        let worst_error = errors.max_by_key(|(_, failures, error)| (*failures, error.at));

        let is_silent = |node: &&NodeId| {
            let silent_roles = self.silent_roles(**node);
            status_on(node).is_none() || silent_roles.is_some_and(|roles| roles.contains(&Role::Heart))
        };

        LogDrainView {
            id: drain.id,
            receiver: drain.receiver.clone(),
            by: drain.added_by.clone(),
            status: LogDrainStatus {
                sent_lines: total(|status| status.sent_lines),
                waiting_bytes: total(|status| status.waiting_bytes),
                lost_bytes: total(|status| status.lost_bytes),
                failures: worst_error.map_or(0, |(_, failures, _)| failures),
                last_error: worst_error.map(|(_, _, error)| error.clone()),
            },
            error_node: worst_error.map(|(node, _, _)| node),
            silent_nodes: nodes.filter(is_silent).copied().collect(),
        }
    }
}
