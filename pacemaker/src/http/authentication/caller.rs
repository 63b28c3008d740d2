//! The caller of an endpoint, as the gate has identified it.

use std::sync::Arc;

use axum::extract::FromRequestParts;
use common::id::{NodeId, TokenId};
use common::rights::UserRole;
use http::StatusCode;
use http::request::Parts;
use node::tls::PeerIdentity;
use pacemaker_core::State;
use pacemaker_core::data::lost::lost_with;
use pacemaker_core::records::users::{Author, Scope};
use pacemaker_core::users::rights;
use pacemaker_raft::Replica;

use crate::http::authentication::user::User;
use crate::http::error::{ApiResult, Failure};

/// The sender of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Caller {
    /// Unknown: the endpoint is public, or checks its callers itself.
    Nobody,
    /// A person or a program with a token.
    User(Arc<User>),
    /// Any node of a cluster without certificates.
    AnyNode,
    /// The node that a certificate identifies.
    Node(PeerIdentity),
}

impl Caller {
    /// The node, if a certificate identifies it.
    pub(crate) fn node(&self) -> Option<NodeId> {
        match self {
            Self::Node(identity) => Some(identity.node),
            Self::Nobody | Self::User(_) | Self::AnyNode => None,
        }
    }

    /// True if the caller has `role` for `scope`. The gate has already authorized nodes for what they ask.
    pub(crate) fn has_role(&self, state: &State, role: UserRole, scope: Scope) -> bool {
        match self {
            Self::User(user) => rights::allows(state, &user.holder.rights, role, scope),
            Self::Nobody => false,
            Self::AnyNode | Self::Node(_) => true,
        }
    }

    /// The caller's token, unless it is the token that the cluster was created with.
    pub(crate) fn token(&self) -> Option<TokenId> {
        match self {
            Self::User(user) => user.holder.token,
            Self::Nobody | Self::AnyNode | Self::Node(_) => None,
        }
    }

    /// The user, if the caller has a token.
    pub(crate) fn user(&self) -> Option<&User> {
        match self {
            Self::User(user) => Some(user),
            Self::Nobody | Self::AnyNode | Self::Node(_) => None,
        }
    }

    /// The author to record with a change.
    pub(crate) fn author(&self) -> Option<Author> {
        match self {
            Self::User(user) => Some(user.author()),
            Self::Node(identity) => Some(Author { name: format!("node {}", identity.node), address: None }),
            Self::Nobody | Self::AnyNode => None,
        }
    }

    /// Refuses a node that speaks for another node.
    pub(crate) fn check_acts_for(&self, node: NodeId) -> ApiResult<()> {
        match self {
            Self::Node(identity) if identity.node != node => {
                tracing::warn!(caller = identity.node.0, node = node.0, "refused a node that speaks for another one");
                Err(Failure::denied(
                    "not_this_node",
                    "A node can only speak for itself.",
                    format!("The certificate belongs to node {}, not to node {node}.", identity.node),
                ))
            }
            Self::Nobody | Self::User(_) | Self::AnyNode | Self::Node(_) => Ok(()),
        }
    }

    /// The refusal of a caller without the right.
    pub(crate) fn forbidden(&self) -> Failure {
        match self {
            Self::Node(identity) => Failure::denied(
                "forbidden",
                "This node is not allowed to do that.",
                format!("Node {} does not have the role for this, or only administrators may do it.", identity.node),
            ),
            Self::Nobody | Self::User(_) | Self::AnyNode => Failure::forbidden(),
        }
    }
}

/// Extracts the caller that the gate has identified.
impl<S: Send + Sync> FromRequestParts<S> for Caller {
    type Rejection = Failure;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Failure> {
        Ok(parts.extensions.get().cloned().unwrap_or(Self::Nobody))
    }
}

/// Refuses a node that was removed, or that this pacemaker does not know yet.
pub(crate) fn check_not_removed(replica: &Replica, node: NodeId) -> ApiResult<()> {
    replica.read(|state| {
        if state.is_node(node) {
            Ok(())
        } else if state.was_removed(node) {
            Err(removed(state, node))
        } else {
            let reason = format!("This pacemaker does not know node {node} yet.");
            Err(Failure::unavailable("not_ready", reason))
        }
    })
}

/// The refusal of a removed node, whose certificate may be valid for hours. Its machine may have the only copy of some
/// data, so the message never advises deleting anything.
pub(crate) fn removed(state: &State, node: NodeId) -> Failure {
    let lost: Vec<String> = lost_with(state, node)
        .into_iter()
        .map(|data| format!("`{}` of `{}`", data.service, data.application))
        .collect();
    let advice = if lost.is_empty() {
        "To use the machine again, start its agent with a new data directory and a new join token. \
         Keep the old directory until you are sure that no application needs its data."
            .to_owned()
    } else {
        format!(
            "Keep its data directory, which has the only copy of the data of {}. \
             To take the machine back with this data, run `pm node readmit {node}`.",
            lost.join(", ")
        )
    };

    Failure::denied(
        "node_removed",
        "The node was removed from the cluster.",
        format!("Node {node} was removed. {advice}"),
    )
}

/// The refusal of a node whose certificate has expired.
pub(crate) fn expired(identity: &PeerIdentity) -> Failure {
    Failure::new(
        StatusCode::UNAUTHORIZED,
        "certificate_expired",
        "The node's certificate has expired.",
        format!(
            "The certificate of node {} expired at {}. The agent renews it automatically; \
             if it does not, compare the machine's clock with the cluster's.",
            identity.node, identity.expires
        ),
    )
}
