//! The defaults of HTTP clients for servers outside the cluster.

use std::time::Duration;

use reqwest::ClientBuilder;
use reqwest::redirect::Policy;

/// The longest request, unless a caller sets its own timeout. No request may hang forever.
const TIMEOUT: Duration = Duration::from_secs(120);

/// A client that names itself, has a timeout, and follows no redirect. A redirect could take a token to another host,
/// or lead to an internal service.
pub fn builder() -> ClientBuilder {
    reqwest::Client::builder()
        .user_agent("paasmaker")
        .timeout(TIMEOUT)
        .redirect(Policy::none())
}

/// A client that follows redirects, for requests that a redirect cannot harm.
pub fn following_redirects() -> ClientBuilder {
    builder().redirect(Policy::default())
}
