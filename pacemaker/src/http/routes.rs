//! The routing table.

use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use axum::routing::get;
use common::api::routes::TABLE;
use common::api::{RELEASE, WatchQuery};
use common::id::Generation;
use common::protocol::ProtocolVersion;
use common::routing_table::RoutingTable;
use common::rules::is_default;
use common::secret::{MASK, Secret};
use http::HeaderMap;

use crate::http::Api;
use crate::http::authentication::Caller;
use crate::http::endpoint::{Route, raw};
use crate::http::error::ApiResult;
use crate::http::extract::Query;
use crate::http::watch::watch;

pub(crate) fn endpoints() -> Vec<Route> {
    vec![raw(&TABLE, get(table))]
}

async fn table(
    State(api): State<Arc<Api>>,
    caller: Caller,
    headers: HeaderMap,
    Query(query): Query<WatchQuery>,
) -> ApiResult<Response> {
    // A client that does not wait gets an empty table too: a new cluster has no hostnames yet.
    let is_one_shot = query.wait == Some(false) && query.after == Generation(0);
    let protocol =
        ProtocolVersion::from_header(headers.get(RELEASE).and_then(|value| value.to_str().ok()));
    watch(&api, &query, |api, after| {
        let mut table = api.read(|state| {
            let is_news = state.routes_generation() > after;
            (is_news || (is_one_shot && state.is_initialized())).then(|| state.routes())
        });
        match &mut table {
            Some(table) if caller.user().is_some() => hide_passwords(table),
            Some(table) if protocol < ProtocolVersion::THIRD => close_restricted(table),
            Some(table) if protocol < ProtocolVersion::FOURTH => close_blocking(table),
            Some(_) | None => {}
        }
        Ok(table)
    })
    .await
}

fn hide_passwords(table: &mut RoutingTable) {
    for route in table.routes.values_mut() {
        route.change_all(&|route| {
            let guards = route.rules.restrictions.guards.iter_mut();
            for signature in guards.flat_map(|guard| guard.passwords.values_mut()) {
                *signature = Secret::new(MASK.to_owned());
            }
        });
    }
}

/// Removes the backends of restricted routes, for a router that would ignore the restrictions.
fn close_restricted(table: &mut RoutingTable) {
    for route in table
        .routes
        .values_mut()
        .filter(|route| !is_default(&route.rules.restrictions))
    {
        route.backends.clear();
    }
}

/// The same for a router that would only ignore blocked addresses.
fn close_blocking(table: &mut RoutingTable) {
    for route in table.routes.values_mut() {
        route.change_all(&|route| {
            if !route.rules.restrictions.blocked.is_empty() {
                route.backends.clear();
            }
        });
    }
}
