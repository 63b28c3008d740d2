//! Moving files to another node: those of an application, or of its managed server.
//!
//! ```text
//! MoveFiles ─► copied while it runs ─► it stops ─► last changes are copied ─► it belongs to the new node ─► it runs
//! ```
//! A move uses an order for backups (`backups`). The files also stay on the old node: if a step fails, or the
//! application does not start on the new node, it runs on the old one again.

mod draining;

use common::api::services::{EndedOrder, OrderView};
use common::id::{ApplicationId, NodeId, ServiceName};
use common::instance::{InstanceGoal, InstanceState};
use common::job::JobKind;
use common::manifest::service::servers;
use common::node::Role;
use common::protocol::Feature;
use serde::{Deserialize, Serialize};

use super::backups::results::RecordBackup;
use crate::applications::{check_busy, check_idle};
use crate::instances::{Level, has_no_process, has_reached, keeps_failing};
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::applications::{Application, VersionTarget};
use crate::records::backups::Backup;
use crate::records::backups::orders::{BackupOrder, OrderKind};
use crate::records::instances::{Exposure, Instance};
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::records::services::Move;
use crate::services::check_service;
use crate::state::State;
use crate::text::truncate_message;
use crate::transition::Transition;

/// The state of an application on the node that its files moved to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MoveProgress {
    /// It runs.
    Running,
    /// It may run soon.
    Starting,
    /// It keeps failing, for this reason.
    Failed(String),
}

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
    const NEEDS: Option<Feature> = Some(Feature::Backups);

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let text = format!("moved the service `{}` to node {}", self.service, self.node);
        Some(AuditMessage::application(self.application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let state = &*change.state;
        let application = state.find_application(self.application)?;
        check_idle(application)?;
        state.check_not_shared(application, &self.service)?;
        let (owner, service) = state.owner_of_files(application, &self.service)?;
        check_busy(owner)?;
        owner.check_standby_gone()?;
        state.check_not_lost(application, &self.service)?;

        // The orders of a service also copy the files of a server that runs from an image.
        let has_image_server = state.image_server(self.application, &self.service).is_some();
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
        state.check_can_follow(application, owner)?;

        let copy = owner.file_standby.copies().find(|copy| copy.node == self.node);
        let has_standby = owner.wanted_standby().is_some();
        let owner = owner.id;
        let service = service.clone();
        if has_standby {
            change.begin_switchover(owner, self.node)?;
        } else {
            let standby = copy.map(|copy| copy.number);
            let moves = Move { from, to: self.node, has_arrived: false, standby, is_takeover: false };
            change.order_move(owner, &service, moves);
        }

        let order = change.state.backups_of(owner, &service).map(|backups| backups.orders);
        change.begin_data_job(JobKind::Move, owner, &service, order);
        Ok(Outcome::Done)
    }
}

