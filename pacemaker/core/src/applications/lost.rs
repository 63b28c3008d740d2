//! Data that was lost with its node. What uses it waits until a user decides how to continue.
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

/// Gives up lost data: what uses it starts without it.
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
        let known = change.state.find_application(*application)?;
        if change.state.is_restoring(known, service) {
            let reason = format!("a backup of `{service}` is being restored: wait until it has finished");
            return Err(RejectionCode::Busy.with(reason));
        }
        if change.state.loss_of(known, service).is_none() {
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
        let mut directories = version.directories();
        self.serves.is_none() && directories.any(|one| self.lost.contains_key(&one.name))
    }

    /// Directories have no password, so their rotation counts names instead.
    fn rename_directory(&mut self, name: &ServiceName, number: u32) {
        let rotation = Rotation { number, since: VersionNumber(0), retired: number };
        self.rotations.insert(name.clone(), rotation);
    }
}

impl State {
    /// The services whose data was lost with a removed node and is still missing.
    pub fn lost_with(&self, node: NodeId) -> Vec<StoredData> {
        let lost = self.lost_directories().filter(|(_, _, lost_with)| *lost_with == node);
        lost.filter_map(|(owner, name, _)| self.stored_data(owner, name)).collect()
    }

    /// One sentence for each service with missing data: why, and what to do.
    pub fn problems_of_data(&self) -> Vec<String> {
        let describe = |(owner, name, node): (&Application, &ServiceName, NodeId)| {
            let data = self.stored_data(owner, name)?;
            let reason = self.describe_loss(&data, node);
            Some(format!("The data of {} is missing: {reason}.", describe_data(&data)))
        };
        self.lost_directories().filter_map(describe).chain(self.problems_of_drops()).collect()
    }

    /// Why the data of a service is missing, and what to do. None if it is available.
    pub(crate) fn loss_of(&self, application: &Application, service: &ServiceName) -> Option<String> {
        let (owner, directory, node) = self.lost_directory(application, service)?;
        let data = self.stored_data(owner, directory)?;
        Some(self.describe_loss(&data, node))
    }

    /// True if the current version uses lost data.
    pub(crate) fn is_missing_data(&self, application: &Application) -> bool {
        let current = application.current_version();
        current.is_some_and(|version| self.check_data(application, version).is_err())
    }

    /// Why the server of a service must not be used: its data is missing, and no backup is being restored.
    pub(crate) fn unusable_reason(&self, application: ApplicationId, service: &ServiceName) -> Option<String> {
        let application = self.applications.get(&application)?;
        let reason = self.loss_of(application, service)?;
        (!self.is_restoring(application, service)).then_some(reason)
    }

    /// Refuses a request that needs the data of a service if it is lost.
    pub(crate) fn check_not_lost(&self, application: &Application, service: &ServiceName) -> Result<(), Rejection> {
        self.loss_of(application, service).map_or(Ok(()), |reason| {
            let reason = format!("the data of `{service}` is missing: {reason}");
            Err(RejectionCode::DataLost.with(reason))
        })
    }

    /// Does the same for all services of a version.
    pub(crate) fn check_data(&self, application: &Application, version: &Version) -> Result<(), Rejection> {
        let mut services = version.spec.services.iter();
        services.try_for_each(|one| self.check_not_lost(application, &one.name))
    }

    /// True if the data of a service is lost, even if it is being restored.
    pub fn is_lost(&self, application: ApplicationId, service: &ServiceName) -> bool {
        self.applications.get(&application).is_some_and(|one| self.lost_directory(one, service).is_some())
    }

    /// Refuses to replace lost data if no node could take it, or if a standby has it, which would follow the older data.
    pub(crate) fn check_new_node(&self, application: &Application, service: &ServiceName) -> Result<(), Rejection> {
        let lost = self.lost_directory(application, service).map(|(owner, ..)| owner);
        if let Some(advice) = lost.and_then(|owner| self.describe_last_copy(owner)) {
            let typed = self.typed(application.id);
            return Err(RejectionCode::Invalid.with(format!(
                "{advice}; to give that copy up instead, run `pm service standby {typed} {service} --off` first"
            )));
        }
        let unplaced = lost.filter(|owner| {
            owner.data_node.is_some_and(|node| !self.is_node(node)) && self.new_node_for(owner).is_none()
        });
        unplaced.map_or(Ok(()), |Application { name, .. }| {
            let reason = format!("no node can run `{name}`: `pm why {name}` says what each one lacks");
            Err(RejectionCode::NotOffered.with(reason))
        })
    }

    /// Refuses to readmit a removed node while a backup replaces its data.
    pub(crate) fn check_not_restoring(&self, node: NodeId) -> Result<(), Rejection> {
        let lost = self.lost_directories().filter(|(_, _, lost_with)| *lost_with == node);
        let mut services = lost.filter_map(|(owner, name, _)| self.owning_service(owner, name));
        let restoring = services.find(|(application, name)| self.is_restoring(application, name));
        restoring.map_or(Ok(()), |(application, service)| {
            let application = &application.name;
            let reason =
                format!("a backup of `{service}` of `{application}` is being restored: wait until it has finished");
            Err(RejectionCode::Busy.with(reason))
        })
    }

