//! Requests of a pacemaker to the API of a node.

use common::node::Node;
use common::secret::Secret;
use host::error_chain;
use pacemaker_client::Connections;
use reqwest::{Method, RequestBuilder};

/// A cloneable handle that begins requests to nodes.
#[derive(Clone, Debug)]
pub(crate) struct NodeRequests {
    pub(crate) connections: Connections,
    /// The bearer token that authenticates requests in clusters without certificates.
    pub(crate) token: Secret,
}

impl NodeRequests {
    /// Begins a `GET`; the caller sets its timeout. An error says why no client could be made.
    pub(crate) fn get(&self, node: &Node, path: &str) -> Result<RequestBuilder, String> {
        self.request(node, Method::GET, path)
    }

    /// Begins a request with any method; see [`Self::get`].
    pub(crate) fn request(&self, node: &Node, method: Method, path: &str) -> Result<RequestBuilder, String> {
        let client = self.connections.to(node.id).map_err(|error| error_chain(&error))?;
        let request = client.request(method, format!("{}{path}", node.description.api.trim_end_matches('/')));
        Ok(if self.connections.is_tls() { request } else { request.bearer_auth(self.token.reveal()) })
    }
}
