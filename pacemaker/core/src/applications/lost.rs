//! Data that was lost with its node. Whatever uses the data waits until a user decides how to continue.
//!
//! ```text
//! RemoveNode ─► lost ─┬─ pm service restore ─────────► another node, with a backup
//!                     ├─ pm service restore --empty ─► another node, without data
//!                     └─ pm node readmit ────────────► the same node, with its data
//! ```
//! The empty server of a database runs during its restore, but the application only learns its address afterwards.

use common::api::nodes::StoredData;
use common::id::{ApplicationId, NodeId, ServiceName, VersionNumber};
use common::protocol::Feature;
use serde::{Deserialize, Serialize};

use crate::log_command::{AuditMessage, LogCommand};
use crate::nodes::{describe_data, workspace_flag};
use crate::records::applications::{Application, LostDirectory, Version};
use crate::records::backups::Backup;
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::records::services::Rotation;
use crate::state::State;
use crate::transition::Transition;

/// Gives up lost data: whatever uses the data starts without it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartEmpty {
    /// The application that owns the service.
    pub application: ApplicationId,
    /// The service.
    pub service: ServiceName,
}

impl LogCommand for StartEmpty {
    const NEEDS: Option<Feature> = Some(Feature::LostData);

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let text = format!("gave up the lost data of `{}`", self.service);
        Some(AuditMessage::application(self.application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let Self { application, service } = self;
        let record = change.state.find_application(*application)?;
        if change.state.is_restoring(record, service) {
            let reason = format!("a backup of `{service}` is being restored: wait until it has finished");
            return Err(RejectionCode::Busy.with(reason));
        }

        if change.state.loss_of(record, service).is_none() {
            if change.state.is_dropped(*application, service) {
                change.recreate_dropped(*application);
                return Ok(Outcome::Done);
            }
            let reason = format!("`{service}` was not lost: it still has its data");
            return Err(RejectionCode::Invalid.with(reason));
        }

        change.place_lost_data(*application, service)?;
        change.clear_loss(*application, service);
        Ok(Outcome::Done)
    }
}

impl Application {
    /// True if a version must not run because one of its directories is lost. Managed servers run anyway, so that a
    /// backup can be restored.
    pub(crate) fn is_missing_data(&self, version: &Version) -> bool {
        self.serves.is_none() && version.directories().any(|directory| self.lost.contains_key(&directory.name))
    }

    /// Directories have no password, so their rotation counts names instead.
    fn rename_directory(&mut self, name: &ServiceName, number: u32) {
        let rotation = Rotation { number, since: VersionNumber(0), retired: number };
        self.rotations.insert(name.clone(), rotation);
    }
}

/// A directory whose data is lost.
pub(crate) struct LostData<'a> {
    /// The application that has the directory: the service's server, if it has one.
    pub(crate) owner: &'a Application,
    /// The name of the directory in its owner.
    pub(crate) name: &'a ServiceName,
    /// The node that had the data.
    pub(crate) node: NodeId,
}

impl State {
    /// The services whose data was lost with a removed node and is still missing.
    pub fn lost_with(&self, node: NodeId) -> Vec<StoredData> {
        self.lost_directories()
            .filter(|lost| lost.node == node)
            .filter_map(|lost| self.stored_data(lost.owner, lost.name))
            .collect()
    }

