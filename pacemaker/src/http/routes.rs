//! The routing table.

use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use axum::routing::get;
use common::api::WatchQuery;
use common::api::routes::TABLE;
use common::id::Generation;
use common::routing_table::RoutingTable;
use common::secret::{MASK, Secret};
use pacemaker_views::routes::table;

use crate::http::Api;
use crate::http::authentication::Caller;
use crate::http::endpoint::{Route, raw_route};
use crate::http::error::ApiResult;
use crate::http::extract::Query;
use crate::http::watch::{watch, watcher};

pub(crate) fn endpoints() -> Vec<Route> {
    vec![raw_route(&TABLE, get(table))]
}

async fn table(State(api): State<Arc<Api>>, caller: Caller, Query(query): Query<WatchQuery>) -> ApiResult<Response> {
    // A client that does not wait gets an empty table too: a new cluster has no hostnames yet.
    let is_one_shot = query.wait == Some(false) && query.after == Generation(0);

    watch(&api, &query, |api, after| {
        let mut table = api.read(|state| {
            let has_changed = state.routes_generation() > after;
            let is_wanted_anyway = is_one_shot && state.is_initialized();
            (has_changed || is_wanted_anyway).then(|| table::route_changes(state, watcher(api, &query)))
        });
        if caller.user().is_some()
            && let Some(table) = &mut table
        {
            hide_passwords(table);
        }
        Ok(table)
    })
    .await
}

fn hide_passwords(table: &mut RoutingTable) {
    for route in table.routes.values_mut() {
        route.change_all(&|route| {
            for signature in route.rules.restrictions.guards.iter_mut().flat_map(|guard| guard.passwords.values_mut()) {
                *signature = Secret::new(MASK.to_owned());
            }
        });
    }
}
