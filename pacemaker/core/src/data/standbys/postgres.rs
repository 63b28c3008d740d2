//! The standby of a managed PostgreSQL: a second instance of the server's application, on another node.
//!
//! ```text
//! Place ─► Joining ─Pair─► Pairing ─Confirm─► InSync ─Promote─► the two change places, and the old primary is Joining
//!             ▲───────────────Unpair────────────┘
//! ```
//! The leader asks the servers for their status, `decision` finds the next step, and [`StepReplication`] records it.
//! Only then do the servers get their new roles. `explain` describes the state to users.
//!
//! **Invariant:** a standby is `InSync` only while its primary cannot acknowledge a commit without it. `Confirm` needs
//! the primary's report for the current epoch, and the primary stops waiting for the standby only in a later epoch.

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
    /// The standby is on this node from now on. The previous standby retires.
    Place(NodeId),
    /// Commits wait for the standby.
    Pair,
    /// The standby has every acknowledged write.
    Confirm,
    /// The primary continues alone.
    Unpair,
    /// The standby becomes the primary, for this reason.
    Promote(String),
    /// This server is the primary in this later epoch. The cluster forgot that when it was restored from a backup.
    Adopt(NodeId, u64),
    /// This retired server has deleted its data.
    Forget(NodeId),
    /// A move has ended, with the reason if it has failed.
    EndMove(Option<String>),
    /// The problem that users are shown has changed.
    Report(Option<String>),
    /// No standby is wanted, and the primary knows that.
    Finish,
    /// The standby starts again with the release of a minor update.
    UpdateStandby,
    /// A minor update has ended, with the reason if it has failed.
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
        let state = &*change.state;
        let service = &self.service;
        let owner = state.find_application(self.application)?;
        owner.check_not_managed()?;
        check_service(owner, service)?;

        if state.owner_of_files(owner, service).is_err() {
            let reason =
                format!("`{service}` cannot have a standby, because its data is not on a machine of the cluster");
            return Err(RejectionCode::Invalid.with(reason));
        }

        let is_postgres = state.is_managed_postgres(owner.id, service);
        if !is_postgres {
            if !state.supports(Feature::FileStandby) {
                let reason = format!(
                    "`{service}` cannot have a standby until all pacemakers are upgraded, because it is not \
                     a PostgreSQL"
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
        let current = server.replication.as_deref().filter(|record| record.epoch == self.epoch);
        let (Some(mut record), Some(mut primary)) = (current.cloned(), server.data_node) else {
            return Err(stale("the roles of the servers have changed"));
        };

        if let Some(release) = server.rolls_to()
            && let Some(order) = server.upgrade.as_ref().map(|upgrade| upgrade.order)
        {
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
                self.epoch = *epoch;
                self.phase = StandbyPhase::Joining;
            }
            _ => {
                self.record_step(step)?;
                return Ok(false);
            }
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
        self.phase = StandbyPhase::Joining;
        self.trouble = None;
    }
}

impl Application {
    /// The standby of this managed server, if one is wanted.
    pub(crate) fn wanted_standby(&self) -> Option<&Replication> {
        self.replication.as_deref().filter(|record| record.is_wanted)
    }

    /// Refuses to stop a managed server for a move or an upgrade while its standby is being removed.
    pub(crate) fn check_standby_gone(&self) -> Result<(), Rejection> {
        if self.replication.as_ref().is_none_or(|record| record.is_wanted) {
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
    if service.is_directory() {
        spec.services.iter().any(|directory| directory.is_directory() && (directory.standby || spec.standby))
    } else {
        spec.services.iter().any(|listed| listed.name == service.name && listed.standby)
    }
}

impl Transition<'_> {
    /// Adds or removes each standby whose `standby` key differs from the last manifest that got its services. Only a
    /// changed key counts, so that deployments do not undo `pm service standby`.
    ///
    /// Returns the credentials with the mark that makes processes follow a failover.
    pub(crate) fn follow_standby_keys(
        &mut self,
        target: VersionTarget,
        mut all_credentials: ServiceCredentials,
    ) -> ServiceCredentials {
        let id = target.application;
        let Some(owner) = self.state.applications.get(&id) else {
            return all_credentials;
        };
        let Some(version) = owner.versions.get(&target.version) else {
            return all_credentials;
        };

        let next_spec = version.spec.clone();
        let previous_spec = owner
            .versions
            .values()
            .rfind(|version| version.number != target.version && version.credentials.is_some())
            .map(|version| version.spec.clone());

        for service in &next_spec.services {
            let name = &service.name;
            let is_wanted = has_standby_key(&next_spec, service);
            let was_wanted = previous_spec.as_ref().is_some_and(|spec| has_standby_key(spec, service));
            if is_wanted != was_wanted {
                self.want_standby_of(id, name, is_wanted);
            }

            if self.state.wants_standby(id, name)
                && let Some(credentials) = all_credentials.get_mut(name.as_str())
                && let Some(mut fields) = credentials.reveal().as_object().cloned()
            {
                fields.insert(CREDENTIAL.to_owned(), true.into());
                *credentials = Hidden::new(fields.into());
            }
        }

        all_credentials
    }

    /// Adds or removes the kind of standby that a service can have, if any.
    fn want_standby_of(&mut self, id: ApplicationId, service: &ServiceName, is_wanted: bool) {
        let state = &*self.state;
        let Some(application) = state.applications.get(&id) else {
            return;
        };
        let Ok((owner, _)) = state.owner_of_files(application, service) else {
            return;
        };

        let is_postgres = state.is_managed_postgres(id, service);
        if is_postgres {
            self.want_standby(owner.id, is_wanted);
        } else if state.supports(Feature::FileStandby) && owner.outgoing_move().is_none() {
            self.want_file_standby(owner.id, is_wanted);
        }
    }

    /// Adds or removes the standby of a managed PostgreSQL server.
    fn want_standby(&mut self, id: ApplicationId, is_wanted: bool) {
        let Some(server) = self.state.applications.get(&id) else {
            return;
        };
        let Some(primary) = server.data_node else {
            return;
        };
        if server.wanted_standby().is_some() == is_wanted {
            return;
        }

        let mut record = server.replication.as_deref().cloned().unwrap_or_default();
        record.is_wanted = is_wanted;
        record.replace_standby(None);
        self.next_epoch(&mut record);

        if record.destination.take().is_some() {
            self.end_switchover(id, Some("the standby was removed"));
        }
        self.set_servers(id, primary, Some(record));
    }

    /// Keeps a standby from taking over until it has caught up again, because its primary gets other data.
    pub(crate) fn unpair(&mut self, id: ApplicationId) {
        if let Some(server) = self.state.applications.get(&id)
            && let Some(primary) = server.data_node
            && let Some(mut record) = server.replication.as_deref().cloned()
        {
            record.phase = StandbyPhase::Joining;
            self.next_epoch(&mut record);
            self.set_servers(id, primary, Some(record));
        }
    }

    /// Begins to move a primary that has a standby.
    pub(crate) fn begin_switchover(&mut self, id: ApplicationId, node: NodeId) -> Result<Outcome, Rejection> {
        self.state.check_destination(self.state.find_application(id)?, node)?;

        if let Some(server) = self.application(id) {
            if let Some(backups) = server.directory_backups() {
                backups.orders = backups.orders.saturating_add(1);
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

    /// Records the outcome of the move of a primary as the outcome of the server's last order.
    fn end_switchover(&mut self, id: ApplicationId, failure: Option<&str>) {
        let at = self.now();
        if let Some(backups) = self.application(id).and_then(Application::directory_backups) {
            let failure = failure.map(truncate_message);
            backups.ended =
                Some(EndedOrder { order: backups.orders, at, failure, task: Some(OrderView::Move), restored: None });
        }
    }

    /// Takes a node that is being removed out of all pairs. If it has a primary, a standby that is in sync takes over.
    pub(crate) fn remove_from_pairs(&mut self, node: NodeId) {
        let affected: Vec<_> = self
            .state
            .applications
            .values()
            .filter_map(|server| Some((server.id, server.data_node?, server.replication.as_deref()?.clone())))
            .filter(|(_, primary, record)| *primary == node || record.members().any(|member| member == node))
            .collect();

        for (id, mut primary, mut record) in affected {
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
                record.standby = None;
                record.phase = StandbyPhase::Joining;
                self.next_epoch(&mut record);
            }
            self.set_servers(id, primary, Some(record));
        }
    }

    /// Begins a new epoch. It is at least the index of the log, so epochs also grow when a server gets a new record.
    fn next_epoch(&self, record: &mut Replication) {
        record.epoch = record.epoch.saturating_add(1).max(self.index().0);
    }

    /// Stores the roles, and gives an instance to exactly the nodes that have a role.
    fn set_servers(&mut self, id: ApplicationId, primary: NodeId, record: Option<Replication>) {
        let members: Vec<NodeId> = record.iter().flat_map(Replication::members).collect();
        let old_record = self.state.applications.get(&id).and_then(|server| server.replication.as_deref());
        let former_members: Vec<NodeId> = old_record
            .into_iter()
            .flat_map(Replication::members)
            .filter(|node| *node != primary && !members.contains(node))
            .collect();

        // The assignment of a node names the role of its server, so each of these nodes needs a new assignment.
        let index = self.index();
        for node in members.iter().copied().chain([primary]) {
            if let Some(node) = self.node(node) {
                node.assignment_generation = index;
            }
        }

        let has_standby = record.as_ref().is_some_and(|record| record.standby.is_some());
        let quantity = if has_standby { 2 } else { 1 };
        let primary_key = self.state.nodes.get(&primary).map(|node| node.node.description.key.clone());
        let Some(server) = self.application(id) else {
            return;
        };

        server.data_node = Some(primary);
        server.replication = record.map(Box::new);
        for version in server.versions.values_mut() {
            if primary_key.is_some() {
                version.pin_to_data_node(primary_key.as_deref());
            }
            for count in version.quantities.values_mut() {
                *count = quantity;
            }
        }

        self.assign_member_instances(id, &members, &former_members);
    }

    /// Stops the instances on former members of a pair, and starts an instance on each member that has none.
    fn assign_member_instances(&mut self, id: ApplicationId, members: &[NodeId], former_members: &[NodeId]) {
        let Some(version) = self.state.applications.get(&id).and_then(Application::current_version) else {
            return;
        };
        let target = VersionTarget::new(id, version.number);
        let instance_type = version.quantities.keys().next().cloned();

        let instances = || self.state.instances_of(version).filter(|instance| instance.assigned);
        let missing: Vec<NodeId> =
            members.iter().copied().filter(|node| instances().all(|instance| instance.node != *node)).collect();
        let surplus: Vec<InstanceId> = instances()
            .filter(|instance| former_members.contains(&instance.node))
            .map(|instance| instance.id)
            .collect();

        for instance in surplus {
            self.set_exposure(instance, Exposure::Out);
            self.set_goal(instance, InstanceGoal::Registered, false);
        }
        if let Some(instance_type) = instance_type {
            for node in missing {
                self.add_instance(target, &instance_type, node, InstanceGoal::Running);
            }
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
        let Some(owner) = self.applications.get(&application) else {
            return false;
        };
        let is_deploying = owner.job.is_some();
        if !is_deploying || !self.supports(Feature::DataJobs) || !self.is_managed_postgres(application, service) {
            return false;
        }

        let Some(newest) = owner.versions.values().next_back() else {
            return false;
        };
        let has_standby =
            |version: &Version| version.spec.services.iter().any(|spec| spec.name == *service && spec.standby);
        let is_waiting = newest.credentials.is_none();
        let had_standby =
            owner.versions.values().rfind(|version| version.credentials.is_some()).is_some_and(has_standby);

        is_waiting && has_standby(newest) && !had_standby
    }

    /// True for a service whose managed server should have a standby.
    pub(crate) fn wants_standby(&self, application: ApplicationId, service: &ServiceName) -> bool {
        self.server_of(application, service).and_then(Application::wanted_standby).is_some()
    }
}
