//! Reads `scale` and `static`.

use super::super::quantity;
use super::super::tree::Node;
use super::{Read, amount, integer, optional_span, span, text, unreadable};
use crate::application::{InstanceTypeSpec, SandboxSpec, ScaleSpec, StaticFiles, StopSpec};
use crate::id::InstanceTypeName;
use crate::rules::RulesSpec;
use crate::time::Span;

/// The processor use to scale by if the manifest names no load. It leaves room for the time that a start takes.
const CPU_PERCENT: u32 = 70;

/// Longer than the gaps in ordinary traffic.
const COOLDOWN: Span = Span::seconds(300);

/// The most servers of a type's files: one is fast enough, and the second survives its machine.
const FILE_SERVERS_MAX: u32 = 2;

pub(super) fn scale(node: &Node) -> Read<ScaleSpec> {
    let has_load = ["requests", "latency", "url"].iter().any(|key| node.get(key).is_some());
    Ok(ScaleSpec {
        min: integer(node, "min", 1)?,
        max: integer(node, "max", 1)?,
        requests: Some(integer(node, "requests", 0)?).filter(|rate| *rate > 0),
        latency: optional_span(Some(node), "latency")?,
        cpu: amount(node, "cpu", quantity::percent)?.or_else(|| (!has_load).then_some(CPU_PERCENT)),
        url: node.get("url").map(text).transpose()?,
        backlog: integer(node, "backlog", 1)?,
        cooldown: span(node, "cooldown", COOLDOWN)?,
    })
}

/// The type that serves the `static` files of another. It has the same startup commands, which may write them.
pub(super) fn file_server(node: &Node, of: &InstanceTypeSpec) -> Read<InstanceTypeSpec> {
    let name = InstanceTypeName::parse(&format!("{}-static", of.name))
        .map_err(|_| unreadable(node, "a shorter name of the instance type, because `-static` is added to it"))?;
    let directories =
        node.entries().iter().map(|entry| Ok((entry.key.trim_end_matches('/').to_owned(), text(&entry.value)?)));
    Ok(InstanceTypeSpec {
        name,
        quantity: of.quantity.clamp(1, FILE_SERVERS_MAX),
        static_files: Some(StaticFiles { of: of.name.clone(), directories: directories.collect::<Read<_>>()? }),
        sandbox: SandboxSpec { has_apt: of.sandbox.has_apt, ..SandboxSpec::default() },
        // Only its startup commands could disturb another version.
        exclusive: of.exclusive && (!of.leased || !of.startup.is_empty()),
        leased: of.leased && !of.startup.is_empty(),
        scale: None,
        directory: None,
        rules: RulesSpec::default(),
        health: None,
        stop: StopSpec::default(),
        hostnames: Vec::new(),
        crons: Vec::new(),
        ..of.clone()
    })
}
