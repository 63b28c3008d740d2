//! Moving files to another node: those of an application, or of its managed server.
//!
//! ```text
//! MoveFiles ─► copied while it runs ─► it stops ─► last changes are copied ─► it belongs to the new node ─► it runs
//! ```
//! A move uses an order for backups (`backups`). The files also stay on the old node: if a step fails, or the
//! application does not start on the new node, it runs on the old one again.

use common::id::{ApplicationId, NodeId, ServiceName};
use common::instance::{InstanceGoal, InstanceState};
use common::job::JobKind;
use serde::{Deserialize, Serialize};

use crate::applications::checks::{check_busy, check_idle};
use crate::data::jobs::begin_data_job;
use crate::data::server_pairs;
use crate::data::standbys::postgres;
use crate::log_command::{AuditMessage, LogCommand};
use crate::lookups::credentials::updated_credentials;
use crate::lookups::takeovers::takeover_advice;
use crate::lookups::{copies, data_owners, file_nodes, losses, service_kinds, stored_data};
use crate::records::applications::Application;
use crate::records::backups::orders::{BackupOrder, OrderKind};
use crate::records::instances::Exposure;
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::records::services::Move;
use crate::replay::ReplayRule;
use crate::state::State;
use crate::transition::Transition;

/// Moves a service to another node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveFiles {
    /// The application that owns the service.
    pub application: ApplicationId,
    /// The service.
    pub service: ServiceName,
    /// The target.
    pub node: NodeId,
}

