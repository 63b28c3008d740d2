//! Refuses the rehearsals that could not be isolated, or whose data the cluster does not have.

use common::api::rehearsals::{CHANGES_MAX, PATH_MAX_BYTES, PATHS_MAX, TIME_LIMIT_MAX, is_path};
use common::application::ServiceSpec;
use common::manifest::service::{PARAMETERS, REDIS, database};
use common::time::Span;

use crate::definition::invalid;
use crate::lookups::air_gaps::check_nodes;
use crate::lookups::rehearsals::running_rehearsal;
use crate::lookups::service_kinds::{Source, kind_of, source_of};
use crate::procedures::rehearsing::release::spec_for_copy;
use crate::records::applications::{Application, Version};
use crate::records::outcome::{Rejection, RejectionCode};
use crate::records::rehearsals::RehearsalOrder;
use crate::records::settings::Value;
use crate::state::State;

/// The longest name that a user can accept. It has room for a schema, a table and a column.
const NAME_MAX_BYTES: usize = 256;
/// The variable by which frameworks find their database.
const DATABASE_VARIABLE: &str = "DATABASE_URL";
/// The beginnings of the URLs of database servers.
const SERVER_SCHEMES: [&str; 4] = ["postgres", "mysql", "mariadb", "mongodb"];

/// Refuses an application whose current release cannot be started in a copy.
///
/// # Errors
/// Says why, and what helps.
pub fn check_possible(state: &State, application: &Application) -> Result<(), Rejection> {
    application.check_not_managed()?;
    if application.copy_of.is_some() {
        return Err(invalid(format!("`{}` is already the copy of a rehearsal", application.name)));
    }
    application.check_scrubbed()?;

    let Some(current) = application.current_version() else {
        return Err(RejectionCode::VersionState.with(format!(
            "`{}` has no current release, so there is no data to rehearse on: deploy it without a rehearsal first",
            application.name
        )));
    };
    check_release(state, application, current)
}

/// Refuses a request with invalid choices, and a second rehearsal of the same application.
pub(crate) fn check_request(state: &State, application: &Application, order: &RehearsalOrder) -> Result<(), Rejection> {
    if order.paths.len() > PATHS_MAX {
        return Err(RejectionCode::LimitExceeded.with(format!("a rehearsal can have at most {PATHS_MAX} paths")));
    }
    if let Some(path) = order.paths.iter().find(|path| !is_path(path)) {
        return Err(invalid(format!(
            "`{path:.100}` is not a path: it must begin with `/`, and have at most {PATH_MAX_BYTES} ASCII characters \
             without spaces"
        )));
    }
    if order.accepted.len() > CHANGES_MAX || order.accepted.iter().any(|name| name.len() > NAME_MAX_BYTES) {
        let reason = format!("a rehearsal can accept at most {CHANGES_MAX} names of {NAME_MAX_BYTES} bytes");
        return Err(RejectionCode::LimitExceeded.with(reason));
    }
    if order.time_limit.is_some_and(|limit| limit == Span(0) || limit > TIME_LIMIT_MAX) {
        return Err(invalid(format!("the time limit of a rehearsal must be above 0, and at most {TIME_LIMIT_MAX}")));
    }

    check_possible(state, application)?;
    match running_rehearsal(state, application.id) {
        None => Ok(()),
        // Clients repeat a request that is refused as busy as soon as the application has no job.
        Some(running) => Err(RejectionCode::VersionState.with(format!(
            "job {0} is already rehearsing `{1}`: wait for it, or end it with `pm job abort {0}`",
            running.report.job, application.name
        ))),
    }
}

/// Refuses a release that cannot be isolated, or whose database is not its own.
pub(crate) fn check_release(state: &State, application: &Application, version: &Version) -> Result<(), Rejection> {
    if !version.has_sandbox {
        return Err(RejectionCode::VersionState.with(format!(
            "release {} is older than sandboxes, so it cannot be isolated: deploy it again first",
            version.number
        )));
    }

    let service = version.spec.services.iter().find_map(|service| describe_outside(state, application, service));
    let variable = || {
        let is_outside = has_outside_variable(state, application, version);
        is_outside.then(|| format!("`{DATABASE_VARIABLE}` names a database outside the cluster"))
    };
    if let Some(reason) = service.or_else(variable) {
        return Err(invalid(format!(
            "{reason}, and a rehearsal can only copy the databases that the cluster runs for the application itself"
        )));
    }

    check_nodes(state, &spec_for_copy(state, application, version))
}

/// The reason why a service is a database that the application does not have in the cluster.
fn describe_outside(state: &State, application: &Application, service: &ServiceSpec) -> Option<String> {
    let name = &service.name;
    if service.plugin.as_str() == PARAMETERS {
        let has_server = service.parameters.reveal().values().filter_map(|value| value.as_str()).any(is_server_url);
        return has_server.then(|| format!("`{name}` is a database outside the cluster"));
    }
    if !is_database(state, application, service) {
        return None;
    }

    match source_of(state, application.id, service) {
        Source::Offered(_) => Some(format!("`{name}` is on an offered server outside the cluster")),
        Source::Borrowed(_) => Some(format!("`{name}` is the database of another application")),
        Source::Serverless | Source::Own(_) | Source::Gone => None,
    }
}

/// True for a database without which a trial says nothing. A Redis is usually a cache, so an empty Redis will do.
fn is_database(state: &State, application: &Application, service: &ServiceSpec) -> bool {
    kind_of(state, application.id, service)
        .is_some_and(|kind| kind.as_str() != REDIS && database(kind.as_str()).is_some())
}

/// True if a release names a database server, but has no service and no private image that could be that server.
fn has_outside_variable(state: &State, application: &Application, version: &Version) -> bool {
    let has_service = version.spec.services.iter().any(|service| is_database(state, application, service));
    let has_private_image = version.types().any(|spec| spec.runtime.image().is_some() && !spec.is_public());
    if has_service || has_private_image {
        return false;
    }

    // A secret cannot be read here. In a release that keeps files, it may be the path of an SQLite database.
    let is_secret_outside = version.spec.keep.is_empty();
    let setting = version.settings.iter().find(|setting| setting.name.as_str() == DATABASE_VARIABLE);
    match setting.map(|setting| setting.value) {
        Some(Value::Plain(url)) => is_server_url(url),
        // The cluster recognizes the address of a database as a secret by the password in it.
        Some(secret @ Value::Secret(_)) => is_secret_outside || !secret.is_declared_secret(),
        None if version.workspace_secrets.keys().any(|name| name.as_str() == DATABASE_VARIABLE) => is_secret_outside,
        None => version.types().filter_map(|spec| spec.env.get(DATABASE_VARIABLE)).any(|url| is_server_url(url)),
    }
}

fn is_server_url(text: &str) -> bool {
    let scheme = text.split_once("://").map(|(scheme, _)| scheme.to_ascii_lowercase());
    scheme.is_some_and(|scheme| SERVER_SCHEMES.iter().any(|start| scheme.starts_with(start)))
}
