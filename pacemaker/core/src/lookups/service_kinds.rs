//! The kind, the source and the other properties of an application's services.

use common::application::ServiceSpec;
use common::id::{ApplicationId, PluginName, ServiceName};
use common::manifest::service::{ATTACHED, FILESYSTEM, POSTGRES, Server, runs_in_image, server, serverless};
use common::protocol::Feature;
use common::shared_directory::SharedDirectory;
use common::text::join_or;

use crate::records::applications::Application;
use crate::records::outcome::{Rejection, RejectionCode};
use crate::records::services::{Offer, ServiceReference};
use crate::state::State;

/// The kind of an application's service with this name.
pub fn kind_by_name(state: &State, application: &Application, name: &ServiceName) -> Option<PluginName> {
    let service = application.services.iter().find(|service| service.name == *name)?;
    kind_of(state, application.id, service)
}

/// True for files, on a node or on shared storage.
pub fn is_directory(state: &State, id: ApplicationId, service: &ServiceName) -> bool {
    let kind = state.applications.get(&id).and_then(|application| kind_by_name(state, application, service));
    kind.is_some_and(|kind| kind.as_str() == FILESYSTEM)
}

/// True for a service whose managed server should have a standby.
pub(crate) fn wants_standby(state: &State, application: ApplicationId, service: &ServiceName) -> bool {
    state.server_of(application, service).and_then(Application::wanted_standby).is_some()
}

/// Refuses a service that an application does not have.
pub(crate) fn check_service(application: &Application, service: &ServiceName) -> Result<(), Rejection> {
    if application.services.iter().any(|spec| spec.name == *service) {
        return Ok(());
    }

    let names: Vec<&str> = application.services.iter().map(|spec| spec.name.as_str()).collect();
    let available = join_or(&names, ", ", "none");
    let reason = format!("`{}` has no service `{service}`; it has {available}", application.name);
    Err(RejectionCode::Invalid.with(reason))
}

/// The managed server of a service, if it runs from an image.
pub fn image_server<'a>(state: &'a State, id: ApplicationId, service: &ServiceName) -> Option<&'a Application> {
    let kind = kind_by_name(state, state.applications.get(&id)?, service)?;
    if runs_in_image(kind.as_str()) { state.server_of(id, service) } else { None }
}

/// True while an application, or one of its servers, starts again after a restore.
pub(crate) fn is_resuming(state: &State, application: &Application) -> bool {
    let mut servers = application.servers.values().filter_map(|id| state.applications.get(id));
    application.is_resuming || servers.any(|server| server.is_resuming)
}

/// True if a service may be on the server of an offer: it is already there, or the offer includes its workspace.
fn may_have(state: &State, application: ApplicationId, service: &ServiceName, offer: &Offer) -> bool {
    if offer.workspaces.is_empty() {
        return true;
    }
    let Some(application) = state.applications.get(&application) else {
        return false;
    };

    application.exempt_services.contains(service)
        || state.workspaces.get(&application.workspace).is_some_and(|workspace| offer.is_for(&workspace.stub))
}

/// The source of a service.
#[derive(Clone, Debug, PartialEq)]
pub enum Source {
    /// It needs no server.
    Serverless,
    /// A server that an administrator offers.
    Offered(Offer),
    /// A managed server.
    Own(&'static Server),
    /// Another application's service.
    Borrowed(ServiceReference),
    /// A server whose offer was withdrawn.
    Gone,
}

/// The source of a service. A service with a managed server keeps it, whatever is offered later.
pub fn source_of(state: &State, application: ApplicationId, service: &ServiceSpec) -> Source {
    let plugin = &service.plugin;
    if serverless().any(|name| name == plugin.as_str()) {
        return Source::Serverless;
    }
    if plugin.as_str() == ATTACHED {
        let origin = state.applications.get(&application).and_then(|borrower| borrower.borrowed.get(&service.name));
        return origin.map_or(Source::Gone, |borrowed| Source::Borrowed(borrowed.origin()));
    }

    let managed = server(plugin.as_str());
    let has_server = state.server_of(application, &service.name).is_some();
    let offer = state.offers.get(plugin).filter(|offer| may_have(state, application, &service.name, offer));
    match (managed, offer) {
        (Some(managed), None) => Source::Own(managed),
        (Some(managed), Some(_)) if has_server => Source::Own(managed),
        (_, Some(offer)) => Source::Offered(offer.clone()),
        (None, None) => Source::Gone,
    }
}

/// The kind of a service, whatever its source: every Redis is a `paasmaker.service.redis`.
pub fn kind_of(state: &State, application: ApplicationId, service: &ServiceSpec) -> Option<PluginName> {
    match source_of(state, application, service) {
        Source::Serverless => Some(service.plugin.clone()),
        Source::Own(kind) => PluginName::parse(kind.shared).ok(),
        Source::Offered(offer) => Some(offer.plugin),
        Source::Borrowed(origin) => {
            let owner = state.applications.get(&origin.application)?;
            let service = owner.services.iter().find(|owned| owned.name == origin.service)?;
            // An attached service cannot be attached again from there.
            if service.plugin.as_str() == ATTACHED { None } else { kind_of(state, owner.id, service) }
        }
        Source::Gone => None,
    }
}

/// The services of an application that have one of these kinds.
pub fn services_of_kinds(state: &State, id: ApplicationId, kinds: &[&str]) -> Vec<ServiceName> {
    let Some(application) = state.applications.get(&id) else {
        return Vec::new();
    };

    let has_kind =
        |service: &&ServiceSpec| kind_of(state, id, service).is_some_and(|kind| kinds.contains(&kind.as_str()));
    application.services.iter().filter(has_kind).map(|service| service.name.clone()).collect()
}

/// The folder of a service, if it is a shared directory.
pub fn shared_directory(state: &State, application: &Application, service: &ServiceSpec) -> Option<SharedDirectory> {
    let Source::Offered(offer) = source_of(state, application.id, service) else {
        return None;
    };
    offer.storage?.directory(application.id, &application.name, &service.name)
}

/// Refuses to move a shared directory to another node.
pub(crate) fn check_not_shared(state: &State, application: &Application, name: &ServiceName) -> Result<(), Rejection> {
    let service = application.services.iter().find(|service| service.name == *name);
    let Some(directory) = service.and_then(|service| shared_directory(state, application, service)) else {
        return Ok(());
    };

    let reason = format!(
        "there is nothing to move: `{name}` is on shared storage, which every node mounts at {}. \
         To move instances off a node, use `pm node drain`",
        directory.mount_point.display()
    );
    Err(RejectionCode::Invalid.with(reason))
}

/// True if recoveries and clones of a service start from the files of its server, and make no backup first.
pub fn is_copied_as_files(state: &State, application: ApplicationId, service: &ServiceName) -> bool {
    let Some(owner) = state.applications.get(&application) else {
        return false;
    };
    let is_postgres = kind_by_name(state, owner, service).is_some_and(|kind| kind.as_str() == POSTGRES);
    state.supports(Feature::ServerCopies) && is_postgres && state.server_of(application, service).is_some()
}
