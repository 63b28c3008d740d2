//! Giving an application new credentials or addresses of its services with an ordinary release, after a server has
//! moved or a password has changed.

use std::collections::BTreeSet;

use common::application::image::Capability;
use common::application::{InstanceTypeSpec, ServiceSpec};
use common::assignment::ServiceCredentials;
use common::credentials::FORWARDED;
use common::id::{ApplicationId, Generation, ServiceName, VersionNumber};
use common::job::{JobKind, StepName};
use common::manifest::service::{PROGRAM, runs_in_image};
use common::protocol::Feature;
use common::replication::fails_over;
use common::secret::Hidden;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::check_service;
use super::{ServerState, Source};
use crate::applications::check_idle;
use crate::jobs::{switching_steps, with_release_commands};
use crate::log_command::{AuditMessage, LogCommand};
use crate::nodes::has_capability;
use crate::records::applications::{Application, Version};
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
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
    const NEEDS: Option<Feature> = Some(Feature::Services);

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
            change.state.check_password(application, version, service)?;
        }

        // Processes that reach their databases by name need no release for new addresses.
        if self.rotate.is_none()
            && !application.needs_release
            && let Some(credentials) = change.state.updated_credentials(application, version)
        {
            let number = version.number;
            if let Some(version) = change.version(self.application, number) {
                version.credentials = Some(credentials);
            }
            return Ok(Outcome::Done);
        }

        let summary = match &self.rotate {
            Some(service) => format!("another password for `{service}`"),
            None if change.state.needs_failover(self.application, version) => "its database has a standby".to_owned(),
            None => "its services are elsewhere".to_owned(),
        };
        let outcome = change.begin_renewal(self.application, version.clone(), summary)?;

        // A version that is kept for a rollback has the old password, or the old addresses of its services.
        change.stop_warm(self.application);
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

impl Transition<'_> {
    /// Begins a release of the current version that first creates its services again.
    pub(crate) fn begin_renewal(
        &mut self,
        id: ApplicationId,
        version: Version,
        summary: String,
    ) -> Result<Outcome, Rejection> {
        let version = Version { credentials: None, change: Some(summary), auto_rollback_reason: None, ..version };
        let services_step = (!version.spec.services.is_empty()).then_some(StepName::Services);
        let other_steps = with_release_commands(&version, &switching_steps());
        let steps: Vec<StepName> = services_step.into_iter().chain(other_steps).collect();
        self.redeploy(id, &version, JobKind::Promote, &steps)
    }
}

impl State {
    /// Refuses to change a password that the platform does not manage.
    fn check_password(
        &self,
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

        match self.source_of(application.id, spec) {
            Source::Serverless => refuse("the cluster did not create it"),
            Source::Borrowed(_) => refuse("it belongs to another application"),
            Source::Offered(offer) if offer.plugin.as_str() == PROGRAM => {
                refuse("an administrator's program creates it")
            }
            Source::Own(server) if runs_in_image(server.shared) => {
                refuse("its server has only one. Restore a backup into a new service, which has another")
            }
            Source::Own(_) | Source::Offered(_) | Source::Gone => Ok(()),
        }
    }

    /// The credentials of a version with the present addresses of its managed servers. None unless its processes reach
    /// their databases by name, and so need no release when a server moves. Backups and exports still need the
    /// addresses.
    pub(crate) fn updated_credentials(
        &self,
        application: &Application,
        version: &Version,
    ) -> Option<ServiceCredentials> {
        let has_network = |node| {
            self.nodes.get(&node).is_some_and(|record| has_capability(&record.node.description, Capability::Network))
        };
        let is_confined = self.confinement(application, version).network
            && self.instances_of(version).all(|instance| instance.confinement.network);
        let wants_names = version.has_failover() || is_confined || version.types().all(InstanceTypeSpec::wants_network);
        let uses_names = wants_names
            && !self.needs_failover(application.id, version)
            && self.instances_of(version).all(|instance| has_network(instance.node));
        if !uses_names || !application.borrowed.is_empty() {
            return None;
        }

        let mut credentials = version.credentials.clone()?;
        self.add_current_addresses(application.id, &mut credentials)?;
        Some(credentials)
    }

