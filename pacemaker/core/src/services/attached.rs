//! Services that an application has in addition to those of its manifest: its own, or another application's.

use common::application::ServiceSpec;
use common::id::{ApplicationId, ApplicationName, ServiceName, VersionNumber, WorkspaceStub};
use common::manifest::extensions::EXTENSIONS;
use common::manifest::service::{ATTACHED, POSTGRES, server};
use common::secret::Hidden;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::applications::checks::check_idle;
use crate::limits::APPLICATIONS_MAX;
use crate::log_command::{AuditMessage, LogCommand};
use crate::lookups::service_kinds::{self, check_service};
use crate::lookups::services::{check_offered_service, check_services};
use crate::managed_servers;
use crate::records::applications::{Application, Version};
use crate::records::definitions::DefinitionUndo;
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::records::services::{BorrowedService, ServiceReference};
use crate::releases::change::add_application;
use crate::replay::ReplayRule;
use crate::services::renewal::{begin_renewal, idle_current_version};
use crate::state::State;
use crate::transition::Transition;

/// Adds a service that is not in the manifest to an application, which need not be deployed yet.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AddService {
    /// The workspace.
    pub workspace: WorkspaceStub,
    /// The application, which need not exist yet.
    pub application: ApplicationName,
    /// The new service.
    pub service: ServiceSpec,
}

impl AddService {
    /// The service with further extensions. If the application already has the service, only its extensions change.
    ///
    /// # Errors
    /// If an extension is not allowed, or the service cannot get extensions this way.
    pub fn extended(&self, state: &State, added: &[String]) -> Result<ServiceSpec, Rejection> {
        let refuse = |reason: String| Err(RejectionCode::Invalid.with(reason));
        if !state.follows(ReplayRule::AddedExtensions) {
            return refuse("adding extensions needs `pm cluster upgrade` first".to_owned());
        }

        let name = &self.service.name;
        let find = |services: &[ServiceSpec]| services.iter().find(|spec| spec.name == *name).cloned();
        let application = state.deployed_to(&self.workspace, &self.application);
        let attached = application.and_then(|application| find(&application.attached));
        let live = application.and_then(|application| find(&application.current_version()?.spec.services));
        if live.is_some() && attached.is_none() {
            return refuse(format!("`{name}` gets its extensions from the manifest"));
        }

        let mut service = live.or(attached).unwrap_or_else(|| self.service.clone());
        let plugin = state.offers.get(&service.plugin).map_or(&service.plugin, |offer| &offer.plugin);
        if server(plugin.as_str()).is_none_or(|kind| kind.shared != POSTGRES) {
            return refuse(format!("`{name}` is not a PostgreSQL of this application"));
        }

        for extension in added {
            if !EXTENSIONS.contains(&extension.as_str()) {
                let allowed = EXTENSIONS.join(", ");
                return refuse(format!("`{extension}` is not one of {allowed}"));
            }
            if !service.extensions.contains(extension) {
                service.extensions.push(extension.clone());
            }
        }

        Ok(service)
    }
}

impl LogCommand for AddService {
    fn audit(&self, state: &State) -> Option<AuditMessage> {
        let Self { workspace, application, service } = self;
        let plugin = service.plugin.as_str();
        let title = common::manifest::service::database(plugin).map_or(plugin, |database| database.title);
        let text = format!("added the service `{}` ({title})", service.name);
        AuditMessage::named(state, workspace, application, text)
    }

    /// Without a current version, the next deployment creates the service.
    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let service = &self.service;
        let state = &*change.state;
        let Some(workspace) = state.workspace_by_stub(&self.workspace) else {
            let reason = format!("there is no workspace `{}`", self.workspace);
            return Err(RejectionCode::WorkspaceNotFound.with(reason));
        };
        let workspace = workspace.id;
        let existing = state.application_by_name(workspace, &self.application);

        if let Some(application) = existing
            && application.current.is_some()
        {
            let attach = AttachService {
                application: application.id,
                name: service.name.clone(),
                service: Some(service.clone()),
                belongs_to: None,
            };
            // An extension that the server lacks must not make later deployments fail too.
            let undo = DefinitionUndo {
                services: application.attached.clone(),
                keep: application.keep.clone(),
                followed: application.followed.clone(),
            };

            let outcome = attach.apply(change)?;
            if let Outcome::Job { job, .. } = outcome
                && !service.extensions.is_empty()
                && change.state.follows(ReplayRule::AddedExtensions)
                && let Some(record) = change.job(job)
            {
                record.undo = Some(Box::new(undo));
            }
            return Ok(outcome);
        }

        check_service_name(&service.name)?;
        check_offered_service(state, &self.workspace, existing, service)?;

        if let Some(existing) = existing {
            check_idle(existing)?;
            existing.check_names(std::slice::from_ref(service))?;
            let id = existing.id;
            if let Some(application) = change.application(id) {
                application.attached.retain(|attached| attached.name != service.name);
                application.attached.push(service.clone());
            }
            return Ok(Outcome::Done);
        }

        if state.applications.len() >= APPLICATIONS_MAX {
            let reason = format!("the cluster has {APPLICATIONS_MAX} applications, which is the limit");
            return Err(RejectionCode::LimitExceeded.with(reason));
        }

        let mut application = Application::new(&state.counters, workspace, self.application.clone());
        application.attached.push(service.clone());
        add_application(change, application);
        Ok(Outcome::Done)
    }
}

/// Attaches a service that is not in the manifest to an application, or detaches it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AttachService {
    /// The application.
    pub application: ApplicationId,
    /// The name of the service in this application.
    pub name: ServiceName,
    /// The service. None detaches the service, and keeps its data.
    pub service: Option<ServiceSpec>,
    /// The service of another application, if the service is borrowed.
    #[serde(rename = "of", default, skip_serializing_if = "Option::is_none")]
    pub belongs_to: Option<ServiceReference>,
}

