//! Tells routers which hearts have the hashed files of other releases.

use common::assets::{AssetSource, SERVED_FOR};
use common::protocol::Feature;
use pacemaker_core::State;
use pacemaker_core::records::applications::Application;
use pacemaker_core::records::rules::EarlierAssets;
use pacemaker_core::releases::assets::assets_of;

/// The sources of all applications, each with its newest first.
pub(super) fn sources(state: &State) -> Vec<AssetSource> {
    if !state.supports(Feature::EarlierAssets) {
        return Vec::new();
    }

    // The table has no clock. A record that had ended before the cluster's last deployment is certainly over.
    let recorded = state.applications().values().flat_map(|application| &application.earlier_assets);
    let last_end = recorded.map(|record| record.until).max().unwrap_or_default();

    let mut sources = Vec::new();
    for application in state.applications().values() {
        let recent = application.earlier_assets.iter().rev().filter(|record| last_end.since(record.until) < SERVED_FOR);
        for EarlierAssets { instance_type, package, nodes, until } in
            switching(state, application).chain(recent.cloned())
        {
            let api_of = |node| Some((node, state.node(node)?.description.api.clone()));
            let hearts = nodes.into_iter().filter_map(api_of).collect();
            sources.push(AssetSource { application: application.id, instance_type, package, hearts, until });
        }
    }
    sources
}

/// The files of both releases of a switch. A page from one of them may send its next request to the other.
fn switching(state: &State, application: &Application) -> impl Iterator<Item = EarlierAssets> {
    let switch = application.switch.filter(|switch| application.current != Some(switch.to));
    switch.into_iter().flat_map(move |switch| {
        let versions =
            switch.from.into_iter().chain([switch.to]).filter_map(|number| application.versions.get(&number));
        versions.flat_map(move |version| assets_of(state, application, version, switch.since.after(SERVED_FOR)))
    })
}
