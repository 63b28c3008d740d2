//! Reads `scale`, `static` and `public_files`.

use super::super::quantity;
use super::super::tree::Node;
use super::{Read, amount, integer, optional_span, parse_list, span, text, unreadable};
use crate::application::public_files::{KEY, normalize};
use crate::application::{InstanceTypeSpec, SandboxSpec, ScaleSpec, StaticFiles, StopSpec};
use crate::id::InstanceTypeName;
use crate::rules::RulesSpec;
use crate::time::Span;

/// The processor use to scale by if the manifest names no load. It leaves room for the time that a start takes.
const CPU_PERCENT: u32 = 70;

/// The default for `cooldown`: longer than the gaps in ordinary traffic.
const DEFAULT_COOLDOWN: Span = Span::seconds(300);

/// The most servers of a type's files: one is fast enough, and a second keeps serving if the first machine fails.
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
        cooldown: span(node, "cooldown", DEFAULT_COOLDOWN)?,
    })
}

pub(super) fn public_files(instance: &Node) -> Read<Vec<String>> {
    parse_list(instance, KEY, |path| Some(normalize(path)))
}

/// The type that serves the `static` files of `owner`. It has the same startup commands, which may write the files.
pub(super) fn file_server(node: &Node, owner: &InstanceTypeSpec) -> Read<InstanceTypeSpec> {
    let name = InstanceTypeName::parse(&format!("{}-static", owner.name))
        .map_err(|_| unreadable(node, "a shorter name of the instance type, because `-static` is added to it"))?;
    let directories =
        node.entries().iter().map(|entry| Ok((entry.key.trim_end_matches('/').to_owned(), text(&entry.value)?)));

    Ok(InstanceTypeSpec {
        name,
        quantity: owner.quantity.clamp(1, FILE_SERVERS_MAX),
        static_files: Some(StaticFiles {
            owner_type: owner.name.clone(),
            directories: directories.collect::<Read<_>>()?,
        }),
        sandbox: SandboxSpec { has_apt: owner.sandbox.has_apt, ..SandboxSpec::default() },
        // Only the file server's startup commands could interfere with another version.
        exclusive: owner.exclusive && (!owner.leased || !owner.startup.is_empty()),
        leased: owner.leased && !owner.startup.is_empty(),
        scale: None,
        directory: None,
        rules: RulesSpec::default(),
        health: None,
        stop: StopSpec::default(),
        hostnames: Vec::new(),
        crons: Vec::new(),
        ..owner.clone()
    })
}
