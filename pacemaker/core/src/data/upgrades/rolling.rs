//! The minor update of a PostgreSQL with a standby.
//!
//! ```text
//! UpdateStandby ─► in sync ─► Promote ─► in sync ─► UpdateStandby ─► in sync ─► EndUpdate
//! ```
//! `standbys::postgres::decision` derives each step from the releases that the two servers run, so an election or a
//! failover needs no special case. Both instances belong to the current release until the end. Its `adopted` names the
//! new release for each instance that already runs it.

use common::api::VersionState;
use common::id::{ApplicationId, NodeId, VersionNumber};
use common::instance::InstanceGoal;

use crate::records::applications::{Application, VersionGoal, VersionTarget};
use crate::records::instances::{Exposure, Instance};
use crate::records::outcome::{Rejection, RejectionCode};
use crate::records::upgrades::UpgradeStep;
use crate::state::State;
use crate::transition::Transition;

impl Application {
    /// True during all steps of a minor update with a standby.
    pub(crate) fn is_rolling(&self) -> bool {
        self.upgrade.as_ref().is_some_and(|upgrade| upgrade.is_rolling)
    }

    /// The release that the servers are changing to.
    pub(crate) fn rolls_to(&self) -> Option<VersionNumber> {
        let UpgradeStep::Roll(release) = self.upgrade.as_ref()?.step else {
            return None;
        };
        Some(release)
    }

    pub(super) fn step_after_fetch(&self) -> UpgradeStep {
        if self.is_rolling() { UpgradeStep::Roll(VersionNumber(self.last_version)) } else { UpgradeStep::Check }
    }

    /// Refuses an update while a standby could not take over.
    pub(super) fn check_ready_to_roll(&self) -> Result<(), Rejection> {
        if self.wanted_standby().is_none_or(|record| record.successor().is_some() && record.destination.is_none()) {
            return Ok(());
        }

        let reason = "its standby is not in sync, or a move is in progress: \
             try again when `pm service show` says that it is in sync";
        Err(RejectionCode::Busy.with(reason))
    }
}

impl State {
    /// The instance of a managed server on a node.
    pub(crate) fn server_on(&self, server: &Application, node: NodeId) -> Option<&Instance> {
        self.instances_of(server.current_version()?).find(|instance| instance.assigned && instance.node == node)
    }

    /// The instance of a managed server on a node, if it has the release of the update in progress.
    pub(crate) fn updated_server(&self, server: &Application, node: NodeId) -> Option<&Instance> {
        let release = server.rolls_to()?;
        let origins = &server.current_version()?.adopted;
        self.server_on(server, node).filter(|instance| origins.get(&instance.id) == Some(&release))
    }

    /// The node of a managed server's standby.
    pub fn standby_node(&self, server: ApplicationId) -> Option<NodeId> {
        self.applications.get(&server)?.wanted_standby()?.standby
    }
}

impl Transition<'_> {
    /// Replaces the instance of a standby, and keeps its data. The new instance runs `release`, or else the current
    /// release, and starts when the old instance has stopped.
    pub(crate) fn restart_standby(&mut self, id: ApplicationId, release: Option<VersionNumber>) {
        let Some(server) = self.state.applications.get(&id) else {
            return;
        };
        let Some(old) = self.state.standby_node(id).and_then(|node| self.state.server_on(server, node)).cloned() else {
            return;
        };

        self.set_exposure(old.id, Exposure::Out);
        self.set_goal(old.id, InstanceGoal::Registered, false);

        let target = VersionTarget::new(id, old.version);
        let new = self.add_instance(target, &old.instance_type, old.node, InstanceGoal::Registered);
        if let Some(version) = self.version(id, old.version)
            && let Some(release) = release
        {
            version.adopted.insert(new, release);
        }

        self.unpair(id);
    }

    /// Makes the new release current if the primary runs it. Otherwise, the standby returns to the old release.
    pub(super) fn settle_rolling_update(&mut self, id: ApplicationId) {
        let Some(server) = self.state.applications.get(&id) else {
            return;
        };

        let is_updated = |node| self.state.updated_server(server, node).is_some();
        if let Some(from) = server.current
            && let Some(to) = server.rolls_to()
            && server.data_node.is_some_and(is_updated)
        {
            self.hand_servers_over(id, from, to);
        } else if self.state.standby_node(id).is_some_and(is_updated) {
            self.restart_standby(id, None);
        }
    }

    /// Makes a release current without restarting any server.
    fn hand_servers_over(&mut self, id: ApplicationId, from: VersionNumber, to: VersionNumber) {
        if let Some(version) = self.version(id, to) {
            version.untouched = version.quantities.keys().cloned().collect();
            version.goal = VersionGoal::Running;
            version.state = VersionState::Running;
            version.is_untried = false;
        }

        self.adopt_untouched(id, from, to);
        self.set_version_goal(id, from, VersionGoal::Absent);
        self.set_version_state(id, from, VersionState::Prepared);

        if let Some(server) = self.application(id) {
            server.current = Some(to);
            server.exclusive_owner = Some(to);
        }
    }
}
