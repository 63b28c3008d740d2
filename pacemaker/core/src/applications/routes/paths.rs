//! The paths of a hostname that lead elsewhere: to static files, to other types, and to other applications.
//!
//! A path to another application is stored as a link to that application's route, and resolved when the table is read.
//! So the stored routes of an application depend on no other application.

use common::application::InstanceTypeSpec;
use common::protocol::Feature;
use common::routing_table::{Route, is_below};
use common::rules::PathRoute;

use super::generated_hostname;
use crate::records::applications::{Application, Version};
use crate::state::State;

impl State {
    /// The route of a type's hostnames.
    pub(super) fn route_with_paths(
        &self,
        application: &Application,
        version: &Version,
        instance_type: &InstanceTypeSpec,
    ) -> Route {
        let mut route = self.route_with_files(application, version, instance_type);
        route.rules.redirects.clone_from(&instance_type.rules.redirects);

        for path in &instance_type.rules.routes {
            let target = if path.application.is_none()
                && let Some(target_type) = version.instance_type(&path.to)
            {
                let mut mounted = self.route_with_files(application, version, target_type);
                if self.supports(Feature::MountedRedirects) {
                    mounted.rules.redirects.clone_from(&target_type.rules.redirects);
                }
                mounted
            } else {
                let mut link = self.route(application, version, instance_type);
                link.backends = Vec::new();
                link.hold = false;
                link.rules.link = self.link(application, path);
                link
            };

            let strip = if path.strip { path.path.as_str() } else { "" };
            mount(&mut route, &path.path, strip, target);
        }

        route
    }

    fn route_with_files(
        &self,
        application: &Application,
        version: &Version,
        instance_type: &InstanceTypeSpec,
    ) -> Route {
        let mut route = self.route(application, version, instance_type);
        for server in &version.spec.instance_types {
            if let Some(files) = &server.static_files
                && files.owner_type == instance_type.name
            {
                let mut static_route = self.route(application, version, server);
                static_route.rules.restrictions = route.rules.restrictions.clone();
                route.paths.extend(files.directories.keys().map(|prefix| (prefix.clone(), static_route.clone())));
            }
        }
        route
    }

    /// The generated hostname of a type in another application of the same workspace.
    fn link(&self, application: &Application, path: &PathRoute) -> Option<String> {
        let workspace = &self.workspaces.get(&application.workspace)?.stub;
        Some(generated_hostname(&path.to, path.application.as_ref()?, workspace, self.cluster_hostnames().next()?))
    }

    /// The route behind a link, if it accepts requests from this application.
    fn linked_route(&self, hostname: &str, from: &str) -> Option<&Route> {
        let route = self.table.get(self.claims.get(hostname)?)?.get(hostname)?;
        let is_accepted =
            route.rules.forwarding.routes_from.iter().any(|allowed| allowed.as_str().eq_ignore_ascii_case(from));
        is_accepted.then_some(route)
    }

    /// A stored route with its links resolved. A link that leads nowhere stays, and has no backends.
    pub(super) fn with_links(&self, stored: &Route) -> Route {
        let mut route = stored.clone();
        for (prefix, path) in &stored.paths {
            if let Some(link) = &path.rules.link
                && let Some(target) = self.linked_route(link, &stored.application_name)
            {
                let mut target = target.clone();
                if !self.supports(Feature::MountedRedirects) {
                    target.rules.redirects.clear();
                }
                mount(&mut route, prefix, path.rules.strip.as_deref().unwrap_or_default(), target);
            }
        }

        if let Some(weighted) = &mut route.weighted {
            weighted.route = self.with_links(&weighted.route);
        }
        route
    }

    /// A sentence for each link that leads nowhere. It does not reveal whether the other application exists.
    pub(crate) fn describe_dead_paths(&self, application: &Application) -> Vec<String> {
        let name = application.name.as_str();
        let describe_if_dead = |path: &PathRoute| {
            let other = path.application.as_ref()?;
            let link = self.link(application, path)?;
            if self.linked_route(&link, name).is_some() {
                return None;
            }
            Some(format!(
                "the path {} leads nowhere: it needs an application `{other}` in this workspace whose type `{}` has \
                 `routes_from: [{name}]`",
                path.path, path.to
            ))
        };

        application.current_types().flat_map(|spec| &spec.rules.routes).filter_map(describe_if_dead).collect()
    }
}

/// Routes `prefix` to `target` and to the target's own paths. The restrictions of the hostname still apply.
fn mount(host: &mut Route, prefix: &str, strip: &str, mut target: Route) {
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
