//! Tries the public addresses of a node from this computer, as a visitor would.

use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::time::Duration;

use common::api::network::NetworkView;
use common::node::Node;
use futures_util::future::join_all;
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::Finding;
use super::trial::TRIAL_TYPE;

/// The time after which a connection counts as dropped: enough to send its first packet twice.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// The limit for a whole request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// A public address of a node that this computer can reach.
struct Route {
    destination: IpAddr,
    /// The address of this computer from which connections to the destination come.
    source: IpAddr,
}

/// The routes from this computer to the node's public addresses.
fn routes(node: &Node) -> Vec<Route> {
    let route_to = |destination: IpAddr| {
        let socket = UdpSocket::bind(if destination.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" }).ok()?;
        socket.connect((destination, 9)).ok()?;
        Some(Route { destination, source: socket.local_addr().ok()?.ip() })
    };
    node.visitor_addresses().iter().copied().filter_map(route_to).collect()
}

/// Requests the trial's page from the node's router, at each of its addresses.
pub(super) async fn request_trial_page(node: &Node, url: &str) -> Result<(), String> {
    let url = reqwest::Url::parse(url).map_err(|error| format!("its URL is invalid: {error}"))?;
    let routes = routes(node);
    let port = url.port_or_known_default().unwrap_or_default();
    let address_advice = format!("correct its public addresses with `pm node address {} ADDRESS`", node.id);
    if routes.is_empty() {
        return Err(format!("this computer has no route to the node: {address_advice}"));
    }

    for address in routes.into_iter().map(|route| SocketAddr::new(route.destination, port)) {
        // The page is public, and the cluster may sign its certificates itself.
        let client = node::http::following_redirects()
            .no_proxy()
            .tls_danger_accept_invalid_certs(true)
            .resolve(url.host_str().unwrap_or_default(), address)
            .connect_timeout(CONNECT_TIMEOUT)
            .timeout(REQUEST_TIMEOUT)
            .build();
        match async { client?.get(url.clone()).send().await }.await {
            // A workspace may ask for a password.
            Ok(response)
                if response.headers().contains_key("x-pm-router-error")
                    && [401, 403].contains(&response.status().as_u16()) => {}
            Ok(response) => {
                let status = response.status();
                if !response.text().await.is_ok_and(|text| text == TRIAL_TYPE) {
                    return Err(format!(
                        "{address} responded with {status} instead of the page. If another web server has that port, \
                         `pm up` prints its configuration; if nodes connect from addresses that they do not \
                         advertise, `pm cluster firewall allow` them"
                    ));
                }
            }
            Err(_) => {
                let restart_advice = if address.is_ipv6() {
                    ". After an upgrade, IPv6 needs `systemctl stop paasmaker; systemctl start paasmaker`"
                } else {
                    ""
                };
                return Err(format!(
                    "{address} does not respond. Open that port in the firewalls of the machine and its provider, or \
                     {address_advice}{restart_advice}"
                ));
            }
        }
    }
    Ok(())
}

/// Connects to the port of an instance, which the firewall should refuse. If the firewall admits this computer, the
/// finding relies on what the cluster reports. The error in `firewall` says why it could not be read.
pub(super) async fn check_instance_port(
    node: &Node,
    port: u16,
    nodes: &[Node],
    firewall: Result<&NetworkView, &str>,
) -> Finding {
    let allowed = firewall.map_or(&[][..], |view| &view.allowed);
    let is_admitted = |source: IpAddr| {
        allowed.iter().any(|network| network.contains(source))
            || nodes.iter().any(|peer| {
                peer.description.peer_addresses().contains(&source) || peer.public_addresses.contains(&source)
            })
    };
    let reported_problem = match firewall {
        Err(problem) => Some(problem.to_owned()),
        Ok(view) if !view.is_closed => {
            Some("the cluster's firewall is open: run `pm cluster firewall close`".to_owned())
        }
        Ok(view) => view.failures.get(&node.id).cloned(),
    };

    let mut routes = routes(node);
    routes.retain(|route| !is_admitted(route.source));
    if routes.is_empty() {
        let problem = if node.description.address.is_loopback() { None } else { reported_problem };
        return Finding::new(node, "has a closed port, by its node's account: this computer is no outsider", problem);
    }

    let attempts = routes.iter().map(async |route| {
        timeout(CONNECT_TIMEOUT, TcpStream::connect((route.destination, port))).await.ok()?.ok()?.peer_addr().ok()
    });
    let open_address = join_all(attempts).await.into_iter().flatten().next();

    let likely_cause = "if this computer is not in a network that `pm cluster firewall` lists, a proxy or NAT gives \
         visitors an admitted address: close the port there";
    let problem = if let Some(address) = open_address {
        Some(format!("{address} is open; {}", reported_problem.as_deref().unwrap_or(likely_cause)))
    } else if firewall.is_ok_and(|view| view.is_closed) {
        // This computer's own network may block high ports, so a failed connection does not prove that the
        // firewall works.
        reported_problem
    } else {
        None
    };
    Finding::new(node, "cannot be reached around the router", problem)
}
