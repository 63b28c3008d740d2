//! Holds an application from the loss of any of its data until all of it is back.
//!
//! ```text
//! data is lost ─► AwaitingData ─► Renewing ─► Starting ─► the hold ends
//! ```
//! Until the stage `Starting`, none of its instances runs (`losses::is_held_for_restore`), and visitors get the
//! maintenance page. No cron fires until the end. No command begins or ends a hold. It follows from the state, so it
//! does not depend on a client. A hold only waits for the services that were lost, never for others that are down.
//!
//! If a restore of the cluster brings back a queue that is older than a database, the workers and crons stay stopped
//! after the hold, until a user runs `pm start`.

use std::collections::{BTreeMap, BTreeSet};

use common::api::definitions::Stopped;
use common::application::ServiceSpec;
use common::data_ages::{self, DataAge, DataRole};
use common::id::{ApplicationId, ServiceName};
use common::job::JobKind;
use common::time::Timestamp;

use crate::data::restores::switching;
use crate::definition::stopping::set_stopped;
use crate::limits::CLUSTER_RESTORE_WINDOW;
use crate::lookups::managed_servers::{self, ServerState};
use crate::lookups::{losses, service_kinds, services};
use crate::records::applications::{Application, HoldStage, RestoreHold};
use crate::replay::ReplayRule;
use crate::services::outdated::has_outdated_credentials;
use crate::state::State;
use crate::transition::Transition;

/// Begins, advances or ends the holds of the applications that a command may have affected.
pub(crate) fn settle_holds(change: &mut Transition<'_>) {
    let state = &*change.state;
    if !state.follows(ReplayRule::RestoreHolds) {
        return;
    }

    let mut affected = BTreeSet::new();
    for id in change.touched_applications() {
        let serves = state.applications.get(&id).and_then(|application| application.serves.as_ref());
        let owner = serves.map_or(id, |serves| serves.application);
        affected.insert(owner);
        affected.extend(services::borrowers(state, owner).map(|(borrower, _)| borrower.id));
    }

    for id in affected {
        begin_hold(change, id);
        record_restored_data(change, id);
        begin_renewing(change, id);
        begin_starting(change, id);
        end_hold(change, id);
    }
}

/// An application with its hold, if it has one.
fn held_application(state: &State, id: ApplicationId) -> Option<(&Application, &RestoreHold)> {
    let application = state.applications.get(&id)?;
    Some((application, application.restore_hold.as_deref()?))
}

fn hold_mut<'a>(change: &'a mut Transition<'_>, id: ApplicationId) -> Option<&'a mut RestoreHold> {
    change.application(id)?.restore_hold.as_deref_mut()
}

/// Holds an application whose data is missing. An existing hold follows the current release.
fn begin_hold(change: &mut Transition<'_>, id: ApplicationId) {
    let now = change.now();
    let state = &*change.state;
    let Some(application) = state.applications.get(&id) else { return };
    let Some(version) = application.current_version() else { return };
    let services = &version.spec.services;

    let is_restore_recent =
        state.cluster_backups.restore.is_some_and(|restore| now < restore.at.after(CLUSTER_RESTORE_WINDOW));
    let is_cluster_restore =
        is_restore_recent && services.iter().any(|service| losses::is_on_former_node(state, application, service));
    let must_hold = is_cluster_restore
        || services.iter().any(|service| losses::has_holding_loss(state, application, service))
        || losses::awaits_data(state, application, version);
    if !must_hold {
        return;
    }

    let mut hold = application.restore_hold.clone().unwrap_or_default();
    hold.stage = HoldStage::AwaitingData;
    hold.release = version.number;
    hold.is_cluster_restore |= is_cluster_restore;
    for service in services {
        if losses::is_awaited(state, application, &hold, service) {
            hold.lost.insert(service.name.clone());
            hold.restored.remove(&service.name);
        }
    }

    if let Some(application) = change.application(id) {
        application.restore_hold = Some(hold);
    }
}

/// Records the time of the data that this command has restored.
fn record_restored_data(change: &mut Transition<'_>, id: ApplicationId) {
    let now = change.now();
    let state = &*change.state;
    let Some((application, hold)) = held_application(state, id) else { return };

    let restored: BTreeMap<ServiceName, Timestamp> = application
        .current_services()
        .filter(|service| !losses::is_awaited(state, application, hold, service))
        .filter_map(|service| {
            let (owner, name) = losses::data_of(state, application, service)?;
            let ended = owner.backups.get(name)?.ended.as_ref().filter(|ended| ended.at == now)?;
            Some((service.name.clone(), ended.restored?.at))
        })
        .collect();

    // This also makes the planner examine the application, which depends on the state of its servers.
    if let Some(hold) = hold_mut(change, id) {
        hold.restored.extend(restored);
    }
}

