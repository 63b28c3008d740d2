//! Decides what previews get from production: nothing that could reach it, unless an operator has named it.

use std::collections::{BTreeMap, BTreeSet};

use common::credentials::inheritance::{OwnNames, value_for_previews};
use common::manifest::service::PARAMETERS;
use common::secret::SecretFormat;
use pacemaker_core::State;
use pacemaker_core::definition::operations::{merge, merge_variables, previewed};
use pacemaker_core::definition::variable_name;
use pacemaker_core::lookups::definitions::{definition_of, variables_of};
use pacemaker_core::records::applications::Application;
use pacemaker_core::records::definitions::{Definition, Variables};
use pacemaker_core::records::settings::Value;
use pacemaker_core::releases::change::settings_of_application;
use pacemaker_core::routes::hostnames::current_hostnames;
use pacemaker_core::workspaces::policy;

use crate::releases::overrides::service_variables;

/// The definition that previews get from their original.
pub fn inherited_definition(state: &State, original: &Application) -> Definition {
    let mut definition = previewed(definition_of(state, original));
    // Such a service consists of production's credentials.
    definition.services.retain(|service| service.plugin.as_str() != PARAMETERS);
    definition.variables = inherited_variables(state, original);
    definition
}

/// The variables that previews get: production's harmless and shared ones, and the values that users gave them.
pub fn inherited_variables(state: &State, original: &Application) -> Variables {
    let (public, internal) = names_of(state, original);
    let own = OwnNames { public: &public, internal: &internal };
    let shared = &original.previews.options.shared;

    let inherited = production_variables(state, original).into_iter().filter_map(|(key, value)| {
        let name = variable_name(&key);
        let value = match value {
            _ if shared.iter().any(|shared| shared.as_str() == name) => value,
            Value::Plain(text) => Value::Plain(value_for_previews(name, &text, own)?),
            Value::Secret(_) => return None,
        };
        Some((key, value))
    });
    merge_variables(inherited.collect(), original.previews.variables.clone())
}

/// The settings of production, together with the variables and secrets that its workspace gives it.
pub fn production_variables(state: &State, original: &Application) -> Variables {
    let version = original.current_or_newest();
    let of_services = service_variables(state, original, version);

    let workspace = state.workspace_records().get(&original.workspace);
    let plain = workspace.into_iter().flat_map(|workspace| &workspace.variables);
    let plain = plain.map(|(name, text)| (name.to_string(), Value::Plain(text.clone())));
    let secrets =
        version.into_iter().flat_map(|version| policy::secrets_from_workspace(state, original, &version.spec));
    let secrets = secrets.map(|(name, sealed)| (name.to_string(), Value::Secret(sealed)));

    let of_workspace = plain.chain(secrets).filter(|(name, _)| !of_services.contains_key(name));
    merge(of_workspace.collect(), variables_of(settings_of_application(original)))
}

/// The public hostnames of an application, and the names of its types and services.
fn names_of(state: &State, application: &Application) -> (Vec<String>, Vec<String>) {
    let Some(version) = application.current_or_newest() else {
        return (application.domains.keys().map(ToString::to_string).collect(), Vec::new());
    };

    let public = version.types().flat_map(|spec| current_hostnames(state, application, version, spec));
    let types = version.types().flat_map(|spec| spec.sandbox.aliases.iter().cloned().chain([spec.name.to_string()]));
    let services = version.spec.services.iter().map(|service| service.name.to_string());
    let names = types.chain(services).flat_map(|name| [format!("{name}.{}.internal", application.name), name]);
    (public.collect(), names.collect())
}

/// The variables of production for which new previews have no value: they neither inherit one, nor generate one, nor
/// get one from a service of their own.
pub fn lacking_variables(state: &State, original: &Application) -> BTreeSet<String> {
    let version = original.current_or_newest();
    let inherited = inherited_variables(state, original);
    let generated = generated_secrets(original);

    let outside_services = original.attached.iter().filter(|service| service.plugin.as_str() == PARAMETERS);
    let of_outside_services: Vec<_> = outside_services.flat_map(|service| service.env.keys().cloned()).collect();
    let of_services = service_variables(state, original, version);

    let names = production_variables(state, original).into_keys().map(|key| variable_name(&key).to_owned());
    names
        .filter(|name| !generated.contains_key(name) && !of_services.contains_key(name))
        .chain(of_outside_services)
        .filter(|name| inherited.keys().all(|key| variable_name(key) != name))
        .collect()
}

/// The secrets that the code of an application generates, which each preview needs for itself.
pub fn generated_secrets(application: &Application) -> BTreeMap<String, SecretFormat> {
    let manifest = application.current_version().and_then(|version| common::manifest::parse(&version.manifest).ok());
    manifest.map(|checked| checked.secrets).unwrap_or_default()
}