impl LogCommand for MoveFiles {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let text = format!("moved the service `{}` to node {}", self.service, self.node);
        Some(AuditMessage::application(self.application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let state = &*change.state;
        let application = state.find_application(self.application)?;
        check_idle(application)?;
        service_kinds::check_not_shared(state, application, &self.service)?;
        let (owner, service) = data_owners::owner_of_files(state, application, &self.service)?;
        check_busy(owner)?;
        server_pairs::check_standby_gone(owner)?;
        losses::check_not_lost(state, application, &self.service)?;

        // The orders of a service also copy the files of a server that runs from an image.
        let has_image_server = service_kinds::image_server(state, self.application, &self.service).is_some();
        let service_backups = if has_image_server { application.backups.get(&self.service) } else { None };
        let has_order = owner.backups.values().chain(service_backups).any(|backups| backups.wanted.is_some());
        if owner.upgrade.is_some() || has_order {
            let name = &owner.name;
            let reason = format!("`{name}` is being backed up, restored, moved or upgraded");
            return Err(RejectionCode::Busy.with(reason));
        }

        let refuse = |reason: String| Err(RejectionCode::Invalid.with(reason));
        let from = match owner.data_node {
            Some(node) if owner.current.is_some() => node,
            _ => return refuse(format!("`{}` does not have files on any node yet", owner.name)),
        };
        let target = state.describe_node(self.node);
        if from == self.node {
            return refuse(format!("`{}` is already on {target}", self.service));
        }
        check_responds(state, owner, from)?;
        check_target(state, owner, self.node)?;
        check_can_follow(state, application, owner)?;

        let copy = owner.file_standby.copies().find(|copy| copy.node == self.node);
        let has_standby = owner.wanted_standby().is_some();
        let owner = owner.id;
        let service = service.clone();
        if has_standby {
            postgres::begin_switchover(change, owner, self.node)?;
        } else {
            let standby = copy.map(|copy| copy.number);
            let moves = Move { from, to: self.node, has_arrived: false, standby, is_takeover: false };
            order_move(change, owner, &service, moves);
        }

        let order = copies::backups_of(change.state, owner, &service).map(|backups| backups.orders);
        begin_data_job(change, JobKind::Move, owner, &service, order);
        Ok(Outcome::Done)
    }
}

/// Refuses to move files from a node that cannot send them.
fn check_responds(state: &State, owner: &Application, from: NodeId) -> Result<(), Rejection> {
    if state.is_silent(from) {
        let advice = takeover_advice(state, owner).unwrap_or_else(|| {
            format!("remove it (`pm node remove {from}`) and restore a backup (`pm service restore`)")
        });
        let node = state.describe_node(from);
        let reason = format!("its machine does not respond: start {node} again, or {advice}");
        return Err(RejectionCode::NotOffered.with(reason));
    }
    Ok(())
}

/// Refuses a node that cannot get the files of an application.
fn check_target(state: &State, owner: &Application, node: NodeId) -> Result<(), Rejection> {
    let name = state.describe_node(node);
    let application = &owner.name;
    if !state.is_node(node) {
        Err(RejectionCode::NodeNotFound.with(format!("there is no node {node}")))
    } else if !file_nodes::can_take_files(state, owner, node) {
        Err(RejectionCode::NotOffered
            .with(format!("{name} cannot run `{application}`: `pm node show {node}` shows its state and what it has")))
    } else if owner.file_standby.former.contains_key(&node) {
        Err(RejectionCode::Busy.with(format!(
            "{name} still has the data of `{application}` from before the takeover: wait until that is kept as a backup"
        )))
    } else {
        Ok(())
    }
}

/// The node that has the data of a service, and a description of that node. None for a server from an offer.
pub fn node_of_data(state: &State, application: ApplicationId, service: &ServiceName) -> Option<(NodeId, String)> {
    let application = state.applications.get(&application)?;
    let (owner, _) = data_owners::owner_of_files(state, application, service).ok()?;
    let node = owner.data_node?;
    Some((node, state.describe_node(node)))
}

/// Refuses to move a server whose application could not get a release with the new address.
fn check_can_follow(state: &State, application: &Application, server: &Application) -> Result<(), Rejection> {
    let is_stuck = state.follows(ReplayRule::LiveMoves)
        && server.id != application.id
        && application.data_node.is_some_and(|node| state.is_draining(node))
        && application.current_version().is_some_and(|version| {
            version.directories().next().is_some() && updated_credentials(state, application, version).is_none()
        });

    if is_stuck && let Some(command) = stored_data::move_command(state, application) {
        let reason = format!(
            "`{}` cannot get the new address while its files are on a node that is being drained: \
             run {command} first",
            application.name
        );
        return Err(RejectionCode::Busy.with(reason));
    }
    Ok(())
}

/// True if a part of an application runs, and may have changed its files.
pub(super) fn has_running_instance(state: &State, application: ApplicationId) -> bool {
    state.current_version_of(application).is_some_and(|version| {
        state.instances_of(version).any(|instance| instance.assigned && instance.seen.state == InstanceState::Running)
    })
}

pub(super) fn order_move(change: &mut Transition<'_>, id: ApplicationId, service: &ServiceName, moves: Move) {
    let requested_by = change.author.clone();
    let has_one_pass = !change.state.follows(ReplayRule::LiveMoves);
    if let Some(owner) = change.application(id) {
        owner.is_held = has_one_pass;
        let backups = owner.backups.entry(service.clone()).or_default();
        backups.orders = backups.orders.saturating_add(1);
        backups.wanted = Some(BackupOrder {
            order: backups.orders,
            requested_by,
            ..BackupOrder::new(OrderKind::Move { moves, packed: None })
        });
    }
}

/// Removes the instances of an application from all nodes but one.
pub(super) fn unassign_except(change: &mut Transition<'_>, id: ApplicationId, to: NodeId) {
    let instances: Vec<_> =
        change.state.versions_of(id).flat_map(|version| version.instances.iter().copied()).collect();
    for instance in instances {
        let is_elsewhere =
            change.state.instances.get(&instance).is_some_and(|instance| instance.assigned && instance.node != to);
        if is_elsewhere {
            // There is nothing to drain: the application is stopped, or never ran on this node.
            change.set_exposure(instance, Exposure::Out);
            change.set_goal(instance, InstanceGoal::Registered, false);
        }
    }
}
