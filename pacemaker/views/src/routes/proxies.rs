//! Notices routers that lack `trusted_clients`. Each node has its own copy of that setting, so a new node is easy to
//! forget, and its visitors then all seem to come from the proxy.

use common::id::NodeId;
use common::network::Network;
use pacemaker_core::State;
use pacemaker_core::node_reports::NodeReports;

/// Advises on the routers that trust no proxy, if another router does.
///
/// Different lists are no reason for advice, because each site may have its own load balancer.
pub fn advice_on_proxies(state: &State, reports: &NodeReports) -> Option<String> {
    let mut with_proxy = Vec::new();
    let mut without_proxy = Vec::new();
    for node in state.live_routers().map(|router| router.node.id) {
        match trusts_proxy(reports, node) {
            Some(true) => with_proxy.push(state.describe_node(node)),
            Some(false) => without_proxy.push(state.describe_node(node)),
            None => {}
        }
    }

    let example = with_proxy.first()?;
    if without_proxy.is_empty() {
        return None;
    }

    Some(format!(
        "The router of {example} trusts a proxy that is not trusted on {}. If the proxy forwards requests there too, \
         all those visitors seem to come from the proxy. In that case, add its addresses to `trusted_clients` in \
         /etc/paasmaker/paasmaker.yml there, and run `systemctl restart paasmaker`.",
        without_proxy.join(", ")
    ))
}

/// None if the router has not reported its setting. A web server on the router's own machine does not count, because
/// it forwards nothing to the other routers.
fn trusts_proxy(reports: &NodeReports, node: NodeId) -> Option<bool> {
    let trusted = reports.routers.get(&node)?.report.trusted_clients.as_ref()?;
    Some(!trusted.iter().all(Network::is_loopback))
}
