//! Resolves the paths that link to another application's route when the table is read, and explains dead links.

use common::routing_table::Route;
use common::rules::PathRoute;
use pacemaker_core::State;
use pacemaker_core::records::applications::Application;
use pacemaker_core::routes::table::paths::{link_to, mount};

/// The route behind a link, if it accepts requests from this application.
fn linked_route<'a>(state: &'a State, hostname: &str, from: &str) -> Option<&'a Route> {
    let route = state.route_table().get(state.claims().get(hostname)?)?.get(hostname)?;
    let is_accepted =
        route.rules.forwarding.routes_from.iter().any(|allowed| allowed.as_str().eq_ignore_ascii_case(from));
    is_accepted.then_some(route)
}

/// A stored route with its links resolved. A link that leads nowhere stays, and has no backends.
pub(super) fn with_links(state: &State, stored: &Route) -> Route {
    let mut route = stored.clone();
    for (prefix, path) in &stored.paths {
        if let Some(link) = &path.rules.link
            && let Some(target) = linked_route(state, link, &stored.application_name)
        {
            mount(&mut route, prefix, path.rules.strip.as_deref().unwrap_or_default(), target.clone());
        }
    }

    if let Some(weighted) = &mut route.weighted {
        weighted.route = with_links(state, &weighted.route);
    }
    route
}

/// A sentence for each link that leads nowhere. It does not reveal whether the other application exists.
pub(crate) fn describe_dead_paths(state: &State, application: &Application) -> Vec<String> {
    let name = application.name.as_str();
    let describe_if_dead = |path: &PathRoute| {
        let other = path.application.as_ref()?;
        let link = link_to(state, application, path)?;
        if linked_route(state, &link, name).is_some() {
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