impl LogCommand for AttachService {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let text = match &self.service {
            Some(service) => format!("attached the service `{}` (`{}`)", self.name, service.plugin),
            None => format!("detached the service `{}`", self.name),
        };
        Some(AuditMessage::application(self.application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let application = change.state.find_application(self.application)?;
        let version = idle_current_version(application)?.clone();
        let (version, summary) = match &self.service {
            Some(service) => self.attach(change.state, application, version, service)?,
            None => self.detach(application, version)?,
        };

        let outcome = begin_renewal(change, self.application, version, summary)?;
        if let Some(application) = change.application(self.application) {
            application.attached.retain(|attached| attached.name != self.name);
            application.attached.extend(self.service.clone());
            if self.service.is_none() {
                // If the new release fails, the current version still has the service.
                let detaching_version = VersionNumber(application.last_version);
                application.detached.insert(self.name.clone(), detaching_version);
            }

            // Detaching keeps the origin, which must be known as long as a version may have the service.
            if let Some(origin) = &self.belongs_to {
                let borrowed = BorrowedService {
                    application: origin.application,
                    service: origin.service.clone(),
                    is_read_only: false,
                };
                application.borrowed.insert(self.name.clone(), borrowed);
            }
        }

        if self.belongs_to.is_some() {
            change.state.borrowers.insert(self.application);
        }

        Ok(outcome)
    }
}

impl AttachService {
    /// Returns the version with the service, and a description of the change.
    fn attach(
        &self,
        state: &State,
        application: &Application,
        mut version: Version,
        service: &ServiceSpec,
    ) -> Result<(Version, String), Rejection> {
        let name = &self.name;
        check_service_name(name)?;

        if let Some(live) = version.spec.services.iter_mut().find(|live| live.name == *name) {
            if state.follows(ReplayRule::AddedExtensions) && !service.extensions.is_empty() {
                live.extensions.clone_from(&service.extensions);
                return Ok((version, format!("with extensions for `{name}`")));
            }
            let reason = format!(
                "`{}` already has a service `{name}`: choose another name for this one (with `pm service attach`, \
                 `--named` is its name in the application that it belongs to)",
                application.name
            );
            return Err(RejectionCode::Invalid.with(reason));
        }

        version.spec.services.push(service.clone());
        // An empty database needs its tables, so release commands run again.
        version.is_released = false;
        if service.is_directory() && state.follows(ReplayRule::AddedDirectories) {
            // The release is bound again when it is added. It may still name the former node of a detached directory.
            version.pin_to_data_node(None);
        }

        application.check_names(&version.spec.services)?;
        match &self.belongs_to {
            Some(origin) => check_origin(state, application, origin)?,
            None => check_services(state, &managed_servers::stub_of(state, application.workspace)?, &version.spec)?,
        }

        Ok((version, format!("with the service `{name}`")))
    }

    /// Returns the version without the service, and a description of the change.
    fn detach(&self, application: &Application, mut version: Version) -> Result<(Version, String), Rejection> {
        let name = &self.name;
        let exists = version.spec.services.iter().any(|service| service.name == *name);
        // Versions that were deployed before the service was detached had it by command.
        let deployed = version.repeats.unwrap_or(version.number);
        let was_attached = exists && application.detached.get(name).is_some_and(|detached_in| deployed < *detached_in);

        if !was_attached && application.attached.iter().all(|service| service.name != *name) {
            let reason = if exists {
                "its manifest contains it: remove it there, and deploy"
            } else {
                "it has no service with this name"
            };
            let reason = format!("could not detach `{name}` from `{}`: {reason}", application.name);
            return Err(RejectionCode::Invalid.with(reason));
        }

        version.spec.services.retain(|service| service.name != *name);
        Ok((version, format!("without the service `{name}`")))
    }
}

/// Refuses a service for which the other application itself has no credentials.
fn check_origin(state: &State, application: &Application, origin: &ServiceReference) -> Result<(), Rejection> {
    let owner = state.find_application(origin.application)?;
    check_service(owner, &origin.service)?;

    let refuse = |reason: &str| {
        let reason = format!("`{}` of `{}` {reason}", origin.service, owner.name);
        Err(RejectionCode::Invalid.with(reason))
    };
    if owner.id == application.id {
        return refuse("already belongs to this application");
    }
    if owner_credentials(state, origin).is_none() {
        return refuse("is not used by the current release of its application");
    }

    match owner.services.iter().find(|service| service.name == origin.service) {
        Some(service) if service.is_directory() => {
            refuse("is a directory, which is only on the machine of its application")
        }
        Some(service) if service_kinds::shared_directory(state, owner, service).is_some() => {
            refuse("is a directory, which only the user of its application may open")
        }
        Some(service) if service.plugin.as_str() == ATTACHED => {
            refuse("belongs to another application: attach it from there")
        }
        Some(_) | None => Ok(()),
    }
}

/// The credentials of a service in the application that owns it.
pub fn owner_credentials<'a>(state: &'a State, origin: &ServiceReference) -> Option<&'a Hidden<Value>> {
    let application = state.applications.get(&origin.application)?;
    let credentials = application.current_version()?.credentials.as_ref()?;
    credentials.get(origin.service.as_str())
}

/// Refuses `.` and `..`, which have another meaning as the name of a directory.
pub(crate) fn check_service_name(name: &ServiceName) -> Result<(), Rejection> {
    match name.as_str() {
        "." | ".." => {
            let reason = format!("a service cannot be called `{name}`: choose a name that contains letters");
            Err(RejectionCode::Invalid.with(reason))
        }
        _ => Ok(()),
    }
}
