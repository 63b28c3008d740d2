//! The public URLs of hostnames, as browsers show them.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The default ports, which browsers leave out.
const HTTP_PORT: u16 = 80;
const HTTPS_PORT: u16 = 443;

/// The public ports of the routers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub struct RouterPorts {
    /// The port for HTTP.
    pub http: u16,
    /// The port for HTTPS, if it is served.
    pub https: Option<u16>,
}

impl RouterPorts {
    /// Ports of routers without HTTPS.
    pub const fn plain(http: u16) -> Self {
        Self { http, https: None }
    }

    /// The URL of a hostname. `has_certificate` is true if visitors should use HTTPS.
    pub fn url(self, hostname: &str, has_certificate: bool) -> String {
        let https = if has_certificate { self.https } else { None };
        match https {
            Some(HTTPS_PORT) => format!("https://{hostname}/"),
            Some(port) => format!("https://{hostname}:{port}/"),
            None if self.http == HTTP_PORT => format!("http://{hostname}/"),
            None => format!("http://{hostname}:{}/", self.http),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn url_includes_the_port_unless_it_is_the_default() {
        let defaults = RouterPorts { http: 80, https: Some(443) };
        let custom = RouterPorts { http: 4253, https: Some(4254) };

        assert_eq!(defaults.url("a.test", false), "http://a.test/");
        assert_eq!(defaults.url("a.test", true), "https://a.test/");
        assert_eq!(custom.url("a.test", false), "http://a.test:4253/");
        assert_eq!(custom.url("a.test", true), "https://a.test:4254/");
        assert_eq!(RouterPorts::plain(80).url("a.test", true), "http://a.test/");
    }
}
