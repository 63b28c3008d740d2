//! Typed HTTP client of a Paasmaker cluster.
//!
//! A [`Client`] has one or more pacemakers. It prefers the one that answered last, and tries the others if that one is
//! unreachable or busy. It authenticates with a bearer token or a node's certificate ([`node::tls`]), and never prints
//! either. An answer without a success status becomes an [`Error`] with the problem document. Hearts and routers use
//! the client for watches, reports and packages, pacemakers for talking to each other, and the command line for
//! everything. [`join()`] adds a machine to a cluster.
//!
//! It retries only what is safe: a change has an `Idempotency-Key` if the caller passes one, and a change without it
//! may take effect twice.

#![cfg_attr(not(target_os = "linux"), allow(unused, reason = "nodes run only on Linux"))]

mod applications;
mod assets;
mod clocks;
#[cfg(target_os = "linux")]
mod connections;
mod crons;
mod endpoints;
mod error;
mod join;
mod logs;
mod nodes;
mod packages;
mod parts;
mod recipes;
mod relay;
mod removal;
mod transport;
mod users;
#[cfg(target_os = "linux")]
mod waker;

use node::tls::Tls;

#[cfg(target_os = "linux")]
pub use crate::assets::AssetClient;
pub use crate::clocks::Comparison;
#[cfg(target_os = "linux")]
pub use crate::connections::Connections;
pub use crate::endpoints::{Input, ResponseForm};
pub use crate::error::Error;
pub use crate::join::{JoinError, join};
pub use crate::logs::{LogChunk, LogEntries, LogPosition, log_entries};
pub use crate::nodes::Acknowledgement;
pub use crate::packages::Stored;
pub use crate::recipes::parts_of;
pub use crate::relay::Relay;
pub use crate::removal::Removal;
pub use crate::transport::ROUTER_ANSWERED;
use crate::transport::Transport;
pub use crate::waker::Waker;

/// A connection to a cluster. Clones share their connections.
#[derive(Clone, Debug)]
pub struct Client {
    transport: Transport,
}

impl Client {
    /// Calls `report` with each message of the cluster about a return point, about files that are kept first, or about
    /// the age of its answer.
    #[must_use]
    pub fn reporting_notices(mut self, report: fn(&str)) -> Self {
        self.transport.report_notice = Some(report);
        self
    }

    /// Refuses pacemakers from before the previous release, with an error that names the upgrade step.
    #[must_use]
    pub fn refusing_old_pacemakers(mut self) -> Self {
        self.transport.protocol_check = Some(transport::ProtocolCheck::default());
        self
    }

    /// Creates a client for these endpoints (`http://host:port`) with this bearer token.
    ///
    /// # Errors
    /// If the list is empty, an endpoint is not a URL, or the token has characters that headers cannot contain. Does
    /// not connect yet.
    pub fn new(endpoints: &[String], token: &str) -> Result<Self, Error> {
        Ok(Self { transport: Transport::with_token(endpoints, token, None)? })
    }

    /// Creates a client for a user with these endpoints (`https://host:port`). It talks only to pacemakers whose
    /// certificates this authority (PEM) has signed.
    ///
    /// # Errors
    /// As for [`Client::new`], and if the authority is not a certificate.
    pub fn with_authority(endpoints: &[String], token: &str, authority_pem: &str) -> Result<Self, Error> {
        Ok(Self { transport: Transport::with_token(endpoints, token, Some(authority_pem))? })
    }

    /// Creates a client for a node with these endpoints (`https://host:port`). It always presents the node's current
    /// certificate.
    ///
    /// # Errors
    /// As for [`Client::new`].
    pub fn with_tls(endpoints: &[String], tls: &Tls) -> Result<Self, Error> {
        Ok(Self { transport: Transport::with_tls(endpoints, tls)? })
    }

    /// Replaces the endpoints of this client and of all its clones. Invalid URLs are skipped; a list without a valid
    /// URL changes nothing.
    #[expect(clippy::needless_pass_by_value, reason = "the client takes over the list")]
    pub fn set_endpoints(&self, endpoints: Vec<String>) {
        self.transport.set_endpoints(&endpoints);
    }

    /// Creates a waker that uses this client's credentials.
    #[must_use]
    #[cfg(target_os = "linux")]
    pub fn waker(&self, dialer: node::dialer::Dialer) -> Waker {
        self.transport.waker(dialer)
    }

    /// The endpoints.
    pub fn endpoints(&self) -> Vec<String> {
        self.transport.endpoints()
    }

    /// The URL of the pacemaker that answered last, or else of the first pacemaker.
    pub fn last_endpoint(&self) -> String {
        self.transport.last_endpoint()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ENDPOINT: &str = "http://127.0.0.1:4250";

    #[test]
    fn token_is_never_printed() {
        let client = Client::new(&[ENDPOINT.to_owned()], "secret-token").unwrap();

        let printed = format!("{client:?}");

        assert!(printed.contains(ENDPOINT), "{printed}");
        assert!(!printed.contains("secret-token"), "{printed}");
    }

    #[test]
    fn token_that_is_not_a_valid_header_value_is_rejected_immediately() {
        let error = Client::new(&[ENDPOINT.to_owned()], "line\nbreak").unwrap_err();

        assert!(matches!(error, Error::Configuration { .. }), "{error}");
        assert!(!error.is_unreachable());
    }
}
