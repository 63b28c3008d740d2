//! Refuses a release of a preview that has production's address of an outside database or queue.
//!
//! Previews inherit no such address. But the repository's own files may have it, or a user may have typed it.

use std::collections::{BTreeMap, BTreeSet};

use common::application::{ServiceSpec, VersionSpec};
use common::assignment::{ServiceCredentials, service_credentials};
use common::credentials::addresses::database_host;
use common::credentials::references::resolve_services;
use common::credentials::{add_variables, fill};
use common::manifest::service::PARAMETERS;
use pacemaker_core::State;
use pacemaker_core::applications::checks::check_idle;
use pacemaker_core::command::{Rejection, RejectionCode};
use pacemaker_core::definition::variable_name;
use pacemaker_core::lookups::previews::original_of;
use pacemaker_core::records::applications::Application;
use pacemaker_core::records::definitions::Variables;
use pacemaker_core::records::settings::Value;

use super::inheritance::production_variables;
use crate::definition::OpenSecret;

/// Variables as pairs of a name and a decrypted value. A name can have another value for each type.
type OpenVariables = BTreeSet<(String, String)>;

/// A release that is about to be deployed.
#[derive(Clone, Copy)]
pub(crate) struct NextRelease<'a> {
    pub(crate) spec: &'a VersionSpec,
    pub(crate) settings: &'a Variables,
}

/// Refuses a release of a preview that would reach an outside database or queue of production.
pub(crate) fn check_addresses(
    state: &State,
    preview: &Application,
    release: NextRelease<'_>,
    open: OpenSecret<'_>,
) -> Result<(), Rejection> {
    let Some(original) = original_of(state, preview) else { return Ok(()) };
    let names = addresses_of_production(state, original, release, open);
    if names.is_empty() {
        return Ok(());
    }

    // The running job may be about to replace the addresses, so let the caller wait for it.
    check_idle(preview)?;

    // A forge shows only the first 140 characters.
    let names = Vec::from_iter(names).join(" ");
    let command = format!("pm repository previews {} {names}", state.application_argument(original.id));
    Err(RejectionCode::PreviewHeld
        .with(format!("this preview would use production's database or queue: run `{command}` to give it its own")))
}

/// The variables through which a release would reach an outside database or queue of production.
fn addresses_of_production(
    state: &State,
    original: &Application,
    NextRelease { spec, settings }: NextRelease<'_>,
    open: OpenSecret<'_>,
) -> BTreeSet<String> {
    let mut live = decrypt(&production_variables(state, original), open);
    live.extend(original.current_version().into_iter().flat_map(|version| variables_of_code(&version.spec)));
    let for_previews = decrypt(&original.previews.variables, open);

    let credentials = service_credentials(&outside_services(spec));
    let is_from_production = |variable: &(String, String)| {
        // A user may name the same host, because a server can have several databases.
        let is_named_host = for_previews.contains(variable) && !resolved(&variable.1, &credentials).contains("://");
        live.contains(variable) && !is_named_host
    };
    let is_outside = |(name, value): &(String, String)| {
        database_host(name, &resolved(value, &credentials)).is_some_and(|host| !is_own_host(spec, host))
    };

    variables_of_code(spec)
        .into_iter()
        .filter(|(name, _)| !settings.contains_key(name))
        .chain(decrypt(settings, open))
        .filter(|variable| is_from_production(variable) && is_outside(variable))
        .map(|(name, _)| name)
        .filter(|name| original.previews.options.shared.iter().all(|shared| shared.as_str() != name))
        .collect()
}

/// The variables that a release gets from its manifest and its outside services.
fn variables_of_code(spec: &VersionSpec) -> OpenVariables {
    let outside_services = outside_services(spec);
    let credentials = service_credentials(&outside_services);
    let mut templates = BTreeMap::new();
    add_variables(&mut templates, &outside_services, &credentials);

    let mut variables = variables_of_manifest(spec);
    variables.extend(templates.into_iter().filter_map(|(name, text)| Some((name, fill(&text, &credentials)?))));
    variables
}

/// A secret that cannot be decrypted stays sealed, so only its name can show that it is an address.
fn decrypt(variables: &Variables, open: OpenSecret<'_>) -> OpenVariables {
    variables
        .iter()
        .map(|(key, value)| {
            let name = variable_name(key);
            let opened = match value {
                Value::Secret(sealed) => open(name, sealed),
                Value::Plain(_) => None,
            };
            (name.to_owned(), opened.unwrap_or_else(|| value.text().to_owned()))
        })
        .collect()
}

/// The services that only have parameters.
fn outside_services(spec: &VersionSpec) -> Vec<ServiceSpec> {
    spec.services.iter().filter(|service| service.plugin.as_str() == PARAMETERS).cloned().collect()
}

/// A value in which the references to these services are resolved.
fn resolved(value: &str, credentials: &ServiceCredentials) -> String {
    let mut variables = BTreeMap::from([(String::new(), value.to_owned())]);
    resolve_services(&mut variables, &mut BTreeSet::new(), credentials, &[]);
    variables.into_values().collect()
}

fn variables_of_manifest(spec: &VersionSpec) -> OpenVariables {
    let of_types = spec.instance_types.iter().map(|instance_type| &instance_type.env);
    let of_build = spec.prepare.iter().map(|prepare| &prepare.env);
    let of_release = spec.release.iter().map(|release| &release.env);
    of_types.chain(of_build).chain(of_release).flat_map(Clone::clone).collect()
}

/// True for the name of one of an application's own types or services, which each preview has for itself.
fn is_own_host(spec: &VersionSpec, host: &str) -> bool {
    let is_type = spec.instance_types.iter().any(|instance_type| {
        instance_type.name.as_str() == host || instance_type.sandbox.aliases.iter().any(|alias| alias == host)
    });
    is_type || spec.services.iter().any(|service| service.name.as_str() == host)
}
