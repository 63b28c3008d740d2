//! The routing table.

use super::{Access, Endpoint, Watch, WatchQuery};
use crate::node::Role;
use crate::routing_table::RoutingTable;

/// Watch the routing table.
pub const TABLE: Endpoint<(), WatchQuery, (), Watch<RoutingTable>> =
    Endpoint::get("/v1/routes", "watch the routes", "Watch the routing table")
        .access(Access::Roles(&[Role::Router]))
        .long_running();
