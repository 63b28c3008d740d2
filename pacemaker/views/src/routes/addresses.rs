//! The URLs of hostnames: https if a certificate that browsers trust covers them, or if routers redirect to it.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use common::assignment::Subject;
use common::id::NodeId;
use common::node::Role;
use common::public_url::RouterPorts;
use pacemaker_core::State;
use pacemaker_core::records::certificates::ByName;

use crate::routes::table::api_hostname;

/// Builds the current URLs of hostnames.
#[derive(Debug)]
pub struct Addresses<'state> {
    ports: RouterPorts,
    certificates: ByName<'state>,
}

/// Builds URLs of hostnames with the routers' ports. Until these ports are known, it uses the `configured` ports.
pub fn addresses(state: &State, configured: RouterPorts) -> Addresses<'_> {
    Addresses { ports: router_ports(state, configured), certificates: state.certificates().by_name() }
}

impl Addresses<'_> {
    /// The URL of a hostname.
    pub fn url(&self, hostname: &str) -> String {
        let certificate = self.certificates.of(hostname);
        // Browsers rarely trust the cluster's own authority.
        let is_trusted = certificate.is_some_and(|best| !best.certificate.is_cluster_signed());
        self.ports.url(hostname, is_trusted)
    }

    /// The URL of a hostname that routers redirect to HTTPS with any certificate.
    pub(crate) fn url_after_redirect(&self, hostname: &str) -> String {
        self.ports.url(hostname, self.certificates.of(hostname).is_some())
    }

    /// Completes the URLs in the environment of a process. They ignore the redirect, because processes do not trust the
    /// cluster's own authority.
    pub fn complete_urls(&self, subject: &mut Subject) {
        for url in subject.urls.values_mut() {
            *url = match url.trim_end_matches('/').split_once("://") {
                Some(("https", hostname)) => self.ports.url(hostname, true),
                Some((_, hostname)) => self.url(hostname),
                None => continue,
            };
        }
    }
}

/// The console's URL. Signing in needs HTTPS, so even a certificate of the cluster's own authority counts.
pub fn console_url(state: &State, configured: RouterPorts) -> Option<String> {
    let hostname = api_hostname(state)?;
    let has_certificate = state.certificates().by_name().of(&hostname).is_some();
    Some(router_ports(state, configured).url(&hostname, has_certificate))
}

/// The ports that most routers use; on a tie, the oldest node wins. `configured` applies until a router reports.
pub fn router_ports(state: &State, configured: RouterPorts) -> RouterPorts {
    let mut votes: BTreeMap<RouterPorts, (usize, Reverse<NodeId>)> = BTreeMap::new();
    for node in state.nodes_with_role(Role::Router) {
        if let Some(ports) = node.router_ports {
            let (count, _) = votes.entry(ports).or_insert((0, Reverse(node.node.id)));
            *count = count.saturating_add(1);
        }
    }

    votes.into_iter().max_by_key(|(_, votes)| *votes).map_or(configured, |(ports, _)| ports)
}
