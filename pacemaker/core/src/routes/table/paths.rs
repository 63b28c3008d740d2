//! The paths of a hostname that lead elsewhere: to static files, to other types, and to other applications.
//!
//! A path to another application is stored as a link to that application's route, and resolved when the table is read.
//! So the stored routes of an application depend on no other application.

use common::application::InstanceTypeSpec;
use common::routing_table::{Route, is_below};
use common::rules::PathRoute;

use crate::records::applications::{Application, Version};
use crate::replay::ReplayRule;
use crate::routes::hostnames::{cluster_hostnames, generated_hostname};
use crate::routes::table::route_of;
use crate::state::State;

/// The route of a type's hostnames.
pub(super) fn route_with_paths(
    state: &State,
    application: &Application,
    version: &Version,
    instance_type: &InstanceTypeSpec,
) -> Route {
    let mut route = route_with_files(state, application, version, instance_type);
    route.rules.redirects.clone_from(&instance_type.rules.redirects);

    for path in &instance_type.rules.routes {
        let target = if path.application.is_none()
            && let Some(target_type) = version.instance_type(&path.to)
        {
            let mut mounted = route_with_files(state, application, version, target_type);
            if state.follows(ReplayRule::MountedRedirects) {
                mounted.rules.redirects.clone_from(&target_type.rules.redirects);
            }
            mounted
        } else {
            let mut link = route_of(state, application, version, instance_type);
            link.backends = Vec::new();
            link.hold = false;
            link.rules.link = link_to(state, application, path);
            link
        };

        let strip = if path.strip { path.path.as_str() } else { "" };
        mount(&mut route, &path.path, strip, target);
    }

    route
}

fn route_with_files(
    state: &State,
    application: &Application,
    version: &Version,
    instance_type: &InstanceTypeSpec,
) -> Route {
    let mut route = route_of(state, application, version, instance_type);
    for server in &version.spec.instance_types {
        if let Some(files) = &server.static_files
            && files.owner_type == instance_type.name
        {
            let mut static_route = route_of(state, application, version, server);
            static_route.rules.restrictions = route.rules.restrictions.clone();
            route.paths.extend(files.directories.keys().map(|prefix| (prefix.clone(), static_route.clone())));
        }
    }
    route
}

/// The generated hostname of a type in another application of the same workspace.
pub fn link_to(state: &State, application: &Application, path: &PathRoute) -> Option<String> {
    let workspace = &state.workspaces.get(&application.workspace)?.stub;
    Some(generated_hostname(&path.to, path.application.as_ref()?, workspace, cluster_hostnames(state).next()?))
}

/// Routes `prefix` to `target` and to the target's own paths. The restrictions of the hostname still apply.
pub fn mount(host: &mut Route, prefix: &str, strip: &str, mut target: Route) {
    target.weighted = None;
    target.change_all(&|route| {
        route.https = host.https;
        // Another application has opened its own paths, not those of this hostname.
        if route.application != host.application {
            for path in route.rules.restrictions.guards.iter_mut().flat_map(|guard| &mut guard.open_paths) {
                path.insert_str(0, strip);
            }
        }
        route.rules.restrictions.add(&host.rules.restrictions);
        route.rules.strip.get_or_insert_default().insert_str(0, strip);
    });

    for (inner, route) in std::mem::take(&mut target.paths) {
        let path = format!("{strip}{inner}");
        if is_below(&path, prefix) {
            host.paths.entry(path).or_insert(route);
        }
    }
    host.paths.insert(prefix.to_owned(), target);
}
