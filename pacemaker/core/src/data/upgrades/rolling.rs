//! The minor update of a PostgreSQL with a standby.
//!
//! ```text
//! UpdateStandby ─► in sync ─► Promote ─► in sync ─► UpdateStandby ─► in sync ─► EndUpdate
//! ```
//! `pacemaker_views::data::standbys::postgres::decision` derives each step from the releases that the two servers run,
//! so an election or a failover needs no special case. Both instances belong to the current release until the end. Its
//! `adopted` names the new release for each instance that already runs it.

use common::api::VersionState;
use common::id::{ApplicationId, NodeId, VersionNumber};
use common::instance::InstanceGoal;

use crate::data::server_pairs;
use crate::instances::placing;
use crate::records::applications::{Application, VersionGoal, VersionTarget};
use crate::records::instances::{Exposure, Instance};
use crate::records::outcome::{Rejection, RejectionCode};
use crate::records::upgrades::UpgradeStep;
use crate::releases::untouched::adopt_untouched;
use crate::releases::versions::{set_version_goal, set_version_state};
use crate::state::State;
use crate::transition::Transition;

/// The release that the servers are changing to.
pub fn rolls_to(application: &Application) -> Option<VersionNumber> {
    let UpgradeStep::Roll(release) = application.upgrade.as_ref()?.step else {
        return None;
    };
    Some(release)
}

pub(super) fn step_after_fetch(application: &Application) -> UpgradeStep {
    if application.is_rolling() {
        UpgradeStep::Roll(VersionNumber(application.last_version))
    } else {
        UpgradeStep::Check
    }
}

/// Refuses an update while a standby could not take over.
pub(super) fn check_ready_to_roll(application: &Application) -> Result<(), Rejection> {
    if application.wanted_standby().is_none_or(|record| record.successor().is_some() && record.destination.is_none()) {
        return Ok(());
    }

    let reason = "its standby is not in sync, or a move is in progress: \
         try again when `pm service show` says that it is in sync";
    Err(RejectionCode::Busy.with(reason))
}

/// The instance of a managed server on a node.
pub fn server_on<'a>(state: &'a State, server: &Application, node: NodeId) -> Option<&'a Instance> {
    state.instances_of(server.current_version()?).find(|instance| instance.assigned && instance.node == node)
}

/// The instance of a managed server on a node, if it has the release of the update in progress.
pub fn updated_server<'a>(state: &'a State, server: &Application, node: NodeId) -> Option<&'a Instance> {
    let release = rolls_to(server)?;
    let origins = &server.current_version()?.adopted;
    server_on(state, server, node).filter(|instance| origins.get(&instance.id) == Some(&release))
}

/// The node of a managed server's standby.
pub fn standby_node(state: &State, server: ApplicationId) -> Option<NodeId> {
    state.applications.get(&server)?.wanted_standby()?.standby
}

/// Replaces the instance of a standby, and keeps its data. The new instance runs `release`, or else the current
/// release, and starts when the old instance has stopped.
pub(crate) fn restart_standby(change: &mut Transition<'_>, id: ApplicationId, release: Option<VersionNumber>) {
    let Some(server) = change.state.applications.get(&id) else {
        return;
    };
    let Some(old) = standby_node(change.state, id).and_then(|node| server_on(change.state, server, node)).cloned()
    else {
        return;
    };

    change.set_exposure(old.id, Exposure::Out);
    change.set_goal(old.id, InstanceGoal::Registered, false);

    let target = VersionTarget::new(id, old.version);
    let new = placing::add_instance(change, target, &old.instance_type, old.node, InstanceGoal::Registered);
    if let Some(version) = change.version(id, old.version)
        && let Some(release) = release
    {
        version.adopted.insert(new, release);
    }

    server_pairs::unpair(change, id);
}

/// Makes the new release current if the primary runs it. Otherwise, the standby returns to the old release.
pub(super) fn settle_rolling_update(change: &mut Transition<'_>, id: ApplicationId) {
    let Some(server) = change.state.applications.get(&id) else {
        return;
    };

    let is_updated = |node| updated_server(change.state, server, node).is_some();
    if let Some(from) = server.current
        && let Some(to) = rolls_to(server)
        && server.data_node.is_some_and(is_updated)
    {
        hand_servers_over(change, id, from, to);
    } else if standby_node(change.state, id).is_some_and(is_updated) {
        restart_standby(change, id, None);
    }
}

/// Makes a release current without restarting any server.
fn hand_servers_over(change: &mut Transition<'_>, id: ApplicationId, from: VersionNumber, to: VersionNumber) {
    if let Some(version) = change.version(id, to) {
        version.untouched = version.quantities.keys().cloned().collect();
        version.goal = VersionGoal::Running;
        version.state = VersionState::Running;
        version.is_untried = false;
    }

    adopt_untouched(change, id, from, to);
    set_version_goal(change, id, from, VersionGoal::Absent);
    set_version_state(change, id, from, VersionState::Prepared);

    if let Some(server) = change.application(id) {
        server.current = Some(to);
        server.exclusive_owner = Some(to);
    }
}
