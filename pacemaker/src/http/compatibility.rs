//! Adapts what the API stores and sends to pacemakers, hearts and routers that lack a [`Feature`].

use common::api::PROTOCOL_HEADER;
use common::application::ShellScript;
use common::assignment::Assignment;
use common::protocol::{Feature, ProtocolVersion};
use common::routing_table::RoutingTable;
use common::rules::is_default;
use http::HeaderMap;

/// The protocol version of the program that sent a request.
pub(super) fn protocol_of(request: &HeaderMap) -> ProtocolVersion {
    ProtocolVersion::from_header(request.get(PROTOCOL_HEADER).and_then(|value| value.to_str().ok()))
}

/// True for a request from a `pm` that lacks a feature. Other programs name no protocol version.
pub(super) fn is_from_older_pm(request: &HeaderMap, feature: Feature) -> bool {
    request.contains_key(PROTOCOL_HEADER) && !protocol_of(request).supports(feature)
}

/// An old heart ignores `shared_directories` and `keep`, but it runs scripts, and reports their output.
const REFUSAL_SCRIPT: &str =
    "echo 'the pm of this node is too old for shared directories and kept paths: upgrade it' >&2; exit 1";

/// Makes processes with shared directories or kept paths fail to start, if the heart that sent the request is too old.
pub(super) fn refuse_new_directories(assignment: &mut Assignment, request: &HeaderMap) {
    if protocol_of(request).supports(Feature::KeptPaths) {
        return;
    }

    for instance in &mut assignment.instances {
        if instance.keep.is_some() || !instance.shared_directories.is_empty() {
            instance.startup = vec![ShellScript::single(REFUSAL_SCRIPT)];
        }
    }
    for build in &mut assignment.builds {
        if build.keep.is_some() || !build.shared_directories.is_empty() {
            build.scripts = vec![ShellScript::single(REFUSAL_SCRIPT)];
        }
    }
}

/// Closes the routes whose restrictions a router with this protocol version would ignore.
pub(super) fn close_unsupported(table: &mut RoutingTable, router: ProtocolVersion) {
    if !router.supports(Feature::Rules) {
        close_restricted(table);
    } else if !router.supports(Feature::AccessExceptions) {
        close_blocking(table);
    }
}

/// Removes the backends of restricted routes, for a router that would ignore the restrictions.
fn close_restricted(table: &mut RoutingTable) {
    for route in table.routes.values_mut().filter(|route| !is_default(&route.rules.restrictions)) {
        route.backends.clear();
    }
}

/// Removes the backends of routes with blocked addresses.
fn close_blocking(table: &mut RoutingTable) {
    for route in table.routes.values_mut() {
        route.change_all(&|route| {
            if !route.rules.restrictions.blocked.is_empty() {
                route.backends.clear();
            }
        });
    }
}