    fn is_restoring(&self, application: &Application, service: &ServiceName) -> bool {
        let backups = application.backups.get(service);
        let wanted = backups.and_then(|backups| backups.wanted.as_ref());
        wanted.is_some_and(|wanted| wanted.source().is_some())
    }

    /// Every lost directory, with its application and the node that had it.
    fn lost_directories(&self) -> impl Iterator<Item = (&Application, &ServiceName, NodeId)> {
        let owners = self.applications.values();
        owners.flat_map(|owner| {
            let lost = owner.lost.iter();
            lost.map(move |(name, lost)| (owner, name, lost.node))
        })
    }

    /// The lost directory of one service.
    pub(crate) fn lost_directory<'a>(
        &'a self,
        application: &'a Application,
        service: &ServiceName,
    ) -> Option<(&'a Application, &'a ServiceName, NodeId)> {
        let (owner, (name, lost)) = match self.server_of(application.id, service) {
            Some(server) => (server, server.lost.first_key_value()?),
            None => (application, application.lost.get_key_value(service)?),
        };
        Some((owner, name, lost.node))
    }

    fn describe_loss(&self, data: &StoredData, node: NodeId) -> String {
        let owner = self.owner_of_data(data).filter(|owner| self.is_restoring(owner, &data.service));
        if let Some(job) = owner.and_then(|owner| self.job_of_service(owner.id, &data.service)) {
            return format!("it is being restored; `pm job follow {job}` shows the progress");
        }
        let files = self.owner_of_data(data).and_then(|one| self.owner_of_files(one, &data.service).ok());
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
        let readmit = removed.map_or_else(String::new, |_| {
            format!("; if the machine runs again, `pm node readmit {node}` brings the data back")
        });
        format!(
            "it was on node {node}{name}, which was removed; {backup}, and `{restore} --empty{workspace}` starts without the data{readmit}"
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
            let rotation = application.rotations.get(&name);
            let number = rotation.map_or(0, |rotation| rotation.number);
            let lost = LostDirectory { node, number };
            application.lost.entry(name).or_insert(lost);
        }
        self.touch_owner(id);
    }

    /// Chooses another node for lost data, unless that has already happened.
    pub(crate) fn place_lost_data(
        &mut self,
        application: ApplicationId,
        service: &ServiceName,
    ) -> Result<(), Rejection> {
        let known = self.state.find_application(application)?;
        let current = known.current;
        let Some((owner, _, _)) = self.state.lost_directory(known, service) else {
            return Ok(());
        };
        let id = owner.id;
        self.state.check_new_node(known, service)?;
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
            self.update_set_aside(id, |kept| kept.retain(Backup::outlives_live_data));
        }
        if let Some(known) = self.application(application)
            && let Some(backups) = known.backups.get_mut(service)
        {
            // The data that earlier restores replaced is on the lost machine.
            backups.kept.retain(Backup::outlives_live_data);
            backups.discarded.clear();
        }
        // Release commands run again: an empty database needs its tables, and an old backup may lack some.
        let version = current.and_then(|current| self.version(application, current));
        if let Some(version) = version {
            version.is_released = false;
        }
        Ok(())
    }

    /// Ends the loss of data that was restored or given up, so that what uses it may run.
    pub(crate) fn clear_loss(&mut self, application: ApplicationId, service: &ServiceName) {
        let known = self.state.applications.get(&application);
        let lost = known.and_then(|known| self.state.lost_directory(known, service));
        let Some((id, name)) = lost.map(|(owner, name, _)| (owner.id, name.clone())) else {
            return;
        };
        let needs_release = self.state.supports(Feature::DataJobs)
            && id != application
            && known.is_some_and(|known| {
                !self.state.is_restoring(known, service)
                    || known.current_version().is_some_and(|version| version.spec.release.is_some())
            });
        if let Some(owner) = self.application(id) {
            owner.lost.remove(&name);
        }
        if needs_release && let Some(known) = self.application(application) {
            known.needs_release = true;
        }
        self.touch_owner(id);
    }

    /// Makes the data of a readmitted node available again. Applications whose data was partly restored elsewhere stay
    /// there.
    pub(crate) fn reinstate_data(&mut self, node: NodeId) {
        let applications = self.state.applications.values();
        let complete = applications.filter(|one| {
            let mut lost = one.directory_names().map(|name| one.lost.get(name));
            !one.lost.is_empty() && lost.all(|lost| lost.is_some_and(|lost| lost.node == node))
        });
        let complete: Vec<ApplicationId> = complete.map(|one| one.id).collect();
        let key = self.state.nodes.get(&node);
        let key = key.map(|record| record.node.description.key.clone());
        for id in complete {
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
        let server = self.state.applications.get(&server);
        let serves = server.and_then(|server| server.serves.as_ref());
        if let Some(owner) = serves.map(|serves| serves.application) {
            self.application(owner);
        }
    }
}
