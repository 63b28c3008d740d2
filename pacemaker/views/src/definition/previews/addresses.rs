//! Keeps previews away from the outside databases and queues of production, which a branch could migrate or drain.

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
use pacemaker_core::definition::{invalid, variable_name};
use pacemaker_core::lookups::definitions::definition_of;
use pacemaker_core::lookups::previews::original_of;
use pacemaker_core::records::applications::Application;
use pacemaker_core::records::definitions::{Definition, Variables};
use pacemaker_core::records::settings::Value;
use pacemaker_core::workspaces::policy;

use crate::definition::OpenSecret;

/// Variables as pairs of a name and a decrypted value. A name can have another value for each type.
type OpenVariables = BTreeSet<(String, String)>;

/// The variables of an application, to compare those of its previews with.
pub(crate) struct Production<'a> {
    state: &'a State,
    application: &'a Application,
    definition: Definition,
    open: OpenSecret<'a>,
}

impl<'a> Production<'a> {
    pub(crate) fn new(state: &'a State, application: &'a Application, open: OpenSecret<'a>) -> Self {
        Self { state, application, definition: definition_of(state, application), open }
    }

    /// The variables through which a preview with this definition reaches an outside database or queue of production.
    /// `followed` is what the preview last got from production.
    pub(crate) fn shared_addresses(&self, preview: &Definition, followed: Option<&Definition>) -> BTreeSet<String> {
        let code = preview.code.as_ref().or(self.definition.code.as_ref());
        self.addresses_in(code.map(|code| &*code.spec), &preview.variables, followed)
    }

    fn addresses_in(
        &self,
        spec: Option<&VersionSpec>,
        settings: &Variables,
        followed: Option<&Definition>,
    ) -> BTreeSet<String> {
        let mut live = self.decrypt(&self.definition.variables);
        live.extend(self.definition.code.iter().flat_map(|code| self.variables_of_code(&code.spec)));
        live.extend(spec.iter().flat_map(|spec| self.variables_of_workspace(spec)));
        // Production may have changed its password since, but the preview's address still names the same database.
        let inherited = followed.map(|followed| self.decrypt(&followed.variables)).unwrap_or_default();
        let for_previews = self.decrypt(&self.definition.previews.variables);

        let credentials = service_credentials(&spec.map(outside_services).unwrap_or_default());
        let is_from_production = |variable: &(String, String)| {
            if for_previews.contains(variable) {
                // A user may name the same host, because a server can have several databases.
                let (_, value) = variable;
                return live.contains(variable) && resolved(value, &credentials).contains("://");
            }
            live.contains(variable) || inherited.contains(variable)
        };
        let is_outside = |(name, value): &(String, String)| {
            database_host(name, &resolved(value, &credentials))
                .is_some_and(|host| !spec.is_some_and(|spec| is_own_host(spec, host)))
        };

        spec.iter()
            .flat_map(|spec| self.variables_of_code(spec))
            .filter(|(name, _)| !settings.contains_key(name))
            .chain(self.decrypt(settings))
            .filter(|variable| is_from_production(variable) && is_outside(variable))
            .map(|(name, _)| name)
            .collect()
    }

    /// The variables that a release gets apart from its settings: from its manifest, its outside services and the
    /// workspace.
    fn variables_of_code(&self, spec: &VersionSpec) -> OpenVariables {
        let outside_services = outside_services(spec);
        let credentials = service_credentials(&outside_services);
        let mut templates = BTreeMap::new();
        add_variables(&mut templates, &outside_services, &credentials);

        let mut variables = self.variables_of_workspace(spec);
        variables.extend(variables_of_manifest(spec));
        variables.extend(templates.into_iter().filter_map(|(name, text)| Some((name, fill(&text, &credentials)?))));
        variables
    }

    /// The variables and secrets that the workspace adds to a release.
    fn variables_of_workspace(&self, spec: &VersionSpec) -> OpenVariables {
        let mut blank = spec.clone();
        blank.prepare = None;
        blank.release = None;
        for instance_type in &mut blank.instance_types {
            instance_type.env.clear();
        }
        let secrets = policy::secrets_from_workspace(self.state, self.application, spec)
            .into_iter()
            .map(|(name, sealed)| (name.to_string(), Value::Secret(sealed)));

        let mut variables = variables_of_manifest(&policy::with_workspace(self.state, self.application, &blank));
        variables.extend(self.decrypt(&secrets.collect()));
        variables
    }

    /// A secret that cannot be decrypted stays sealed, so only its name can show that it is an address.
    fn decrypt(&self, variables: &Variables) -> OpenVariables {
        variables
            .iter()
            .map(|(key, value)| {
                let name = variable_name(key);
                let opened = match value {
                    Value::Secret(sealed) => (self.open)(name, sealed),
                    Value::Plain(_) => None,
                };
                (name.to_owned(), opened.unwrap_or_else(|| value.text().to_owned()))
            })
            .collect()
    }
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
    let production = Production::new(state, original, open);
    let followed = preview.followed.as_deref();
    let names = production.addresses_in(Some(release.spec), release.settings, followed);
    if names.is_empty() {
        return Ok(());
    }

    // The running job may be about to replace the addresses, so let the caller wait for it.
    check_idle(preview)?;

    // A forge shows only the first 140 characters.
    let names = Vec::from_iter(names).join(" ");
    let command = format!("pm repository previews {} {names}", state.application_argument(original.id));
    let is_inherited = !production.shared_addresses(&definition_of(state, preview), followed).is_empty();
    Err(if is_inherited {
        RejectionCode::PreviewHeld
            .with(format!("this preview would use production's database or queue: run `{command}` to give it its own"))
    } else {
        invalid(format!(
            "this commit would use production's database or queue: remove its address from the commit's files, or run \
             `{command}`, and push again"
        ))
    })
}
