//! Finds and describes the release that gets a share of the visitors before it becomes current.
//!
//! `verdict` decides whether it is worse than the current release.

pub mod verdict;

use common::id::ApplicationId;
use pacemaker_core::State;
use pacemaker_core::records::applications::Application;
use pacemaker_core::records::rules::{Canary, FailedCanary};
use pacemaker_core::releases::crashes;

/// A release with a weight that gets visitors.
#[derive(Clone, Debug)]
pub struct RunningCanary {
    /// The release and its weight.
    pub canary: Canary,
    /// The reason for the crashes, if the release keeps crashing.
    pub crash_reason: Option<String>,
}

/// The trial of an application that gets visitors, and its failure if the release keeps crashing.
pub fn canary(state: &State, id: ApplicationId) -> Option<RunningCanary> {
    let application = state.applications().get(&id)?;
    let (canary, version) = application.running_canary()?;
    if !crashes::has_stayed_up(state, application, canary.baseline) {
        return Some(RunningCanary { canary, crash_reason: None });
    }

    let crash_reason = crashes::crash_reason(state, version).map(|reason| format!("it kept crashing: {reason}"));
    Some(RunningCanary { canary, crash_reason })
}

/// Describes the weight of a release, or why the release lost its weight.
pub(crate) fn describe_canary(state: &State, application: &Application) -> Option<String> {
    if let Some(FailedCanary { trial: canary, reason, .. }) = &application.rules.failed_trial {
        return Some(format!(
            "release {} had {}% of the visitors, and was rolled back: {reason}",
            canary.version, canary.percent
        ));
    }

    let (Canary { version, percent, .. }, _) = application.running_canary()?;
    let name = state.application_argument(application.id);
    Some(format!(
        "release {version} gets {percent}% of the visitors: `pm release promote {name} r{version}` gives it all, \
         `pm rollback {name}` none"
    ))
}
