//! Reads the rules that routers apply to an instance type.

use super::super::quantity;
use super::super::tree::Node;
use super::{Read, amount, boolean, integer, items, name, parse_list, require, text};
use crate::id::{ApplicationName, InstanceTypeName};
use crate::rules::tcp::TcpService;
use crate::rules::{BackendProtocol, Forwarding, PathRoute, RequestLimits, RulesSpec};

/// The default length of the queue: enough for the assets of a page.
const DEFAULT_QUEUE: u32 = 100;

pub(super) fn rules(instance: &Node) -> Read<RulesSpec> {
    let access = instance.get("access");
    let networks = access.map(|access| parse_list(access, "networks", |text| text.parse().ok()));
    let redirects = instance.one_or_more("redirects").filter_map(Node::text);

    let mut tcp = parse_list(instance, "tcp", |text| TcpService::parse(text).ok())?;
    let own_port = integer(instance, "port", 0)?;
    let is_tcp = tcp.iter().any(|service| service.to.is_none_or(|to| u32::from(to) == own_port));
    // If one port needs a preamble, all ports get one. Otherwise, a client could send its own preamble.
    if tcp.iter().any(|service| service.to.is_some()) {
        for service in &mut tcp {
            service.to.get_or_insert(0);
        }
    }

    Ok(RulesSpec {
        routes: items(instance, "routes").map(route).collect::<Read<_>>()?,
        redirects: redirects.flat_map(str::lines).map(str::to_owned).collect(),
        networks: networks.transpose()?.unwrap_or_default(),
        login: access.is_some_and(|access| access.get("login").is_some()),
        tcp,
        buffers_uploads: boolean(instance, "buffer_uploads")?,
        forwarding: Forwarding {
            protocol: match instance.get("protocol").and_then(Node::text) {
                None if is_tcp => BackendProtocol::Tcp,
                None | Some("http1") => BackendProtocol::Http1,
                Some(_) => BackendProtocol::Http2,
            },
            limits: instance.get("limits").map(limits).transpose()?.unwrap_or_default(),
            sticky: boolean(instance, "sticky")?,
            compress: boolean(instance, "compress")?,
            routes_from: parse_list(instance, "routes_from", |text| ApplicationName::parse(text).ok())?,
        },
    })
}

fn route(node: &Node) -> Read<PathRoute> {
    Ok(PathRoute {
        path: text(require(node, "path")?)?.trim_end_matches('/').to_owned(),
        to: name(require(node, "to")?, InstanceTypeName::parse)?,
        application: node.get("application").map(|node| name(node, ApplicationName::parse)).transpose()?,
        strip: boolean(node, "strip")?,
    })
}

fn limits(node: &Node) -> Read<RequestLimits> {
    let concurrent = Some(integer(node, "concurrent", 0)?).filter(|count| *count > 0);
    Ok(RequestLimits {
        rate: amount(node, "requests", quantity::rate)?,
        body: amount(node, "body", quantity::memory_bytes)?,
        concurrent,
        queue: integer(node, "queue", if concurrent.is_some() { DEFAULT_QUEUE } else { 0 })?,
    })
}
