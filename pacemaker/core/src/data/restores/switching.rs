//! The short last part of a restore or a move, in which the new data is put in place.
//!
//! ```text
//! copying ─RecordLoaded─► (the rest of its set) ─► switching ─RecordBackup─► the application resumes
//! ```
//!
//! For files, the application stops during the switch. The same instances stop and start, so this needs no release and
//! no free node. Routers hold the requests meanwhile.

use common::id::{ApplicationId, ServiceName};
use serde::{Deserialize, Serialize};

use crate::crons::assigned::interrupt_commands;
use crate::data::backups::plans::backups_mut;
use crate::data::backups::sets;
use crate::data::jobs::{self, DueOrder};
use crate::instances::progress::is_type_settled;
use crate::jobs::run::end_runs;
use crate::log_command::{AuditMessage, LogCommand};
use crate::lookups::{losses, service_kinds, suitable_nodes};
use crate::managed_servers;
use crate::records::applications::VersionGoal;
use crate::records::backups::orders::OrderStage;
use crate::records::outcome::{Outcome, Rejection, stale};
use crate::state::State;
use crate::transition::Transition;

/// Records that an order has copied the bulk of its data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordLoaded {
    /// The application that has the order.
    pub application: ApplicationId,
    /// The service.
    pub service: ServiceName,
    /// The number of the order.
    pub order: u64,
    /// True to take this back: a move starts again, and its application runs meanwhile.
    pub is_undone: bool,
}

impl RecordLoaded {
    /// The command that records that this order has loaded its data.
    pub fn of(due: &DueOrder) -> Self {
        Self { application: due.application, service: due.service.clone(), order: due.order.order, is_undone: false }
    }
}

impl LogCommand for RecordLoaded {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    /// Repeating it changes nothing.
    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let id = self.application;
        let Some(order) = jobs::pending_order(change.state, id, &self.service, self.order) else {
            return Err(stale(format!("order {} has ended", self.order)));
        };

        if self.is_undone {
            if let Some(order) = backups_mut(change, id, &self.service).and_then(|backups| backups.wanted.as_mut()) {
                order.stage = None;
            }
            if let Some(application) = change.application(id) {
                application.is_held = application.has_holding_order();
            }
            return Ok(Outcome::Done);
        }
        if order.stage.is_some() {
            return Ok(Outcome::Done);
        }

        // No data of a set is replaced before all of it is loaded.
        let rest_of_set = sets::rest_of_set(change.state, id, &self.service, order);
        if rest_of_set.iter().any(|other| other.order.stage.is_none()) {
            set_stage(change, id, &self.service, OrderStage::Loaded);
            return Ok(Outcome::Done);
        }

        let services: Vec<_> = rest_of_set.iter().map(|other| &other.service).chain([&self.service]).collect();
        let must_stop =
            order.moves().is_some() || services.iter().any(|service| uses_directory(change.state, id, service));
        let stage = if must_stop { OrderStage::Holding } else { OrderStage::Switching };
        for service in services {
            set_stage(change, id, service, stage);
        }

        Ok(Outcome::Done)
    }
}

fn uses_directory(state: &State, id: ApplicationId, service: &ServiceName) -> bool {
    let current = state.current_version_of(id);
    service_kinds::is_directory(state, id, service)
        && current.is_some_and(|version| version.spec.services.iter().any(|spec| spec.name == *service))
}

pub(crate) fn set_stage(change: &mut Transition<'_>, id: ApplicationId, service: &ServiceName, stage: OrderStage) {
    if let Some(order) = backups_mut(change, id, service).and_then(|backups| backups.wanted.as_mut()) {
        order.stage = Some(stage);
    }

    if stage != OrderStage::Loaded
        && let Some(server) = managed_servers::image_server_mut(change, id, service)
    {
        server.is_held = true;
        server.is_resuming = true;
    }

    if let Some(application) = change.application(id)
        && stage == OrderStage::Holding
    {
        application.is_held = true;
        application.is_resuming = true;
        // Running commands would continue to write to the old files, and report success.
        end_runs(change, id);
        interrupt_commands(change, id);
    }
}

/// Stops holding requests once the application runs again, or has evidently failed to.
pub(crate) fn end_resuming(change: &mut Transition<'_>, id: ApplicationId) {
    let state = &*change.state;
    let Some(application) = state.applications.get(&id) else {
        return;
    };
    if !application.is_resuming || application.is_held {
        return;
    }

    let is_done = losses::is_missing_data(state, application)
        || application.current_version().is_none_or(|version| {
            version.types().all(|spec| {
                let awaits_instance = version.goal == VersionGoal::Running
                    && version.quantity(&spec.name) > 0
                    && suitable_nodes::has_feasible_node(state, spec, &[])
                    && !state
                        .instances_of(version)
                        .any(|instance| instance.assigned && instance.instance_type == spec.name);
                !awaits_instance && is_type_settled(state, application, version, spec)
            })
        });

    if is_done && let Some(application) = change.application(id) {
        application.is_resuming = false;
    }
}
