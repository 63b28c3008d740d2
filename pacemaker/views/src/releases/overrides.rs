//! Settings that override the variables of services. For example, an imported `DATABASE_URL` may point to another
//! database.

use std::collections::BTreeMap;

use common::credentials::default_variables;
use common::id::ServiceName;
use common::settings::VariableName;
use pacemaker_core::State;
use pacemaker_core::lookups::service_kinds;
use pacemaker_core::records::applications::{Application, Version};

/// The settings that override a variable that a service sets in a version, each with that service. Without a
/// version, the result is for the first version, as far as its services are known.
pub fn overrides<'a>(
    state: &State,
    application: &Application,
    version: Option<&Version>,
    settings: impl IntoIterator<Item = &'a VariableName>,
) -> BTreeMap<VariableName, ServiceName> {
    let provided = service_variables(state, application, version);
    settings
        .into_iter()
        .filter_map(|setting| {
            let service = provided.get(setting.as_str())?;
            Some((setting.clone(), (*service).clone()))
        })
        .collect()
}

/// The variables that services set, each with its service.
pub fn service_variables<'a>(
    state: &State,
    application: &'a Application,
    version: Option<&'a Version>,
) -> BTreeMap<String, &'a ServiceName> {
    let services = version.map_or(&application.attached, |version| &version.spec.services);
    let types = version.map_or(&[][..], |version| &version.spec.instance_types);

    let mut provided: BTreeMap<String, &ServiceName> = BTreeMap::new();
    for service in services {
        let kind = service_kinds::kind_of(state, application.id, service);
        let defaults = kind.iter().flat_map(|kind| default_variables(kind.as_str()));
        // The manifest's own variables take precedence, then the first service of each kind.
        for variable in defaults.filter(|name| !types.iter().any(|spec| spec.env.contains_key(*name))) {
            provided.entry(variable.to_owned()).or_insert(&service.name);
        }
        provided.extend(service.env.keys().map(|variable| (variable.to_string(), &service.name)));
    }

    provided
}
