//! Reads a runtime: the plugin, its version, and what to run.

use crate::application::{Program, RuntimeSpec};
use crate::id::{InstanceTypeName, PluginName};
use crate::toolchain::{Tool, ToolSpec};

use super::super::runtime::{self, DOCUMENT_ROOT, LAUNCH_COMMAND, has_parameter};
use super::super::tree::Node;
use super::{Read, name, require, text, texts};

/// Reads the runtime of an instance type.
pub(super) fn program(node: &Node, owner: &InstanceTypeName) -> Read<RuntimeSpec> {
    let plugin = text(require(node, "plugin")?)?;
    let parameters = node.get("parameters");
    let parameter = |key| if has_parameter(&plugin, key) { parameters?.get(key) } else { None };

    let program = if plugin == runtime::IMAGE {
        Program::Image(Box::new(super::image::image(require(node, "parameters")?, owner)?))
    } else if let Some(command) = parameter(LAUNCH_COMMAND) {
        Program::Command { launch_command: text(command)? }
    } else if let Some(root) = parameter(DOCUMENT_ROOT) {
        Program::Static { document_root: text(root)? }
    } else {
        Program::Unsupported
    };

    runtime(node, program)
}

fn runtime(node: &Node, program: Program) -> Read<RuntimeSpec> {
    let plugin = require(node, "plugin")?;
    let version = text(require(node, "version")?)?;
    Ok(RuntimeSpec {
        version: runtime::version(&text(plugin)?, &version).to_owned(),
        plugin: name(plugin, |text| PluginName::parse(runtime::current_name(text)))?,
        program,
        tools: Vec::new(),
    })
}

/// Reads `application.tools`, in the order in which they are fetched.
pub(super) fn tools(node: &Node) -> Read<Vec<ToolSpec>> {
    let versions = texts(node)?;
    let mut tools: Vec<ToolSpec> = versions.iter().map(|(name, version)| ToolSpec::new(name, version)).collect();
    tools.sort_by_key(|spec| Tool::rank(&spec.name));
    Ok(tools)
}

/// Reads a runtime that only provides its environment; `None` if no plugin is named.
pub(super) fn environment(node: &Node) -> Read<Option<RuntimeSpec>> {
    let plugin = require(node, "plugin")?;
    if plugin.is_null() {
        return Ok(None);
    }
    runtime(node, Program::Environment).map(Some)
}
