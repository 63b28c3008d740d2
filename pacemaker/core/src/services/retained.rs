//! Keeps the S3 buckets of a deleted application for an undelete, and records which backups are its own.
//!
//! ```text
//! a deletion removes the keys ─► State::retained_buckets ─► an undelete gives the bucket to the application
//!                                  └─ a week ─► ExpireFinalBackups ─► the leader deletes it ─► ForgetBucket
//! ```
//! A bucket belongs either to an application or to that list, never to both. It never expires before a deleted
//! application that had it, so no undelete can get a bucket that the leader is emptying.

use std::collections::BTreeSet;

use common::id::{ApplicationId, ServiceName};
use common::protocol::Feature;
use serde::{Deserialize, Serialize};

use crate::limits::REPLACED_DATA_KEPT;
use crate::log_command::{AuditMessage, LogCommand};
use crate::lookups::deletions::{deleted_with_name, retains_bucket};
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

/// Records which backups belong to a deleted application. It also lists those of other deleted applications with its
/// name, which may be older or newer than its own.
pub(super) fn record_own_backups(change: &mut Transition<'_>, id: ApplicationId) {
    let state = &*change.state;
    let Some(application) = state.applications.get(&id) else {
        return;
    };

    let mut own = BTreeSet::new();
    for (service, backups) in &application.backups {
        own.extend(backups.kept.iter().map(|backup| (service.clone(), backup.at)));
    }
    for other in deleted_with_name(state, application.workspace, &application.name) {
        if let Some(theirs) = &other.backups {
            own.retain(|backup| !theirs.contains(backup));
        }
    }

    if let Some(deleted) = change.state.deleted.iter_mut().find(|deleted| deleted.id == Some(id)) {
        deleted.backups.get_or_insert_default().extend(own);
    }
}
