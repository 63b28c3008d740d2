//! The data of services and of the cluster: the work that is due on it, and what users are told about it.
//!
//! `copies` shows where the copies are, and `risks` turns that into advice. `obstacles` says what a job on data waits
//! for. Each other module has the leader's decisions for its namesake in `pacemaker_core::data`.

pub mod archives;
pub mod backups;
pub(crate) mod copies;
pub mod lost_writes;
pub mod moves;
pub mod obstacles;
pub mod restores;
pub mod risks;
pub mod server_copies;
pub mod standbys;
pub mod upgrades;

use pacemaker_core::State;
use pacemaker_core::data::lost::lost_directories;
use pacemaker_core::lookups::data_owners::{LostData, describe_data};
use pacemaker_core::lookups::losses;
use pacemaker_core::lookups::stored_data::stored_data;
use pacemaker_core::records::applications::HoldStage;

use crate::data::restores::dropped;

/// The services with missing data, an incomplete restore of the cluster, and the applications with an outdated queue:
/// why, and what to do.
pub fn problems_of_data(state: &State) -> Vec<String> {
    let describe = |lost: LostData<'_>| {
        let data = stored_data(state, lost.owner, lost.name)?;
        let reason = losses::describe_loss(state, &data, lost.node);
        Some(format!("The data of {} is missing: {reason}.", describe_data(&data)))
    };
    lost_directories(state)
        .filter_map(describe)
        .chain(dropped::problems_of_drops(state))
        .chain(problem_of_cluster_restore(state))
        .chain(problems_of_queues(state))
        .collect()
}

/// Reports a restore of the cluster that has not brought back all data. Its client may have been interrupted.
fn problem_of_cluster_restore(state: &State) -> Option<String> {
    let is_incomplete = state
        .applications()
        .values()
        .filter_map(|application| application.restore_hold.as_deref())
        .any(|hold| hold.is_cluster_restore && hold.stage == HoldStage::AwaitingData);

    is_incomplete.then(|| {
        "The restore of the cluster is not complete. If `pm up --restore` was interrupted, repeat that command: it \
         continues the restore, and finds the newest backups in the bucket."
            .to_owned()
    })
}

fn problems_of_queues(state: &State) -> impl Iterator<Item = String> {
    state.applications().values().filter(|application| application.has_older_queue).map(move |application| {
        format!(
            "The workers and crons of `{}` are stopped, because its restored queue is older than its database, and \
             finished jobs may run again. `pm start {}` starts them.",
            application.name,
            state.application_argument(application.id)
        )
    })
}
