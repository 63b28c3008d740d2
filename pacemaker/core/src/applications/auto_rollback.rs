//! Automatic rollback of a new version that keeps crashing, as long as the previous one is warm.
//!
//! A start check only covers the first seconds of a process. This covers what crashes later: if every instance of a
//! type that gets requests has been restarted repeatedly, the previous version becomes current again. A version that
//! was restored in this way is never rolled back itself, so that two bad versions do not alternate.
//!
//! If the previous version was also restarted, the cause is something else, such as a database that starts later than
//! its applications after a power cut.

use common::application::InstanceTypeSpec;
use common::id::{ApplicationId, VersionNumber};
use common::job::JobKind;
use common::protocol::Feature;

use crate::action::Action;
use crate::instances::{Level, has_reached};
use crate::plan_builder::PlanBuilder;
use crate::records::applications::{Application, Version, VersionTarget};
use crate::records::instances::Instance;
use crate::records::outcome::{Rejection, stale};
use crate::records::users::PLATFORM;
use crate::state::State;
use crate::text::truncate_message;
use crate::transition::Transition;

/// The number of tolerated restarts, because even good versions crash once.
const RESTARTS_TOLERATED: u32 = 1;

impl State {
    /// The version to roll back to, and the reason.
    fn auto_rollback(&self, application: &Application) -> Option<(VersionNumber, String)> {
        let current = application.current_version()?;
        let before = application.warm?.version;
        let is_possible = self.supports(Feature::AutomaticRollbacks)
            && application.busy_with().is_none()
            && before < current.number
            && has_reached(self, application, before, Level::Healthy)
            && self.has_stayed_up(application, before);
        let reason = self.crash_reason(current).filter(|_| is_possible)?;
        (!self.would_reopen(current, application.versions.get(&before)?)).then_some((before, reason))
    }

    /// True if an earlier release would reopen a type or a TCP port that the current one has closed.
    pub(crate) fn would_reopen(&self, current: &Version, earlier: &Version) -> bool {
        let is_closed = |one: &InstanceTypeSpec| {
            current
                .instance_type(&one.name)
                .is_some_and(|now| !now.is_public() || one.rules.tcp.iter().any(|port| !now.rules.tcp.contains(port)))
        };
        self.supports(Feature::RestrictedRollbacks) && earlier.types().any(|one| one.is_public() && is_closed(one))
    }

    /// True if no instance of a version was restarted recently.
    pub(super) fn has_stayed_up(&self, application: &Application, version: VersionNumber) -> bool {
        let version = application.versions.get(&version);
        let mut instances = version.into_iter().flat_map(|one| self.instances_of(one));
        !self.supports(Feature::RestartsDuringWatch) || instances.all(|instance| instance.seen.restarts == 0)
    }

    /// The failure of a type whose instances all keep crashing. None if each type has a stable one.
    pub(super) fn crash_reason(&self, version: &Version) -> Option<String> {
        let routed = version.types();
        let routed = routed.filter(|spec| !spec.standalone && version.quantity(&spec.name) > 0);
        routed.into_iter().find_map(|spec| {
            let mut instances = self.assigned_of_type(version, spec).peekable();
            let first: &Instance = instances.peek()?;
            let failure = first.seen.failure.as_ref()?;
            let message = format!("instance {}: {}", first.id, failure.message);
            let is_crashing = |instance: &Instance| instance.seen.restarts > RESTARTS_TOLERATED;
            instances.all(is_crashing).then(|| truncate_message(&message))
        })
    }
}

/// Plans an automatic rollback if one is needed.
pub(crate) fn plan_rollback(new_plan: &PlanBuilder<'_>, application: &Application) -> Option<Action> {
    let from = application.current?;
    new_plan.state.auto_rollback(application).map(|_| Action::Retreat { application: application.id, from })
}

impl Transition<'_> {
    /// Gives a version the login and the addresses that the manifest of the crashing one requires.
    fn keep_restrictions(&mut self, from: VersionNumber, target: VersionTarget) {
        let stricter =
            self.version(target.application, from).map(|one| one.spec.instance_types.clone()).unwrap_or_default();
        let version = self.version(target.application, target.version);
        for spec in version.into_iter().flat_map(|one| &mut one.spec.instance_types).filter(|one| one.is_public()) {
            // Any type may have taken the place of one that was renamed.
            let is_renamed = stricter.iter().all(|one| one.name != spec.name);
            for other in stricter.iter().filter(|one| is_renamed || one.name == spec.name) {
                spec.rules.login |= other.rules.login;
                let (own, others) = (&spec.rules.networks, &other.rules.networks);
                let is_narrower = !own.is_empty() && own.iter().all(|one| others.iter().any(|range| range.covers(one)));
                if !others.is_empty() && !is_narrower {
                    spec.rules.networks.clone_from(&other.rules.networks);
                }
            }
        }
    }

    /// Rolls back if there is still a reason to.
    pub(crate) fn auto_rollback(&mut self, id: ApplicationId, from: VersionNumber) -> Result<(), Rejection> {
        let application = self.state.applications.get(&id);
        let found = application
            .filter(|application| application.current == Some(from))
            .and_then(|application| self.state.auto_rollback(application));
        let Some((version, reason)) = found else {
            return Err(stale(format!("application {id} need not be rolled back")));
        };
        let target = VersionTarget::new(id, version);
        self.retreat(from, target, reason)
    }

    /// Makes an earlier version current, because of a fault of the current one.
    pub(crate) fn retreat(
        &mut self,
        from: VersionNumber,
        target: VersionTarget,
        reason: String,
    ) -> Result<(), Rejection> {
        let by = self.by.replace(PLATFORM.to_owned());
        let started = self.make_current(JobKind::Rollback, target);
        self.by = by;
        started?;
        if self.state.supports(Feature::RestrictedRollbacks) {
            self.keep_restrictions(from, target);
        }
        if let Some(version) = self.version(target.application, from) {
            version.retreat = Some(reason);
        }
        Ok(())
    }
}
