//! Checks the rules for routers against the other keys and instance types.

use std::collections::BTreeSet;
use std::rc::Rc;

use super::super::excerpt::excerpt;
use super::super::fault::Faults;
use super::super::limits::REDIRECTS_MAX;
use super::super::path::Path;
use super::super::tree::Node;
use super::containers::{is_image, is_private};
use super::is_standalone;
use crate::rules::tcp::TcpService;

/// The keys that need a type with hostnames.
const PUBLIC_KEYS: [&str; 4] = ["routes", "routes_from", "redirects", "tcp"];

/// The keys that also apply to a type that is only reached through a path.
const FORWARDING_KEYS: [&str; 5] = ["access", "sticky", "compress", "buffer_uploads", "protocol"];

/// Checks the whole document.
pub(super) fn check(root: &Node, faults: &mut Faults) {
    let instances = root.get("instances").map(Node::items).unwrap_or_default();
    let mut ports = BTreeSet::new();

    for (index, instance) in instances.iter().enumerate() {
        let path = Path::root().key("instances").index(index);
        for entry in instance.entries() {
            let key = entry.key.as_str();
            let needs_hostnames = PUBLIC_KEYS.contains(&key);
            let needs_requests = needs_hostnames || FORWARDING_KEYS.contains(&key);
            let message = if is_standalone(instance) && needs_requests {
                "routers send nothing to a standalone type"
            } else if is_private(instance) && needs_hostnames {
                "a type with `public: false` has no public address"
            } else if key == "limits" && entry.value.get("queue").is_some() && entry.value.get("concurrent").is_none() {
                "`queue` needs a limit on `concurrent` requests"
            } else {
                continue;
            };
            faults.push(entry.position, &path.key(key), message);
        }

        let redirect_lines = instance.one_or_more("redirects").filter_map(Node::text).flat_map(str::lines).count();
        if redirect_lines > REDIRECTS_MAX {
            faults.push(
                instance.position,
                &path.key("redirects"),
                format!("at most {REDIRECTS_MAX} lines are allowed"),
            );
        }

        check_routes(instance, instances, &path.key("routes"), faults);
        check_ports(instance, &mut ports, &path.key("tcp"), faults);
    }
}

fn check_routes(instance: &Node, instances: &[Rc<Node>], path: &Path, faults: &mut Faults) {
    let files = instance.get("static").map(Node::entries).unwrap_or_default();
    let mut used_prefixes: BTreeSet<&str> = files.iter().map(|entry| entry.key.trim_end_matches('/')).collect();

    for (index, route) in instance.one_or_more("routes").enumerate() {
        let text = |key| route.get(key).and_then(Node::text);
        let Some(prefix) = text("path") else { continue };
        let Some(to) = text("to") else { continue };

        if !used_prefixes.insert(prefix.trim_end_matches('/')) {
            faults.push(route.position, &path.index(index), format!("the path {} is already in use", excerpt(prefix)));
            continue;
        }
        // The instance types of other applications are not known here.
        if text("application").is_some() {
            continue;
        }

        let target = instances.iter().find(|candidate| candidate.get("name").and_then(Node::text) == Some(to));
        let message = match target {
            None => format!("there is no instance type {}", excerpt(to)),
            Some(target) if is_standalone(target) => {
                format!("{} is standalone, so it takes no requests", excerpt(to))
            }
            Some(_) => continue,
        };
        faults.push(route.position, &path.index(index), message);
    }
}

fn check_ports(instance: &Node, used_ports: &mut BTreeSet<u16>, path: &Path, faults: &mut Faults) {
    for node in instance.one_or_more("tcp") {
        let Some(Ok(service)) = node.text().map(TcpService::parse) else {
            continue;
        };

        if !used_ports.insert(service.port) {
            faults.push(node.position, path, format!("port {} is already in use", service.port));
        }
        if service.to.is_some() && !is_image(instance) && instance.get("port").is_none() {
            faults.push(node.position, path, "only images and types with a `port` have ports of their own: add `port`");
        }
        if instance.get("access").is_some_and(|access| access.get("login").is_some()) {
            faults.notice(node.position, path, "a login does not protect TCP ports, but `access.networks` does");
        }
    }
}
