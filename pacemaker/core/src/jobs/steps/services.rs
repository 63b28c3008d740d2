//! Services are created for a version, and removed with their application.

use common::protocol::ProtocolVersion;

use super::{StepContext, StepLogic};
use crate::node_reports::Sightings;
use crate::records::applications::VersionTarget;
use crate::transition::Transition;

/// Waits until the services of a version exist as its manifest describes them.
pub(crate) struct Provide;

impl StepLogic for Provide {
    fn begin(&self, change: &mut Transition<'_>, target: VersionTarget) {
        if change.state.protocol() >= ProtocolVersion::SECOND {
            change.remember_services(target);
        }
    }

    fn is_met(&self, work: &StepContext<'_>) -> bool {
        // The first protocol version has this step, but creates nothing.
        work.state.protocol() < ProtocolVersion::SECOND
            || work.version.credentials.is_some() && lost(work).is_none()
    }

    fn waits(&self, work: &StepContext<'_>, _: &Sightings) -> Vec<String> {
        vec![lost(work).unwrap_or_else(|| words("made"))]
    }
}

/// Waits until each service of an application that is about to be deleted has a final backup.
pub(crate) struct BackUp;

impl StepLogic for BackUp {
    fn begin(&self, change: &mut Transition<'_>, target: VersionTarget) {
        change.order_final_backups(target.application);
    }

    fn is_met(&self, work: &StepContext<'_>) -> bool {
        work.application.awaited_backups().next().is_none()
    }

    fn waits(&self, work: &StepContext<'_>, _: &Sightings) -> Vec<String> {
        let services = work.application.awaited_backups();
        let waits = services.map(|service| format!("a final backup of `{service}` is being made"));
        waits.collect()
    }
}

/// Waits until all services of a deleted application are removed.
pub(crate) struct Remove;

impl StepLogic for Remove {
    fn is_met(&self, work: &StepContext<'_>) -> bool {
        work.application.services.is_empty()
    }

    fn waits(&self, _: &StepContext<'_>, _: &Sightings) -> Vec<String> {
        vec![words("removed")]
    }
}

/// The missing data that a user must restore first.
fn lost(work: &StepContext<'_>) -> Option<String> {
    let checked = work.state.check_data(work.application, work.version);
    checked.err().map(|rejection| rejection.message)
}

fn words(done: &str) -> String {
    format!("its services are being {done}; if this takes long, the leader's `pm.log` says why")
}
