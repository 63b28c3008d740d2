//! The hostnames of the cluster and of applications, and the instance type that answers at each.

use common::application::InstanceTypeSpec;
use common::id::{ApplicationName, HostPattern, InstanceTypeName, WorkspaceStub};
use common::previews;
use common::rules::tcp;

use crate::records::applications::{Application, Version};
use crate::state::State;

/// The cluster's earlier hostnames, whose names still work.
pub fn old_hostnames(state: &State) -> impl Iterator<Item = &str> {
    state.cluster.iter().flat_map(|cluster| &cluster.former_hostnames).map(String::as_str)
}

/// The cluster's hostname, then its former hostnames.
pub fn cluster_hostnames(state: &State) -> impl Iterator<Item = &str> {
    let current = state.cluster().map(|cluster| cluster.hostname);
    current.into_iter().chain(old_hostnames(state))
}

/// Returns the instance type of a version that answers at a domain: the chosen type, if it exists.
pub fn type_that_answers<'version>(
    version: &'version Version,
    wanted: &InstanceTypeName,
) -> Option<&'version InstanceTypeName> {
    answering_type(&public_type_names(version), wanted)
}

fn answering_type<'version>(
    routed: &[&'version InstanceTypeName],
    wanted: &InstanceTypeName,
) -> Option<&'version InstanceTypeName> {
    routed.iter().find(|name| **name == wanted).copied().or_else(|| default_type(routed))
}

pub(crate) fn public_type_names(version: &Version) -> Vec<&InstanceTypeName> {
    version.types().filter(|instance_type| instance_type.is_public()).map(|instance_type| &instance_type.name).collect()
}

/// The default instance type for a domain: the only type that can answer, or `web`.
pub(crate) fn default_type<'version>(routed: &[&'version InstanceTypeName]) -> Option<&'version InstanceTypeName> {
    match routed {
        [only] => Some(only),
        _ => routed.iter().find(|name| name.as_str() == "web").copied(),
    }
}

/// True if the version's manifest names this hostname.
pub fn in_manifest(version: &Version, name: &HostPattern) -> bool {
    version.types().any(|instance_type| instance_type.hostnames.contains(name))
}

/// `<version>.<type>.<application>.<workspace>.<cluster>`.
pub fn version_hostname(
    state: &State,
    application: &Application,
    version: &Version,
    instance_type: &InstanceTypeSpec,
) -> Option<String> {
    let name = type_hostname(state, application, &instance_type.name)?;
    Some(format!("{}.{name}", version.number))
}

/// `<type>.<application>.<workspace>.<cluster>`.
pub fn type_hostname(state: &State, application: &Application, instance_type: &InstanceTypeName) -> Option<String> {
    type_hostnames(state, application, instance_type).next()
}

/// The type's hostname, followed by its names under the cluster's former hostnames.
pub fn type_hostnames(
    state: &State,
    application: &Application,
    instance_type: &InstanceTypeName,
) -> impl Iterator<Item = String> {
    let workspace = state.workspaces.get(&application.workspace);
    cluster_hostnames(state).filter_map(move |hostname| {
        let stub = &workspace?.stub;
        Some(generated_hostname(instance_type, &application.name, stub, hostname))
    })
}

/// The short hostname of a preview's type, followed by its names under the cluster's former hostnames.
pub fn short_hostnames(
    state: &State,
    application: &Application,
    instance_type: &InstanceTypeName,
) -> impl Iterator<Item = String> {
    let number = application.preview_records.hostnames.get(instance_type).copied();
    cluster_hostnames(state).filter_map(move |cluster| Some(previews::hostnames::hostname(number?, cluster)))
}

/// The generated hostnames that users get to see: the short ones of a preview, and otherwise those of the type.
pub fn shown_hostnames(state: &State, application: &Application, instance_type: &InstanceTypeName) -> Vec<String> {
    let short = Vec::from_iter(short_hostnames(state, application, instance_type));
    if short.is_empty() { type_hostnames(state, application, instance_type).collect() } else { short }
}

/// The hostnames that are routed to a version when it is current: the generated ones first, then the manifest's,
/// then the application's domains.
pub fn current_hostnames(
    state: &State,
    application: &Application,
    version: &Version,
    instance_type: &InstanceTypeSpec,
) -> Vec<String> {
    let routed = public_type_names(version);
    // The manifest takes precedence for the same name.
    let domain_names = application
        .domains
        .iter()
        .filter(|(name, wanted)| {
            answering_type(&routed, wanted) == Some(&instance_type.name) && !in_manifest(version, name)
        })
        .map(|(name, _)| name.as_str().to_owned());

    short_hostnames(state, application, &instance_type.name)
        .chain(type_hostnames(state, application, &instance_type.name))
        .chain(instance_type.hostnames.iter().map(ToString::to_string))
        .chain(domain_names)
        .collect()
}

/// Every name that a version can ever be routed under. They are claimed while the version is kept.
pub(crate) fn names_of(state: &State, application: &Application, version: &Version) -> Vec<String> {
    // The copy of a rehearsal has no routes.
    if application.copy_of.is_some() {
        return Vec::new();
    }

    routed_types(version)
        .flat_map(|instance_type| {
            version_hostname(state, application, version, instance_type)
                .into_iter()
                .chain(current_hostnames(state, application, version, instance_type))
                .chain(instance_type.rules.tcp.iter().map(|service| tcp::route_name(service.port)))
        })
        .collect()
}

/// `<type>.<application>.<workspace>.<cluster>`, all lower case.
pub(crate) fn generated_hostname(
    instance_type: &InstanceTypeName,
    application: &ApplicationName,
    workspace: &WorkspaceStub,
    cluster: &str,
) -> String {
    format!("{instance_type}.{application}.{workspace}.{cluster}").to_ascii_lowercase()
}

/// The public instance types of a version.
pub fn routed_types(version: &Version) -> impl Iterator<Item = &InstanceTypeSpec> {
    version.types().filter(|instance_type| instance_type.is_public())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generated_hostnames_are_lower_case() {
        let name = generated_hostname(
            &InstanceTypeName::parse("Web").unwrap(),
            &ApplicationName::parse("My.App").unwrap(),
            &WorkspaceStub::parse("test").unwrap(),
            "example.com",
        );

        assert_eq!(name, "web.my.app.test.example.com");
    }
}