/// Refuses to move files from a node that cannot send them.
fn check_responds(state: &State, owner: &Application, from: NodeId) -> Result<(), Rejection> {
    if state.is_silent(from) {
        let advice = state.takeover_advice(owner).unwrap_or_else(|| {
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
    } else if !state.can_take_files(owner, node) {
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

impl State {
    /// The application that has the files of a service, and the service's name there.
    ///
    /// # Errors
    /// If there is no such service, or its files are not on a node.
    pub fn owner_of_files<'a>(
        &'a self,
        application: &'a Application,
        name: &ServiceName,
    ) -> Result<(&'a Application, &'a ServiceName), Rejection> {
        check_service(application, name)?;

        let server = self.server_of(application.id, name);
        let owner = server.unwrap_or(application);
        let directory =
            owner.services.iter().find(|service| service.is_directory() && (server.is_some() || service.name == *name));
        let Some(directory) = directory else {
            let reason = format!("`{name}` is not on a machine of the cluster, but on a separate server");
            return Err(RejectionCode::Invalid.with(reason));
        };

        Ok((owner, &directory.name))
    }

    /// The node that has the data of a service, and a description of that node. None for a server from an offer.
    pub fn node_of_data(&self, application: ApplicationId, service: &ServiceName) -> Option<(NodeId, String)> {
        let application = self.applications.get(&application)?;
        let (owner, _) = self.owner_of_files(application, service).ok()?;
        let node = owner.data_node?;
        Some((node, self.describe_node(node)))
    }

    /// True while the files of a service, or of its server, are moving to another node or being upgraded.
    pub(crate) fn is_moving(&self, application: &Application, service: &ServiceName) -> bool {
        let server = self.server_of(application.id, service);
        let is_moving = |owner: &Application| {
            let is_held_without_order = owner.is_held && !owner.has_holding_order();
            owner.outgoing_move().is_some() || is_held_without_order
        };
        is_moving(application) || server.is_some_and(is_moving)
    }

    /// Refuses to move a server whose application could not get a release with the new address.
    fn check_can_follow(&self, application: &Application, server: &Application) -> Result<(), Rejection> {
        let is_stuck = self.supports(Feature::LiveMoves)
            && server.id != application.id
            && application.data_node.is_some_and(|node| self.is_draining(node))
            && application.current_version().is_some_and(|version| {
                version.directories().next().is_some() && self.updated_credentials(application, version).is_none()
            });

        if is_stuck && let Some(command) = self.move_command(application) {
            let reason = format!(
                "`{}` cannot get the new address while its files are on a node that is being drained: \
                 run {command} first",
                application.name
            );
            return Err(RejectionCode::Busy.with(reason));
        }
        Ok(())
    }

    /// True for a node whose heart does not respond, or that was removed.
    pub fn is_silent(&self, node: NodeId) -> bool {
        self.nodes.get(&node).is_none_or(|node| node.silent.contains(&Role::Heart))
    }

    /// The state of an application on the node that its files moved to. The application counts as running as soon as
    /// one instance runs, because that instance may already have changed the files.
    pub fn arrival_progress(&self, application: ApplicationId) -> MoveProgress {
        let Some(application) = self.applications.get(&application) else {
            return MoveProgress::Running;
        };
        let Some(version) = application.current_version() else {
            return MoveProgress::Running;
        };
        if has_reached(self, application, version.number, Level::Healthy) {
            return MoveProgress::Running;
        }

        let Some(failing) = self.instances_of(version).find(|instance| instance.assigned && keeps_failing(instance))
        else {
            return MoveProgress::Starting;
        };
        if self.has_running_instance(application.id) {
            return MoveProgress::Running;
        }

        let reason = failing.seen.failure.as_ref().map_or("it keeps exiting", |failure| &failure.message);
        let node = self.describe_node(failing.node);
        MoveProgress::Failed(format!("`{}` does not start on {node}: {reason}", application.name))
    }

    /// Refuses a node whose programs cannot read the data of a service's server, which has this version.
    ///
    /// # Errors
    /// Says which versions the node has.
    pub fn check_version(
        &self,
        application: ApplicationId,
        service: &ServiceName,
        node: NodeId,
        version: &str,
    ) -> Result<(), Rejection> {
        let server = self.server_of(application, service);
        let spec =
            server.and_then(Application::current_version).and_then(|current| current.spec.instance_types.first());
        let (Some(spec), Some(node)) = (spec, self.nodes.get(&node)) else {
            return Ok(());
        };

        // An image or a toolchain moves with its data.
        let is_installed = spec.runtime.image().is_none() && server.and_then(Application::live_toolchain).is_none();
        if !is_installed {
            return Ok(());
        }

        let plugin = &spec.runtime.plugin;
        let Some(kind) = servers().find(|kind| kind.runtime == plugin.as_str()) else {
            return Ok(());
        };
        let offered = node.node.description.runtimes.get(plugin).map_or(&[][..], Vec::as_slice);
        if offered.iter().any(|programs| kind.reads(programs, version)) {
            return Ok(());
        }

        let title = kind.title;
        let reason = format!(
            "the data needs {title} {version}, but {} has {title} {}: install the same version there",
            self.describe_node(node.node.id),
            offered.join(", "),
        );
        Err(RejectionCode::NotOffered.with(reason))
    }

    /// True if nothing of an application is running.
    pub fn is_stopped(&self, application: ApplicationId) -> bool {
        let versions = self.versions_of(application);
        let application = self.applications.get(&application);
        let mut instances = versions.flat_map(|version| self.instances_of(version));

        // An instance on a dead machine must not keep a restore on shared storage waiting. A standby has its own files.
        let has_standby = application.is_some_and(|server| server.replication.is_some());
        let is_elsewhere = |instance: &Instance| {
            (instance.seen.state == InstanceState::Lost || has_standby)
                && application.is_some_and(|application| application.data_node != Some(instance.node))
        };

        instances.all(|instance| has_no_process(instance.seen.state) || is_elsewhere(instance))
    }

    /// True if a part of an application runs, and may have changed its files.
    pub(super) fn has_running_instance(&self, application: ApplicationId) -> bool {
        self.current_version_of(application).is_some_and(|version| {
            self.instances_of(version)
                .any(|instance| instance.assigned && instance.seen.state == InstanceState::Running)
        })
    }
}

impl RecordBackup {
    /// Records the outcome of a step of a move, and begins the next one.
    pub(super) fn record_move(&self, change: &mut Transition<'_>, moves: Move) {
        let now = change.now();
        let id = self.application;

        let must_start_first = change.state.supports(Feature::ReplacedData) && !moves.has_arrived;
        if must_start_first && matches!(self.outcome, Ok(None)) {
            if change.state.supports(Feature::LiveMoves) {
                change.record_arrival(id, moves);
                change.rebind_files(id, moves.to, |wanted| wanted.stage = None);
            }
            if let Some(application) = change.application(id) {
                application.is_held = false;
                let backups = application.backups.get_mut(&self.service);
                if let Some(wanted) = backups.and_then(|backups| backups.wanted.as_mut()) {
                    let moves = Move { has_arrived: true, ..moves };
                    wanted.kind = OrderKind::Move { moves, packed: None };
                }
            }
            return;
        }

        // A running application may have changed the files, so a failed move must not take it back.
        let stays_on_target = moves.has_arrived
            && (moves.is_takeover
                || change.state.arrival_progress(id) == MoveProgress::Running
                || !change.state.nodes.contains_key(&moves.from));
        let revert_message = (moves.has_arrived && !stays_on_target)
            .then(|| format!(". It runs on {} again", change.state.describe_node(moves.from)));
        match &self.outcome {
            Ok(Some((content, location))) => change.rebind_files(id, moves.to, |wanted| {
                let packed = Some(Backup::new(now, content.clone(), location.clone()));
                wanted.kind = OrderKind::Move { moves, packed };
            }),
            Ok(None) => {}
            Err(_) if stays_on_target || moves.is_takeover => {}
            Err(_) => {
                change.rebind_files(id, moves.from, |_| {});
                if moves.has_arrived && change.state.supports(Feature::LiveMoves) {
                    change.return_to_drained(id, moves.from);
                }
            }
        }

        let is_packed = matches!(self.outcome, Ok(Some(_)));
        let keeps_replaced = change.state.supports(Feature::ReplacedData);
        if let Some(application) = change.application(id)
            && !is_packed
        {
            application.backups.entry(self.service.clone()).or_default().wanted = None;
            application.is_held = application.has_holding_order();

            let backups = application.backups.entry(self.service.clone()).or_default();
            let failure = self.outcome.as_ref().err();
            backups.ended = Some(EndedOrder {
                order: self.order,
                at: now,
                failure: failure.map(|reason| {
                    let reason = truncate_message(reason);
                    reason + revert_message.as_deref().unwrap_or_default()
                }),
                task: keeps_replaced.then_some(OrderView::Move),
                restored: None,
            });
        }
    }
}

impl Transition<'_> {
    pub(super) fn order_move(&mut self, id: ApplicationId, service: &ServiceName, moves: Move) {
        let requested_by = self.author.clone();
        let has_one_pass = !self.state.supports(Feature::LiveMoves);
        if let Some(owner) = self.application(id) {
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

    /// Binds an application to a node, and records that in its order.
    fn rebind_files(&mut self, id: ApplicationId, to: NodeId, update: impl Fn(&mut BackupOrder)) {
        let key = self.state.nodes.get(&to).map(|node| node.node.description.key.clone());
        let Some(application) = self.application(id) else {
            return;
        };

        application.data_node = Some(to);
        for version in application.versions.values_mut() {
            version.pin_to_data_node(key.as_deref());
        }

        application
            .backups
            .values_mut()
            .filter_map(|backups| backups.wanted.as_mut())
            // A pending backup must not be replaced by this order.
            .filter(|wanted| wanted.moves().is_some())
            .for_each(update);
        self.unassign_except(id, to);
    }

    /// Gives an application its instances on a drained node back, where the planner would place none.
    fn return_to_drained(&mut self, id: ApplicationId, node: NodeId) {
        if !self.state.is_draining(node) {
            return;
        }
        let Some(version) = self.state.applications.get(&id).and_then(Application::current_version) else {
            return;
        };

        let target = VersionTarget::new(id, version.number);
        let quantities = version.quantities.clone();
        for (instance_type, quantity) in &quantities {
            for _ in 0..*quantity {
                self.add_instance(target, instance_type, node, InstanceGoal::Registered);
            }
        }
    }

    /// Removes the instances of an application from all nodes but one.
    pub(super) fn unassign_except(&mut self, id: ApplicationId, to: NodeId) {
        let instances: Vec<_> =
            self.state.versions_of(id).flat_map(|version| version.instances.iter().copied()).collect();
        for instance in instances {
            let is_elsewhere =
                self.state.instances.get(&instance).is_some_and(|instance| instance.assigned && instance.node != to);
            if is_elsewhere {
                // There is nothing to drain: the application is stopped, or never ran on this node.
                self.set_exposure(instance, Exposure::Out);
                self.set_goal(instance, InstanceGoal::Registered, false);
            }
        }
    }
}
