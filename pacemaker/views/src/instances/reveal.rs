//! Finds the sealed value of a variable that a user wants to see.

use std::collections::{BTreeMap, BTreeSet};

use common::assignment::ServiceCredentials;
use common::id::InstanceTypeName;
use common::settings::VariableName;
use pacemaker_core::State;
use pacemaker_core::lookups::confinement::confinement;
use pacemaker_core::records::applications::queries::apply_settings;
use pacemaker_core::records::applications::{Application, TypeRef};
use pacemaker_core::releases::change::settings_of_application;
use pacemaker_core::services::service_credentials;

use crate::instances::assignment;
use crate::network::peers;
use crate::routes::addresses::Addresses;
use crate::services;

/// Variables whose secrets have not been opened yet.
#[derive(Debug, Default)]
pub struct SealedVariables {
    /// The type that has them; none for the whole application.
    pub instance_type: Option<InstanceTypeName>,
    /// The values by name.
    pub env: BTreeMap<String, String>,
    /// The names of the sealed values.
    pub secrets: BTreeSet<String>,
    /// The credentials that values may refer to.
    pub services: ServiceCredentials,
    /// The URLs that values may refer to.
    pub urls: BTreeMap<InstanceTypeName, String>,
}

impl SealedVariables {
    /// Gives the services and the URLs the addresses that the application's instances have.
    pub fn add_addresses(&mut self, state: &State, application: &Application, addresses: &Addresses<'_>) {
        let Some(version) = application.current_or_newest() else { return };
        if let Some(mut subject) = assignment::subject(state, application, version) {
            addresses.complete_urls(&mut subject);
            self.urls = subject.urls;
        }

        let name = self.instance_type.as_ref();
        let types = version.types().filter(|spec| name.is_none_or(|name| *name == spec.name));
        let Some(spec) = types.min_by_key(|spec| !spec.is_public()) else { return };
        let placed = state.instances_of(version).find(|instance| instance.instance_type == spec.name);
        let Some(node) = placed.map(|instance| instance.node).or_else(|| state.node_records().keys().next().copied())
        else {
            return;
        };

        let confinement = confinement(state, application, version);
        peers::network_of(state, node, TypeRef { application, version, spec }, confinement, &mut self.services);
    }
}

/// The set of variables that contains `name`. If a type is given, only its variables are searched. Otherwise the
/// application's variables come first, and then those of each type.
pub fn variables_with(
    application: &Application,
    name: &VariableName,
    instance_type: Option<&InstanceTypeName>,
) -> Option<SealedVariables> {
    let version = application.current_or_newest();
    let types = version.iter().flat_map(|version| version.quantities.keys());
    let mut owners: Vec<_> = types.chain(settings_of_application(application).types.keys()).map(Some).collect();
    owners.insert(0, None);
    owners.retain(|owner| instance_type.is_none() || *owner == instance_type);

    owners
        .into_iter()
        .map(|owner| sealed_variables(application, owner))
        .find(|variables| variables.env.contains_key(name.as_str()))
}

/// The variables of a type, or of the whole application.
pub fn sealed_variables(application: &Application, instance_type: Option<&InstanceTypeName>) -> SealedVariables {
    let mut variables = SealedVariables { instance_type: instance_type.cloned(), ..SealedVariables::default() };
    let Some(version) = application.current_or_newest() else {
        variables.secrets = apply_settings(&mut variables.env, settings_of_application(application), instance_type);
        return variables;
    };

    if let Some(spec) = instance_type.and_then(|name| version.instance_type(name)) {
        variables.env.clone_from(&spec.env);
    }
    variables.secrets = services::add_variables(version, &mut variables.env, instance_type);
    variables.services = service_credentials(version);
    variables
}
