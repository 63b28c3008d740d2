//! Gives an undeleted application the accounts and the buckets of the application that was deleted.
//!
//! It has a new ID, but its restored files may contain the name and the password of a database. Only one application
//! of a name exists at a time, so two applications never share an account.

use std::collections::BTreeMap;

use common::id::{ApplicationId, ServiceName, VersionNumber};

use crate::lookups::deletions::deleted_with_name;
use crate::lookups::service_kinds::{self, Source};
use crate::records::applications::Application;
use crate::records::outcome::{Rejection, RejectionCode};
use crate::records::services::{AccountIdentity, RetainedBucket, Rotation};
use crate::state::State;
use crate::transition::Transition;

/// The accounts that an application's services have on servers, with the passwords that its current release uses.
pub(super) fn accounts_of(state: &State, application: &Application) -> BTreeMap<ServiceName, AccountIdentity> {
    let mut accounts = BTreeMap::new();
    for service in &application.services {
        let has_account = match service_kinds::source_of(state, application.id, service) {
            Source::Own(_) => true,
            Source::Offered(offer) => offer.storage.is_none(),
            Source::Serverless | Source::Borrowed(_) | Source::Gone => false,
        };
        if !has_account {
            continue;
        }

        // If the release with a new password has failed, the previous password is still in use.
        let rotation = application.rotations.get(&service.name).copied().unwrap_or_default();
        let is_rolled_out = application.current >= Some(rotation.since);
        let password = if is_rolled_out { rotation.number } else { rotation.number.saturating_sub(1) };

        let owner = application.account_owner(&service.name);
        accounts.insert(service.name.clone(), AccountIdentity { owner, password });
    }
    accounts
}

/// Refuses an undelete into `application` if the chosen application is forgotten, or if its accounts would hide others.
pub(super) fn check_undelete(
    state: &State,
    application: &Application,
    chosen: Option<ApplicationId>,
) -> Result<(), Rejection> {
    let name = &application.name;
    let candidates = deleted_with_name(state, application.workspace, name);
    let deleted = candidates.into_iter().rfind(|deleted| chosen.is_none() || deleted.id == chosen);
    if let Some(id) = chosen
        && deleted.is_none()
    {
        return Err(RejectionCode::ApplicationNotFound.with(format!("no deleted `{name}` had the ID {id}")));
    }
    let Some(deleted) = deleted else { return Ok(()) };

    for service in application.services.iter().chain(&application.services_being_removed) {
        let owner = application.account_owner(&service.name);
        if deleted.accounts.get(&service.name).is_some_and(|account| account.owner != owner) {
            return Err(RejectionCode::VersionState.with(format!(
                "a new `{name}` already has its own service `{}`: run `pm app delete {}` first",
                service.name,
                state.application_argument(application.id)
            )));
        }
    }
    Ok(())
}

/// Hands the accounts and the buckets of a deleted application to the application `id`, which replaces it.
pub(super) fn begin_undelete(change: &mut Transition<'_>, id: ApplicationId, chosen: Option<ApplicationId>) {
    // The later steps of the job, and a repetition after a failure, use the last deleted application of this name.
    if chosen.is_some()
        && let Some(position) = change.state.deleted.iter().position(|deleted| deleted.id == chosen)
    {
        let deleted = change.state.deleted.remove(position);
        change.state.deleted.push(deleted);
    }

    let state = &*change.state;
    let Some(application) = state.applications.get(&id) else {
        return;
    };
    let Some(deleted) = deleted_with_name(state, application.workspace, &application.name).pop() else {
        return;
    };

    let accounts = deleted.accounts.clone();
    for (service, account) in accounts {
        take_over_account(change, id, &service, account);
    }
}

fn take_over_account(change: &mut Transition<'_>, id: ApplicationId, service: &ServiceName, account: AccountIdentity) {
    let is_its_bucket = |bucket: &mut RetainedBucket| bucket.owner == account.owner && bucket.service.name == *service;
    let buckets: Vec<RetainedBucket> = change.state.retained_buckets.extract_if(.., is_its_bucket).collect();
    let Some(application) = change.application(id) else {
        return;
    };

    // After a failed attempt, the application already has the account.
    if application.account_owner(service) != account.owner {
        application.account_owners.insert(service.clone(), account.owner);
        let rotation = Rotation { number: account.password, since: VersionNumber(0), retired: account.password };
        application.rotations.insert(service.clone(), rotation);
    }

    // The application owns the bucket from now on, even if its job fails or its release does not use the bucket.
    for bucket in buckets {
        if application.services.iter().all(|spec| spec.name != *service || spec.plugin != bucket.service.plugin) {
            application.services.push(bucket.service);
        }
    }
}
