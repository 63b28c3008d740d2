//! Offers: the services that applications can use.

use std::sync::Arc;

use common::api::NoQuery;
use common::api::offers::{CHECK, LIST, Offer as Offered, OfferChecked, OfferView, PUT, REMOVE};
use common::id::PluginName;
use common::manifest::service::{self, FILESYSTEM, PROGRAM};
use common::protocol::Feature;
use common::shared_directory::SharedStorage;
use pacemaker_core::State;
use pacemaker_core::command::{ChangeOffer, Command};
use pacemaker_core::records::services::Offer;
use pacemaker_views::services::offers::{built_in_plugin_name, offer_views};

use crate::auth::sealing::OFFER_SEAL_NAME;
use crate::http::endpoint::{Call, Route, typed_route};
use crate::http::error::{ApiResult, Failure};
use crate::http::{Api, workspaces};
use crate::services;

pub(crate) fn endpoints() -> Vec<Route> {
    vec![typed_route(&LIST, list), typed_route(&PUT, put), typed_route(&REMOVE, remove), typed_route(&CHECK, check)]
}

async fn list(api: Arc<Api>, call: Call) -> ApiResult<Vec<OfferView>> {
    let (mut offers, visible_workspaces) =
        api.read(|state| (offer_views(state), workspaces::visible(state, &call.caller)));
    // An offer without workspaces is for all of them. An offer that is only for workspaces that the caller cannot see
    // is left out.
    offers.retain_mut(|offer| {
        let is_global = offer.workspaces.is_empty();
        offer.workspaces.retain(|stub| visible_workspaces.iter().any(|workspace| workspace.stub == *stub));
        is_global || !offer.workspaces.is_empty()
    });
    Ok(offers)
}

async fn put(api: Arc<Api>, call: Call<PluginName, NoQuery, Offered>) -> ApiResult<()> {
    let Offered {
        plugin,
        hostname,
        port,
        username,
        password,
        path,
        connections,
        workspaces,
        is_moved,
        is_tls_optional,
    } = call.body;
    // An offer that is named `postgres` would look like the default for PostgreSQL, which needs the full name.
    let plugin = if plugin == call.path { plugin } else { built_in_plugin_name(plugin) };
    if plugin.as_str() == FILESYSTEM && path.is_none() {
        return Err(Failure::unprocessable(
            "invalid",
            "The offer has no path.",
            "Directories need the path at which all nodes mount the shared storage: add `--path /mnt/nfs`.",
        ));
    }

    let cluster = api.read(State::cluster_id);
    let storage = path.map(|mount_point| SharedStorage { mount_point, cluster });
    let default_port = service::kind(plugin.as_str()).map_or(0, |kind| kind.port);
    let (hostname, port) = match (port, split_port(&hostname)) {
        (Some(port), _) => (hostname, port),
        (None, Some((host, port))) => (host.to_owned(), port),
        (None, None) => (hostname, default_port),
    };

    let mut offer = Offer {
        plugin,
        hostname,
        port,
        username,
        password: api.context.sealer.seal(OFFER_SEAL_NAME, password.reveal()),
        storage,
        connections,
        workspaces,
        requires_tls: false,
    };
    if !is_tls_optional && api.read(|state| state.supports(Feature::OffersWithTls)) {
        let previous = api.read(|state| state.offers().get(&call.path).cloned());
        let had_tls = previous.is_some_and(|previous| {
            let is_same_server = is_moved || (previous.hostname == offer.hostname && previous.port == offer.port);
            previous.requires_tls && is_same_server
        });
        offer.requires_tls = had_tls || services::has_tls(&call.path, offer.clone(), &api.context).await;
    }

    let command = Command::ChangeOffer(ChangeOffer { name: call.path, offer: Some(offer), is_moved });
    api.submit(call.key.attach_to(command)).await
}

/// Splits `db1:5433` or `http://s3:9000` into host and port. A literal IPv6 address has more colons.
fn split_port(hostname: &str) -> Option<(&str, u16)> {
    let (host, port) = hostname.rsplit_once(':')?;
    let (_, name) = host.split_once("://").unwrap_or(("", host));
    let port = port.trim_end_matches('/').parse().ok()?;
    (!name.contains(':')).then_some((host, port))
}

async fn remove(api: Arc<Api>, call: Call<PluginName>) -> ApiResult<()> {
    find(&api, &call.path)?;
    let command = Command::ChangeOffer(ChangeOffer { name: call.path, offer: None, is_moved: false });
    api.submit(call.key.attach_to(command)).await
}

async fn check(api: Arc<Api>, call: Call<PluginName>) -> ApiResult<OfferChecked> {
    let offer = find(&api, &call.path)?;
    let server = match offer.plugin.as_str() {
        PROGRAM => format!("the program `{}`", call.path),
        FILESYSTEM => "The shared storage cannot be used".to_owned(),
        _ => format!("{}:{}", offer.hostname, offer.port),
    };

    let version = services::check(&call.path, offer, &api.context).await.map_err(|error| {
        Failure::bad_gateway("server_unusable", "The server cannot be used.", format!("{server}: {error}."))
    })?;
    Ok(OfferChecked { version })
}

fn find(api: &Api, name: &PluginName) -> ApiResult<Offer> {
    api.read(|state| state.offers().get(name).cloned()).ok_or_else(|| {
        let reason = format!("There is no offer `{name}`; `pm service offer list` lists all offers.");
        Failure::not_found("offer_not_found", reason)
    })
}
