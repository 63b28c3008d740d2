//! The credentials of services, and the current addresses of their managed servers.

use common::application::image::Capability;
use common::application::{InstanceTypeSpec, ServiceSpec};
use common::assignment::ServiceCredentials;
use common::credentials::FORWARDED;
use common::id::{ApplicationId, ServiceName};
use common::replication::fails_over;
use common::secret::Hidden;
use serde_json::{Value, json};

use crate::lookups::managed_servers::{self, ServerState};
use crate::lookups::suitable_nodes::node_has_capability;
use crate::lookups::{confinement, service_kinds};
use crate::records::applications::{Application, Version};
use crate::state::State;

/// The credentials of a service in all versions of an application.
pub fn all_credentials(state: &State, application: ApplicationId, service: &ServiceSpec) -> Vec<Hidden<Value>> {
    state
        .versions_of(application)
        .filter_map(|version| {
            let credentials = version.credentials.as_ref()?.get(service.name.as_str())?;
            let provider = credentials.reveal().get("provider")?.as_str()?;
            (provider == service.plugin.as_str()).then(|| credentials.clone())
        })
        .collect()
}

/// The credentials of a version with the present addresses of its managed servers. None unless its processes reach
/// their databases by name, and so need no release when a server moves. Backups and exports still need the
/// addresses.
pub(crate) fn updated_credentials(
    state: &State,
    application: &Application,
    version: &Version,
) -> Option<ServiceCredentials> {
    let has_network = |node| {
        state.nodes.get(&node).is_some_and(|record| node_has_capability(&record.node.description, Capability::Network))
    };
    let is_confined = confinement::confinement(state, application, version).network
        && state.instances_of(version).all(|instance| instance.confinement.network);
    let wants_names = version.has_failover() || is_confined || version.types().all(InstanceTypeSpec::wants_network);
    let uses_names = wants_names
        && !needs_failover(state, application.id, version)
        && state.instances_of(version).all(|instance| has_network(instance.node));
    if !uses_names || !application.borrowed.is_empty() {
        return None;
    }

    let mut credentials = version.credentials.clone()?;
    add_current_addresses(state, application.id, &mut credentials)?;
    Some(credentials)
}

/// Points credentials to where their managed servers run now. None if they are malformed.
pub fn add_current_addresses(state: &State, id: ApplicationId, services: &mut ServiceCredentials) -> Option<()> {
    for (name, credentials) in services {
        if let Ok(name) = ServiceName::parse(name)
            && let ServerState::Running { address, port } = managed_servers::server_state(state, id, &name)
        {
            let mut fields = credentials.reveal().as_object()?.clone();
            fields.insert(FORWARDED.to_owned(), json!({ "hostname": address, "port": port }));
            *credentials = Hidden::new(Value::Object(fields));
        }
    }
    Some(())
}

/// True if a database has got a standby since this version received its credentials.
pub fn needs_failover(state: &State, id: ApplicationId, version: &Version) -> bool {
    version.credentials.iter().flatten().any(|(name, credentials)| {
        !fails_over(credentials.reveal())
            && ServiceName::parse(name).is_ok_and(|name| service_kinds::wants_standby(state, id, &name))
    })
}
