//! Derives a release for the copy from a release of production: the same code, without anything that reaches out.
//!
//! The air gap stops all connections. This module leaves out what would act through the platform, such as hostnames,
//! crons and the services of providers, and the workers that would only fail.

use std::collections::BTreeMap;

use common::application::{InstanceTypeSpec, Program, ServiceSpec, VersionSpec};
use common::credentials::{self, FORWARDED, HAND_WRITTEN};
use common::id::{PluginName, VersionNumber};
use common::manifest::service::{FILESYSTEM, KINDS, PARAMETERS, kind, server};
use common::secret::Hidden;
use serde_json::{Map, Value};

use crate::lookups::service_kinds::kind_of;
use crate::records::applications::queries::is_background;
use crate::records::applications::{Application, Version};
use crate::records::outcome::{Rejection, RejectionCode};
use crate::replay::ReplayRule;
use crate::services::with_current_credentials;
use crate::state::State;

/// The hostname of every database in the build of a rehearsal. It explains the error of a build that connects.
const BUILD_DATABASE_HOST: &str = "no-database-in-the-build-of-a-rehearsal.invalid";

/// A release of an application.
///
/// # Errors
/// If it is not kept.
pub fn find_release(application: &Application, number: VersionNumber) -> Result<&Version, Rejection> {
    application.versions.get(&number).ok_or_else(|| {
        RejectionCode::VersionNotFound.with(format!("application `{}` has no release {number}", application.name))
    })
}

/// True if the promotion of a release runs release commands.
pub(super) fn runs_release_commands(version: &Version) -> bool {
    version.spec.release.is_some() && !version.is_released
}

/// True for a type of which the copy runs an instance.
pub fn runs_in_copy(version: &Version, spec: &InstanceTypeSpec) -> bool {
    let is_wanted = spec.quantity > 0 || version.quantity(&spec.name) > 0;
    is_wanted && !is_background(version, spec)
}

/// The plugin that gives the copy its own service of the same kind. None if only a provider outside the cluster could.
pub fn plugin_in_copy(state: &State, application: &Application, service: &ServiceSpec) -> Option<PluginName> {
    let kind = kind_of(state, application.id, service)?;
    match server(kind.as_str()) {
        // The usual name would get a database on an offered server.
        Some(server) => PluginName::parse(server.managed).ok(),
        None => [FILESYSTEM, PARAMETERS].contains(&kind.as_str()).then_some(kind),
    }
}

/// A release as its build sees it. Only the build of a rehearsal comes before the release has its own credentials.
///
/// Many builds run migrations, which would change production. So that build gets the variables of the databases, which
/// frameworks need to load their settings, but with values that lead nowhere.
pub fn release_for_build(state: &State, application: &Application, version: &Version) -> Version {
    if version.credentials.is_some() || !state.follows(ReplayRule::Rehearsals) {
        return version.clone();
    }

    let mut version = with_current_credentials(application, version);
    for service in version.credentials.iter_mut().flat_map(BTreeMap::values_mut) {
        if let Some(fields) = service.reveal().as_object().and_then(unusable_database) {
            *service = Hidden::new(Value::Object(fields));
        }
    }
    version
}

/// The credentials of a database without its address and its password; none for another service.
fn unusable_database(issued: &Map<String, Value>) -> Option<Map<String, Value>> {
    let protocol = issued.get("protocol")?.as_str()?;
    let port = KINDS.iter().find(|kind| kind.protocol == protocol && kind.database.is_some())?.port;
    let scheme = if protocol == "pgsql" { "postgres" } else { protocol };
    let database = issued.get("database").and_then(Value::as_str).unwrap_or_default();

    let mut fields = issued.clone();
    credentials::replace(&mut fields, |name, _| match name {
        "hostname" => Some(BUILD_DATABASE_HOST.into()),
        "password" => Some("rehearsal".into()),
        "url" => Some(format!("{scheme}://rehearsal:rehearsal@{BUILD_DATABASE_HOST}:{port}/{database}").into()),
        _ => None,
    });

    // With this mark, the build's own network has no way to the server either.
    fields.insert(HAND_WRITTEN.to_owned(), true.into());
    fields.remove(FORWARDED);
    Some(fields)
}

/// The spec of a release as the copy runs it. It still has the name of the original.
pub fn spec_for_copy(state: &State, application: &Application, version: &Version) -> VersionSpec {
    let version = &with_current_credentials(application, version);
    let services = version.spec.services.iter().map(|service| service_for_copy(state, application, version, service));

    VersionSpec {
        instance_types: version.types().map(|spec| type_for_copy(version, spec)).collect(),
        services: services.collect(),
        // The rehearsal compares the pages itself, and needs no way back.
        skips_comparison: true,
        stops_previous_release: true,
        is_observed: false,
        backs_up: false,
        standby: false,
        recipe: None,
        ..VersionSpec::clone(&version.spec)
    }
}

fn type_for_copy(version: &Version, original: &InstanceTypeSpec) -> InstanceTypeSpec {
    let mut spec = InstanceTypeSpec {
        quantity: u32::from(runs_in_copy(version, original)),
        scale: None,
        sleep: None,
        hostnames: Vec::new(),
        crons: Vec::new(),
        // A lease would keep the copy from being deleted while its node is away.
        leased: false,
        ..original.clone()
    };

    spec.rules.tcp.clear();
    spec.sandbox.allow_from.clear();
    spec.placement.node = None;
    if let Program::Image(image) = &mut spec.runtime.program {
        image.is_updated = false;
    }
    spec
}

fn service_for_copy(state: &State, application: &Application, version: &Version, service: &ServiceSpec) -> ServiceSpec {
    let mut copy = ServiceSpec { standby: false, ..service.clone() };
    if let Some(plugin) = plugin_in_copy(state, application, service) {
        copy.plugin = plugin;
        return copy;
    }

    // A service such as a bucket becomes credentials that lead nowhere, so that the code still finds its variables.
    let service_kind = kind_of(state, application.id, service).and_then(|plugin| kind(plugin.as_str()));
    let variables = service_kind.map(|kind| kind.variables).unwrap_or_default();
    for (variable, credential) in variables {
        copy.env.entry((*variable).to_owned()).or_insert_with(|| format!("{{{credential}}}"));
    }

    let credentials = version.credentials.as_ref().and_then(|credentials| credentials.get(service.name.as_str()));
    let names = credentials.and_then(|credentials| credentials.reveal().as_object()).into_iter().flatten();
    let names = names.map(|(name, _)| name.as_str()).chain(variables.iter().map(|(_, credential)| *credential));
    let parameters: BTreeMap<String, Value> = names.map(|name| (name.to_owned(), placeholder(service, name))).collect();

    copy.parameters = Hidden::new(parameters);
    copy.plugin = PluginName::parse(PARAMETERS).unwrap_or(copy.plugin);
    copy
}

/// A value for a credential that libraries accept. Its hostname tells users which service a refused lookup was for.
fn placeholder(service: &ServiceSpec, credential: &str) -> Value {
    match credential {
        "url" | "endpoint" => format!("https://{}.invalid", service.name).into(),
        "host" | "hostname" => format!("{}.invalid", service.name).into(),
        "port" => 443.into(),
        _ => "rehearsal".into(),
    }
}
