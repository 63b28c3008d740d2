//! Chooses the toolchains of managed PostgreSQL servers, and of the clients that work on their data.

use std::collections::BTreeMap;

use common::application::ServiceSpec;
use common::application::image::Capability;
use common::id::{ApplicationId, ApplicationName, NodeId, ServiceName, WorkspaceStub};
use common::manifest::service::{POSTGRES, server};
use common::secret::Hidden;
use common::time::Timestamp;
use common::toolchain::{ANY, PROGRAMS_CREDENTIAL, Tool, ToolSpec, Toolchain, range};
use pacemaker_core::State;
use pacemaker_core::lookups::previews::preview_source;
use pacemaker_core::lookups::suitable_nodes::{self, runs_tools};
use pacemaker_core::records::applications::{Application, Version};
use pacemaker_core::records::definitions::DataSource;
use pacemaker_core::toolchains::servers::{current_major, live_tool, live_toolchain, major_of, request, server_tools};

use crate::toolchains::newest_installed;

/// The reason why a service that is being added would not get the version that it names.
pub fn version_obstacle(
    state: &State,
    workspace: &WorkspaceStub,
    name: &ApplicationName,
    service: &ServiceSpec,
) -> Option<&'static str> {
    let (major, kind) = service.version.zip(server(service.plugin.as_str()))?;

    let owner = state.application_by_name(state.workspace_by_stub(workspace)?.id, name);
    let original = owner.and_then(|owner| preview_source(state, owner));
    if let Some(server) = owner.into_iter().chain(original).find_map(|owner| state.server_of(owner.id, &service.name)) {
        let reason = "The service has the version of an existing server, which only `pm service upgrade` changes.";
        return (server.current.is_some() && server.server_major != Some(major)).then_some(reason);
    }

    if state.offers().get(&service.plugin).is_some_and(|offer| offer.is_for(workspace)) {
        return Some("The service would be on a shared server, whose version cannot be chosen.");
    }

    let installed = newest_installed(state, kind.runtime, ANY).unwrap_or_default();
    (!suitable_nodes::has_toolchains(state) && installed.first() != Some(&major))
        .then_some("Without toolchains, a server gets the newest PostgreSQL of the nodes.")
}

/// The toolchain for the new managed server of a service; none if it gets the node's program.
pub fn tool_for_server(state: &State, owner: ApplicationId, service: &ServiceSpec, now: Timestamp) -> Option<ToolSpec> {
    let original = state.applications().get(&owner).and_then(|owner| preview_source(state, owner));
    if let Some(server) = original.and_then(|original| state.server_of(original.id, &service.name)) {
        // A preview gets the programs of its original.
        return request(&service.extensions, major_of(live_tool(server, server.current_version()?)?)?);
    }

    let kind = server(service.plugin.as_str()).filter(|kind| kind.shared == POSTGRES)?;
    let installed = newest_installed(state, kind.runtime, ANY);
    match source_servers(state, owner).and_then(|mut servers| servers.remove(&service.name)) {
        Some(Some(tool)) => return Some(runnable(state, tool)),
        Some(None) if installed.is_some() => return None,
        Some(None) | None => {}
    }

    let tool = Tool::of_runtime(kind.runtime)?;
    let is_suitable = installed.is_some_and(|version| {
        !tool.has_ended(&version, now) && service.version.is_none_or(|major| version.first() == Some(&major))
    });
    let uses_installed =
        is_suitable && service.extensions.is_empty() && suitable_nodes::has_capability(state, Capability::OwnTools);
    if !suitable_nodes::has_toolchains(state) || uses_installed {
        return None;
    }

    Some(ToolSpec {
        is_optional: service.version.is_none() || is_suitable,
        ..request(&service.extensions, service.version.or_else(current_major)?)?
    })
}

/// The tools of the servers whose data an application is about to get, because it is being undeleted or published,
/// or is the copy of a rehearsal. These servers may have been upgraded since the manifest named a version.
fn source_servers(state: &State, id: ApplicationId) -> Option<BTreeMap<ServiceName, Option<ToolSpec>>> {
    if let Some(original) = state.applications().get(&id)?.copy_of {
        return Some(server_tools(state, state.applications().get(&original)?));
    }

    match state.transfers().get(&id)?.source {
        DataSource::Published(original) => Some(server_tools(state, state.applications().get(&original)?)),
        DataSource::FinalBackups => {
            let application = state.applications().get(&id)?;
            let deleted = state.deleted_applications().iter().rfind(|deleted| {
                deleted.workspace == application.workspace && deleted.name.is_same(application.name.as_str())
            })?;
            Some(deleted.servers.clone())
        }
        DataSource::Previewed(_) | DataSource::Scrubbed(_) | DataSource::Template(_) => None,
    }
}

/// A tool with its stored toolchain. If no node can run that, the same major version is fetched again.
fn runnable(state: &State, tool: ToolSpec) -> ToolSpec {
    let mut nodes = state.node_records().values();
    if nodes.any(|node| node.takes_instances() && runs_tools(&node.node.description, [&tool])) {
        return tool;
    }
    ToolSpec { toolchain: None, ..tool }
}

/// The last toolchain that a service's server had in a major version, and the nodes that can run it.
pub fn postgres_toolchain(
    state: &State,
    application: ApplicationId,
    service: &ServiceName,
    major: u32,
) -> Option<(ToolSpec, Vec<NodeId>)> {
    let has_major = |toolchain: &Toolchain| range::numbers(&toolchain.version).first() == Some(&major);
    let tool = state
        .server_of(application, service)?
        .versions
        .values()
        .rev()
        .flat_map(|version| version.spec.tools())
        .find(|tool| tool.toolchain.as_ref().is_some_and(has_major))?;

    let nodes = state
        .node_records()
        .values()
        .filter(|node| node.takes_commands() && runs_tools(&node.node.description, [tool]))
        .map(|node| node.node.id)
        .collect();
    Some((tool.clone(), nodes))
}

/// Gives the client of an application's services the programs that match each managed server.
pub(crate) fn add_client_programs(state: &State, application: &Application, version: &mut Version) {
    for (name, credentials) in version.credentials.iter_mut().flatten() {
        let Some(toolchain) = toolchain_of_service(state, application, name) else {
            continue;
        };

        if let Some(mut fields) = credentials.reveal().as_object().cloned() {
            fields.insert(PROGRAMS_CREDENTIAL.to_owned(), format!("{}/bin", toolchain.directory()).into());
            *credentials = Hidden::new(fields.into());
        }
        for spec in &mut version.spec.instance_types {
            spec.runtime.tools.push(ToolSpec {
                toolchain: Some(toolchain.clone()),
                ..ToolSpec::new(&toolchain.name, &toolchain.version)
            });
        }
    }
}

fn toolchain_of_service<'a>(state: &'a State, application: &Application, name: &str) -> Option<&'a Toolchain> {
    let name = ServiceName::parse(name).ok()?;
    let server = match application.borrowed.get(&name) {
        Some(origin) => state.server_of(origin.application, &origin.service),
        None => state.server_of(application.id, &name),
    };
    live_toolchain(server?)
}
