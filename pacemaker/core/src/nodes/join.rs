//! Join tokens: created, used once, and forgotten.
//!
//! The state only has the hash of a token's secret. A used token is kept for a while after its expiry: a machine that
//! did not get the response asks again, and gets the same ID.
//!
//! The lifetime of a token is measured in the log's time, from beginning to end. That time never goes back, so after a
//! leader's clock was set forward, it is ahead of every clock. A token that expired by a wall clock could then expire
//! before it became valid.

use std::collections::{BTreeMap, BTreeSet};

use common::api::JOIN_TOKEN_TTL_MAX;
use common::digest::Digest;
use common::id::NodeId;
use common::node::{NodeDescription, Role};
use common::time::{Span, Timestamp};
use serde::{Deserialize, Serialize};

use crate::limits::{JOIN_TOKEN_KEPT, JOIN_TOKENS_MAX};
use crate::log_command::{AuditMessage, LogCommand};
use crate::nodes::describe::{self, check_description, check_granted};
use crate::records::nodes::JoinGrant;
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::state::State;
use crate::transition::Transition;

/// Creates a token with which one more node can join.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateJoinToken {
    /// SHA-256 (hexadecimal) of the token's secret.
    pub hash: String,
    /// The roles that the node may have at most.
    pub roles: BTreeSet<Role>,
    /// When it expires, in the log's time. With a `ttl`, this is the wall clock's time, for display.
    pub expires: Timestamp,
    /// How long it is valid from now on. If given, this is what counts, from
    /// protocol version 2 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ttl: Option<Span>,
}

impl LogCommand for CreateJoinToken {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        Some(AuditMessage::access("created a join token"))
    }

    /// Returns the earlier outcome if the token already exists.
    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let Self { hash, roles, ttl, .. } = self;
        let now = change.now();
        let shown_expires = ttl.is_some().then_some(self.expires);
        let expires = ttl.map_or(self.expires, |ttl| now.after(ttl));
        check_token(hash, roles, expires, now)?;
        if expires <= now {
            return Err(RejectionCode::Invalid.with("a join token must be valid for some time"));
        }

        let Some(cluster) = &mut change.state.cluster else {
            return Ok(Outcome::Done);
        };
        let grant = JoinGrant { roles: roles.clone(), expires, shown_expires, used_by: None };
        match cluster.join_tokens.get(hash) {
            Some(existing) if *existing == grant => return Ok(Outcome::Done),
            // The request was repeated because its response was lost. The lifetime has already begun.
            Some(existing) if ttl.is_some() && existing.roles == *roles => return Ok(Outcome::Done),
            Some(_) => {
                return Err(RejectionCode::Invalid.with("this join token already exists: use another secret"));
            }
            None => {}
        }

        let retained = cluster.join_tokens.values().filter(|grant| is_kept(grant, now)).count();
        check_count(retained.saturating_add(1))?;
        cluster.join_tokens.retain(|_, grant| is_kept(grant, now));
        cluster.join_tokens.insert(hash.clone(), grant);
        Ok(Outcome::Done)
    }
}

/// Makes a machine that has a token's secret a node. This works once. If the machine did not get the response, it may
/// repeat the request, and gets the same ID.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct JoinNode {
    /// SHA-256 (hexadecimal) of the token's secret.
    pub token: String,
    /// The machine's description.
    pub description: NodeDescription,
}

impl LogCommand for JoinNode {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let Self { token, description } = self;
        check_description(description)?;
        let grant = change
            .state
            .join_tokens()
            .and_then(|tokens| tokens.get(token))
            .ok_or_else(|| token_rejection("is not known to this cluster"))?
            .clone();

        let node_with_key = change.state.node_by_key(&description.key);
        if let Some(node) = grant.used_by {
            return if node_with_key == Some(node) {
                describe::update_node(change, node, description)
            } else {
                Err(token_rejection("has already been used, and works for only one node"))
            };
        }

        if change.now() >= grant.expires {
            return Err(token_rejection("has expired"));
        }
        check_granted(&grant.roles, &description.roles)?;
        if let Some(node) = node_with_key {
            return Err(key_is_taken(node));
        }

        let outcome = describe::insert_node(change, description, Some(&grant.roles))?;
        if let Outcome::Node(node) = outcome
            && let Some(cluster) = &mut change.state.cluster
            && let Some(grant) = cluster.join_tokens.get_mut(token)
        {
            grant.used_by = Some(node);
        }
        Ok(outcome)
    }
}

/// A token with which one node may join.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinTokenRecord {
    /// SHA-256 (hexadecimal) of its secret.
    pub hash: String,
    /// The roles that the node may have at most.
    pub roles: BTreeSet<Role>,
    /// When it expires.
    pub expires: Timestamp,
}

/// The first tokens of a cluster, without tokens that expired before it was created.
pub(crate) fn first_join_tokens(
    change: &Transition<'_>,
    records: &[JoinTokenRecord],
) -> Result<BTreeMap<String, JoinGrant>, Rejection> {
    let mut tokens = BTreeMap::new();
    for record in records {
        if record.expires <= change.now() {
            continue;
        }
        check_token(&record.hash, &record.roles, record.expires, change.now())?;
        let grant =
            JoinGrant { roles: record.roles.clone(), expires: record.expires, shown_expires: None, used_by: None };
        tokens.insert(record.hash.clone(), grant);
    }

    check_count(tokens.len())?;
    Ok(tokens)
}

fn is_kept(grant: &JoinGrant, now: Timestamp) -> bool {
    now < grant.expires.after(JOIN_TOKEN_KEPT)
}

fn check_token(hash: &str, roles: &BTreeSet<Role>, expires: Timestamp, now: Timestamp) -> Result<(), Rejection> {
    if hash.parse::<Digest>().is_err() {
        return Err(RejectionCode::Invalid
            .with("a join token is identified by the SHA-256 of its secret, which has 64 hexadecimal digits"));
    }
    if roles.is_empty() {
        return Err(RejectionCode::Invalid.with("a join token must grant at least one role"));
    }
    if expires > now.after(JOIN_TOKEN_TTL_MAX) {
        return Err(RejectionCode::LimitExceeded.with("a join token can be valid for at most a week"));
    }
    Ok(())
}

fn check_count(count: usize) -> Result<(), Rejection> {
    if count > JOIN_TOKENS_MAX {
        return Err(RejectionCode::LimitExceeded.with(format!(
            "the cluster has {JOIN_TOKENS_MAX} join tokens, which is the limit: wait until some expire"
        )));
    }
    Ok(())
}

fn token_rejection(reason: &str) -> Rejection {
    RejectionCode::TokenRefused.with(format!("the join token {reason}: create a new one with `pm cluster token`"))
}

/// Keys are visible to users, so a key alone proves nothing.
fn key_is_taken(node: NodeId) -> Rejection {
    RejectionCode::Invalid.with(format!(
        "node {node} has this machine's key: start the agent with the complete data directory of that node, or \
         with a new one to join as another node"
    ))
}