    /// One sentence for each service with missing data: why, and what to do.
    pub fn problems_of_data(&self) -> Vec<String> {
        let describe = |lost: LostData<'_>| {
            let data = self.stored_data(lost.owner, lost.name)?;
            let reason = self.describe_loss(&data, lost.node);
            Some(format!("The data of {} is missing: {reason}.", describe_data(&data)))
        };
        self.lost_directories().filter_map(describe).chain(self.problems_of_drops()).collect()
    }

    /// Why the data of a service is missing, and what to do. None if it is available.
    pub(crate) fn loss_of(&self, application: &Application, service: &ServiceName) -> Option<String> {
        let LostData { owner, name, node } = self.lost_directory(application, service)?;
        let data = self.stored_data(owner, name)?;
        Some(self.describe_loss(&data, node))
    }

    /// True if the current version uses lost data.
    pub(crate) fn is_missing_data(&self, application: &Application) -> bool {
        application.current_version().is_some_and(|version| self.check_data(application, version).is_err())
    }

    /// Why the server of a service must not be used: its data is missing, and no backup is being restored.
    pub(crate) fn unusable_reason(&self, application: ApplicationId, service: &ServiceName) -> Option<String> {
        let application = self.applications.get(&application)?;
        let reason = self.loss_of(application, service)?;
        (!self.is_restoring(application, service)).then_some(reason)
    }

    /// Refuses a request that needs the data of a service if that data is lost.
    pub(crate) fn check_not_lost(&self, application: &Application, service: &ServiceName) -> Result<(), Rejection> {
        let Some(reason) = self.loss_of(application, service) else { return Ok(()) };
        Err(RejectionCode::DataLost.with(format!("the data of `{service}` is missing: {reason}")))
    }

    /// Refuses a request that needs the services of a version if the data of any of them is lost.
    pub(crate) fn check_data(&self, application: &Application, version: &Version) -> Result<(), Rejection> {
        version.spec.services.iter().try_for_each(|service| self.check_not_lost(application, &service.name))
    }

    /// True if the data of a service is lost, even if it is being restored.
    pub fn is_lost(&self, application: ApplicationId, service: &ServiceName) -> bool {
        self.applications
            .get(&application)
            .is_some_and(|application| self.lost_directory(application, service).is_some())
    }

    /// Refuses to replace lost data if no node could take it. Also refuses if a standby has the data, because that
    /// standby would follow the older data.
    pub(crate) fn check_new_node(&self, application: &Application, service: &ServiceName) -> Result<(), Rejection> {
        let Some(LostData { owner, .. }) = self.lost_directory(application, service) else { return Ok(()) };

        if let Some(advice) = self.describe_last_copy(owner) {
            let argument = self.application_argument(application.id);
            return Err(RejectionCode::Invalid.with(format!(
                "{advice}; to give that copy up instead, run `pm service standby {argument} {service} --off` first"
            )));
        }

        let is_node_removed = owner.data_node.is_some_and(|node| !self.is_node(node));
        if is_node_removed && self.new_node_for(owner).is_none() {
            let name = &owner.name;
            let reason = format!("no node can run `{name}`: `pm why {name}` says what each one lacks");
            return Err(RejectionCode::NotOffered.with(reason));
        }
        Ok(())
    }

    /// Refuses to readmit a removed node while a backup replaces its data.
    pub(crate) fn check_not_restoring(&self, node: NodeId) -> Result<(), Rejection> {
        let restoring = self
            .lost_directories()
            .filter(|lost| lost.node == node)
            .filter_map(|lost| self.owning_service(lost.owner, lost.name))
            .find(|(application, name)| self.is_restoring(application, name));
        let Some((application, service)) = restoring else { return Ok(()) };

        let application = &application.name;
        let reason =
            format!("a backup of `{service}` of `{application}` is being restored: wait until it has finished");
        Err(RejectionCode::Busy.with(reason))
    }

    fn is_restoring(&self, application: &Application, service: &ServiceName) -> bool {
        application
            .backups
            .get(service)
            .and_then(|backups| backups.wanted.as_ref())
            .is_some_and(|wanted| wanted.source().is_some())
    }

    /// Every lost directory, with its application and the node that had it.
    fn lost_directories(&self) -> impl Iterator<Item = LostData<'_>> {
        self.applications
            .values()
            .flat_map(|owner| owner.lost.iter().map(move |(name, lost)| LostData { owner, name, node: lost.node }))
    }

    /// The lost directory of one service.
    pub(crate) fn lost_directory<'a>(
        &'a self,
        application: &'a Application,
        service: &ServiceName,
    ) -> Option<LostData<'a>> {
        let (owner, (name, lost)) = match self.server_of(application.id, service) {
            Some(server) => (server, server.lost.first_key_value()?),
            None => (application, application.lost.get_key_value(service)?),
        };
        Some(LostData { owner, name, node: lost.node })
    }

    fn describe_loss(&self, data: &StoredData, node: NodeId) -> String {
        let owner = self.owner_of_data(data).filter(|owner| self.is_restoring(owner, &data.service));
        if let Some(job) = owner.and_then(|owner| self.job_of_service(owner.id, &data.service)) {
            return format!("it is being restored; `pm job follow {job}` shows the progress");
        }

        let files = self.owner_of_data(data).and_then(|owner| self.owner_of_files(owner, &data.service).ok());
        if let Some(advice) = files.and_then(|(owner, _)| self.describe_last_copy(owner)) {
            return format!("it was on node {node}, which was removed; {advice}");
        }

        let StoredData { workspace, application, service, fallback, .. } = data;
        let restore = format!("pm service restore {application} {service}");
        let workspace = workspace_flag(workspace);
        let backup = fallback.as_ref().map_or_else(
            || "there is no backup".to_owned(),
            |copy| format!("`{restore}{workspace}` restores {}", copy.dated_name()),
        );

        let removed = self.removed_nodes.get(&node);
        let name = removed.map_or_else(String::new, |record| format!(" ({})", record.node.description.name));
        let readmit = if removed.is_some() {
            format!("; if the machine runs again, `pm node readmit {node}` brings the data back")
        } else {
            String::new()
        };

        format!(
            "it was on node {node}{name}, which was removed; {backup}, and `{restore} --empty{workspace}` starts \
             without the data{readmit}"
        )
    }
}

