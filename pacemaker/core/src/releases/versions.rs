//! Starting, stopping, promoting and deregistering existing versions.

use common::api::VersionState;
use common::id::{ApplicationId, VersionNumber};
use common::job::{JobKind, StepName};
use common::protocol::Feature;
use serde::{Deserialize, Serialize};

use crate::applications::checks::{
    check_idle, check_instances, check_not_current, check_prepared, version_state, wanted_instances,
};
use crate::instances::desired_state;
use crate::jobs::lifecycle::{begin_job, begin_safe_update};
use crate::jobs::sequences::{STARTING_STEPS, switching_steps, with_release_commands, with_services};
use crate::log_command::{AuditMessage, LogCommand};
use crate::lookups::backups::needs_backup_first;
use crate::lookups::releases;
use crate::records::applications::{Application, Version, VersionGoal, VersionTarget};
use crate::records::outcome::{Outcome, Rejection, RejectionCode, stale};
use crate::releases::quantities::with_scaled_quantities;
use crate::releases::{restart, secrets};
use crate::replay::ReplayRule;
use crate::state::State;
use crate::transition::Transition;
use crate::workspaces::quota::{VersionPlacement, check_quota};

/// Returns to the version that was current before.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rollback {
    /// The application.
    pub application: ApplicationId,
}

impl Rollback {
    /// The command that a rollback stands for while a release has a weight, because the weight is the latest change.
    fn as_canary_stop(self, state: &State) -> Option<StopVersion> {
        let canary = state.applications.get(&self.application)?.rules.trial?;
        Some(StopVersion(VersionTarget::new(self.application, canary.version)))
    }
}

