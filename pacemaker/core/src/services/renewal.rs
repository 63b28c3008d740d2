//! Giving an application new credentials or addresses of its services with an ordinary release, after a server has
//! moved or a password has changed.

use std::collections::BTreeSet;

use common::application::InstanceTypeSpec;
use common::application::image::Capability;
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
use crate::jobs::{switching_steps, with_release};
use crate::log_command::{AuditMessage, LogCommand};
use crate::nodes::has_ability;
use crate::records::applications::{Application, Version};
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::state::State;
use crate::transition::Transition;

/// Changes the password of a service for a user, or updates the addresses of servers that have moved, as the leader
/// has found.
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
        let version = current(application)?;
        if let Some(service) = &self.rotate {
            change.state.check_password(application, version, service)?;
        }
        if let Some(credentials) = change
            .state
            .updated_credentials(application, version)
            .filter(|_| self.rotate.is_none() && !application.needs_release)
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
        let version = Version { credentials: None, change: Some(summary), retreat: None, ..version };
        let first = (!version.spec.services.is_empty()).then_some(StepName::Services);
        let others = with_release(&version, &switching_steps());
        let steps: Vec<StepName> = first.into_iter().chain(others).collect();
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
        let mut services = version.spec.services.iter();
        let refuse = |reason: &str| {
            let reason = format!("the password of `{service}` cannot be changed: {reason}");
            Err(RejectionCode::Invalid.with(reason))
        };
        let Some(spec) = services.find(|one| one.name == *service) else {
            return refuse("the current release does not use it");
        };
        let rotation = application.rotations.get(service).copied().unwrap_or_default();
        if rotation.retired < rotation.number && Some(rotation.since) <= application.current {
            return refuse("the previous one is still valid until no process uses it: try again in a moment");
        }
        match self.source_of(application.id, spec) {
            Source::Free => refuse("the cluster did not create it"),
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

    /// The credentials of a version with the present addresses of its managed servers, if its processes need no release
    /// for that, because they reach their databases by name. Backups and exports still need the addresses.
    pub(crate) fn updated_credentials(
        &self,
        application: &Application,
        version: &Version,
    ) -> Option<ServiceCredentials> {
        let has_network =
            |node| self.nodes.get(&node).is_some_and(|one| has_ability(&one.node.description, Capability::Network));
        let mut types = version.types();
        let is_confined = self.confinement(application, version).network
            && self.instances_of(version).all(|instance| instance.confinement.network);
        let uses_names = (version.has_failover() || is_confined || types.all(InstanceTypeSpec::wants_network))
            && !self.needs_failover(application.id, version)
            && self.instances_of(version).all(|instance| has_network(instance.node));
        let mut all = version.credentials.clone().filter(|_| uses_names && application.borrowed.is_empty())?;
        self.add_current_addresses(application.id, &mut all)?;
        Some(all)
    }

    /// Points credentials to where their managed servers run now. None if they are malformed.
    pub(crate) fn add_current_addresses(&self, id: ApplicationId, all: &mut ServiceCredentials) -> Option<()> {
        for (name, credentials) in all {
            if let Ok(name) = ServiceName::parse(name)
                && let ServerState::Running { address, port } = self.server_state(id, &name)
            {
                let mut known = credentials.reveal().as_object()?.clone();
                known.insert(FORWARDED.to_owned(), json!({ "hostname": address, "port": port }));
                *credentials = Hidden::new(Value::Object(known));
            }
        }
        Some(())
    }

    /// True if a database has got a standby since this version received its credentials.
    fn needs_failover(&self, id: ApplicationId, version: &Version) -> bool {
        let mut all = version.credentials.iter().flatten();
        all.any(|(name, known)| {
            !fails_over(known.reveal()) && ServiceName::parse(name).is_ok_and(|name| self.wants_standby(id, &name))
        })
    }

    /// Applications that may have an outdated address or password of a service: those that have changed since
    /// `since`, and those that share services with them.
    pub fn maybe_outdated(&self, since: Generation) -> BTreeSet<ApplicationId> {
        let next = Generation(since.0.saturating_add(1));
        let changed = self.changed_applications.range((next, ApplicationId(0))..);
        let changed = changed.filter_map(|(_, id)| self.applications.get(id));
        // The server has changed, or the application that uses it is ready for a release.
        let owners = changed.map(|one| {
            let serves = one.serves.as_ref();
            serves.map_or(one.id, |serves| serves.application)
        });
        let mut affected: BTreeSet<ApplicationId> = owners.collect();
        let borrowers = affected.iter().flat_map(|id| self.borrowers(*id));
        let borrowers: Vec<ApplicationId> = borrowers.map(|(one, _)| one.id).collect();
        affected.extend(borrowers);
        affected.retain(|id| self.is_outdated(*id));
        affected
    }

    /// True for an application whose current version has an outdated address or password.
    pub fn is_outdated(&self, id: ApplicationId) -> bool {
        // A release would only wait for the restore, and keep the application busy.
        let application = self.applications.get(&id).filter(|one| !self.is_missing_data(one));
        let version = application.and_then(Application::current_version);
        let Some(credentials) = version.and_then(|version| version.credentials.as_ref()) else {
            return false;
        };
        if application.is_some_and(|one| one.needs_release)
            || version.is_some_and(|version| self.needs_failover(id, version))
        {
            return true;
        }
        let services = version.into_iter().flat_map(|version| &version.spec.services);
        let mut services = services.map(|service| (service, credentials.get(service.name.as_str())));
        services.any(|(service, known)| match self.source_of(id, service) {
            Source::Borrowed(origin) => {
                let is = self.owner_credentials(&origin).map(without_provider);
                is.is_some() && is != known.map(without_provider)
            }
            Source::Own(_) => {
                let ServerState::Running { address, port } = self.server_state(id, &service.name) else {
                    return false;
                };
                let known = known.map(|known| known.reveal().get(FORWARDED).unwrap_or_else(|| known.reveal()));
                let known = |key: &str| known.and_then(|known| known.get(key));
                known("hostname").and_then(Value::as_str) != Some(&address.to_string())
                    || known("port").and_then(Value::as_u64) != Some(u64::from(port))
            }
            Source::Free | Source::Offered(_) | Source::Gone => false,
        })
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

pub(crate) fn current(application: &Application) -> Result<&Version, Rejection> {
    check_idle(application)?;
    application.current_version().ok_or_else(|| {
        let reason = format!("`{}` has no current release: deploy one", application.name);
        RejectionCode::VersionState.with(reason)
    })
}
