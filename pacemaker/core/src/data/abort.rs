//! Cancels work on data, because a user aborts its job or its node is removed.

use common::id::{JobId, NodeId};
use common::job::JobState;

use crate::data::backups::plans::backups_mut;
use crate::data::jobs::{self, DueOrder};
use crate::data::standbys::postgres;
use crate::data::{moves, results};
use crate::jobs::run::end_single_step_job;
use crate::managed_servers;
use crate::records::jobs::DataJob;
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::records::services::ServiceReference;
use crate::state::State;
use crate::transition::Transition;

/// The pending order of a job, if it has one.
pub fn order_of_job(state: &State, job: &DataJob) -> Option<DueOrder> {
    let ServiceReference { application, service } = job.orders.clone();
    let order = jobs::pending_order(state, application, &service, job.order?)?.clone();
    Some(DueOrder { application, service, order })
}

/// Aborts a job, unless the new data may be in use already.
pub(crate) fn abort_data_job(change: &mut Transition<'_>, id: JobId, job: &DataJob) -> Result<Outcome, Rejection> {
    // The data is in place, and only the wait for the application ends.
    if jobs::result_of(change.state, job).is_some()
        && let Some(application) = change.application(job.orders.application)
    {
        application.is_resuming = false;
        if let Some(server) = managed_servers::image_server_mut(change, job.orders.application, &job.orders.service) {
            server.is_resuming = false;
        }
        return Ok(Outcome::Done);
    }

    let due = order_of_job(change.state, job);
    let is_too_late = due.as_ref().is_some_and(|due| match due.order.moves() {
        Some(moves) => moves.has_arrived && moves::has_running_instance(change.state, due.application),
        None => due.order.is_switching(),
    });
    if is_too_late {
        let reason =
            format!("job {id} is already putting the new data in place: `pm why job:{id}` says what it is waiting for");
        return Err(RejectionCode::VersionState.with(reason));
    }

    let reason = format!("job {id} was aborted");
    let ServiceReference { application, service } = &job.orders;
    if let Some(due) = due {
        results::cancel_order(change, &due, &reason);
    } else if job.order.is_some() {
        postgres::cancel_switchover(change, *application, &reason);
    } else if let Some(backups) = backups_mut(change, *application, service)
        && let Some(recovery) = backups.archive.recovery.as_mut()
    {
        recovery.failure = Some(reason);
    }

    change.state.data_jobs.remove(&id);
    end_single_step_job(change, id, JobState::Aborted, None);
    Ok(Outcome::Done)
}

/// Ends the work on the data of a node that is being removed, so that a restore elsewhere can begin.
pub(crate) fn cancel_orders_on(change: &mut Transition<'_>, node: NodeId) {
    let orders = change.state.data_jobs.values().filter_map(|job| order_of_job(change.state, job)).filter(|due| {
        // If a final backup fails after the loss, the deletion continues.
        !due.order.is_final_backup()
            && moves::node_of_data(change.state, due.application, &due.service)
                .is_some_and(|(data_node, _)| data_node == node)
    });

    for due in orders.collect::<Vec<_>>() {
        results::cancel_order(change, &due, &format!("node {node} was removed"));
    }
}
