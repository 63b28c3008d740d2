//! The toolchains of managed PostgreSQL servers, and of the clients that work on their data.
//!
//! A server's release has a toolchain for each major version of which it has data. The server runs the toolchain that
//! matches its live data, or the node's program if there is none. So its build changes only with a new release.

use common::application::image::Capability;
use common::application::{ServiceSpec, VersionSpec};
use common::id::{ApplicationId, ApplicationName, NodeId, ServiceName, WorkspaceStub};
use common::manifest::service::{POSTGRES, server};
use common::secret::Hidden;
use common::time::Timestamp;
use common::toolchain::{ANY, PROGRAMS_CREDENTIAL, Tool, ToolSpec, Toolchain, range, tools};

use crate::nodes::runs_tools;
use crate::records::applications::{Application, Version};
use crate::records::outcome::{Rejection, RejectionCode};
use crate::state::State;

/// The extension that no toolchain has.
const ROUTING_EXTENSION: &str = "pgrouting";

/// The request for the toolchain of a major version with some extensions. None if no toolchain has them.
fn request(extensions: &[String], major: u32) -> Option<ToolSpec> {
    let has = |prefix: &str| extensions.iter().any(|name| name.starts_with(prefix));
    let name = if has(tools::POSTGIS) { tools::POSTGIS } else { tools::POSTGRES };
    (!has(ROUTING_EXTENSION)).then(|| ToolSpec::new(name, &major.to_string()))
}

/// The major version that new databases get.
fn current_major() -> Option<u32> {
    Tool::find(tools::POSTGRES)?.default_series?.parse().ok()
}

fn major_of(tool: &ToolSpec) -> Option<u32> {
    tool.wanted.parse().ok()
}

impl Application {
    /// The toolchain with which a managed server runs its live data.
    pub(crate) fn live_toolchain(&self) -> Option<&Toolchain> {
        self.live_tool(self.current_version()?)?.toolchain.as_ref()
    }

    /// The tool that a release of a managed server has for the live data.
    pub(crate) fn live_tool<'a>(&self, version: &'a Version) -> Option<&'a ToolSpec> {
        let major = self.server_major?;
        version.spec.tools().into_iter().find(|tool| major_of(tool) == Some(major))
    }

    /// The major version that an upgrade fetches; none if it uses the node's programs.
    pub(crate) fn upgrade_target(&self, requested: Option<u32>) -> Option<u32> {
        // A standby cannot follow a new major version.
        let default = match self.wanted_standby() {
            Some(_) => self.server_major,
            None => current_major().max(self.server_major),
        };
        requested.or_else(|| self.live_toolchain().and(default))
    }

    /// The release of a managed server with the newest toolchain of a major version, and with the toolchains that its
    /// data needs.
    pub(crate) fn spec_with(&self, extensions: &[String], major: u32) -> Result<VersionSpec, Rejection> {
        let invalid = |reason: String| RejectionCode::Invalid.with(reason);
        let version = self.current_version().ok_or_else(|| invalid(format!("`{}` has never run", self.name)))?;
        let mut added = request(extensions, major).ok_or_else(|| {
            invalid(format!(
                "no toolchain has the extension `{ROUTING_EXTENSION}`: upgrade with the node's programs, without `--to`"
            ))
        })?;

        // The database keeps an extension that its manifest no longer names.
        if self.live_toolchain().is_some_and(|live| live.name == tools::POSTGIS) {
            tools::POSTGIS.clone_into(&mut added.name);
        }

        let needed_majors: Vec<u32> = self
            .old_data
            .iter()
            .filter_map(|old| old.kept)
            .map(|upgrade| upgrade.from)
            .chain(self.server_major)
            .filter(|needed| *needed != major)
            .collect();
        let tools: Vec<ToolSpec> = version
            .spec
            .tools()
            .into_iter()
            .filter(|tool| major_of(tool).is_some_and(|major| needed_majors.contains(&major)))
            .cloned()
            .chain([added])
            .collect();

        let mut spec = (*version.spec).clone();
        spec.set_tools(&tools);
        Ok(spec)
    }
}

