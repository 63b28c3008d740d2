//! The standby of a managed PostgreSQL: a second instance of the server's application, on another node.
//!
//! ```text
//! Place ─► Joining ─Pair─► Pairing ─Confirm─► InSync ─Promote─► the two change places, and the old primary is Joining
//!             ▲───────────────Unpair────────────┘
//! ```
//! The leader asks the servers how they are, `decision` finds the next step, and [`StepReplication`] records it. Only
//! then do the servers get their new roles. `words` explains the state to users.
//!
//! **Invariant:** a standby is `InSync` only while its primary cannot acknowledge a commit without it. `Confirm` needs
//! the primary's word for the current epoch, and the primary stops waiting only in a later one.

mod decision;
mod explain;

use common::api::services::{EndedOrder, OrderView};
use common::application::{ServiceSpec, VersionSpec};
use common::assignment::ServiceCredentials;
use common::id::{ApplicationId, InstanceId, NodeId, ServiceName};
use common::instance::InstanceGoal;
use common::protocol::Feature;
use common::replication::CREDENTIAL;
use common::secret::Hidden;
use serde::{Deserialize, Serialize};

use crate::log_command::{AuditMessage, LogCommand};
use crate::records::applications::{Application, Version, VersionTarget};
use crate::records::instances::Exposure;
use crate::records::outcome::{Outcome, Rejection, RejectionCode, stale};
use crate::records::replication::{Replication, StandbyPhase};
use crate::services::check_service;
use crate::state::State;
use crate::text::truncate_message;
use crate::transition::Transition;

pub use self::decision::{Instruction, ServerNodeReports};

/// Adds or removes the standby of a service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetStandby {
    /// The application that owns the service.
    pub application: ApplicationId,
    /// The service.
    pub service: ServiceName,
    /// True to have a standby.
    pub is_wanted: bool,
}

/// Records a decision of the leader about the servers of a database.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepReplication {
    /// The application that represents the servers.
    pub server: ApplicationId,
    /// The epoch that the decision is based on.
    pub epoch: u64,
    /// The decision.
    pub step: ReplicationStep,
}

/// A decision about the servers of a database.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReplicationStep {
    /// The standby is on this node from now on. The previous one retires.
    Place(NodeId),
    /// Commits wait for the standby.
    Pair,
    /// The standby has every acknowledged write.
    Confirm,
    /// The primary continues alone.
    Unpair,
    /// The standby becomes the primary, for this reason.
    Promote(String),
    /// This server is the primary in this later epoch, which a cluster that was restored from a backup had forgotten.
    Adopt(NodeId, u64),
    /// This retired server has deleted its data.
    Forget(NodeId),
    /// A move has ended, with this failure.
    EndMove(Option<String>),
    /// The problem that users are shown has changed.
    Report(Option<String>),
    /// No standby is wanted, and the primary knows that.
    Finish,
    /// The standby starts again with the release of a minor update.
    UpdateStandby,
    /// A minor update has ended, with this failure.
    EndUpdate(Option<String>),
}

impl LogCommand for SetStandby {
    const NEEDS: Option<Feature> = Some(Feature::DatabaseStandby);

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let verb = if self.is_wanted { "added" } else { "removed" };
        let text = format!("{verb} the standby of `{}`", self.service);
        Some(AuditMessage::application(self.application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let (state, service) = (&*change.state, &self.service);
        let owner = state.find_application(self.application)?;
        owner.check_not_managed()?;
        check_service(owner, service)?;
        if state.owner_of_files(owner, service).is_err() {
            let reason =
                format!("`{service}` cannot have a standby, because its data is not on a machine of the cluster");
            return Err(RejectionCode::Invalid.with(reason));
        }
        if !state.has_archive(owner.id, service) {
            if !state.supports(Feature::FileStandby) {
                let reason = format!(
                    "`{service}` cannot have a standby until all pacemakers are upgraded, because it is not a PostgreSQL"
                );
                return Err(RejectionCode::Invalid.with(reason));
            }
            state.check_not_moving(owner, service)?;
        }
        change.want_standby_of(owner.id, &self.service, self.is_wanted);
        Ok(Outcome::Done)
    }
}

impl LogCommand for StepReplication {
    fn needs(&self) -> Option<Feature> {
        if matches!(self.step, ReplicationStep::UpdateStandby | ReplicationStep::EndUpdate(_)) {
            return Some(Feature::MinorUpdates);
        }
        Some(Feature::DatabaseStandby)
    }

