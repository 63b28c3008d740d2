//! Giving an application new credentials or addresses of its services with an ordinary release, after a server has
//! moved or a password has changed.

use common::id::{ApplicationId, ServiceName, VersionNumber};
use common::job::{JobKind, StepName};
use common::manifest::service::{PROGRAM, runs_in_image};
use serde::{Deserialize, Serialize};

use crate::applications::checks::check_idle;
use crate::jobs::sequences::{switching_steps, with_release_commands};
use crate::log_command::{AuditMessage, LogCommand};
use crate::lookups::credentials::{self, updated_credentials};
use crate::lookups::service_kinds::{self, Source, check_service};
use crate::records::applications::{Application, Version};
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::releases::restart;
use crate::releases::warm::stop_warm;
use crate::state::State;
use crate::transition::Transition;

/// Changes the password of a service at a user's request, or updates the addresses of servers that the leader has
/// found to have moved.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RenewServices {
    /// The application.
    pub application: ApplicationId,
    /// The service whose password changes.
    pub rotate: Option<ServiceName>,
}

impl LogCommand for RenewServices {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let text = match &self.rotate {
            Some(service) => format!("changed the password of `{service}`"),
            None => "updated the addresses of its services".to_owned(),
        };
        Some(AuditMessage::application(self.application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let application = change.state.find_application(self.application)?;
        let version = idle_current_version(application)?;
        if let Some(service) = &self.rotate {
            check_password(change.state, application, version, service)?;
        }

        // Processes that reach their databases by name need no release for new addresses.
        if self.rotate.is_none()
            && !application.needs_release
            && let Some(credentials) = updated_credentials(change.state, application, version)
        {
            let number = version.number;
            if let Some(version) = change.version(self.application, number) {
                version.credentials = Some(credentials);
            }
            return Ok(Outcome::Done);
        }

        let summary = match &self.rotate {
            Some(service) => format!("another password for `{service}`"),
            None if credentials::needs_failover(change.state, self.application, version) => {
                "its database has a standby".to_owned()
            }
            None => "its services are elsewhere".to_owned(),
        };
        let outcome = begin_renewal(change, self.application, version.clone(), summary)?;

        // A version that is kept for a rollback has the old password, or the old addresses of its services.
        stop_warm(change, self.application);
        if let Some(application) = change.application(self.application) {
            application.needs_release = false;
        }

        if let Some(service) = &self.rotate
            && let Some(application) = change.application(self.application)
        {
            let since = VersionNumber(application.last_version);
            let current = application.current;
            let rotation = application.rotations.entry(service.clone()).or_default();
            // A new password that no current version uses yet is reused.
            let is_used = current.is_some_and(|current| current >= rotation.since);
            if is_used || rotation.number == 0 {
                rotation.number = rotation.number.saturating_add(1);
            }
            rotation.since = since;
        }

        Ok(outcome)
    }
}

/// Begins a release of the current version that first creates its services again.
pub(crate) fn begin_renewal(
    change: &mut Transition<'_>,
    id: ApplicationId,
    version: Version,
    summary: String,
) -> Result<Outcome, Rejection> {
    let version = Version { credentials: None, change: Some(summary), auto_rollback_reason: None, ..version };
    let services_step = (!version.spec.services.is_empty()).then_some(StepName::Services);
    let other_steps = with_release_commands(&version, &switching_steps());
    let steps: Vec<StepName> = services_step.into_iter().chain(other_steps).collect();
    restart::redeploy(change, id, &version, JobKind::Promote, &steps)
}

/// Refuses to change a password that the platform does not manage.
fn check_password(
    state: &State,
    application: &Application,
    version: &Version,
    service: &ServiceName,
) -> Result<(), Rejection> {
    check_service(application, service)?;

    let refuse = |reason: &str| {
        let reason = format!("the password of `{service}` cannot be changed: {reason}");
        Err(RejectionCode::Invalid.with(reason))
    };
    let Some(spec) = version.spec.services.iter().find(|spec| spec.name == *service) else {
        return refuse("the current release does not use it");
    };

    let rotation = application.rotations.get(service).copied().unwrap_or_default();
    if rotation.retired < rotation.number && Some(rotation.since) <= application.current {
        return refuse("the previous one is still valid until no process uses it: try again in a moment");
    }

    match service_kinds::source_of(state, application.id, spec) {
        Source::Serverless => refuse("the cluster did not create it"),
        Source::Borrowed(_) => refuse("it belongs to another application"),
        Source::Offered(offer) if offer.plugin.as_str() == PROGRAM => refuse("an administrator's program creates it"),
        Source::Own(server) if runs_in_image(server.shared) => {
            refuse("its server has only one. Restore a backup into a new service, which has another")
        }
        Source::Own(_) | Source::Offered(_) | Source::Gone => Ok(()),
    }
}

/// The current version of an application, which must be idle.
pub(crate) fn idle_current_version(application: &Application) -> Result<&Version, Rejection> {
    check_idle(application)?;
    application.current_version().ok_or_else(|| {
        let reason = format!("`{}` has no current release: deploy one", application.name);
        RejectionCode::VersionState.with(reason)
    })
}
