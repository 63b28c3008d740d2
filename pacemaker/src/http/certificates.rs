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
use crate::http::endpoint::{Call, Route, typed};
use crate::http::error::{ApiResult, Failure};
use crate::http::nodes::missing;
use crate::http::{Api, visitor};

/// The most nodes whose expiry dates are remembered: as many as a cluster may have.
const SEEN_MAX: usize = 10_000;

/// When the certificates expire that nodes have shown to this pacemaker. Only information for people.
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

    /// When the certificate expires that this node showed last.
    pub(crate) fn expiry(&self, node: NodeId) -> Option<Timestamp> {
        let seen = self.seen.lock();
        seen.get(&node).copied()
    }
}

pub(crate) fn endpoints() -> Vec<Route> {
    vec![typed(&RENEW, renew), typed(&PACEMAKERS, list_pacemakers)]
}

async fn renew(api: Arc<Api>, call: Call<(), NoQuery, CertificateRequest>) -> ApiResult<CertificateAnswer> {
    let (caller, request) = (call.caller, call.body);
    let node = caller.node().ok_or_else(|| caller.forbidden())?;
    let authority = authority(&api)?;
    // If this pacemaker has not heard of the node's removal yet, a new certificate would outlive it by a day.
    api.proposer.barrier().await?;
    let (_, certificate) = sign(&api, authority, node, &request.signing_request)?;
    tracing::info!(node = node.0, "renewed a node's certificate");
    Ok(CertificateAnswer { certificate, pacemakers: pacemakers(&api) })
}

/// Clients that come through a router keep using it, because they may not reach the pacemakers directly.
async fn list_pacemakers(api: Arc<Api>, call: Call) -> ApiResult<Vec<String>> {
    Ok(match visitor::is_proxied(&call.headers) {
        true => Vec::new(),
        false if call.caller.user().is_some() => with_public_urls(&api, pacemakers(&api)),
        false => pacemakers(&api),
    })
}

/// The authority that signs certificates of nodes.
pub(crate) fn authority(api: &Api) -> ApiResult<&Authority> {
    api.authority.as_deref().ok_or_else(|| {
        Failure::conflict("no_authority",
            "This cluster has no certificates.",
            "A cluster of `pm dev` has only one machine, and no certificates; to use several machines, create a cluster with `pm cluster init`.",
        )
    })
}

/// Signs a certificate for a node, with its roles in the state.
pub(crate) fn sign(
    api: &Api,
    authority: &Authority,
    node: NodeId,
    signing_request: &str,
) -> ApiResult<(Subject, String)> {
    let found = api.read(|state| {
        let (cluster, _) = state.cluster()?;
        let subject = Subject { cluster: cluster.to_owned(), node, roles: state.node(node)?.description.roles.clone() };
        Some((subject, state.settings().certificate_ttl))
    });
    let (subject, ttl) = found.ok_or_else(|| missing(node))?;
    let certificate = authority.sign(signing_request, &subject, wall_clock(), ttl).map_err(|error| refused(&error))?;
    Ok((subject, certificate))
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
    let nodes = api.read(pacemaker_core::State::nodes);
    nodes
        .into_iter()
        .filter(|node| members.contains(&node.id.0))
        .filter(|node| node.description.roles.contains(&Role::Pacemaker))
        .map(|node| node.description.api.trim_end_matches('/').to_owned())
        .collect()
}

/// Puts the public URLs of these pacemakers first. The others stay, for users in the servers' own network.
fn with_public_urls(api: &Api, mut urls: Vec<String>) -> Vec<String> {
    let nodes = api.read(pacemaker_core::State::nodes);
    let listed = nodes.iter().filter(|node| urls.contains(&node.description.api));
    let public: Vec<String> = listed.filter_map(common::node::Node::public_api).collect();
    urls.retain(|url| !public.contains(url));
    [public, urls].concat()
}
