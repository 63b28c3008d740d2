//! Records the outcome of an order (`backups`): a new backup, replaced data, moved files, or a failure.

use common::api::services::{EndedOrder, OrderView, RestoredData};
use common::assignment::PackageReference;
use common::id::{ApplicationId, NodeId, ServiceName};
use common::instance::InstanceGoal;
use common::protocol::{Feature, ProtocolVersion};
use common::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::data::backups::plans::{self, backups_mut};
use crate::data::backups::{self, buckets, final_backups, replaced, sets};
use crate::data::jobs::{self, DueOrder};
use crate::data::lost::{clear_loss, is_lost};
use crate::data::moves;
use crate::data::restores::{broken_servers, exchange};
use crate::data::standbys::files::takeover;
use crate::instances::desired::keeps_failing;
use crate::instances::placing;
use crate::instances::progress::{Level, has_reached};
use crate::limits::REPLACED_DATA_KEPT;
use crate::log_command::{AuditMessage, LogCommand};
use crate::lookups::{copies, service_kinds};
use crate::managed_servers;
use crate::records::applications::{Application, VersionTarget};
use crate::records::backups::orders::{BackupOrder, OrderKind, OrderStage};
use crate::records::backups::packs::PackedFiles;
use crate::records::backups::{Backup, BackupLocation, BackupReadInfo, Backups, LastRestore};
use crate::records::outcome::{Outcome, Rejection, stale};
use crate::records::services::Move;
use crate::replay::ReplayRule;
use crate::state::State;
use crate::text::truncate_message;
use crate::transition::Transition;

/// Records the outcome of an order.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordBackup {
    /// The application that owns the service.
    pub application: ApplicationId,
    /// The service.
    pub service: ServiceName,
    /// The number of the order.
    pub order: u64,
    /// The content and location of a new backup, or the reason for a failure.
    pub outcome: Result<Option<(PackageReference, BackupLocation)>, String>,
    /// The size of the service's data at that time, if known.
    pub restored_size: Option<u64>,
    /// The time and consistency of a new backup's data.
    pub reading: Option<BackupReadInfo>,
    /// Set if the new backup is a pack.
    pub packs: Option<PackedFiles>,
}

impl LogCommand for RecordBackup {
    fn needs(&self) -> Option<Feature> {
        self.packs.is_some().then_some(Feature::FilePacks)
    }

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let Some(wanted) = jobs::pending_order(change.state, self.application, &self.service, self.order).cloned()
        else {
            return self.give_up(change);
        };

        if let Ok(Some((content, location))) = &self.outcome {
            backups::check_stored(change.state, content, location)?;
            buckets::record_object(change.state, location);
            if !self.has_earlier_packs(change.state, &wanted) {
                // The order stays, so the backup is made again. Its recorded object is deleted.
                return Ok(Outcome::Done);
            }
        }

        if let Some(moves) = wanted.moves() {
            if change.state.follows(ReplayRule::LiveMoves) && self.outcome.is_ok() && !change.state.is_node(moves.to) {
                return Err(stale("the target of the move was removed"));
            }
            self.record_move(change, moves);
            return Ok(Outcome::Done);
        }

        let is_restore = matches!(wanted.kind, OrderKind::Restore { .. });
        let now = change.now();
        let protocol = change.state.protocol;
        if is_restore && self.outcome.is_ok() {
            self.end_absence(change, &wanted);
            clear_loss(change, self.application, &self.service);
        }

        if matches!(self.outcome, Ok(Some(_))) {
            replaced::make_room(change, self.application, &self.service, &wanted);
        }

        let Some(backups) = backups_mut(change, self.application, &self.service) else {
            return Ok(Outcome::Done);
        };
        end_order(backups, self, now, protocol);

        if ReplayRule::DataJobs.applies_in(protocol) && is_restore {
            self.end_restore(change, &wanted);
        }
        if wanted.is_final_backup()
            && let Err(reason) = &self.outcome
        {
            final_backups::fail_deletion(change, self.application, &self.service, reason);
        }
        Ok(Outcome::Done)
    }
}

impl RecordBackup {
    /// The command that records the outcome of an order, without details.
    pub fn of(due: &DueOrder, outcome: Result<Option<(PackageReference, BackupLocation)>, String>) -> Self {
        Self {
            application: due.application,
            service: due.service.clone(),
            order: due.order.order,
            outcome,
            restored_size: None,
            reading: None,
            packs: None,
        }
    }

    /// False if the last backup that needed one of the earlier packs was deleted while the new backup was made, because
    /// that pack may be gone.
    fn has_earlier_packs(&self, state: &State, order: &BackupOrder) -> bool {
        // These packs are not recorded. Each may be an unknown backup itself, which must stay and can still be adopted.
        if matches!(order.kind, OrderKind::Adopt(_)) {
            return true;
        }

        let earlier = self.packs.as_ref().map(|packs| packs.earlier.as_slice()).unwrap_or_default();
        earlier.iter().all(|pack| {
            plans::stored_backups(state).flat_map(Backup::objects).any(|object| object == (&pack.content, &pack.place))
        })
    }

