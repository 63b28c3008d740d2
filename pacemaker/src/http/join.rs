//! Joins a machine to the cluster: its token is used up, and its key is signed.

use std::sync::Arc;

use common::api::nodes::JOIN;
use common::api::{JoinAnswer, JoinRequest, NoQuery};
use common::node::Role;
use pacemaker_core::command::{Command, JoinNode, Outcome};

use crate::config::token_hash;
use crate::http::Api;
use crate::http::certificates::{SignedCertificate, authority, pacemakers, sign};
use crate::http::endpoint::{Call, Route, typed_route};
use crate::http::error::{ApiResult, Failure};
use crate::http::protocol::check_joining;
use crate::http::workspaces::unexpected_outcome;

pub(crate) fn endpoints() -> Vec<Route> {
    vec![typed_route(&JOIN, join)]
}

/// The token is checked when the command is applied, so that it works only once, however many pacemakers are asked. An
/// unknown token is refused before anything is proposed, so strangers cannot make the log grow.
async fn join(api: Arc<Api>, call: Call<(), NoQuery, JoinRequest>) -> ApiResult<JoinAnswer> {
    let headers = call.headers;
    let request = call.body;
    let authority = authority(&api)?;
    if !api.is_ready() {
        return Err(Failure::unavailable(
            "not_ready",
            "This pacemaker has just started and is catching up with its log.",
        ));
    }

    let token = token_hash(&request.secret);
    if !is_known(&api, &token) {
        api.attempts.take()?;
        // The token may have been created a moment ago, through another pacemaker.
        api.proposer.barrier().await?;
        if !is_known(&api, &token) {
            tracing::warn!(name = %request.description.name, "refused to let a machine join: unknown token");
            return Err(unknown_token());
        }
    }

    check_joining(&api, &headers, &request.description)?;
    authority.check_request(&request.signing_request).map_err(|error| super::certificates::refused(&error))?;

    let name = request.description.name.clone();
    let command = Command::JoinNode(JoinNode { token, description: request.description });
    let Outcome::Node(node) = api.propose(command).await? else {
        return Err(unexpected_outcome());
    };

    let SignedCertificate { subject, pem } = sign(&api, authority, node, &request.signing_request)?;
    tracing::info!(node = node.0, name, roles = ?subject.roles, "a node joined the cluster");
    Ok(JoinAnswer {
        node,
        certificate: pem,
        authority: authority.certificate().to_owned(),
        authority_key: subject.roles.contains(&Role::Pacemaker).then(|| authority.key_pem()),
        pacemakers: pacemakers(&api),
        cluster: subject.cluster,
    })
}

fn is_known(api: &Api, token: &str) -> bool {
    api.read(|state| state.join_tokens().is_some_and(|tokens| tokens.contains_key(token)))
}

fn unknown_token() -> Failure {
    Failure::denied(
        "token_refused",
        "The join token is not accepted.",
        "The join token is not known to this cluster, or it has expired: create another with `pm cluster token`.",
    )
}
