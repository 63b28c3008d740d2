//! Keeps the S3 buckets of a deleted application for an undelete, and records the time of its last backups.
//!
//! ```text
//! a deletion removes the keys ─► State::retained_buckets ─► an undelete gives the bucket to the application
//!                                  └─ a week ─► ExpireFinalBackups ─► the leader deletes it ─► ForgetBucket
//! ```
//! A bucket belongs either to an application or to that list, never to both. It never expires before a deleted
//! application that had it, so no undelete can get a bucket that the leader is emptying.

use common::id::{ApplicationId, ServiceName};
use common::protocol::Feature;
use serde::{Deserialize, Serialize};

use crate::limits::REPLACED_DATA_KEPT;
use crate::log_command::{AuditMessage, LogCommand};
use crate::lookups::deletions::retains_bucket;
use crate::records::outcome::{Outcome, Rejection};
use crate::records::services::RetainedBucket;
use crate::state::State;
use crate::transition::Transition;

/// Records that the expired bucket of a deleted application is gone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForgetBucket {
    /// The application that its account was first created for.
    pub owner: ApplicationId,
    /// The service.
    pub service: ServiceName,
}

impl LogCommand for ForgetBucket {
    fn needs(&self) -> Option<Feature> {
        Some(Feature::CompleteUndeletes)
    }

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let is_gone = |bucket: &RetainedBucket| {
            bucket.is_expired && bucket.owner == self.owner && bucket.service.name == self.service
        };
        change.state.retained_buckets.retain(|bucket| !is_gone(bucket));
        Ok(Outcome::Done)
    }
}

/// Takes over the buckets of an application whose deletion has removed its services.
pub(super) fn retain_buckets(change: &mut Transition<'_>, id: ApplicationId) {
    let expires = change.now().after(REPLACED_DATA_KEPT);
    let state = &*change.state;
    let Some(application) = state.applications.get(&id) else {
        return;
    };

    let buckets: Vec<RetainedBucket> = application
        .services
        .iter()
        .filter(|service| retains_bucket(state, id, service))
        .map(|service| RetainedBucket {
            owner: application.account_owner(&service.name),
            application: application.name.clone(),
            service: service.clone(),
            expires,
            is_expired: false,
        })
        .collect();
    change.state.retained_buckets.extend(buckets);
}

/// Records where the backups of a deleted application end, because a successor's final backups join them.
pub(super) fn record_end_of_backups(change: &mut Transition<'_>, id: ApplicationId) {
    let now = change.now();
    let Some(application) = change.state.applications.get(&id) else {
        return;
    };

    // The time of a backup may come from a clock that is ahead of the leader's.
    let times = application.backups.values().flat_map(|backups| &backups.kept).map(|backup| backup.at);
    let until = times.fold(now, Ord::max);
    if let Some(deleted) = change.state.deleted.iter_mut().find(|deleted| deleted.id == Some(id)) {
        deleted.backups_until = Some(until);
    }
}
