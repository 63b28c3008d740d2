//! `pm route`: shows which instances serve each hostname.

use clap::Subcommand;
use common::api::WatchQuery;
use common::api::routes::TABLE;
use common::routing_table::{Route, RoutingTable};

use crate::connection::Connection;
use crate::error::CommandResult;
use crate::terminal::output::table;

#[derive(Debug, Subcommand)]
pub(crate) enum RouteVerb {
    /// List the hostnames, and the instances that serve them.
    List,
}

/// Lists the pacemaker's routing table.
pub(crate) async fn run(connection: &Connection, verb: &RouteVerb) -> CommandResult {
    match verb {
        RouteVerb::List => {}
    }

    let routes = connection
        .client
        .watch(&TABLE, (), WatchQuery::at_once())
        .await
        .map_err(connection.failed("list the routes"))?
        .unwrap_or_default();
    connection.print(&routes, human)
}

fn human(routes: &RoutingTable) -> String {
    if routes.routes.is_empty() {
        return "There are no routes.".to_owned();
    }

    let rows = routes.routes.iter().flat_map(|(host, route)| {
        let paths = route.paths.iter().map(move |(path, route)| row(&format!("{host}{path}"), route));
        let weighted =
            route.weighted.iter().map(move |weighted| row(&format!("{host} ({}%)", weighted.percent), &weighted.route));
        std::iter::once(row(host, route)).chain(paths).chain(weighted)
    });
    table(&["HOSTNAME", "APPLICATION", "TYPE", "INSTANCES"], rows)
}

fn row(host: &str, route: &Route) -> Vec<String> {
    let mut backends: Vec<String> = route
        .backends
        .iter()
        .map(|backend| format!("{} (release {}, {})", backend.instance, backend.version, backend.address))
        .collect();
    if route.hold {
        backends.push("requests wait".to_owned());
    } else if backends.is_empty() {
        backends.push("none".to_owned());
    }
    vec![
        host.to_owned(),
        format!("{}/{}", route.workspace, route.application_name),
        route.instance_type.to_string(),
        backends.join("\n"),
    ]
}
