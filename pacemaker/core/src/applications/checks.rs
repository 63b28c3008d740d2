//! Checks of requests about an application, made before anything changes.

use common::api::definitions::Stopped;
use common::application::VersionSpec;
use common::secret::Secret;

use crate::limits::{CRON_KEY_DIGITS, INSTANCES_MAX, VERSIONS_PER_APPLICATION_MAX};
use crate::lookups::releases::is_removable;
use crate::records::applications::{Application, Version};
use crate::records::outcome::{Rejection, RejectionCode};
use crate::state::State;

/// Refuses a request that would exceed the number of instances per cell.
pub(crate) fn check_instances(state: &State, added: u32) -> Result<(), Rejection> {
    let added = usize::try_from(added).unwrap_or(usize::MAX);
    if state.instances.len().saturating_add(added) > INSTANCES_MAX {
        return Err(RejectionCode::LimitExceeded
            .with(format!("the cluster would have more than {INSTANCES_MAX} instances, which is the limit")));
    }
    Ok(())
}

/// Refuses a user's request about an application that is busy, or that the platform manages.
pub fn check_idle(application: &Application) -> Result<(), Rejection> {
    application.check_not_managed()?;
    check_busy(application)
}

pub(crate) fn check_busy(application: &Application) -> Result<(), Rejection> {
    // A new version could add a directory that the move does not know. Moves of protocol version 3 allowed new
    // versions.
    if application.outgoing_move().is_some_and(|outgoing| !application.is_held || outgoing.stage.is_some()) {
        let reason =
            format!("`{}` is being moved: wait, or abort its job, which `pm job list` shows", application.name);
        return Err(RejectionCode::Busy.with(reason));
    }
    if application.update.is_some() && application.job.is_none() {
        return Err(RejectionCode::Busy.with(format!(
            "the data of `{}` is being restored after a failed update: try again in a moment",
            application.name
        )));
    }
    if application.stopped == Some(Stopped::Publishing) {
        return Err(RejectionCode::VersionState
            .with(format!("`{}` is being published: wait, or abort the job of its copy", application.name)));
    }

    match application.busy_with() {
        None => Ok(()),
        Some(job) => Err(RejectionCode::Busy.with(format!(
            "job {job} of application `{}` is still running: wait for it, or abort it",
            application.name
        ))),
    }
}

pub(crate) fn check_prepared(application: &Application, version: &Version) -> Result<(), Rejection> {
    if version.package.is_some() {
        return Ok(());
    }
    Err(version_state(application, version, "was never built: deploy again"))
}

pub(crate) fn check_not_current(application: &Application, version: &Version, action: &str) -> Result<(), Rejection> {
    if application.current == Some(version.number) {
        return Err(version_state(
            application,
            version,
            &format!("is current and cannot be {action}: promote another release first"),
        ));
    }
    Ok(())
}

pub(crate) fn version_state(application: &Application, version: &Version, problem: &str) -> Rejection {
    RejectionCode::VersionState.with(format!("release {} of `{}` {problem}", version.number, application.name))
}

/// Without a key, requests of crons are not signed. With a malformed key, the error would go unnoticed.
pub(crate) fn check_cron_key(key: Option<&Secret>) -> Result<(), Rejection> {
    let is_valid = |key: &Secret| {
        let digits = key.reveal();
        digits.len() == CRON_KEY_DIGITS && digits.bytes().all(|digit| digit.is_ascii_hexdigit())
    };
    if key.is_none_or(is_valid) {
        return Ok(());
    }

    Err(RejectionCode::Invalid
        .with(format!("the key that signs requests of crons must have {CRON_KEY_DIGITS} hexadecimal digits")))
}

pub(crate) fn instances_of(spec: &VersionSpec) -> u32 {
    spec.instance_types.iter().map(|instance_type| instance_type.quantity).fold(0, u32::saturating_add)
}

pub(crate) fn wanted_instances(version: &Version) -> u32 {
    version.quantities.values().copied().fold(0, u32::saturating_add)
}

/// Refuses another version if the application has the most versions allowed, and none of them can be dropped.
pub(crate) fn check_version_limit(application: &Application) -> Result<(), Rejection> {
    let has_space = application.versions.len() < VERSIONS_PER_APPLICATION_MAX
        || application.versions.values().any(|version| is_removable(application, version));
    if has_space {
        return Ok(());
    }

    Err(RejectionCode::LimitExceeded.with(format!(
        "application `{}` has {VERSIONS_PER_APPLICATION_MAX} releases that are current or have instances, which \
         is the limit: stop and deregister some",
        application.name
    )))
}
