//! What a backup, a restore or a move is waiting for. The leader waits for exactly what `pm why` reports.

use common::id::JobId;
use pacemaker_core::State;
use pacemaker_core::crons::assigned::commands_of;
use pacemaker_core::data::abort::order_of_job;
use pacemaker_core::data::jobs::DueOrder;
use pacemaker_core::lookups::managed_servers::{self, ServerState};
use pacemaker_core::lookups::{service_kinds, takeovers};
use pacemaker_core::records::backups::orders::{OrderKind, OrderStage};
use pacemaker_core::records::crons::CronRun;
use pacemaker_core::records::jobs::DataJob;

use crate::data::{backups, moves, restores};

/// The run of a cron that a move waits for before it stops the application, because that would end its command.
pub fn cron_before_move<'a>(state: &'a State, due: &DueOrder) -> Option<&'a CronRun> {
    if due.order.moves()?.is_takeover {
        return None;
    }
    commands_of(state, state.applications().get(&due.application)?).next()
}

/// The machine or server without which an order cannot proceed, and what to do about it.
pub fn blocker_of(state: &State, due: &DueOrder) -> Option<String> {
    if matches!(due.order.kind, OrderKind::Adopt(_)) {
        return None;
    }
    let application = state.applications().get(&due.application)?;

    if let Some(moves) = due.order.moves() {
        if moves.has_arrived {
            return None;
        }
        // A takeover does not need the old node.
        let silent =
            [moves.from, moves.to].into_iter().skip(moves.is_takeover.into()).find(|node| state.is_silent(*node))?;
        return Some(format!("{} does not respond", state.describe_node(silent)));
    }

    if restores::is_swapping_server(state, due.application, &due.service) {
        return Some("the files of its server are being swapped".to_owned());
    }
    if let Some(advice) = takeovers::silent_machine(state, application, &due.service) {
        return Some(advice);
    }

    // Files can be copied while their server is down, and a restore may be what repairs it.
    let copies_files = service_kinds::image_server(state, due.application, &due.service)
        .is_some_and(|server| server.current.is_some());
    if copies_files {
        return None;
    }

    match managed_servers::server_state(state, due.application, &due.service) {
        ServerState::Waiting(reason) | ServerState::Failed(reason) => Some(reason),
        ServerState::Absent | ServerState::Running { .. } => None,
    }
}

fn describe_data_job(state: &State, job: &DataJob) -> String {
    let service = &job.service;
    let waiting_for_start = || {
        format!(
            "waiting for the application to start: `pm why {}` says more",
            state.application_argument(job.orders.application)
        )
    };

    let Some(due) = order_of_job(state, job) else {
        let server = state.applications().get(&job.orders.application);
        let destination = server.and_then(|server| server.wanted_standby()?.destination);
        return match (job.order, destination) {
            (None, _) => format!("replaying the archive of `{service}`"),
            (_, Some(node)) => {
                format!("waiting for the standby of `{service}` on node {node} to catch up and take over")
            }
            (_, None) => waiting_for_start(),
        };
    };
    if let Some(blocker) = blocker_of(state, &due) {
        return format!("waiting: {blocker}");
    }

    if backups::waits_for_set(state, &due) {
        return "waiting for other services of the set".to_owned();
    }

    if due.order.stage.is_none()
        && let Some(CronRun { id, cron, .. }) = cron_before_move(state, &due)
    {
        return format!("waiting for run {id} of the cron `{cron}` to finish; `pm cron abort {id}` ends it");
    }

    match (due.order.moves(), due.order.stage, due.order.source()) {
        (Some(moves), ..) if moves.has_arrived => waiting_for_start(),
        (Some(moves), ..) if moves.is_takeover => format!(
            "waiting for all routers and peers to drop the old instances, and then putting the copy on \
             node {} in place",
            moves.to
        ),
        (_, Some(OrderStage::Holding), _) if !moves::is_stopped(state, due.application) => {
            format!("waiting for the processes that use `{service}` to stop")
        }
        (Some(moves), None, _) => format!("copying `{service}` to node {} while it is in use", moves.to),
        (Some(_), ..) => "copying the last changes".to_owned(),
        (None, Some(_), _) => format!("putting the new data of `{service}` in place"),
        (None, None, Some(backup)) => format!("loading the data that `{service}` had at {}", backup.data_time()),
        (None, None, None) => format!("copying the data of `{service}`"),
    }
}

/// The running jobs on data.
pub fn data_jobs(state: &State) -> impl Iterator<Item = JobId> {
    state.data_jobs().keys().copied()
}

/// What a job on data is doing or waiting for.
pub fn progress_of(state: &State, job: JobId) -> Option<String> {
    Some(describe_data_job(state, state.data_jobs().get(&job)?))
}
