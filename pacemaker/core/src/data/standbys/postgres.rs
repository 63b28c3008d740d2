//! The standby of a managed PostgreSQL: a second instance of the server's application, on another node.
//!
//! ```text
//! Place ─► Joining ─Pair─► Pairing ─Confirm─► InSync ─Promote─► the two change places, and the old primary is Joining
//!             ▲───────────────Unpair────────────┘
//! ```
//! The leader asks the servers for their status, `pacemaker_views::data::standbys::postgres::decision` finds the next
//! step, and [`StepReplication`] records it. Only then do the servers get their new roles.
//!
//! A planned switchover is a `Promote` between `HoldClients` and `ReleaseClients`.
//!
//! **Invariant:** a standby is `InSync` only while its primary cannot acknowledge a commit without it. `Confirm` needs
//! the primary's report for the current epoch, and the primary stops waiting for the standby only in a later epoch.

mod audit;
pub mod destination;

use common::api::services::{EndedOrder, OrderView};
use common::application::{ServiceSpec, VersionSpec};
use common::assignment::ServiceCredentials;
use common::id::{ApplicationId, NodeId, ServiceName};
use common::job::StepName;
use common::protocol::Feature;
use common::replication::CREDENTIAL;
use common::secret::Hidden;
use serde::{Deserialize, Serialize};

use crate::data::archives::plans::is_managed_postgres;
use crate::data::standbys::files::want_file_standby;
use crate::data::upgrades::{self, end_upgrade, rolling};
use crate::data::{file_copies, server_pairs};
use crate::log_command::{AuditMessage, LogCommand};
use crate::lookups::data_owners;
use crate::lookups::service_kinds::{self, check_service};
use crate::records::applications::{Version, VersionTarget};
use crate::records::outcome::{Outcome, Rejection, RejectionCode, stale};
use crate::records::replication::{Replication, StandbyPhase};
use crate::replay::ReplayRule;
use crate::state::State;
use crate::text::truncate_message;
use crate::transition::Transition;

/// Adds or removes the standby of a service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetStandby {
    /// The application that owns the service.
    pub application: ApplicationId,
    /// The service.
    pub service: ServiceName,
    /// True to have a standby.
    pub is_wanted: bool,
    /// True to let an asynchronous standby take over by itself. None leaves that choice as it is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub is_automatic: Option<bool>,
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
    /// The new connections of applications wait, because a switchover is due.
    HoldClients,
    /// The waiting connections continue: the new primary has its role, or the switchover is no longer due.
    ReleaseClients,
    /// The standby becomes the primary, because the application reaches only the standby.
    Follow,
}

impl LogCommand for SetStandby {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let service = &self.service;
        let text = match (self.is_wanted, self.is_automatic) {
            (false, _) => format!("removed the standby of `{service}`"),
            (true, None) => format!("added the standby of `{service}`"),
            (true, Some(true)) => format!("allowed the standby of `{service}` to take over by itself"),
            (true, Some(false)) => format!("made the standby of `{service}` wait for a person to take over"),
        };
        Some(AuditMessage::application(self.application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let state = &*change.state;
        let service = &self.service;
        let owner = state.find_application(self.application)?;
        owner.check_not_managed()?;
        check_service(owner, service)?;

        let Ok(files_owner) = data_owners::owner_of_files(state, owner, service).map(|(owner, _)| owner.id) else {
            let reason =
                format!("`{service}` cannot have a standby, because its data is not on a machine of the cluster");
            return Err(RejectionCode::Invalid.with(reason));
        };

        let is_postgres = is_managed_postgres(state, owner.id, service);
        if is_postgres && self.is_wanted && self.is_automatic == Some(false) {
            let reason = format!("the standby of `{service}` has every write, so it always takes over by itself");
            return Err(RejectionCode::Invalid.with(reason));
        }
        if !is_postgres {
            if !state.follows(ReplayRule::FileStandby) {
                let reason = format!(
                    "`{service}` cannot have a standby until all pacemakers are upgraded, because it is not \
                     a PostgreSQL"
                );
                return Err(RejectionCode::Invalid.with(reason));
            }
            data_owners::check_not_moving(state, owner, service)?;
        }

        want_standby_of(change, owner.id, &self.service, self.is_wanted);
        if !is_postgres && let Some(is_automatic) = self.is_automatic {
            file_copies::update_file_standby(change, files_owner, |record| {
                record.is_automatic = is_automatic && record.is_wanted;
            });
        }
        Ok(Outcome::Done)
    }
}

impl LogCommand for StepReplication {
    fn needs(&self) -> Option<Feature> {
        (self.step == ReplicationStep::Follow).then_some(Feature::BrokenLinks)
    }

