//! Weights: a release gets a share of the visitors before it becomes current.
//!
//! Such a trial ends when the release is promoted or stopped, when another release becomes current, or when the leader
//! finds that it is worse than the current release. `pacemaker_views::releases::weights::verdict` has that rule.

use std::collections::BTreeMap;

use common::id::{ApplicationId, InstanceTypeName};
use common::job::JobKind;
use serde::{Deserialize, Serialize};

use crate::applications::checks::{check_instances, check_prepared, version_state, wanted_instances};
use crate::jobs::lifecycle::{begin_job, end_canary, is_busy_with};
use crate::jobs::sequences::{STARTING_STEPS, with_release_commands, with_services};
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::applications::{Version, VersionGoal, VersionTarget};
use crate::records::outcome::{Outcome, Rejection, stale};
use crate::records::rules::{Canary, FailedCanary};
use crate::releases::versions;
use crate::releases::warm::forget_warm;
use crate::state::State;
use crate::transition::Transition;
use crate::workspaces::quota::{VersionPlacement, check_quota};

/// Starts a release, after its release commands, and gives it a share of the visitors.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WeighVersion {
    /// The release.
    pub target: VersionTarget,
    /// The version's share of the visitors.
    pub percent: u32,
}

impl LogCommand for WeighVersion {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let text = format!("gave release {} a weight of {}%", self.target.version, self.percent);
        Some(AuditMessage::application(self.target.application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let (application, version) = versions::idle_target(change, self.target)?;
        check_prepared(application, version)?;

        let refuse = |problem: &str| Err(version_state(application, version, problem));
        let Some(baseline) = application.current.filter(|current| *current != version.number) else {
            return refuse("can only have a weight while another release is current: deploy with `--no-promote`");
        };
        if !(1..100).contains(&self.percent) {
            return refuse("can have a weight from 1% to 99%");
        }
        if let Some(other) = application.rules.trial
            && other.version != version.number
        {
            return refuse(&format!(
                "cannot have a weight while r{} has one: promote that, or roll it back",
                other.version
            ));
        }
        if let Some(exclusive) =
            version.types().chain(application.current_types()).find(|spec| spec.exclusive && !spec.standalone)
        {
            return refuse(&format!(
                "cannot run next to the current release, because `{}` is exclusive or keeps files",
                exclusive.name
            ));
        }

        if version.goal != VersionGoal::Running {
            check_instances(change.state, wanted_instances(version))?;
        }
        check_quota(change.state, application, version, VersionPlacement::Beside)?;

        let steps = with_services(version, change.state.protocol, &with_release_commands(version, &STARTING_STEPS));
        let canary = Canary { version: version.number, baseline, percent: self.percent, since: change.now() };
        forget_warm(change, self.target.application, canary.version);
        if let Some(application) = change.application(self.target.application) {
            application.rules.trial = Some(canary);
            application.rules.failed_trial = None;
        }
        Ok(begin_job(change, JobKind::Start, self.target, &steps))
    }
}

/// Stops a release with a weight, because it is worse than the current one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailCanary {
    /// The application.
    pub application: ApplicationId,
    /// Fence: the trial that was measured.
    pub trial: Canary,
    /// The figures, in words.
    pub reason: String,
}

impl LogCommand for FailCanary {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        Some(AuditMessage::application(
            self.application,
            format!("rolled back release {}, which had a weight", self.trial.version),
        ))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let application = change.state.find_application(self.application)?;
        if application.rules.trial != Some(self.trial) || is_busy_with(change.state, application, self.trial.version) {
            return Err(stale("the weight has changed since it was measured"));
        }

        let failed = FailedCanary { trial: self.trial, reason: self.reason.clone(), at: change.now() };
        end_canary(change, self.application);
        if let Some(application) = change.application(self.application) {
            application.rules.failed_trial = Some(failed);
        }
        Ok(Outcome::Done)
    }
}

/// The release with a weight as it would be with these quantities. None if there is no such release, or if it would
/// exceed a limit.
fn scaled_canary(state: &State, id: ApplicationId, quantities: &BTreeMap<InstanceTypeName, u32>) -> Option<Version> {
    let application = state.applications.get(&id)?;
    let mut version = application.versions.get(&application.rules.trial?.version)?.clone();
    let instances_before = wanted_instances(&version);
    for (name, quantity) in &mut version.quantities {
        *quantity = quantities.get(name).copied().unwrap_or(*quantity);
    }

    check_instances(state, wanted_instances(&version).saturating_sub(instances_before)).ok()?;
    check_quota(state, application, &version, VersionPlacement::Beside).ok()?;
    Some(version)
}

/// Scales the release with a weight like the current release, so that it can take over. If that would exceed a
/// limit, nothing changes.
pub(crate) fn scale_canary(
    change: &mut Transition<'_>,
    id: ApplicationId,
    quantities: &BTreeMap<InstanceTypeName, u32>,
) {
    if let Some(scaled) = scaled_canary(change.state, id, quantities)
        && let Some(version) = change.version(id, scaled.number)
    {
        *version = scaled;
    }
}
