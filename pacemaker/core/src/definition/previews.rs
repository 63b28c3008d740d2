//! Records what a preview has taken from its original, and begins and ends the scrubbing of a copy of the data.
//!
//! The copy is made for a release with the original's code, in which the scrubbing command runs. It has no way out, and
//! is deleted once a template has its data.

use std::collections::BTreeMap;

use common::api::definitions::Stopped;
use common::application::{InstanceTypeSpec, ReleaseSpec, ShellScript};
use common::id::{ApplicationId, JobId};
use common::job::StepName;
use common::time::Span;

use crate::definition::{invalid, stopping};
use crate::jobs::lifecycle::{target_of, waiting_step};
use crate::records::applications::{Version, VersionTarget};
use crate::records::definitions::Definition;
use crate::records::outcome::Rejection;
use crate::transition::Transition;

/// The time limit of a scrubbing or seeding command, which may write large tables.
pub const DATA_COMMAND_TIMEOUT: Span = Span::seconds(3600);

pub(super) fn record_followed(change: &mut Transition<'_>, id: ApplicationId, original: Definition) {
    if let Some(application) = change.application(id) {
        application.followed = Some(Box::new(original));
    }
}

/// Makes the scrubbing command the release command of a job, and its next step.
pub(crate) fn begin_scrubbing(
    change: &mut Transition<'_>,
    job: JobId,
    original: ApplicationId,
) -> Result<(), Rejection> {
    let Some(command) = change.state.find_application(original)?.previews.scrub.clone() else {
        return Err(invalid("previews no longer get a copy of the data"));
    };

    if let Some(version) = target_of(change, job).and_then(|(id, number)| change.version(id, number)) {
        version.spec.release = Some(ReleaseSpec {
            script: ShellScript { commands: vec![command] },
            instance_type: release_type(version).map(|spec| spec.name.clone()),
            timeout: DATA_COMMAND_TIMEOUT,
            env: BTreeMap::new(),
        });
    }
    if let Some(record) = change.job(job) {
        record.job.steps.push(waiting_step(StepName::Release));
    }

    Ok(())
}

/// Lets the data of a copy leave it, if the release command that has just succeeded was its scrubbing command.
pub(crate) fn end_scrubbing(change: &mut Transition<'_>, VersionTarget { application: id, version }: VersionTarget) {
    let is_scrubbing = change.state.applications.get(&id).is_some_and(|application| {
        application.stopped == Some(Stopped::Unscrubbed) && application.current == Some(version)
    });
    if is_scrubbing {
        // Before protocol version 8, the copy became the preview itself.
        let is_sealed =
            change.state.applications.get(&id).is_some_and(|copy| copy.is_air_gapped && copy.copy_of.is_none());
        stopping::set_stopped(change, id, is_sealed.then_some(Stopped::All));
        // The scrubbing command must not run again with other settings.
        if let Some(version) = change.version(id, version) {
            version.spec.release = None;
        }
    }
}

/// The type in whose runtime the release commands run.
pub fn release_type(version: &Version) -> Option<&InstanceTypeSpec> {
    match version.spec.release.as_ref().and_then(|release| release.instance_type.as_ref()) {
        Some(name) => version.instance_type(name),
        None => version.spec.instance_types.first(),
    }
}
