//! Upgrades of managed servers: whether the new programs were fetched, and which old data must be deleted.

use common::id::ApplicationId;
use common::job::JobState;
use common::time::Timestamp;
use pacemaker_core::State;
use pacemaker_core::command::RecordOldDataDeleted;
use pacemaker_core::data::upgrades::UpgradeOutcome;
use pacemaker_core::lookups::jobs;

/// The outcome of the step `Fetch`, once the server's job has ended.
pub fn outcome_of_fetch(state: &State, server: ApplicationId) -> Option<UpgradeOutcome> {
    if state.applications().get(&server)?.job.is_some() {
        return None;
    }

    let job = jobs::jobs(state, Some(server), None, 1).pop()?;
    Some(match (job.state, &job.failure) {
        (JobState::Succeeded, _) => UpgradeOutcome::Done,
        (_, Some(failure)) => UpgradeOutcome::Failed(failure.message.clone()),
        (_, None) => UpgradeOutcome::Failed(format!("job {} was aborted", job.id)),
    })
}

/// Old data that must be deleted, as the commands that record its deletion. The data stays while an upgrade or a
/// move may use it.
pub fn expired_old_data(state: &State, now: Timestamp) -> Vec<RecordOldDataDeleted> {
    state
        .applications()
        .values()
        .filter(|server| server.upgrade.is_none() && !server.is_held && server.outgoing_move().is_none())
        .flat_map(|server| {
            let expired = server.old_data.iter().filter(|old| old.kept.is_none_or(|kept| kept.expires <= now));
            expired.map(|old| RecordOldDataDeleted { server: server.id, number: old.number })
        })
        .collect()
}
