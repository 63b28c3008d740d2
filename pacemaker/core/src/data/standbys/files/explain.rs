//! Explains the standby of files: in `pm service show`, `pm why`, the cluster's status and notifications.

use common::api::standby::StandbyView;
use common::id::{ApplicationId, NodeId, ServiceName};
use common::time::{Span, Timestamp};

use super::takeover::TakeoverPlan;
use crate::limits::STANDBY_AGE_MAX;
use crate::records::applications::Application;
use crate::state::State;

/// The problem of a standby of files.
pub(crate) struct StandbyProblem {
    /// The cause of its alert.
    pub(crate) cause: &'static str,
    /// The summary of its alert.
    pub(crate) summary: &'static str,
    /// The sentences that explain it.
    pub(crate) text: String,
}

impl State {
    /// The service by which users know the files of an application, and the application that it belongs to.
    pub(crate) fn service_with_files(&self, id: ApplicationId) -> Option<(ApplicationId, &ServiceName)> {
        let owner = self.applications.get(&id)?;
        let (application, service) = self.owning_service(owner, owner.directory_names().next()?)?;
        Some((application.id, service))
    }

    /// The standby of an application's files, if one is wanted.
    pub(crate) fn file_standby_view(&self, owner: &Application) -> Option<StandbyView> {
        let record = &owner.file_standby;
        if !record.is_wanted {
            return None;
        }
        let primary = owner.data_node?;

        let mut parts = vec![format!("the live data is on {}", self.describe_node(primary))];
        if let Some((copy, at)) = record.complete {
            parts.push(format!("its standby on {} has all writes before {at}", self.describe_node(copy.node)));
        }
        match (record.target, record.complete) {
            (None, None) => parts.push("it has no standby yet".to_owned()),
            (Some(target), complete) if complete.is_none_or(|(copy, _)| copy != target) => {
                parts.push(format!("{} is getting its first copy", self.describe_node(target.node)));
            }
            _ => {}
        }
        for node in record.former.keys() {
            parts.push(format!("the old data on {} has not been kept as a backup yet", self.describe_node(*node)));
        }

        Some(StandbyView {
            primary,
            node: record.complete.map(|(copy, _)| copy).or(record.target).map(|copy| copy.node),
            is_in_sync: false,
            at: record.complete.map(|(_, at)| at),
            awaits_takeover: self.check_takeover(owner).is_ok(),
            summary: parts.join("; "),
            trouble: self.describe_last_copy(owner).or_else(|| record.trouble.clone()),
        })
    }

    /// The command that lets a standby take over.
    pub(crate) fn takeover_command(&self, owner: ApplicationId) -> Option<String> {
        let (application, service) = self.service_with_files(owner)?;
        Some(format!("`pm service takeover {} {service}`", self.application_argument(application)))
    }

    /// Advice for taking over with the standby of files whose machine is down. None if a takeover is not possible.
    pub(crate) fn takeover_advice(&self, owner: &Application) -> Option<String> {
        let TakeoverPlan { copy, at, .. } = self.check_takeover(owner).ok()?;
        Some(format!(
            "{} continues with the standby on {}, which has all writes before {at}",
            self.takeover_command(owner.id)?,
            self.describe_node(copy.node)
        ))
    }

    /// For files whose machine is down: the advice for a takeover, or why their complete copy cannot take over now.
    pub(crate) fn describe_last_copy(&self, owner: &Application) -> Option<String> {
        let is_down = owner.data_node.is_some_and(|node| self.is_silent(node));
        if !is_down || owner.file_standby.complete.is_none() {
            return None;
        }

        self.takeover_advice(owner).or_else(|| self.check_takeover(owner).err())
    }

    /// The age of each complete copy, with the service that users know it by.
    pub fn standby_ages(&self, now: Timestamp) -> impl Iterator<Item = (ApplicationId, &ServiceName, Span)> {
        self.applications.values().filter_map(move |owner| {
            let (_, at) = owner.file_standby.complete?;
            let (application, service) = self.service_with_files(owner.id)?;
            Some((application, service, now.since(at)))
        })
    }

    /// One sentence for each standby of files that the loss of a node concerns.
    pub fn standbys_after_losing(&self, node: NodeId, now: Timestamp) -> Vec<String> {
        self.applications
            .values()
            .filter_map(|owner| {
                let (copy, at) = owner.file_standby.complete?;
                let (application, service) = self.service_with_files(owner.id)?;
                let name = format!("`{service}` of `{}`", self.application_argument(application));
                if copy.node == node {
                    return Some(format!("{name} would have no standby until another node has a copy."));
                }

                let command = self.takeover_command(owner.id)?;
                let age = now.since(at).rounded();
                (owner.data_node == Some(node)).then(|| {
                    format!("{name} would wait for {command}. Its standby on node {} is {age} old.", copy.node)
                })
            })
            .collect()
    }

    /// The problem of a standby of files, if it has one.
    pub(crate) fn file_standby_problem(&self, owner: &Application, now: Timestamp) -> Option<StandbyProblem> {
        let record = &owner.file_standby;
        if !record.is_wanted {
            return None;
        }

        let (application, service) = self.service_with_files(owner.id)?;
        let name = format!("`{service}` of `{}`", self.application_argument(application));
        let age = record.complete.map(|(_, at)| now.since(at));

        if let Some(advice) = self.takeover_advice(owner)
            && let Some(age) = age
        {
            let node = self.describe_node(owner.data_node?);
            let age = age.rounded();
            let text = format!(
                "{name} is on {node}, which does not respond. Its standby is {age} old. \
                 Start that machine, or give up the later writes: {advice}."
            );
            return Some(StandbyProblem { cause: "takeover", summary: "waits for a takeover", text });
        }

        let state = match age {
            Some(age) if age > STANDBY_AGE_MAX => format!("is {} old", age.rounded()),
            None if record.trouble.is_some() => "has no copy".to_owned(),
            _ => return None,
        };
        let reason = self.file_standby_view(owner)?.trouble.map(|reason| format!(": {reason}"));
        let text = format!("The standby of {name} {state}{}.", reason.unwrap_or_default());
        Some(StandbyProblem { cause: "standby", summary: "has a standby that is behind", text })
    }

    /// One text for each standby of files that is behind, or waits to take over.
    pub fn problems_of_file_standbys(&self, now: Timestamp) -> Vec<String> {
        self.applications
            .values()
            .filter_map(|owner| self.file_standby_problem(owner, now))
            .map(|problem| problem.text)
            .collect()
    }
}