impl Transition<'_> {
    /// Records that the directories of an application were lost with a node.
    pub(super) fn mark_directories_lost(&mut self, id: ApplicationId, node: NodeId) {
        let Some(application) = self.application(id) else {
            return;
        };

        let names: Vec<ServiceName> = application.directory_names().cloned().collect();
        for name in names {
            let number = application.rotations.get(&name).map_or(0, |rotation| rotation.number);
            application.lost.entry(name).or_insert(LostDirectory { node, number });
        }

        self.touch_owner(id);
    }

    /// Chooses another node for lost data, unless that has already happened.
    pub(crate) fn place_lost_data(
        &mut self,
        application: ApplicationId,
        service: &ServiceName,
    ) -> Result<(), Rejection> {
        let record = self.state.find_application(application)?;
        let current = record.current;
        let Some(LostData { owner, .. }) = self.state.lost_directory(record, service) else {
            return Ok(());
        };
        let id = owner.id;
        self.state.check_new_node(record, service)?;
        let Some(removed_node) = owner.data_node.filter(|node| !self.state.is_node(*node)) else {
            return Ok(());
        };

        self.update_file_standby(id, |record| record.target = None);
        self.reassign_files(id, removed_node);

        // The number is a time in seconds, so that no node has an older directory of this name.
        let number = u32::try_from(self.now().0 / 1000).unwrap_or(u32::MAX);
        if let Some(owner) = self.application(id) {
            let names: Vec<ServiceName> = owner.lost.keys().cloned().collect();
            for name in names {
                owner.rename_directory(&name, number);
            }
        }

        if self.state.supports(Feature::SetAsideCopies) {
            self.update_set_aside(id, |backups| backups.retain(Backup::outlives_live_data));
        }
        if let Some(record) = self.application(application)
            && let Some(backups) = record.backups.get_mut(service)
        {
            // The data that earlier restores replaced is on the lost machine.
            backups.kept.retain(Backup::outlives_live_data);
            backups.discarded.clear();
        }

        // Release commands run again: an empty database needs its tables, and an old backup may lack some tables.
        if let Some(current) = current
            && let Some(version) = self.version(application, current)
        {
            version.is_released = false;
        }

        Ok(())
    }

    /// Ends the loss of data that was restored or given up, so that whatever uses the data may run.
    pub(crate) fn clear_loss(&mut self, application: ApplicationId, service: &ServiceName) {
        let Some(record) = self.state.applications.get(&application) else { return };
        let Some(LostData { owner, name, .. }) = self.state.lost_directory(record, service) else { return };
        let id = owner.id;
        let name = name.clone();

        let is_on_managed_server = id != application;
        let has_release_command = record.current_version().is_some_and(|version| version.spec.release.is_some());
        let needs_release = self.state.supports(Feature::DataJobs)
            && is_on_managed_server
            && (!self.state.is_restoring(record, service) || has_release_command);

        if let Some(owner) = self.application(id) {
            owner.lost.remove(&name);
        }
        if needs_release && let Some(record) = self.application(application) {
            record.needs_release = true;
        }

        self.touch_owner(id);
    }

    /// Makes the data of a readmitted node available again. Applications whose data was partly restored elsewhere stay
    /// there.
    pub(crate) fn reinstate_data(&mut self, node: NodeId) {
        let is_wholly_on_node = |application: &&Application| {
            !application.lost.is_empty()
                && application
                    .directory_names()
                    .all(|name| application.lost.get(name).is_some_and(|lost| lost.node == node))
        };
        let reinstated: Vec<ApplicationId> =
            self.state.applications.values().filter(is_wholly_on_node).map(|application| application.id).collect();
        let key = self.state.nodes.get(&node).map(|record| record.node.description.key.clone());

        for id in reinstated {
            if let Some(application) = self.application(id) {
                for (name, lost) in std::mem::take(&mut application.lost) {
                    application.rename_directory(&name, lost.number);
                }
                application.data_node = Some(node);
                for version in application.versions.values_mut() {
                    version.pin_to_data_node(key.as_deref());
                }
            }
            self.touch_owner(id);
        }
    }

    /// Marks the application that uses a managed server as changed, so that its routes and jobs are updated.
    pub(crate) fn touch_owner(&mut self, server: ApplicationId) {
        let owner = self
            .state
            .applications
            .get(&server)
            .and_then(|server| server.serves.as_ref())
            .map(|serves| serves.application);
        if let Some(owner) = owner {
            self.touch_application(owner);
        }
    }
}
