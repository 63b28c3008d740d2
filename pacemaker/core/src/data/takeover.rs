//! The commands that let standbys of files take over. `standbys::files::takeover` describes what follows.

use common::id::{ApplicationId, NodeId, ServiceName};
use common::job::JobKind;
use serde::{Deserialize, Serialize};

use crate::data::jobs::begin_data_job;
use crate::data::moves::{self, order_move};
use crate::data::restores::switching;
use crate::data::{backups, file_copies, results};
use crate::log_command::{AuditMessage, LogCommand};
use crate::lookups::takeovers::{TakeoverPlan, check_takeover};
use crate::lookups::{automatic_takeovers, copies, data_owners};
use crate::records::applications::Application;
use crate::records::backups::orders::OrderStage;
use crate::records::outcome::{Outcome, Rejection, RejectionCode, stale};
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
        let plan = check_takeover(state, owner).map_err(|reason| RejectionCode::Invalid.with(reason))?;

        let takeover = CheckedTakeover { command: self.clone(), owner: owner.id, directory: service.clone(), plan };
        takeover.begin(change);
        Ok(Outcome::Done)
    }
}

/// Continues with the standbys of all data that an application has on a lost node, because its owner has allowed that.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TakeOverTogether {
    /// The application that owns the services.
    pub application: ApplicationId,
    /// The lost node.
    pub node: NodeId,
}

impl LogCommand for TakeOverTogether {
    fn audit(&self, state: &State) -> Option<AuditMessage> {
        let application = state.applications.get(&self.application)?;
        let copies: Vec<String> = automatic_takeovers::owners_on(state, application, self.node)
            .into_iter()
            .filter_map(|owner| {
                let (_, service) = data_owners::service_with_files(state, owner.id)?;
                let (copy, at) = owner.file_standby.complete?;
                Some(format!("`{service}` on {}, with the data from {at}", state.describe_node(copy.node)))
            })
            .collect();

        let text = format!("let standbys take over from {}: {}", state.describe_node(self.node), copies.join("; "));
        Some(AuditMessage::application(self.application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let now = change.now();
        let state = &*change.state;
        let application = state.find_application(self.application)?;
        let refusal = || stale("the standbys cannot take over by themselves now");
        if !automatic_takeovers::is_due(state, application, self.node, now) {
            return Err(refusal());
        }

        let check = |owner: &Application| {
            let (_, service) = data_owners::service_with_files(state, owner.id)?;
            Some(CheckedTakeover {
                command: TakeOver { application: self.application, service: service.clone() },
                owner: owner.id,
                directory: owner.directory_names().next()?.clone(),
                plan: check_takeover(state, owner).ok()?,
            })
        };

        let takeovers: Option<Vec<CheckedTakeover>> =
            automatic_takeovers::owners_on(state, application, self.node).into_iter().map(check).collect();

        for takeover in takeovers.ok_or_else(refusal)? {
            takeover.begin(change);
        }
        Ok(Outcome::Done)
    }
}

/// The takeover of one service, which can no longer be refused.
struct CheckedTakeover {
    command: TakeOver,
    /// The application that has the files: the service's server, if it has one.
    owner: ApplicationId,
    /// The name of the files in `owner`.
    directory: ServiceName,
    plan: TakeoverPlan,
}

impl CheckedTakeover {
    fn begin(self, change: &mut Transition<'_>) {
        let Self { command, owner, directory, plan: TakeoverPlan { from, copy, .. } } = self;

        let blocked: Vec<_> = backups::pending_orders(change.state)
            .into_iter()
            .filter(|due| {
                let is_for_service = due.application == command.application && due.service == command.service;
                due.application == owner || is_for_service
            })
            .collect();
        for due in blocked {
            results::cancel_order(change, &due, "its standby took over");
        }

        let moves = Move { from, to: copy.node, has_arrived: false, standby: Some(copy.number), is_takeover: true };
        order_move(change, owner, &directory, moves);
        switching::set_stage(change, owner, &directory, OrderStage::Holding);
        moves::unassign_except(change, owner, copy.node);

        // The old machine learns that it needs no lease from the same assignment that removes its instances.
        file_copies::update_file_standby(change, owner, |record| record.fence = None);

        let order = copies::backups_of(change.state, owner, &directory).map(|backups| backups.orders);
        begin_data_job(change, JobKind::Move, owner, &directory, order);
    }
}
