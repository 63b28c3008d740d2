//! Shows the offers of services, and completes the short names of plugins.

use common::api::offers::OfferView;
use common::id::PluginName;
use common::manifest::service;
use pacemaker_core::State;
use pacemaker_core::records::services::Offer;
use pacemaker_core::services::offers::uses_offer;

/// Completes a short name such as `postgres`, unless an offer has that name.
pub fn full_plugin_name(state: &State, plugin: PluginName) -> PluginName {
    if state.offers().contains_key(&plugin) {
        return plugin;
    }
    built_in_plugin_name(plugin)
}

/// Completes a short name such as `postgres`, whatever is offered.
pub fn built_in_plugin_name(plugin: PluginName) -> PluginName {
    let full_name = service::names().find(|name| name.strip_prefix("paasmaker.service.") == Some(plugin.as_str()));
    full_name.and_then(|name| PluginName::parse(name).ok()).unwrap_or(plugin)
}

/// The offers as the API shows them.
pub fn offer_views(state: &State) -> Vec<OfferView> {
    let view = |(name, offer): (&PluginName, &Offer)| {
        let services = state
            .applications()
            .values()
            .flat_map(|application| {
                application.services.iter().filter(move |service| uses_offer(state, name, application, service))
            })
            .count();
        OfferView {
            name: name.clone(),
            plugin: offer.plugin.clone(),
            hostname: offer.hostname.clone(),
            port: offer.port,
            requires_tls: offer.requires_tls,
            path: offer.storage.as_ref().map(|storage| storage.mount_point.clone()),
            workspaces: offer.workspaces.clone(),
            services: u64::try_from(services).unwrap_or(u64::MAX),
        }
    };

    state.offers().iter().map(view).collect()
}
