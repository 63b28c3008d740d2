//! The endpoint at which other pacemakers connect: it admits them, and they continue in the protocol of
//! [`pacemaker_raft::peer`].

use std::io;
use std::sync::Arc;
use std::time::Instant;

use axum::extract::{Request, State};
use axum::response::{IntoResponse as _, Response};
use common::id::NodeId;
use common::node::Role;
use http::header::{AUTHORIZATION, CONNECTION, UPGRADE};
use http::{HeaderMap, HeaderValue, StatusCode};
use node::tls::{PeerIdentity, wall_clock};
use pacemaker_raft::peer::{self, Hello, MEMBER_REMOVED, PROTOCOL, PROTOCOL_TOO_OLD, headers};

use crate::consensus::peer_server::{self, Service};
use crate::http::Api;
use crate::http::error::Failure;

/// GET [`cluster::PEER.path`](common::api::cluster::PEER.path).
pub(crate) async fn connect(State(api): State<Arc<Api>>, mut request: Request) -> Response {
    let identity = request.extensions().get::<PeerIdentity>().cloned();
    let hello = match admit(&api, request.headers(), identity.as_ref()) {
        Ok(hello) => hello,
        Err(refusal) => return refusal.into_response(),
    };

    let upgrading = hyper::upgrade::on(&mut request);
    let service = Service { proposer: api.proposer.clone(), leader: api.leader.clone(), members: api.members.clone() };
    let mut removed = api.proposer.removed_members();
    let proposer = api.proposer.clone();
    let replica = Arc::clone(&api.replica);
    let stop = api.peer_shutdown.clone();
    let session = async move {
        let Some(upgraded) = stop.run_until_cancelled(upgrading).await else { return };
        let stream = match upgraded.map_err(io::Error::other).and_then(peer::adopt) {
            Ok(stream) => stream,
            Err(error) => {
                tracing::debug!(%error, "could not take over a pacemaker's connection");
                return;
            }
        };

        let serving = peer_server::serve(stream, service, stop);
        // The peer is told the reason when it connects again.
        let removal = removed.wait_for(|removed| removed.contains(&hello.member));
        tokio::select! {
            () = serving => {}
            _ = removal => {}
            () = replica.protocol_after(hello.protocol) => {}
            () = proposer.until_removed() => {}
        }
    };
    api.connections.spawn_on(session, &api.raft_thread);

    let mut response = StatusCode::SWITCHING_PROTOCOLS.into_response();
    let headers = response.headers_mut();
    headers.insert(CONNECTION, HeaderValue::from_static("upgrade"));
    headers.insert(UPGRADE, HeaderValue::from_static(PROTOCOL));
    api.peers.credentials().add_headers(headers);
    response
}

/// Identifies the peer, or refuses it.
fn admit(api: &Api, request: &HeaderMap, identity: Option<&PeerIdentity>) -> Result<Hello, Refusal> {
    let hello = handshake(api, request, identity)?;
    let refuse = |code, detail: String| {
        if api.peers.refusals().should_log(hello.member, code, Instant::now()) {
            tracing::warn!(member = hello.member, code, detail, "refused a pacemaker");
        }
        let title = "The pacemaker was refused.";
        let failure = Failure::denied(code, title, detail);
        Err(Refusal { code, failure: Box::new(failure) })
    };

    if identity.is_some_and(|identity| identity.node.0 != hello.member) {
        let detail = format!("The certificate does not belong to node {}.", hello.member);
        return refuse("not_this_node", detail);
    }
    if hello.is_foreign(api.peers.credentials().cluster().as_deref()) {
        let detail = "The pacemaker belongs to another cluster.".to_owned();
        return refuse("cluster_mismatch", detail);
    }
    if hello.target.is_some_and(|target| target != api.member) {
        let detail = format!("This is member {}.", api.member);
        return refuse("wrong_member", detail);
    }
    if api.proposer.is_removed() {
        // Otherwise, two removed pacemakers would continue as a group of their own.
        let detail = "This pacemaker was itself removed from the cluster.".to_owned();
        return refuse("taken_out", detail);
    }
    if api.proposer.removed_members().borrow().contains(&hello.member) {
        let detail = format!("Member {} was removed from the cluster.", hello.member);
        return refuse(MEMBER_REMOVED, detail);
    }

    let needed = api.replica.oldest_peer_protocol();
    if hello.protocol < needed {
        let detail = format!(
            "The pm of member {} has protocol version {}, but the cluster needs version {needed} or later: \
             install the new pm there, and restart its agent.",
            hello.member, hello.protocol
        );
        return refuse(PROTOCOL_TOO_OLD, detail);
    }

    match api.proposer.address_of(hello.member) {
        Some(location) if !location.incarnation.is_empty() && location.incarnation != hello.incarnation => {
            let detail = format!("Member {} has lost its log; it must join again as a new node.", hello.member);
            refuse("log_lost", detail)
        }
        Some(_) => Ok(hello),
        None if may_be_unknown(api, hello.member) => Ok(hello),
        None => refuse("not_a_member", format!("There is no member {}.", hello.member)),
    }
}

/// Reads how a pacemaker of this cluster introduces itself.
fn handshake(api: &Api, request: &HeaderMap, identity: Option<&PeerIdentity>) -> Result<Hello, Refusal> {
    let is_authenticated = match &api.tls {
        Some(_) => identity.is_some_and(|identity| identity.is_pacemaker_at(wall_clock())),
        None => has_token(api, request),
    };
    if !is_authenticated {
        return Err(Refusal {
            code: "unauthenticated",
            failure: Box::new(Failure::unauthenticated("Only pacemakers of this cluster may connect here.")),
        });
    }

    let is_upgrade = request.get(UPGRADE).is_some_and(|protocol| protocol == PROTOCOL);
    if is_upgrade && let Some(hello) = Hello::read(request) {
        return Ok(hello);
    }
    Err(Refusal {
        code: "upgrade_needed",
        failure: Box::new(Failure::bad_request(
            "upgrade_needed",
            format!("This path is only for the protocol {PROTOCOL}, between pacemakers."),
        )),
    })
}

/// A member that is unknown here may still be the leader, because this log or this state may be behind. Numbers are
/// assigned in order, and never reused.
fn may_be_unknown(api: &Api, member: u64) -> bool {
    api.read(|state| {
        let node = state.node(NodeId(member));
        let is_pacemaker = node.is_some_and(|node| node.description.roles.contains(&Role::Pacemaker));
        is_pacemaker || (node.is_none() && !state.was_removed(NodeId(member)))
    })
}

/// True if the request has the token that nodes share in clusters without TLS.
fn has_token(api: &Api, request: &HeaderMap) -> bool {
    let token = request.get(AUTHORIZATION).and_then(|value| value.to_str().ok()?.strip_prefix("Bearer "));
    // Hashes are compared, so that the duration reveals nothing about the token.
    token.is_some_and(|token| crate::config::token_hash(token) == crate::config::token_hash(&api.node_token))
}

/// A refusal whose code a peer can read without the body.
struct Refusal {
    code: &'static str,
    failure: Box<Failure>,
}

impl axum::response::IntoResponse for Refusal {
    fn into_response(self) -> Response {
        let mut response = (*self.failure).into_response();
        response.headers_mut().insert(headers::REFUSAL, HeaderValue::from_static(self.code));
        response
    }
}