impl State {
    /// The reason why a service that is being added would not get the version that it names.
    pub fn version_obstacle(
        &self,
        workspace: &WorkspaceStub,
        name: &ApplicationName,
        service: &ServiceSpec,
    ) -> Option<&'static str> {
        let (major, kind) = service.version.zip(server(service.plugin.as_str()))?;

        let owner = self.application_by_name(self.workspace_by_stub(workspace)?.id, name);
        let original = owner.and_then(|owner| self.preview_source(owner));
        if let Some(server) =
            owner.into_iter().chain(original).find_map(|owner| self.server_of(owner.id, &service.name))
        {
            let reason = "The service has the version of an existing server, which only `pm service upgrade` changes.";
            return (server.current.is_some() && server.server_major != Some(major)).then_some(reason);
        }

        if self.offers.get(&service.plugin).is_some_and(|offer| offer.is_for(workspace)) {
            return Some("The service would be on a shared server, whose version cannot be chosen.");
        }

        let installed = self.newest_installed(kind.runtime, ANY).unwrap_or_default();
        (!self.has_toolchains() && installed.first() != Some(&major))
            .then_some("Without toolchains, a server gets the newest PostgreSQL of the nodes.")
    }

    /// The toolchain for the new managed server of a service; none if it gets the node's program.
    pub fn tool_for_server(&self, owner: ApplicationId, service: &ServiceSpec, now: Timestamp) -> Option<ToolSpec> {
        let original = self.applications.get(&owner).and_then(|owner| self.preview_source(owner));
        if let Some(server) = original.and_then(|original| self.server_of(original.id, &service.name)) {
            // A preview gets the programs of its original.
            return request(&service.extensions, major_of(server.live_tool(server.current_version()?)?)?);
        }

        let kind = server(service.plugin.as_str()).filter(|kind| kind.shared == POSTGRES)?;
        let tool = Tool::of_runtime(kind.runtime)?;
        let is_suitable = self.newest_installed(kind.runtime, ANY).is_some_and(|version| {
            !tool.has_ended(&version, now) && service.version.is_none_or(|major| version.first() == Some(&major))
        });
        let uses_installed = is_suitable && service.extensions.is_empty() && self.has_capability(Capability::OwnTools);
        if !self.has_toolchains() || uses_installed {
            return None;
        }

        Some(ToolSpec {
            is_optional: service.version.is_none() || is_suitable,
            ..request(&service.extensions, service.version.or_else(current_major)?)?
        })
    }

    /// The last toolchain that a service's server had in a major version, and the nodes that can run it.
    pub fn postgres_toolchain(
        &self,
        application: ApplicationId,
        service: &ServiceName,
        major: u32,
    ) -> Option<(ToolSpec, Vec<NodeId>)> {
        let has_major = |toolchain: &Toolchain| range::numbers(&toolchain.version).first() == Some(&major);
        let tool = self
            .server_of(application, service)?
            .versions
            .values()
            .rev()
            .flat_map(|version| version.spec.tools())
            .find(|tool| tool.toolchain.as_ref().is_some_and(has_major))?;

        let nodes = self
            .nodes
            .values()
            .filter(|node| node.takes_commands() && runs_tools(&node.node.description, [tool]))
            .map(|node| node.node.id)
            .collect();
        Some((tool.clone(), nodes))
    }

    /// Gives the client of an application's services the programs that match each managed server.
    pub(crate) fn add_client_programs(&self, application: &Application, version: &mut Version) {
        for (name, credentials) in version.credentials.iter_mut().flatten() {
            let Some(toolchain) = self.toolchain_of_service(application, name) else {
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

    fn toolchain_of_service(&self, application: &Application, name: &str) -> Option<&Toolchain> {
        let name = ServiceName::parse(name).ok()?;
        let server = match application.borrowed.get(&name) {
            Some(origin) => self.server_of(origin.application, &origin.service),
            None => self.server_of(application.id, &name),
        };
        server?.live_toolchain()
    }
}