    fn audit(&self, state: &State) -> Option<AuditMessage> {
        state.describe_step(self)
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let server = change.state.find_application(self.server)?;
        let current = server.replication.as_deref().filter(|one| one.epoch == self.epoch);
        let (Some(mut record), Some(mut primary)) = (current.cloned(), server.data_node) else {
            return Err(stale("the roles of the servers have changed"));
        };
        let order = server.upgrade.as_ref().map(|upgrade| upgrade.order);
        if let Some((release, order)) = server.rolls_to().zip(order) {
            if self.step == ReplicationStep::UpdateStandby {
                change.restart_standby(self.server, Some(release));
                return Ok(Outcome::Done);
            }
            if let ReplicationStep::EndUpdate(failure) = &self.step {
                change.end_upgrade(self.server, order, failure.clone());
                return Ok(Outcome::Done);
            }
        }
        let has_new_roles = record.apply_step(&self.step, &mut primary)?;
        if record.members().any(|node| !change.state.is_node(node)) {
            return Err(stale("the node was removed"));
        }
        if has_new_roles {
            change.next_epoch(&mut record);
        }
        if let ReplicationStep::EndMove(failure) = &self.step {
            change.end_switchover(self.server, failure.as_deref());
        }
        let record = (self.step != ReplicationStep::Finish).then_some(record);
        change.set_servers(self.server, primary, record);
        Ok(Outcome::Done)
    }
}

impl Replication {
    /// Takes a step. Returns true if it changes a role.
    fn apply_step(&mut self, step: &ReplicationStep, primary: &mut NodeId) -> Result<bool, Rejection> {
        match (step, self.standby, self.phase) {
            (ReplicationStep::Place(node), ..) if self.is_wanted && node != primary => {
                self.replace_standby(Some(*node));
            }
            (ReplicationStep::Pair, Some(_), StandbyPhase::Joining) => {
                self.phase = StandbyPhase::Pairing;
            }
            (ReplicationStep::Unpair, ..) => self.phase = StandbyPhase::Joining,
            (ReplicationStep::Promote(_), Some(standby), StandbyPhase::InSync) => {
                self.standby = Some(std::mem::replace(primary, standby));
                self.phase = StandbyPhase::Joining;
            }
            (ReplicationStep::Adopt(node, epoch), ..) => {
                if node != primary {
                    self.replace_standby(Some(std::mem::replace(primary, *node)));
                    self.retired.remove(node);
                }
                (self.epoch, self.phase) = (*epoch, StandbyPhase::Joining);
            }
            _ => return self.record_step(step).map(|()| false),
        }
        Ok(true)
    }

    /// Takes a step that changes no role.
    fn record_step(&mut self, step: &ReplicationStep) -> Result<(), Rejection> {
        match (step, self.phase) {
            (ReplicationStep::Confirm, StandbyPhase::Pairing) => self.phase = StandbyPhase::InSync,
            (ReplicationStep::Forget(node), _) => self.retired.retain(|retired| retired != node),
            (ReplicationStep::EndMove(_), _) if self.destination.is_some() => {
                self.destination = None;
            }
            (ReplicationStep::Report(trouble), _) => {
                self.trouble = trouble.as_deref().map(truncate_message);
            }
            (ReplicationStep::Finish, _) if !self.is_wanted && self.retired.is_empty() => {}
            _ => return Err(stale("the standby is in another phase")),
        }
        Ok(())
    }

    /// Retires the standby, and lets a node take its place.
    fn replace_standby(&mut self, node: Option<NodeId>) {
        self.retired.extend(std::mem::replace(&mut self.standby, node));
        self.retired.retain(|retired| Some(*retired) != node);
        (self.phase, self.trouble) = (StandbyPhase::Joining, None);
    }
}

impl Application {
    /// The standby of this managed server, if one is wanted.
    pub(crate) fn wanted_standby(&self) -> Option<&Replication> {
        self.replication.as_deref().filter(|one| one.is_wanted)
    }

