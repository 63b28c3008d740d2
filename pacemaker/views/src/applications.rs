//! Applications as users see them, and the applications that expire.
//!
//! `view` shows them in the API, `background` and `commands` find what runs besides their current instances,
//! `disk_usage` and `series` attribute figures to them, and `holes` finds insecure recipes.

pub mod background;
pub mod commands;
pub mod disk_usage;
pub mod holes;
pub mod series;
pub mod view;

use common::time::Timestamp;
use pacemaker_core::State;
use pacemaker_core::applications::expiry;
use pacemaker_core::command::Expire;
use pacemaker_core::records::applications::Application;

/// The applications whose deletion must be announced or begun.
pub fn due_expiries(state: &State, now: Timestamp) -> Vec<Expire> {
    state
        .applications()
        .values()
        .filter(|application| expiry::due_notice(state, application, now).is_some())
        .map(|application| Expire { application: application.id })
        .collect()
}

/// The notice for an application that is about to be deleted.
pub(crate) fn describe_expiry(state: &State, application: &Application) -> Option<String> {
    let time = application.expires?;
    let argument = state.application_argument(application.id);
    Some(format!(
        "it will be deleted at {time}, because its workspace lets applications expire: \
         `pm restart {argument}` renews it, and `pm app publish {argument} --to WORKSPACE --with-data` takes it \
         to another one"
    ))
}