    /// The data that the order has restored, if it has succeeded and the protocol version records that.
    fn restored_data(&self, order: &BackupOrder, protocol: ProtocolVersion) -> Option<RestoredData> {
        if !ReplayRule::DataJobs.applies_in(protocol) || self.outcome.is_err() {
            return None;
        }

        let source = order.source()?;
        Some(RestoredData { backup: (!source.place.is_unlisted()).then_some(source.number), at: source.data_time() })
    }

    /// Forgets that the data was missing, and that its last backup failed for that reason.
    fn end_absence(&self, change: &mut Transition<'_>, order: &BackupOrder) {
        let id = self.application;
        let service = &self.service;
        let was_missing = is_lost(change.state, id, service)
            || copies::is_dropped(change.state, id, service)
            || order.server_order().is_some();
        if was_missing
            && change.state.follows(ReplayRule::IndependentRestores)
            && let Some(backups) = backups_mut(change, id, service)
        {
            backups.is_dropped = false;
            backups.failure = None;
        }
    }

    /// Lets the application run again. After a failure, gives up the loaded files and the rest of the set.
    fn end_restore(&self, change: &mut Transition<'_>, order: &BackupOrder) {
        let id = self.application;
        let service = &self.service;

        if order.exchange.is_some() {
            exchange::end_exchange(change, id, service, self.outcome.is_ok());
        }
        if let Some(application) = change.application(id)
            && order.stage == Some(OrderStage::Holding)
        {
            application.is_held = application.has_holding_order();
        }

        let server = managed_servers::image_server_mut(change, id, service);
        let has_image_server = server.is_some();
        if let Some(server) = server
            && order.is_switching()
        {
            server.is_held = false;
        }

        let Err(reason) = &self.outcome else {
            broken_servers::end_emptying(change, id, order);
            return;
        };

        broken_servers::return_server_files(change, id, service, order);
        if (has_image_server || service_kinds::is_directory(change.state, id, service))
            && let Some(backups) = backups_mut(change, id, service)
        {
            backups.discarded.insert(order.loaded_number());
        }

        let rest_of_set = sets::rest_of_set(change.state, id, service, order);
        for other in rest_of_set.iter().filter(|other| !other.order.is_switching()) {
            cancel_order(change, other, &format!("could not restore `{service}` of the same set: {reason}"));
        }
    }

    /// Handles the outcome of an order that has already ended, because another leader was faster or the service was
    /// removed. An object that was written for this order is recorded, so that it is deleted like any other backup.
    /// An object that was to be adopted is older, and stays.
    fn give_up(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        if let Ok(Some((_, location))) = &self.outcome
            && let BackupLocation::Bucket { key, .. } = location
            && key.contains(&format!("/{}-", self.order))
            && buckets::record_object(change.state, location)
        {
            return Ok(Outcome::Done);
        }
        Err(stale(format!("order {} has ended", self.order)))
    }