impl LogCommand for Rollback {
    fn audit(&self, state: &State) -> Option<AuditMessage> {
        if let Some(stop) = self.as_canary_stop(state) {
            return stop.audit(state);
        }
        let before = releases::describe_current(state, self.application);
        let text = format!("rolled back{before}");
        Some(AuditMessage::application(self.application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let application = change.state.find_application(self.application)?;
        check_idle(application)?;
        if let Some(stop) = self.as_canary_stop(change.state) {
            return stop.apply(change);
        }

        let Some(version) = rollback_target(application) else {
            return Err(RejectionCode::NothingToRollBack.with(format!(
                "application `{}` has no earlier release to roll back to: deploy or promote one",
                application.name
            )));
        };

        let target = VersionTarget::new(self.application, version);
        make_current(change, JobKind::Rollback, target)
    }
}

/// The version that a rollback makes current.
fn rollback_target(application: &Application) -> Option<VersionNumber> {
    // Skip the previous version if it kept crashing and the platform rolled it back.
    let has_previous_crashed = application
        .previous
        .and_then(|number| application.versions.get(&number))
        .is_some_and(|previous| previous.auto_rollback_reason.is_some());
    let is_fallback = |version: &&Version| {
        let is_current = application.current == Some(version.number);
        !is_current && !version.is_untried && version.auto_rollback_reason.is_none()
    };
    if has_previous_crashed {
        application.versions.values().rfind(is_fallback).map(|version| version.number)
    } else {
        application.previous
    }
}

/// A [`Rollback`] that is refused unless it leads to the version that the user has seen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RollbackTo(pub VersionTarget);

impl LogCommand for RollbackTo {
    fn needs(&self) -> Option<Feature> {
        Some(Feature::NumberedRollbacks)
    }

    fn audit(&self, state: &State) -> Option<AuditMessage> {
        Rollback { application: self.0.application }.audit(state)
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let (application, version) = idle_target(change, self.0)?;
        let has_weight = application.rules.trial.is_some();
        if has_weight || rollback_target(application) != Some(version.number) {
            return Err(stale(format!(
                "a rollback of `{}` no longer leads to release {}: look at its releases again",
                application.name, version.number
            )));
        }

        make_current(change, JobKind::Rollback, self.0)
    }
}

/// Starts a version next to the current one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartVersion(pub VersionTarget);

impl LogCommand for StartVersion {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let text = format!("started release {}", self.0.version);
        Some(AuditMessage::application(self.0.application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let (application, version) = idle_target(change, self.0)?;
        check_prepared(application, version)?;
        if version.state == VersionState::Running {
            let problem = if application.is_standing_by(version.number)
                && version.types().any(|spec| desired_state::is_idle_worker(change.state, application, version, spec))
            {
                "is kept warm, without its standalone types: stop it first, then start it"
            } else {
                "is already running"
            };
            return Err(version_state(application, version, problem));
        }
        check_instances(change.state, wanted_instances(version))?;
        check_quota(change.state, application, version, VersionPlacement::Beside)?;

        let steps = with_services(version, change.state.protocol, &STARTING_STEPS);
        Ok(begin_job(change, JobKind::Start, self.0, &steps))
    }
}

/// Stops a version that is not current. Its instances stay registered on their nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StopVersion(pub VersionTarget);

impl LogCommand for StopVersion {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let text = format!("stopped release {}", self.0.version);
        Some(AuditMessage::application(self.0.application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let (application, version) = idle_target(change, self.0)?;
        check_not_current(application, version, "stopped")?;
        if version.state != VersionState::Running {
            return Err(version_state(application, version, "is not running"));
        }

        let steps = [StepName::Drain, StepName::Stop];
        Ok(begin_job(change, JobKind::Stop, self.0, &steps))
    }
}

/// Makes a version current, and starts it first if necessary.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PromoteVersion(pub VersionTarget);

impl LogCommand for PromoteVersion {
    fn audit(&self, state: &State) -> Option<AuditMessage> {
        let VersionTarget { application, version } = self.0;
        let before = releases::describe_current(state, application);
        let text = format!("made release {version} current{before}");
        Some(AuditMessage::application(application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        make_current(change, JobKind::Promote, self.0)
    }
}

/// Removes a version's instances from their nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeregisterVersion(pub VersionTarget);

impl LogCommand for DeregisterVersion {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let text = format!("deregistered release {}", self.0.version);
        Some(AuditMessage::application(self.0.application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let (application, version) = idle_target(change, self.0)?;
        check_not_current(application, version, "deregistered")?;
        match version.state {
            VersionState::Ready => {}
            VersionState::Running => {
                return Err(version_state(application, version, "is running: stop it first"));
            }
            VersionState::New | VersionState::Prepared => {
                return Err(version_state(application, version, "has no instances on any node"));
            }
        }

        Ok(begin_job(change, JobKind::Deregister, self.0, &[StepName::Deregister]))
    }
}

pub(super) fn make_current(
    change: &mut Transition<'_>,
    kind: JobKind,
    target: VersionTarget,
) -> Result<Outcome, Rejection> {
    let (application, version) = idle_target(change, target)?;
    check_prepared(application, version)?;
    if application.current == Some(version.number) {
        return Err(version_state(application, version, "is already current"));
    }

    let scaled = with_scaled_quantities(change.state, application, version);
    if version.goal != VersionGoal::Running {
        check_instances(change.state, wanted_instances(&scaled))?;
    }
    check_quota(change.state, application, &scaled, VersionPlacement::Current)?;

    // A rollback restores code that ran before, so it runs no release commands.
    let steps =
        if kind == JobKind::Rollback { switching_steps() } else { with_release_commands(version, &switching_steps()) };
    let with_present_url = || if kind == JobKind::Rollback { with_present_url(application, &scaled) } else { None };
    if let Some(release) = secrets::with_current_secrets(change.state, application, &scaled).or_else(with_present_url) {
        let steps = with_services(&release, change.state.protocol, &steps);
        return restart::redeploy(change, target.application, &release, kind, &steps);
    }

    let steps = with_services(version, change.state.protocol, &steps);
    let is_update = kind == JobKind::Promote && is_promoted_as_update(change.state, application, version);

    if let Some(version) = change.version(target.application, target.version) {
        version.auto_rollback_reason = None;
        version.held_rollback_reason = None;
        version.crash_output = None;
        version.quantities = scaled.quantities;
        // The update starts the release again after its backup. If it fails, the release stays stopped.
        if is_update && version.goal == VersionGoal::Running {
            version.goal = VersionGoal::Registered;
            version.state = VersionState::Ready;
        }
    }
    Ok(if is_update { begin_safe_update(change, target, steps) } else { begin_job(change, kind, target, &steps) })
}

/// A repetition of a release whose instances still run with an earlier URL.
fn with_present_url(application: &Application, earlier: &Version) -> Option<Version> {
    let has_old_url = earlier.goal == VersionGoal::Running && earlier.primary_domains != application.primary_domains();
    has_old_url.then(|| Version {
        change: Some(format!("went back to release {}, but kept the current URL", earlier.number)),
        auto_rollback_reason: None,
        ..earlier.clone()
    })
}

/// True if a promotion is a safe update. For a release that already serves visitors, it is too late.
fn is_promoted_as_update(state: &State, application: &Application, version: &Version) -> bool {
    let is_too_late = if state.supports(Feature::ReleaseBackups) {
        application.rules.trial.is_some_and(|canary| canary.version == version.number)
    } else {
        version.goal == VersionGoal::Running
    };
    let is_new = version.is_untried && !is_too_late;
    state.follows(ReplayRule::Rehearsals) && is_new && needs_backup_first(state, application, version, false)
}

pub(super) fn idle_target<'a>(
    change: &'a Transition<'_>,
    target: VersionTarget,
) -> Result<(&'a Application, &'a Version), Rejection> {
    let application = change.state.find_application(target.application)?;
    let Some(version) = application.versions.get(&target.version) else {
        return Err(RejectionCode::VersionNotFound
            .with(format!("application `{}` has no release {}", application.name, target.version)));
    };
    check_idle(application)?;
    Ok((application, version))
}

/// Sets the goal of a version's instances.
pub(crate) fn set_version_goal(
    change: &mut Transition<'_>,
    id: ApplicationId,
    number: VersionNumber,
    goal: VersionGoal,
) {
    let primary_domains = change.state.applications.get(&id).map(Application::primary_domains).unwrap_or_default();
    if let Some(version) = change.version(id, number) {
        // A rollback must not bring back an earlier URL.
        if goal == VersionGoal::Running && version.goal != VersionGoal::Running {
            version.primary_domains = primary_domains;
        }
        version.goal = goal;
    }
}

/// Records the state that a version has reached.
pub(crate) fn set_version_state(
    change: &mut Transition<'_>,
    id: ApplicationId,
    number: VersionNumber,
    state: VersionState,
) {
    let mut writes_files = false;
    if let Some(version) = change.version(id, number) {
        version.state = state;
        writes_files = state == VersionState::Running && version.directories().next().is_some();
    }
    if writes_files && let Some(application) = change.application(id) {
        application.has_files = true;
    }
}
