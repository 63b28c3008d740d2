//! The command that lets the standby of files take over. `standbys::files::takeover` describes what follows.

use common::id::{ApplicationId, ServiceName};
use common::job::JobKind;
use common::protocol::Feature;
use serde::{Deserialize, Serialize};

use crate::data::jobs::begin_data_job;
use crate::data::moves::{self, order_move};
use crate::data::restores::switching;
use crate::data::{backups, results};
use crate::log_command::{AuditMessage, LogCommand};
use crate::lookups::takeovers::{TakeoverPlan, check_takeover};
use crate::lookups::{copies, data_owners};
use crate::records::backups::orders::OrderStage;
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::records::services::Move;
use crate::state::State;
use crate::transition::Transition;

/// Continues with the standby's copy of a service whose machine is down.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TakeOver {
    /// The application that owns the service.
    pub application: ApplicationId,
    /// The service.
    pub service: ServiceName,
}

impl LogCommand for TakeOver {
    const NEEDS: Option<Feature> = Some(Feature::FileStandby);

    fn audit(&self, state: &State) -> Option<AuditMessage> {
        let application = state.applications.get(&self.application)?;
        let (owner, _) = data_owners::owner_of_files(state, application, &self.service).ok()?;
        let (copy, at) = owner.file_standby.complete?;

        let service = &self.service;
        let node = state.describe_node(copy.node);
        let text = format!("let the standby of `{service}` on {node} take over, with the data from {at}");
        Some(AuditMessage::application(self.application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let state = &*change.state;
        let application = state.find_application(self.application)?;
        application.check_not_managed()?;
        let (owner, service) = data_owners::owner_of_files(state, application, &self.service)?;
        let TakeoverPlan { from, copy, .. } =
            check_takeover(state, owner).map_err(|reason| RejectionCode::Invalid.with(reason))?;
        let id = owner.id;
        let service = service.clone();

        let blocked: Vec<_> = backups::pending_orders(state)
            .into_iter()
            .filter(|due| {
                let is_for_service = due.application == self.application && due.service == self.service;
                due.application == id || is_for_service
            })
            .collect();
        for due in blocked {
            results::cancel_order(change, &due, "its standby took over");
        }

        let moves = Move { from, to: copy.node, has_arrived: false, standby: Some(copy.number), is_takeover: true };
        order_move(change, id, &service, moves);
        switching::set_stage(change, id, &service, OrderStage::Holding);
        moves::unassign_except(change, id, copy.node);

        let order = copies::backups_of(change.state, id, &service).map(|backups| backups.orders);
        begin_data_job(change, JobKind::Move, id, &service, order);
        Ok(Outcome::Done)
    }
}