    /// Refuses to stop a managed server for a move or an upgrade while its standby is being removed.
    pub(crate) fn check_standby_gone(&self) -> Result<(), Rejection> {
        if self.replication.as_ref().is_none_or(|one| one.is_wanted) {
            return Ok(());
        }
        let reason = format!(
            "the standby of `{}` is still being removed: wait, or if its machine is lost, run `pm node remove`",
            self.name
        );
        Err(RejectionCode::Busy.with(reason))
    }
}

/// True if a manifest asks for the standby of a service. All directories of an application share one.
fn has_standby_key(spec: &VersionSpec, service: &ServiceSpec) -> bool {
    spec.services.iter().any(|one| {
        if service.is_directory() {
            one.is_directory() && (one.standby || spec.standby)
        } else {
            one.name == service.name && one.standby
        }
    })
}

impl Transition<'_> {
    /// Adds or removes the standbys whose key differs from the last manifest that got this far, so that deployments do
    /// not undo `pm service standby`. Returns the credentials with the mark that makes processes follow a failover.
    pub(crate) fn follow_standby_keys(
        &mut self,
        target: VersionTarget,
        mut all: ServiceCredentials,
    ) -> ServiceCredentials {
        let id = target.application;
        let owner = self.state.applications.get(&id);
        let versions = owner.into_iter().flat_map(|owner| owner.versions.values());
        let before = versions.rev().find(|one| one.number != target.version && one.credentials.is_some());
        let before = before.map(|one| one.spec.clone());
        let Some(next) = owner.and_then(|owner| owner.versions.get(&target.version)) else {
            return all;
        };
        let next = next.spec.clone();
        for service in &next.services {
            let name = &service.name;
            let is_wanted = has_standby_key(&next, service);
            if is_wanted != before.as_ref().is_some_and(|spec| has_standby_key(spec, service)) {
                self.want_standby_of(id, name, is_wanted);
            }
            if self.state.wants_standby(id, name)
                && let Some(credentials) = all.get_mut(name.as_str())
                && let Some(mut fields) = credentials.reveal().as_object().cloned()
            {
                fields.insert(CREDENTIAL.to_owned(), true.into());
                *credentials = Hidden::new(fields.into());
            }
        }
        all
    }

    /// Adds or removes the kind of standby that a service can have, if any.
    fn want_standby_of(&mut self, id: ApplicationId, service: &ServiceName, is_wanted: bool) {
        let state = &*self.state;
        let application = state.applications.get(&id);
        let Some((owner, _)) = application.and_then(|one| state.owner_of_files(one, service).ok()) else {
            return;
        };
        if state.has_archive(id, service) {
            self.want_standby(owner.id, is_wanted);
        } else if state.supports(Feature::FileStandby) && owner.outgoing_move().is_none() {
            self.want_file_standby(owner.id, is_wanted);
        }
    }

    fn want_standby(&mut self, id: ApplicationId, is_wanted: bool) {
        let server = self.state.applications.get(&id);
        let server = server.filter(|server| server.wanted_standby().is_some() != is_wanted);
        let Some((record, primary)) = server.and_then(|server| Some((server.replication.clone(), server.data_node?)))
        else {
            return;
        };
        let mut record = Replication { is_wanted, ..*record.unwrap_or_default() };
        record.replace_standby(None);
        self.next_epoch(&mut record);
        if record.destination.take().is_some() {
            self.end_switchover(id, Some("the standby was removed"));
        }
        self.set_servers(id, primary, Some(record));
    }

    /// Keeps a standby from taking over until it has caught up again, because its primary gets other data.
    pub(crate) fn unpair(&mut self, id: ApplicationId) {
        let server = self.state.applications.get(&id);
        if let Some((mut record, primary)) = server.and_then(|server| server.replication.clone().zip(server.data_node))
        {
            record.phase = StandbyPhase::Joining;
            self.next_epoch(&mut record);
            self.set_servers(id, primary, Some(*record));
        }
    }

    /// Begins to move a primary that has a standby.
    pub(crate) fn begin_switchover(&mut self, id: ApplicationId, node: NodeId) -> Result<Outcome, Rejection> {
        self.state.check_destination(self.state.find_application(id)?, node)?;
        if let Some(server) = self.application(id) {
            if let Some(orders) = server.directory_backups() {
                orders.orders = orders.orders.saturating_add(1);
            }
            if let Some(record) = &mut server.replication {
                record.destination = Some(node);
            }
        }
        Ok(Outcome::Done)
    }

    /// Gives up the move of a primary.
    pub(crate) fn cancel_switchover(&mut self, id: ApplicationId, reason: &str) {
        if let Some(record) = self.application(id).and_then(|server| server.replication.as_mut()) {
            record.destination = None;
        }
        self.end_switchover(id, Some(reason));
    }

    fn end_switchover(&mut self, id: ApplicationId, failure: Option<&str>) {
        let at = self.now();
        if let Some(orders) = self.application(id).and_then(Application::directory_backups) {
            let failure = failure.map(truncate_message);
            orders.ended =
                Some(EndedOrder { order: orders.orders, at, failure, task: Some(OrderView::Move), restored: None });
        }
    }