    /// Records the outcome of a step of a move, and begins the next one.
    fn record_move(&self, change: &mut Transition<'_>, moves: Move) {
        let now = change.now();
        let id = self.application;

        let must_start_first = change.state.follows(ReplayRule::ReplacedData) && !moves.has_arrived;
        if must_start_first && matches!(self.outcome, Ok(None)) {
            if change.state.follows(ReplayRule::LiveMoves) {
                takeover::record_arrival(change, id, moves);
                rebind_files(change, id, moves.to, |wanted| wanted.stage = None);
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
                || arrival_progress(change.state, id) == MoveProgress::Running
                || !change.state.nodes.contains_key(&moves.from));
        let revert_message = (moves.has_arrived && !stays_on_target)
            .then(|| format!(". It runs on {} again", change.state.describe_node(moves.from)));
        match &self.outcome {
            Ok(Some((content, location))) => rebind_files(change, id, moves.to, |wanted| {
                let packed = Some(Backup::new(now, content.clone(), location.clone()));
                wanted.kind = OrderKind::Move { moves, packed };
            }),
            Ok(None) => {}
            Err(_) if stays_on_target || moves.is_takeover => {}
            Err(_) => {
                rebind_files(change, id, moves.from, |_| {});
                if moves.has_arrived && change.state.follows(ReplayRule::LiveMoves) {
                    return_to_drained(change, id, moves.from);
                }
            }
        }

        let is_packed = matches!(self.outcome, Ok(Some(_)));
        let keeps_replaced = change.state.follows(ReplayRule::ReplacedData);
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

/// Records the outcome of the present order.
fn end_order(backups: &mut Backups, result: &RecordBackup, now: Timestamp, protocol: ProtocolVersion) {
    let Some(wanted) = backups.wanted.take() else {
        return;
    };

    let keeps_replaced = ReplayRule::ReplacedData.applies_in(protocol);
    let failure = result.outcome.as_ref().err().map(|reason| truncate_message(reason));
    if keeps_replaced && matches!(wanted.kind, OrderKind::BackUp(_)) {
        backups.failure = failure.clone().map(|reason| (now, reason));
    }
    backups.ended = Some(EndedOrder {
        order: result.order,
        at: now,
        failure,
        task: keeps_replaced.then(|| wanted.task()),
        restored: result.restored_data(&wanted, protocol),
    });

    let Ok(stored) = result.outcome.clone() else {
        return;
    };
    if wanted.replaces_data() && ReplayRule::Protection.applies_in(protocol) {
        backups.replaced_at = Some(now);
    }
    if wanted.replaces_data() && protocol.supports(Feature::RehearsalEvidence) {
        backups.last_restore = wanted.source().map(|source| LastRestore { at: now, data_time: source.data_time() });
    }
    if let Some(restored) = wanted.source().filter(|source| !source.is_stored()) {
        // This data is now live.
        backups.kept.retain(|kept| kept.number != restored.number);
    }

    let Some((content, location)) = stored else {
        return;
    };

    let has_replaced = wanted.loads_backup() || wanted.replaces_data();
    let mut occasion = None;
    let mut adopted_at = None;
    let mut copy = None;
    let mut reading = result.reading.clone().map(Box::new);
    match wanted.kind {
        OrderKind::BackUp(reason) => occasion = reason,
        OrderKind::Adopt(object) => adopted_at = Some(object.at),
        OrderKind::Copy { source, name } => {
            copy = Some(name);
            if ReplayRule::SetAsideCopies.applies_in(protocol) {
                reading = Some(BackupReadInfo::dated(source.data_time()));
            }
        }
        OrderKind::Restore { .. } | OrderKind::Import(_) | OrderKind::Move { .. } => {}
    }

    let is_temporary = has_replaced || occasion.is_some();
    let backup = Backup {
        requested_by: wanted.requested_by,
        restored_size: result.restored_size,
        expires: (is_temporary && keeps_replaced).then(|| now.after(REPLACED_DATA_KEPT)),
        occasion,
        copy,
        reading,
        packs: result.packs.clone().map(Box::new),
        set: if has_replaced { None } else { wanted.set },
        ..Backup::new(adopted_at.unwrap_or(now), content, location)
    };

    if has_replaced && backup.is_stored() {
        // The import was copied from its place next to the live data.
        backups.discarded.insert(result.order);
    }
    backups.add(backup);
    if adopted_at.is_none() {
        plans::prune(backups, protocol);
    }
}

/// Ends an order as failed, unless it has ended. What it has loaded is deleted.
pub(crate) fn cancel_order(change: &mut Transition<'_>, due: &DueOrder, reason: &str) {
    let result = RecordBackup::of(due, Err(reason.to_owned()));
    let order = &due.order;
    if result.apply(change).is_ok()
        && order.task() == OrderView::Restore
        && !order.is_switching()
        && let Some(backups) = backups_mut(change, due.application, &due.service)
    {
        backups.discarded.insert(order.import().unwrap_or(order.order));
    }
}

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

/// The state of an application on the node that its files moved to. The application counts as running as soon as
/// one instance runs, because that instance may already have changed the files.
pub fn arrival_progress(state: &State, application: ApplicationId) -> MoveProgress {
    let Some(application) = state.applications.get(&application) else {
        return MoveProgress::Running;
    };
    let Some(version) = application.current_version() else {
        return MoveProgress::Running;
    };
    if has_reached(state, application, version.number, Level::Healthy) {
        return MoveProgress::Running;
    }

    let Some(failing) = state.instances_of(version).find(|instance| instance.assigned && keeps_failing(instance))
    else {
        return MoveProgress::Starting;
    };
    if moves::has_running_instance(state, application.id) {
        return MoveProgress::Running;
    }

    let reason = failing.seen.failure.as_ref().map_or("it keeps exiting", |failure| &failure.message);
    let node = state.describe_node(failing.node);
    MoveProgress::Failed(format!("`{}` does not start on {node}: {reason}", application.name))
}

/// Binds an application to a node, and records that in its order.
fn rebind_files(change: &mut Transition<'_>, id: ApplicationId, to: NodeId, update: impl Fn(&mut BackupOrder)) {
    let key = change.state.nodes.get(&to).map(|node| node.node.description.key.clone());
    let Some(application) = change.application(id) else {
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
    moves::unassign_except(change, id, to);
}

/// Gives an application its instances on a drained node back, where the planner would place none.
fn return_to_drained(change: &mut Transition<'_>, id: ApplicationId, node: NodeId) {
    if !change.state.is_draining(node) {
        return;
    }
    let Some(version) = change.state.applications.get(&id).and_then(Application::current_version) else {
        return;
    };

    let target = VersionTarget::new(id, version.number);
    let quantities = version.quantities.clone();
    for (instance_type, quantity) in &quantities {
        for _ in 0..*quantity {
            placing::add_instance(change, target, instance_type, node, InstanceGoal::Registered);
        }
    }
}
