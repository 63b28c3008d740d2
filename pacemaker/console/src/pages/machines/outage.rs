//! The box about a node that is down: since when, which applications and data it affects, and what to do.

use common::api::nodes::{NodeOutage, StoredData};
use common::node::Node;
use maud::{Html, html};

use crate::labels::{condition_tone, state, time};
use crate::page::sentence;

/// `buttons` are the controls for the page that shows the box.
pub(super) fn outage_box(node: &Node, outage: &NodeOutage, buttons: &Html) -> Html {
    html! {
        section .trouble {
            h2 { (NodeOutage::headline(node)) }
            p {
                @match outage.since {
                    Some(since) => { "It last reported " (time(since)) "." },
                    None => { "It has stopped reporting." },
                }
                @if outage.applications.is_empty() { " No application has instances there." }
            }
            @if !outage.applications.is_empty() {
                p { "It had instances of:" }
                ul { @for affected in &outage.applications { li {
                    a href={ "/apps/" (affected.id) } { (affected.name) } " in " (affected.workspace) " "
                    (state(condition_tone(affected.state), &affected.state.to_string()))
                } } }
            }
            (only_copies(&outage.data))
            p { (sentence(&NodeOutage::remedy(node))) }
            div .actions { (buttons) }
        }
    }
}

/// The data that would be lost with a node.
pub(super) fn only_copies(data: &[StoredData]) -> Html {
    html! {
        @if !data.is_empty() {
            p { "Only this node has the data of:" }
            ul { @for stored in data { li {
                (stored.service) " of " (stored.application) " in " (stored.workspace)
                @match &stored.backup {
                    Some(backup) => { ", last backup " (time(backup.at)) },
                    None => { ", no backup" },
                }
            } } }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    /// G16
    #[test]
    fn dead_node_has_its_time_its_applications_its_data_and_the_remedy() {
        let description = json!({"key": "k", "name": "web-3", "roles": ["heart"], "address": "192.0.2.3", "api": ""});
        let node: Node = from_value(json!({"id": 3, "description": description, "state": "down"})).unwrap();
        let outage: NodeOutage = from_value(json!({
            "since": 60_000,
            "applications": [{"id": 7, "name": "shop", "workspace": "default", "state": "down"}],
            "data": [{"workspace": "default", "application": "shop", "service": "uploads"}],
        }))
        .unwrap();

        let page = outage_box(&node, &outage, &html! {}).into_string();

        for part in [
            "Node 3 (web-3) is down",
            "1970-01-01 00:01 UTC",
            r#"<a href="/apps/7">shop</a>"#,
            "uploads of shop in default, no backup",
            "pm node remove 3",
        ] {
            assert!(page.contains(part), "{part} is missing in {page}");
        }
    }
}