    /// Takes a node that is being removed out of all pairs. A standby that is in sync succeeds a primary there.
    pub(crate) fn remove_from_pairs(&mut self, node: NodeId) {
        let servers = self.state.applications.values();
        let pairs = servers.filter_map(|one| Some((one.id, one.data_node?, one.replication.as_deref()?.clone())));
        let affected = pairs.filter(|(_, primary, record)| *primary == node || record.members().any(|one| one == node));
        for (id, mut primary, mut record) in affected.collect::<Vec<_>>() {
            let had_role = primary == node || record.standby == Some(node);
            if primary == node {
                // Without a successor, the data is lost. Outdated copies stay on their disks, but do not run.
                match record.successor() {
                    Some(successor) => primary = successor,
                    None => record.retired.clear(),
                }
                if record.destination.take().is_some() {
                    self.end_switchover(id, Some("the machine of the primary was removed"));
                }
            }
            record.retired.remove(&node);
            if had_role {
                (record.standby, record.phase) = (None, StandbyPhase::Joining);
                self.next_epoch(&mut record);
            }
            self.set_servers(id, primary, Some(record));
        }
    }

    /// Epochs follow the log, so they also grow from one record of a server to the next.
    fn next_epoch(&self, record: &mut Replication) {
        record.epoch = record.epoch.saturating_add(1).max(self.index().0);
    }

    /// Stores the roles, and gives exactly the nodes that have one an instance.
    fn set_servers(&mut self, id: ApplicationId, primary: NodeId, record: Option<Replication>) {
        let mut missing: Vec<NodeId> = record.iter().flat_map(Replication::members).collect();
        let before = self.state.applications.get(&id).and_then(|server| server.replication.as_deref());
        let mut old_nodes: Vec<NodeId> = before.into_iter().flat_map(Replication::members).collect();
        old_nodes.retain(|node| *node != primary && !missing.contains(node));
        let quantity = if record.as_ref().is_some_and(|one| one.standby.is_some()) { 2 } else { 1 };
        let key = self.state.nodes.get(&primary).map(|node| node.node.description.key.clone());
        // Assignments name the place of each server.
        let index = self.index();
        for node in missing.iter().copied().chain([primary]) {
            if let Some(node) = self.node(node) {
                node.assignment_generation = index;
            }
        }
        let Some(server) = self.application(id) else {
            return;
        };
        (server.data_node, server.replication) = (Some(primary), record.map(Box::new));
        for version in server.versions.values_mut() {
            if key.is_some() {
                version.pin_to_data_node(key.as_deref());
            }
            version.quantities.values_mut().for_each(|count| *count = quantity);
        }
        let server = self.state.applications.get(&id);
        let Some(version) = server.and_then(Application::current_version) else {
            return;
        };
        let instances = || self.state.instances_of(version).filter(|one| one.assigned);
        missing.retain(|node| instances().all(|one| one.node != *node));
        let surplus: Vec<InstanceId> =
            instances().filter(|one| old_nodes.contains(&one.node)).map(|one| one.id).collect();
        let target = VersionTarget::new(id, version.number);
        let instance_type = version.quantities.keys().next().cloned();
        for instance in surplus {
            self.expose(instance, Exposure::Out);
            self.set_goal(instance, InstanceGoal::Registered, false);
        }
        for (node, instance_type) in missing.into_iter().zip(instance_type.iter().cycle()) {
            self.add_instance(target, instance_type, node, InstanceGoal::Running);
        }
    }
}

impl State {
    /// True for a managed server whose clients need no gate.
    pub(crate) fn is_reached_directly(&self, server: &Application) -> bool {
        self.supports(Feature::DirectConnections)
            && server.replication.is_none()
            && server.serves.as_ref().is_some_and(|served| !self.is_adding_standby(served.application, &served.service))
    }

    /// True while a deployment whose manifest adds a standby waits for its services. The server must restart behind its
    /// gate then, and not later during a migration.
    pub fn is_adding_standby(&self, application: ApplicationId, service: &ServiceName) -> bool {
        let owner = self
            .applications
            .get(&application)
            .filter(|one| one.job.is_some() && self.supports(Feature::DataJobs))
            .filter(|_| self.has_archive(application, service));
        let mut versions = owner.into_iter().flat_map(|one| one.versions.values().rev());
        let has_key = |version: &Version| version.spec.services.iter().any(|one| one.name == *service && one.standby);
        versions.next().is_some_and(|newest| newest.credentials.is_none() && has_key(newest))
            && !versions.find(|one| one.credentials.is_some()).is_some_and(has_key)
    }

    /// True for a service whose managed server should have a standby.
    pub(crate) fn wants_standby(&self, application: ApplicationId, service: &ServiceName) -> bool {
        self.server_of(application, service).and_then(Application::wanted_standby).is_some()
    }
}
