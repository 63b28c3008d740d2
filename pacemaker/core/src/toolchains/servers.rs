//! The toolchains of managed PostgreSQL servers.
//!
//! A server's release has a toolchain for each major version of which it has data. The server runs the toolchain that
//! matches its live data, or the node's program if there is none. So its build changes only with a new release.

use std::collections::BTreeMap;

use common::application::VersionSpec;
use common::id::ServiceName;
use common::toolchain::{Tool, ToolSpec, Toolchain, tools};

use crate::records::applications::{Application, Version};
use crate::records::outcome::{Rejection, RejectionCode};
use crate::state::State;

/// The extension that no toolchain has.
const ROUTING_EXTENSION: &str = "pgrouting";

/// The request for the toolchain of a major version with some extensions. None if no toolchain has them.
pub fn request(extensions: &[String], major: u32) -> Option<ToolSpec> {
    let has = |prefix: &str| extensions.iter().any(|name| name.starts_with(prefix));
    let name = if has(tools::POSTGIS) { tools::POSTGIS } else { tools::POSTGRES };
    (!has(ROUTING_EXTENSION)).then(|| ToolSpec::new(name, &major.to_string()))
}

/// The major version that new databases get.
pub fn current_major() -> Option<u32> {
    Tool::find(tools::POSTGRES)?.default_series?.parse().ok()
}

/// The major version that a tool asks for. None unless the request is a plain number.
pub fn major_of(tool: &ToolSpec) -> Option<u32> {
    tool.wanted.parse().ok()
}

/// The toolchain with which a managed server runs its live data.
pub fn live_toolchain(application: &Application) -> Option<&Toolchain> {
    live_tool(application, application.current_version()?)?.toolchain.as_ref()
}

/// The tool that a release of a managed server has for the live data.
pub fn live_tool<'a>(application: &Application, version: &'a Version) -> Option<&'a ToolSpec> {
    let major = application.server_major?;
    version.spec.tools().into_iter().find(|tool| major_of(tool) == Some(major))
}

/// The tool of each managed server that an application's current release uses; none if it runs the node's program.
pub fn server_tools(state: &State, owner: &Application) -> BTreeMap<ServiceName, Option<ToolSpec>> {
    owner
        .current_services()
        .filter_map(|service| {
            let server = state.server_of(owner.id, &service.name)?;
            let tool = live_tool(server, server.current_version()?);
            Some((service.name.clone(), tool.cloned()))
        })
        .collect()
}

/// The major version that an upgrade fetches; none if it uses the node's programs.
pub(crate) fn upgrade_target(application: &Application, requested: Option<u32>) -> Option<u32> {
    // A standby cannot follow a new major version.
    let default = match application.wanted_standby() {
        Some(_) => application.server_major,
        None => current_major().max(application.server_major),
    };
    requested.or_else(|| live_toolchain(application).and(default))
}

/// The release of a managed server with the newest toolchain of a major version, and with the toolchains that its
/// data needs.
pub(crate) fn spec_with(
    application: &Application,
    extensions: &[String],
    major: u32,
) -> Result<VersionSpec, Rejection> {
    let invalid = |reason: String| RejectionCode::Invalid.with(reason);
    let version =
        application.current_version().ok_or_else(|| invalid(format!("`{}` has never run", application.name)))?;
    let mut added = request(extensions, major).ok_or_else(|| {
        invalid(format!(
            "no toolchain has the extension `{ROUTING_EXTENSION}`: upgrade with the node's programs, without `--to`"
        ))
    })?;

    // The database keeps an extension that its manifest no longer names.
    if live_toolchain(application).is_some_and(|live| live.name == tools::POSTGIS) {
        tools::POSTGIS.clone_into(&mut added.name);
    }

    let needed_majors: Vec<u32> = application
        .old_data
        .iter()
        .filter_map(|old| old.kept)
        .map(|upgrade| upgrade.from)
        .chain(application.server_major)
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
