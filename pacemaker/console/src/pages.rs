//! The pages, each in a file with its forms.

mod account;
mod administration;
mod application;
mod application_login;
mod applications;
mod approvals;
mod changes;
mod entry;
mod jobs;
mod machines;
pub(crate) mod manual;
mod new_application;
mod provider;
mod second_factor;
mod ssh_keys;
mod storage;
mod users;

use std::sync::Arc;

use axum::Router;

use crate::Console;

/// The part of the manual about the account.
const ACCOUNT_MANUAL: &str = "start/console.md#my-account";

/// The routes of all pages.
pub(crate) fn routes() -> Router<Arc<Console>> {
    [
        entry::routes(),
        application_login::routes(),
        applications::routes(),
        new_application::routes(),
        administration::routes(),
        application::routes(),
        approvals::routes(),
        jobs::routes(),
        machines::routes(),
        users::routes(),
        provider::routes(),
        changes::routes(),
        storage::routes(),
        account::routes(),
        second_factor::routes(),
        ssh_keys::routes(),
        manual::routes(),
    ]
    .into_iter()
    .fold(Router::new(), Router::merge)
}