    fn audit(&self, state: &State) -> Option<AuditMessage> {
        audit::describe_step(state, self)
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let server = change.state.find_application(self.server)?;
        let current = server.replication.as_deref().filter(|record| record.epoch == self.epoch);
        let (Some(mut record), Some(mut primary)) = (current.cloned(), server.data_node) else {
            return Err(stale("the roles of the servers have changed"));
        };

        if let Some(release) = rolling::rolls_to(server)
            && let Some(order) = server.upgrade.as_ref().map(|upgrade| upgrade.order)
        {
            if self.step == ReplicationStep::UpdateStandby {
                rolling::restart_standby(change, self.server, Some(release));
                return Ok(Outcome::Done);
            }
            if let ReplicationStep::EndUpdate(failure) = &self.step {
                end_upgrade(change, self.server, order, failure.clone());
                return Ok(Outcome::Done);
            }
        }

        let owner = server
            .serves
            .as_ref()
            .and_then(|served| Some((change.state.applications.get(&served.application)?, served)));
        let is_exchanging = owner.is_some_and(|(owner, served)| owner.exchange_stage(&served.service).is_some());
        if is_exchanging && self.step == ReplicationStep::Pair {
            return Err(stale("the primary is getting other data"));
        }

        if self.step == ReplicationStep::Follow {
            if !record.may_follow(change.now()) {
                return Err(stale("the database has just followed its application"));
            }
            record.followed_at = Some(change.now());
        }

        let has_new_roles = apply_step(&mut record, &self.step, &mut primary)?;
        if record.members().any(|node| !change.state.is_node(node)) {
            return Err(stale("the node was removed"));
        }

        if has_new_roles {
            server_pairs::next_epoch(change, &mut record);
        }
        if let ReplicationStep::EndMove(failure) = &self.step {
            end_switchover(change, self.server, failure.as_deref());
        }

        let record = (self.step != ReplicationStep::Finish).then_some(record);
        server_pairs::set_servers(change, self.server, primary, record);
        Ok(Outcome::Done)
    }
}

/// Takes a step. Returns true if it changes a role.
fn apply_step(replication: &mut Replication, step: &ReplicationStep, primary: &mut NodeId) -> Result<bool, Rejection> {
    match (step, replication.standby, replication.phase) {
        (ReplicationStep::Place(node), ..) if replication.is_wanted && node != primary => {
            replace_standby(replication, Some(*node));
        }
        (ReplicationStep::Pair, Some(_), StandbyPhase::Joining) => {
            replication.phase = StandbyPhase::Pairing;
        }
        (ReplicationStep::Unpair, ..) => replication.phase = StandbyPhase::Joining,
        (ReplicationStep::Promote(_) | ReplicationStep::Follow, Some(standby), StandbyPhase::InSync) => {
            replication.standby = Some(std::mem::replace(primary, standby));
            replication.phase = StandbyPhase::Joining;
        }
        (ReplicationStep::Adopt(node, epoch), ..) => {
            if node != primary {
                replace_standby(replication, Some(std::mem::replace(primary, *node)));
                replication.retired.remove(node);
            }
            replication.epoch = *epoch;
            replication.phase = StandbyPhase::Joining;
        }
        _ => {
            record_step(replication, step)?;
            return Ok(false);
        }
    }

    Ok(true)
}

/// Takes a step that changes no role.
fn record_step(replication: &mut Replication, step: &ReplicationStep) -> Result<(), Rejection> {
    match (step, replication.phase) {
        (ReplicationStep::Confirm, StandbyPhase::Pairing) => replication.phase = StandbyPhase::InSync,
        (ReplicationStep::HoldClients, StandbyPhase::InSync) => replication.holds_clients = true,
        (ReplicationStep::ReleaseClients, _) => replication.holds_clients = false,
        (ReplicationStep::Forget(node), _) => replication.retired.retain(|retired| retired != node),
        (ReplicationStep::EndMove(_), _) if replication.destination.is_some() => {
            replication.destination = None;
        }
        (ReplicationStep::Report(trouble), _) => {
            replication.trouble = trouble.as_deref().map(truncate_message);
        }
        (ReplicationStep::Finish, _) if !replication.is_wanted && replication.retired.is_empty() => {}
        _ => return Err(stale("the standby is in another phase")),
    }

    Ok(())
}

/// Retires the standby, and lets a node take its place.
fn replace_standby(replication: &mut Replication, node: Option<NodeId>) {
    replication.retired.extend(std::mem::replace(&mut replication.standby, node));
    replication.retired.retain(|retired| Some(*retired) != node);
    replication.phase = StandbyPhase::Joining;
    replication.trouble = None;
}

/// True if a manifest asks for the standby of a service. All directories of an application share one.
fn has_standby_key(spec: &VersionSpec, service: &ServiceSpec) -> bool {
    if service.is_directory() {
        spec.services.iter().any(|directory| directory.is_directory() && (directory.standby || spec.standby))
    } else {
        spec.services.iter().any(|listed| listed.name == service.name && listed.standby)
    }
}

/// Adds or removes each standby whose `standby` key differs from the last manifest that got its services. Only a
/// changed key counts, so that deployments do not undo `pm service standby`.
///
/// Returns the credentials with the mark that makes processes follow a failover.
pub(crate) fn follow_standby_keys(
    change: &mut Transition<'_>,
    target: VersionTarget,
    mut all_credentials: ServiceCredentials,
) -> ServiceCredentials {
    let id = target.application;
    let Some(owner) = change.state.applications.get(&id) else {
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
            want_standby_of(change, id, name, is_wanted);
        }

        if service_kinds::wants_standby(change.state, id, name)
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
fn want_standby_of(change: &mut Transition<'_>, id: ApplicationId, service: &ServiceName, is_wanted: bool) {
    let state = &*change.state;
    let Some(application) = state.applications.get(&id) else {
        return;
    };
    let Ok((owner, _)) = data_owners::owner_of_files(state, application, service) else {
        return;
    };

    let is_postgres = is_managed_postgres(state, id, service);
    if is_postgres {
        want_standby(change, owner.id, is_wanted);
    } else if state.follows(ReplayRule::FileStandby) && owner.outgoing_move().is_none() {
        want_file_standby(change, owner.id, is_wanted);
    }
}

/// Adds or removes the standby of a managed PostgreSQL server.
fn want_standby(change: &mut Transition<'_>, id: ApplicationId, is_wanted: bool) {
    let Some(server) = change.state.applications.get(&id) else {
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
    replace_standby(&mut record, None);
    server_pairs::next_epoch(change, &mut record);

    if record.destination.take().is_some() {
        end_switchover(change, id, Some("the standby was removed"));
    }
    server_pairs::set_servers(change, id, primary, Some(record));
}

/// Begins to move a primary that has a standby.
pub(crate) fn begin_switchover(
    change: &mut Transition<'_>,
    id: ApplicationId,
    node: NodeId,
) -> Result<Outcome, Rejection> {
    destination::check_destination(change.state, change.state.find_application(id)?, node)?;

    if let Some(server) = change.application(id) {
        if let Some(backups) = upgrades::directory_backups(server) {
            backups.orders = backups.orders.saturating_add(1);
        }
        if let Some(record) = &mut server.replication {
            record.destination = Some(node);
        }
    }

    Ok(Outcome::Done)
}

/// Gives up the move of a primary.
pub(crate) fn cancel_switchover(change: &mut Transition<'_>, id: ApplicationId, reason: &str) {
    if let Some(record) = change.application(id).and_then(|server| server.replication.as_mut()) {
        record.destination = None;
    }
    end_switchover(change, id, Some(reason));
}

/// Records the outcome of the move of a primary as the outcome of the server's last order.
fn end_switchover(change: &mut Transition<'_>, id: ApplicationId, failure: Option<&str>) {
    let at = change.now();
    if let Some(backups) = change.application(id).and_then(upgrades::directory_backups) {
        let failure = failure.map(truncate_message);
        backups.ended =
            Some(EndedOrder { order: backups.orders, at, failure, task: Some(OrderView::Move), restored: None });
    }
}

/// Takes a node that is being removed out of all pairs. If it has a primary, a standby that is in sync takes over.
pub(crate) fn remove_from_pairs(change: &mut Transition<'_>, node: NodeId) {
    let affected: Vec<_> = change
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
                end_switchover(change, id, Some("the machine of the primary was removed"));
            }
        }

        record.retired.remove(&node);
        if had_role {
            record.standby = None;
            record.phase = StandbyPhase::Joining;
            server_pairs::next_epoch(change, &mut record);
        }
        server_pairs::set_servers(change, id, primary, Some(record));
    }
}

/// True while a deployment whose manifest adds a standby waits for its services. The server must restart behind its
/// gate then, and not later during a migration.
pub fn is_adding_standby(state: &State, application: ApplicationId, service: &ServiceName) -> bool {
    let Some(owner) = state.applications.get(&application) else {
        return false;
    };
    let is_deploying = owner.job.is_some();
    if !is_deploying || !state.follows(ReplayRule::DataJobs) || !is_managed_postgres(state, application, service) {
        return false;
    }

    let Some(newest) = owner.versions.values().next_back() else {
        return false;
    };

    // A release that was only built for a rehearsal lacks its services too, but no job waits for them.
    let is_providing = state
        .running_job(owner)
        .is_some_and(|record| record.job.version_number == newest.number && record.step() == Some(StepName::Services));
    if state.follows(ReplayRule::Rehearsals) && !is_providing {
        return false;
    }

    let has_standby =
        |version: &Version| version.spec.services.iter().any(|spec| spec.name == *service && spec.standby);
    let is_waiting = newest.credentials.is_none();
    let had_standby = owner.versions.values().rfind(|version| version.credentials.is_some()).is_some_and(has_standby);

    is_waiting && has_standby(newest) && !had_standby
}
