//! Weights: a release gets a share of the visitors before it becomes current.
//!
//! Such a trial ends when the release is promoted or stopped, when another release becomes current, or when the leader
//! finds that it is worse than the current release. `verdict` has that rule.

mod verdict;

use std::collections::BTreeMap;

use common::api::VersionState;
use common::id::{ApplicationId, InstanceTypeName};
use common::job::JobKind;
use common::protocol::Feature;
use serde::{Deserialize, Serialize};

use super::checks::{check_prepared, version_state, wanted_instances};
use crate::cluster::VersionPlacement;
use crate::jobs::{STARTING_STEPS, with_release_commands, with_services};
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::applications::{Application, Version, VersionGoal, VersionTarget};
use crate::records::outcome::{Outcome, Rejection, stale};
use crate::records::rules::{Canary, FailedCanary};
use crate::state::State;
use crate::transition::Transition;

pub use self::verdict::{WINDOW, more_errors, regression};

/// Starts a release, after its release commands, and gives it a share of the visitors.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WeighVersion {
    /// The release.
    pub target: VersionTarget,
    /// The version's share of the visitors.
    pub percent: u32,
}

impl LogCommand for WeighVersion {
    const NEEDS: Option<Feature> = Some(Feature::Rules);

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let text = format!("gave release {} a weight of {}%", self.target.version, self.percent);
        Some(AuditMessage::application(self.target.application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let (application, version) = change.idle_target(self.target)?;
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
            change.state.check_instances(wanted_instances(version))?;
        }
        change.state.check_quota(application, version, VersionPlacement::Beside)?;

        let steps = with_services(version, change.state.protocol, &with_release_commands(version, &STARTING_STEPS));
        let canary = Canary { version: version.number, baseline, percent: self.percent, since: change.now() };
        change.forget_warm(self.target.application, canary.version);
        if let Some(application) = change.application(self.target.application) {
            application.rules.trial = Some(canary);
            application.rules.failed_trial = None;
        }
        Ok(change.begin_job(JobKind::Start, self.target, &steps))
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
    const NEEDS: Option<Feature> = Some(Feature::Rules);

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        Some(AuditMessage::application(
            self.application,
            format!("rolled back release {}, which had a weight", self.trial.version),
        ))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let application = change.state.find_application(self.application)?;
        if application.rules.trial != Some(self.trial) || change.state.is_busy_with(application, self.trial.version) {
            return Err(stale("the weight has changed since it was measured"));
        }

        let failed = FailedCanary { trial: self.trial, reason: self.reason.clone(), at: change.now() };
        change.end_canary(self.application);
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

    state.check_instances(wanted_instances(&version).saturating_sub(instances_before)).ok()?;
    state.check_quota(application, &version, VersionPlacement::Beside).ok()?;
    Some(version)
}

impl Transition<'_> {
    /// Scales the release with a weight like the current release, so that it can take over. If that would exceed a
    /// limit, nothing changes.
    pub(super) fn scale_canary(&mut self, id: ApplicationId, quantities: &BTreeMap<InstanceTypeName, u32>) {
        if let Some(scaled) = scaled_canary(self.state, id, quantities)
            && let Some(version) = self.version(id, scaled.number)
        {
            *version = scaled;
        }
    }

    /// Removes the weight of a release, and stops the release unless it is current.
    pub(crate) fn end_canary(&mut self, id: ApplicationId) {
        let Some(application) = self.application(id) else {
            return;
        };

        application.rules.failed_trial = None;
        if let Some(canary) = application.rules.trial.take()
            && application.current != Some(canary.version)
            && let Some(version) = application.versions.get_mut(&canary.version)
            && version.goal == VersionGoal::Running
        {
            version.goal = VersionGoal::Registered;
            version.state = VersionState::Ready;
        }
    }
}

impl Application {
    /// The release with a weight, once it is ready for visitors.
    pub(super) fn running_canary(&self) -> Option<(Canary, &Version)> {
        let canary = self.rules.trial?;
        let version = self.versions.get(&canary.version)?;
        let is_migrated = version.spec.release.is_none() || version.is_released;
        (version.state == VersionState::Running && is_migrated).then_some((canary, version))
    }
}

/// A release with a weight that gets visitors.
#[derive(Clone, Debug)]
pub struct RunningCanary {
    /// The release and its weight.
    pub canary: Canary,
    /// The reason for the crashes, if the release keeps crashing.
    pub crash_reason: Option<String>,
}

impl State {
    /// The trial of an application that gets visitors, and its failure if the release keeps crashing.
    pub fn canary(&self, id: ApplicationId) -> Option<RunningCanary> {
        let application = self.applications.get(&id)?;
        let (canary, version) = application.running_canary()?;
        if !self.has_stayed_up(application, canary.baseline) {
            return Some(RunningCanary { canary, crash_reason: None });
        }

        let crash_reason = self.crash_reason(version).map(|reason| format!("it kept crashing: {reason}"));
        Some(RunningCanary { canary, crash_reason })
    }

    /// Describes the weight of a release, or why the release lost its weight.
    pub(crate) fn describe_canary(&self, application: &Application) -> Option<String> {
        if let Some(FailedCanary { trial: canary, reason, .. }) = &application.rules.failed_trial {
            return Some(format!(
                "release {} had {}% of the visitors, and was rolled back: {reason}",
                canary.version, canary.percent
            ));
        }

        let (Canary { version, percent, .. }, _) = application.running_canary()?;
        let name = self.application_argument(application.id);
        Some(format!(
            "release {version} gets {percent}% of the visitors: `pm release promote {name} r{version}` gives it all, \
             `pm rollback {name}` none"
        ))
    }
}