/// Once all data is back, stops the workers and crons if a queue is older than a database.
fn begin_renewing(change: &mut Transition<'_>, id: ApplicationId) {
    let now = change.now();
    let state = &*change.state;
    let Some((application, hold)) = held_application(state, id) else { return };
    let awaits_data =
        application.current_version().is_some_and(|version| losses::awaits_data(state, application, version));
    if hold.stage != HoldStage::AwaitingData || awaits_data {
        return;
    }

    let must_ask = hold.is_cluster_restore
        && application.stopped.is_none()
        && application.has_background_work()
        && data_ages::has_older_queue(&ages_of(state, application, hold, now));

    if let Some(hold) = hold_mut(change, id) {
        hold.stage = HoldStage::Renewing;
    }
    if must_ask {
        if let Some(application) = change.application(id) {
            application.has_older_queue = true;
        }
        set_stopped(change, id, Some(Stopped::Background));
    }
}

/// The ages of the data that an application uses. Data that was not restored is as new as `now`.
fn ages_of(state: &State, application: &Application, hold: &RestoreHold, now: Timestamp) -> Vec<DataAge> {
    application
        .current_services()
        .filter_map(|service| {
            let (owner, name) = losses::data_of(state, application, service)?;
            let kind = service_kinds::kind_by_name(state, owner, name)?;
            let at = hold.restored.get(&service.name).copied().unwrap_or(now);
            Some(DataAge { service: service.name.clone(), role: DataRole::of(kind.as_str())?, at })
        })
        .collect()
}

/// Lets the instances start, once they would find their data.
fn begin_starting(change: &mut Transition<'_>, id: ApplicationId) {
    let state = &*change.state;
    let Some((application, hold)) = held_application(state, id) else { return };
    // A release that has become current since was started with the restored data.
    let is_held_release_current = application.current == Some(hold.release);
    if hold.stage != HoldStage::Renewing || (is_held_release_current && !can_start(state, application, hold)) {
        return;
    }

    if let Some(hold) = hold_mut(change, id) {
        hold.stage = HoldStage::Starting;
    }
    if let Some(application) = change.application(id) {
        // Routers hold requests until the instances run.
        application.is_resuming |= is_held_release_current;
    }
    switching::end_resuming(change, id);
}

/// Ends a hold once the instances run, or have evidently failed to. An earlier cron would find no instance.
fn end_hold(change: &mut Transition<'_>, id: ApplicationId) {
    let Some((application, hold)) = held_application(change.state, id) else { return };
    if hold.stage != HoldStage::Starting || application.is_resuming {
        return;
    }

    if let Some(application) = change.application(id) {
        application.restore_hold = None;
    }
    change.touch_crons(id);
}

/// True if the current release would find the data that was lost.
fn can_start(state: &State, application: &Application, hold: &RestoreHold) -> bool {
    // Such a job creates the accounts and runs the release commands that the restored database needs.
    let is_renewing = state
        .running_job(application)
        .is_some_and(|record| record.job.kind == JobKind::Promote && record.job.by.is_none());
    if is_renewing || application.needs_release {
        return false;
    }

    application
        .current_services()
        .filter(|service| hold.lost.contains(&service.name))
        .all(|service| is_reachable(state, application, service))
}

/// True if the managed server of a service runs, and the application knows its address.
fn is_reachable(state: &State, application: &Application, service: &ServiceSpec) -> bool {
    let Some((owner, name)) = losses::data_of(state, application, service) else { return true };

    match managed_servers::server_state(state, owner.id, name) {
        ServerState::Waiting(_) | ServerState::Failed(_) => false,
        // Other applications get the address from the owner.
        ServerState::Absent | ServerState::Running { .. } => {
            !has_old_address(state, owner, name) && !has_old_address(state, application, &service.name)
        }
    }
}

fn has_old_address(state: &State, application: &Application, name: &ServiceName) -> bool {
    let Some(version) = application.current_version() else { return false };
    let Some(credentials) = &version.credentials else { return false };

    version
        .spec
        .services
        .iter()
        .any(|service| service.name == *name && has_outdated_credentials(state, application.id, service, credentials))
}
