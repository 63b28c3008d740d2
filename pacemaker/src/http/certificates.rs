//! Certificates of nodes: each is signed with the roles that the node has in the state.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use common::api::nodes::{PACEMAKERS, RENEW};
use common::api::{CertificateAnswer, CertificateRequest, NoQuery};
use common::id::NodeId;
use common::node::Role;
use common::time::Timestamp;
use node::tls::{PeerIdentity, Subject, wall_clock};
use parking_lot::Mutex;

use crate::auth::authority::{Authority, AuthorityError};
use crate::http::endpoint::{Call, Route, typed_route};
use crate::http::error::{ApiResult, Failure};
use crate::http::nodes::missing;
use crate::http::{Api, visitor};

/// The most nodes whose expiry dates are remembered: as many as a cluster may have.
const SEEN_MAX: usize = 10_000;

/// The expiry dates of the certificates that nodes have presented to this pacemaker. They are only shown to people.
#[derive(Debug, Default)]
pub(crate) struct Certificates {
    seen: Mutex<BTreeMap<NodeId, Timestamp>>,
}

impl Certificates {
    /// Remembers when a certificate expires.
    pub(crate) fn record(&self, identity: &PeerIdentity) {
        let mut seen = self.seen.lock();
        if seen.len() >= SEEN_MAX && !seen.contains_key(&identity.node) {
            seen.clear();
        }
        seen.insert(identity.node, identity.expires);
    }

    /// The expiry date of the last certificate that this node presented.
    pub(crate) fn expiry(&self, node: NodeId) -> Option<Timestamp> {
        self.seen.lock().get(&node).copied()
    }
}

pub(crate) fn endpoints() -> Vec<Route> {
    vec![typed_route(&RENEW, renew), typed_route(&PACEMAKERS, list_pacemakers)]
}

async fn renew(api: Arc<Api>, call: Call<(), NoQuery, CertificateRequest>) -> ApiResult<CertificateAnswer> {
    let caller = call.caller;
    let request = call.body;
    let node = caller.node().ok_or_else(|| caller.forbidden())?;
    let authority = authority(&api)?;

    // This pacemaker may not know yet that the node was removed. A new certificate would outlive the removal by a day.
    api.proposer.barrier().await?;
    let certificate = sign(&api, authority, node, &request.signing_request)?.pem;
    tracing::info!(node = node.0, "renewed a node's certificate");
    Ok(CertificateAnswer { certificate, pacemakers: pacemakers(&api) })
}

/// Clients that come through a router keep using it, because they may not reach the pacemakers directly.
async fn list_pacemakers(api: Arc<Api>, call: Call) -> ApiResult<Vec<String>> {
    if visitor::is_proxied(&call.headers) {
        return Ok(Vec::new());
    }

    let urls = pacemakers(&api);
    let is_user = call.caller.user().is_some();
    Ok(if is_user { with_public_urls(&api, urls) } else { urls })
}

/// The authority that signs certificates of nodes.
pub(crate) fn authority(api: &Api) -> ApiResult<&Authority> {
    api.authority.as_deref().ok_or_else(|| {
        Failure::conflict(
            "no_authority",
            "This cluster has no certificates.",
            "A cluster of `pm dev` has only one machine, and no certificates; \
             to use several machines, create a cluster with `pm cluster init`.",
        )
    })
}

/// A node's new certificate, and its subject.
pub(crate) struct SignedCertificate {
    pub(crate) subject: Subject,
    pub(crate) pem: String,
}

/// Signs a certificate for a node, with the roles that it has in the state.
pub(crate) fn sign(
    api: &Api,
    authority: &Authority,
    node: NodeId,
    signing_request: &str,
) -> ApiResult<SignedCertificate> {
    let subject_and_ttl = api.read(|state| {
        let cluster = state.cluster()?.id;
        let subject = Subject { cluster: cluster.to_owned(), node, roles: state.node(node)?.description.roles.clone() };
        Some((subject, state.settings().certificate_ttl))
    });
    let (subject, ttl) = subject_and_ttl.ok_or_else(|| missing(node))?;

    let pem = authority.sign(signing_request, &subject, wall_clock(), ttl).map_err(|error| refused(&error))?;
    Ok(SignedCertificate { subject, pem })
}

/// The refusal of a signing request, or an internal error.
pub(crate) fn refused(error: &AuthorityError) -> Failure {
    match error {
        AuthorityError::Request => {
            Failure::unprocessable("signing_request_invalid", "The signing request is not valid.", error.to_string())
        }
        other => Failure::internal("signing a certificate", other),
    }
}

/// The addresses of the pacemakers' APIs.
pub(crate) fn pacemakers(api: &Api) -> Vec<String> {
    let members: BTreeSet<u64> = api.proposer.group().members.iter().map(|member| member.number).collect();
    api.read(pacemaker_core::State::nodes)
        .into_iter()
        .filter(|node| members.contains(&node.id.0))
        .filter(|node| node.description.roles.contains(&Role::Pacemaker))
        .map(|node| node.description.api.trim_end_matches('/').to_owned())
        .collect()
}

/// Puts the public URLs of these pacemakers first. The other URLs stay, for users in the servers' own network.
fn with_public_urls(api: &Api, mut urls: Vec<String>) -> Vec<String> {
    let nodes = api.read(pacemaker_core::State::nodes);
    let public_urls: Vec<String> = nodes
        .iter()
        .filter(|node| urls.contains(&node.description.api))
        .filter_map(common::node::Node::public_api)
        .collect();
    urls.retain(|url| !public_urls.contains(url));
    [public_urls, urls].concat()
}
