//! Explains the standby of files: in `pm service show`, `pm why`, the cluster's status and notifications.

use common::api::standby::StandbyView;
use common::id::{ApplicationId, NodeId, ServiceName};
use common::time::{Span, Timestamp};

use crate::limits::STANDBY_AGE_MAX;
use crate::records::applications::Application;
use crate::state::State;

impl State {
    /// The service by which users know the files of an application, and the application that it belongs to.
    pub(crate) fn service_with_files(&self, id: ApplicationId) -> Option<(ApplicationId, &ServiceName)> {
        let owner = self.applications.get(&id)?;
        let (user, service) = self.owning_service(owner, owner.directory_names().next()?)?;
        Some((user.id, service))
    }

    /// The standby of an application's files, if one is wanted.
    pub(crate) fn file_standby_view(&self, owner: &Application) -> Option<StandbyView> {
        let record = Some(&owner.file_standby).filter(|record| record.is_wanted)?;
        let primary = owner.data_node?;
        let mut parts = vec![format!("the live data is on {}", self.describe_node(primary))];
        parts.extend(
            record.complete.map(|(copy, at)| {
                format!("its standby on {} has all writes before {at}", self.describe_node(copy.node))
            }),
        );
        match (record.target, record.complete) {
            (None, None) => parts.push("it has no standby yet".to_owned()),
            (Some(target), complete) if complete.is_none_or(|(copy, _)| copy != target) => {
                parts.push(format!("{} is getting its first copy", self.describe_node(target.node)));
            }
            _ => {}
        }
        parts.extend(
            record
                .former
                .keys()
                .map(|node| format!("the old data on {} has not been kept as a backup yet", self.describe_node(*node))),
        );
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
        let (user, service) = self.service_with_files(owner)?;
        Some(format!("`pm service takeover {} {service}`", self.typed(user)))
    }

    /// Advice for taking over with the standby of files whose machine is down. None if a takeover is not possible.
    pub(crate) fn takeover_advice(&self, owner: &Application) -> Option<String> {
        let (_, copy, at) = self.check_takeover(owner).ok()?;
        Some(format!(
            "{} continues with the standby on {}, which has all writes before {at}",
            self.takeover_command(owner.id)?,
            self.describe_node(copy.node)
        ))
    }

    /// The same, or why the complete copy of files whose machine is down cannot take over now.
    pub(crate) fn describe_last_copy(&self, owner: &Application) -> Option<String> {
        owner.file_standby.complete?;
        owner.data_node.filter(|node| self.is_silent(*node))?;
        self.takeover_advice(owner).or_else(|| self.check_takeover(owner).err())
    }

    /// The age of each complete copy, with the service that users know it by.
    pub fn standby_ages(&self, now: Timestamp) -> impl Iterator<Item = (ApplicationId, &ServiceName, Span)> {
        self.applications.values().filter_map(move |owner| {
            let (_, at) = owner.file_standby.complete?;
            let (user, service) = self.service_with_files(owner.id)?;
            Some((user, service, now.since(at)))
        })
    }

    /// One sentence for each standby of files that the loss of a node concerns.
    pub fn standbys_after_losing(&self, node: NodeId, now: Timestamp) -> Vec<String> {
        let sentences = self.applications.values().filter_map(|owner| {
            let (copy, at) = owner.file_standby.complete?;
            let (user, service) = self.service_with_files(owner.id)?;
            let name = format!("`{service}` of `{}`", self.typed(user));
            if copy.node == node {
                return Some(format!("{name} would have no standby until another node has a copy."));
            }
            let (command, age) = (self.takeover_command(owner.id)?, now.since(at).rounded());
            (owner.data_node == Some(node))
                .then(|| format!("{name} would wait for {command}. Its standby on node {} is {age} old.", copy.node))
        });
        sentences.collect()
    }

    /// The problem of a standby of files: its cause, a summary, and sentences.
    pub(crate) fn file_standby_problem(
        &self,
        owner: &Application,
        now: Timestamp,
    ) -> Option<(&'static str, &'static str, String)> {
        let record = Some(&owner.file_standby).filter(|record| record.is_wanted)?;
        let (user, service) = self.service_with_files(owner.id)?;
        let name = format!("`{service}` of `{}`", self.typed(user));
        let age = record.complete.map(|(_, at)| now.since(at));
        if let Some((advice, age)) = self.takeover_advice(owner).zip(age) {
            let (node, age) = (self.describe_node(owner.data_node?), age.rounded());
            let text = format!(
                "{name} is on {node}, which does not respond. Its standby is {age} old. Start that machine, or give up the later writes: {advice}."
            );
            return Some(("takeover", "waits for a takeover", text));
        }
        let state = match age {
            Some(age) if age > STANDBY_AGE_MAX => format!("is {} old", age.rounded()),
            None if record.trouble.is_some() => "has no copy".to_owned(),
            _ => return None,
        };
        let reason = self.file_standby_view(owner)?.trouble.map(|reason| format!(": {reason}"));
        let text = format!("The standby of {name} {state}{}.", reason.unwrap_or_default());
        Some(("standby", "has a standby that is behind", text))
    }

    /// One text for each standby of files that is behind, or waits to take over.
    pub fn problems_of_file_standbys(&self, now: Timestamp) -> Vec<String> {
        let owners = self.applications.values();
        let problems = owners.filter_map(|owner| self.file_standby_problem(owner, now));
        problems.map(|(.., text)| text).collect()
    }
}
