//! The URLs of hostnames: https if a certificate that browsers trust covers them.

use common::assignment::Subject;
use common::public_url::RouterPorts;

use crate::records::certificates::ByName;
use crate::state::State;

/// Builds the current URLs of hostnames.
#[derive(Debug)]
pub struct Addresses<'state> {
    ports: RouterPorts,
    certificates: ByName<'state>,
}

impl State {
    /// The console's URL. Signing in needs HTTPS, so even a certificate of the cluster's own authority counts.
    pub fn console_url(&self, configured: RouterPorts) -> Option<String> {
        let hostname = self.api_hostname()?;
        let has_certificate = self.certificates.by_name().of(&hostname).is_some();
        Some(self.router_ports(configured).url(&hostname, has_certificate))
    }

    /// Builds URLs of hostnames with the routers' ports. Until these ports are known, it uses the `configured` ports.
    pub fn addresses(&self, configured: RouterPorts) -> Addresses<'_> {
        Addresses { ports: self.router_ports(configured), certificates: self.certificates.by_name() }
    }
}

impl Addresses<'_> {
    /// The URL of a hostname.
    pub fn url(&self, hostname: &str) -> String {
        let certificate = self.certificates.of(hostname);
        // Browsers rarely trust the cluster's own authority.
        let is_trusted = certificate.is_some_and(|best| !best.certificate.is_cluster_signed());
        self.ports.url(hostname, is_trusted)
    }

    /// Completes the URLs in what a process is told about itself.
    pub fn complete_urls(&self, subject: &mut Subject) {
        for url in subject.urls.values_mut() {
            let hostname = url.trim_start_matches("http://").trim_end_matches('/');
            *url = self.url(hostname);
        }
    }
}
