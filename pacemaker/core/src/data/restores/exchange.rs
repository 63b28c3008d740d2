//! The swap of a managed PostgreSQL, in which its server exchanges its files with those of a copy.
//!
//! ```text
//! switching ─► Unpaired: the standby stops ─► Holding: clients wait ─RecordBackup─► a new archive and a new standby
//! ```
//! **Invariant:** the standby is recorded as dropped before the files are exchanged, and cannot pair again until the
//! order has ended. So it is never promoted with the old data.

use common::id::{ApplicationId, ServiceName};
use common::protocol::Feature;
use serde::{Deserialize, Serialize};

use crate::data::backups::plans::backups_mut;
use crate::data::{jobs, server_pairs};
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::backups::orders::ExchangeStage;
use crate::records::outcome::{Outcome, Rejection, stale};
use crate::state::State;
use crate::transition::Transition;

/// Records the next stage of an exchange of a server's files.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepExchange {
    /// The application that owns the service.
    pub application: ApplicationId,
    /// The service.
    pub service: ServiceName,
    /// The number of the restore's order.
    pub order: u64,
    /// The stage.
    pub stage: ExchangeStage,
}

impl LogCommand for StepExchange {
    fn needs(&self) -> Option<Feature> {
        Some(Feature::ServerCopies)
    }

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    /// Repeating it changes nothing.
    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let id = self.application;
        let order = jobs::pending_order(change.state, id, &self.service, self.order)
            .filter(|order| order.is_switching())
            .ok_or_else(|| stale(format!("order {} is not putting data in place", self.order)))?;
        let server = change.state.server_of(id, &self.service).ok_or_else(|| stale("the server was deleted"))?.id;

        if order.exchange.is_none() {
            server_pairs::unpair(change, server);
        }
        if let Some(order) = backups_mut(change, id, &self.service).and_then(|backups| backups.wanted.as_mut()) {
            order.exchange = Some(self.stage);
        }
        // The applications that borrow the service learn of the hold through its server.
        change.touch_application(server);
        Ok(Outcome::Done)
    }
}

/// Lets the borrowers of a service connect again. After a success, also closes the archive of the old data, so that
/// no new point to return to relies on it.
pub(crate) fn end_exchange(change: &mut Transition<'_>, id: ApplicationId, service: &ServiceName, is_swapped: bool) {
    if let Some(server) = change.state.server_of(id, service).map(|server| server.id) {
        change.touch_application(server);
    }
    if is_swapped && let Some(backups) = backups_mut(change, id, service) {
        backups.archive.head = None;
    }
}