    /// Points credentials to where their managed servers run now. None if they are malformed.
    pub(crate) fn add_current_addresses(&self, id: ApplicationId, services: &mut ServiceCredentials) -> Option<()> {
        for (name, credentials) in services {
            if let Ok(name) = ServiceName::parse(name)
                && let ServerState::Running { address, port } = self.server_state(id, &name)
            {
                let mut fields = credentials.reveal().as_object()?.clone();
                fields.insert(FORWARDED.to_owned(), json!({ "hostname": address, "port": port }));
                *credentials = Hidden::new(Value::Object(fields));
            }
        }
        Some(())
    }

    /// True if a database has got a standby since this version received its credentials.
    fn needs_failover(&self, id: ApplicationId, version: &Version) -> bool {
        version.credentials.iter().flatten().any(|(name, credentials)| {
            !fails_over(credentials.reveal())
                && ServiceName::parse(name).is_ok_and(|name| self.wants_standby(id, &name))
        })
    }

    /// The applications that have an outdated address or password of a service. Only the applications that have
    /// changed since `since` are checked, and the applications that share services with them.
    pub fn outdated_since(&self, since: Generation) -> BTreeSet<ApplicationId> {
        let next = Generation(since.0.saturating_add(1));
        // The server has changed, or the application that uses it is ready for a release.
        let mut affected: BTreeSet<ApplicationId> = self
            .changed_applications
            .range((next, ApplicationId(0))..)
            .filter_map(|(_, id)| self.applications.get(id))
            .map(|application| application.serves.as_ref().map_or(application.id, |serves| serves.application))
            .collect();

        let borrowers: Vec<ApplicationId> =
            affected.iter().flat_map(|id| self.borrowers(*id)).map(|(borrower, _)| borrower.id).collect();
        affected.extend(borrowers);

        affected.retain(|id| self.is_outdated(*id));
        affected
    }

    /// True for an application whose current version has an outdated address or password.
    pub fn is_outdated(&self, id: ApplicationId) -> bool {
        let Some(application) = self.applications.get(&id) else {
            return false;
        };
        // A release would only wait for the restore, and keep the application busy.
        if self.is_missing_data(application) {
            return false;
        }
        let Some(version) = application.current_version() else {
            return false;
        };
        let Some(credentials) = &version.credentials else {
            return false;
        };

        application.needs_release
            || self.needs_failover(id, version)
            || version.spec.services.iter().any(|service| self.has_outdated_credentials(id, service, credentials))
    }

    /// True if a version's credentials for a service differ from those of its owner, or from its server's address.
    fn has_outdated_credentials(
        &self,
        id: ApplicationId,
        service: &ServiceSpec,
        credentials: &ServiceCredentials,
    ) -> bool {
        let stored = credentials.get(service.name.as_str());

        match self.source_of(id, service) {
            Source::Borrowed(origin) => {
                let present = self.owner_credentials(&origin).map(without_provider);
                present.is_some() && present != stored.map(without_provider)
            }
            Source::Own(_) => {
                let ServerState::Running { address, port } = self.server_state(id, &service.name) else {
                    return false;
                };

                let fields = stored.map(|stored| stored.reveal().get(FORWARDED).unwrap_or_else(|| stored.reveal()));
                let field = |key: &str| fields.and_then(|fields| fields.get(key));
                field("hostname").and_then(Value::as_str) != Some(&address.to_string())
                    || field("port").and_then(Value::as_u64) != Some(u64::from(port))
            }
            Source::Serverless | Source::Offered(_) | Source::Gone => false,
        }
    }
}

/// Credentials without the name of their provider.
fn without_provider(credentials: &Hidden<Value>) -> Value {
    let mut credentials = credentials.reveal().clone();
    if let Some(credentials) = credentials.as_object_mut() {
        credentials.remove("provider");
    }
    credentials
}

/// The current version of an application, which must be idle.
pub(crate) fn idle_current_version(application: &Application) -> Result<&Version, Rejection> {
    check_idle(application)?;
    application.current_version().ok_or_else(|| {
        let reason = format!("`{}` has no current release: deploy one", application.name);
        RejectionCode::VersionState.with(reason)
    })
}
