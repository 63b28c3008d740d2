//! Restarting a managed server, which replaces its supervisor.
//!
//! A restart is an upgrade that changes nothing. The server keeps its instance and its port, so applications need no
//! new release. A PostgreSQL with a standby takes the steps of a minor update instead, and keeps serving.

use common::id::{ApplicationId, ServiceName};
use common::protocol::Feature;
use serde::{Deserialize, Serialize};

use super::{begin_upgrade, check_server_idle, draft_upgrade, find_server, has_order, rolling};
use crate::log_command::{AuditMessage, LogCommand};
use crate::lookups::losses;
use crate::managed_servers::deploy_server;
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::records::services::ServiceReference;
use crate::records::upgrades::{Upgrade, UpgradeStep};
use crate::state::State;
use crate::transition::Transition;

/// Restarts the managed server of a service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestartServer {
    /// The application that owns the service.
    pub application: ApplicationId,
    /// The service.
    pub service: ServiceName,
}

impl LogCommand for RestartServer {
    fn needs(&self) -> Option<Feature> {
        Some(Feature::ServerRestarts)
    }

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let text = format!("restarted the server of `{}`", self.service);
        Some(AuditMessage::application(self.application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let state = &*change.state;
        let service = &self.service;
        let owner = state.find_application(self.application)?;
        let (_, server) = find_server(state, owner, service)?;

        losses::check_not_lost(state, owner, service)?;
        check_server_idle(server, service)?;
        rolling::check_ready_to_roll(server)?;
        if has_order(state, &ServiceReference { application: self.application, service: service.clone() }) {
            let reason = format!("`{service}` is being backed up or restored: wait until that has finished");
            return Err(RejectionCode::Busy.with(reason));
        }
        let (Some(current), None) = (server.current_version(), server.stopped) else {
            let reason = format!("the server of `{service}` is stopped, or has never run");
            return Err(RejectionCode::VersionState.with(reason));
        };

        let upgrade = Upgrade { is_restart: true, ..draft_upgrade(change, server)? };
        if upgrade.is_rolling {
            let spec = (*current.spec).clone();
            let mut server = server.clone();
            begin_upgrade(&mut server, Upgrade { step: UpgradeStep::Fetch, ..upgrade });
            deploy_server(change, server, spec)?;
            return Ok(Outcome::Done);
        }

        let id = server.id;
        if let Some(server) = change.application(id) {
            server.is_held = true;
            begin_upgrade(server, Upgrade { step: UpgradeStep::Switch, ..upgrade });
        }
        Ok(Outcome::Done)
    }
}
