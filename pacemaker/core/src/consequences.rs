//! The consequences that follow every command, in the same entry of the log.
//!
//! Jobs, transfers and procedures advance as far as the state allows. Then the routes are derived again, and the
//! generations of everything that has changed advance.

use std::collections::BTreeMap;

use common::id::{ApplicationId, Generation};
use common::routing_table::Route;

use crate::data::restores::switching;
use crate::data::settle::settle_data_jobs;
use crate::definition::restore_hold::settle_holds;
use crate::job_steps;
use crate::job_steps::transfer::advance_transfers;
use crate::managed_servers::sleep::renew_sleeping_servers;
use crate::network::peers::renew_peers;
use crate::procedures::advance_procedures;
use crate::protection::points::expire_points;
use crate::replay::ReplayRule;
use crate::routes::table::routes_of;
use crate::transition::Transition;

/// Settles jobs, and updates the generations of everything that has really changed.
pub(crate) fn finish(mut change: Transition<'_>) {
    settle_holds(&mut change);
    for application in change.touched_applications() {
        expire_points(&mut change, application);
        job_steps::settle(&mut change, application);
        switching::end_resuming(&mut change, application);
        // A copy of data ends when the application has resumed.
        if change.state.follows(ReplayRule::DataJobs) {
            job_steps::settle(&mut change, application);
        }
    }

    settle_data_jobs(&mut change);
    advance_transfers(&mut change);
    advance_procedures(&mut change);
    job_steps::resume_deployments(&mut change);
    // A job may have made the release current that ends a hold.
    settle_holds(&mut change);
    change.mark_used_packages();

    for id in change.take_rerouted() {
        finish_routes(&mut change, id);
        renew_peers(&mut change, id);
    }

    for id in change.touched_applications() {
        renew_sleeping_servers(&mut change, id);
    }

    change.finish_applications();
    change.finish_nodes();
    change.finish_jobs();
    change.state.applied = change.index();
}

fn finish_routes(change: &mut Transition<'_>, id: ApplicationId) {
    let Some(application) = change.state.applications.get(&id) else {
        change.forget_routes(id);
        return;
    };

    let routes = routes_of(change.state, application);
    let before = change.state.table.get(&id);
    let stays_empty = before.is_none_or(BTreeMap::is_empty) && routes.is_empty();
    if stays_empty || before == Some(&routes) {
        return;
    }

    let index = change.index();
    // Routers get the key for passwords and cookies with the certificates, even if there are no certificates.
    if change.state.certificates.generation == Generation(0) && routes.values().any(Route::has_rules) {
        change.state.certificates.generation = index;
    }

    change.state.table.insert(id, routes);
    change.state.routes_generation = index;
    if let Some(previous_change) = change.state.route_changes.insert(id, index) {
        change.state.changed_routes.remove(&(previous_change, id));
    }
    change.state.changed_routes.insert((index, id));
}
