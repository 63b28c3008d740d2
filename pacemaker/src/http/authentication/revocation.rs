//! Ends requests in progress when the caller's rights end: a node is removed, or a token is revoked.

use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, HttpBody as _};
use axum::response::{IntoResponse as _, Response};
use futures_util::{StreamExt as _, stream};
use pacemaker_raft::Replica;

use crate::http::authentication::{Caller, caller, user};
use crate::http::error::Failure;

/// How often rights are checked, so that requests end within a second.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The caller of a stream has lost the right to it.
#[derive(Debug, thiserror::Error)]
#[error("the node was removed from the cluster, or the token was revoked")]
struct Revoked;

/// Returns the response of `handler`, but breaks it off if the caller's rights end before the last byte.
pub(crate) async fn until_revoked(
    replica: &Arc<Replica>,
    caller: &Caller,
    handler: impl Future<Output = Response>,
) -> Response {
    let response = tokio::select! {
        response = handler => response,
        failure = wait_for_revocation(Arc::clone(replica), caller.clone()) => return failure.into_response(),
    };

    if response.body().size_hint().exact().is_some() {
        return response;
    }

    response.map(|body| {
        let revocation = Box::pin(wait_for_revocation(Arc::clone(replica), caller.clone()));
        let initial = Some((body.into_data_stream(), revocation));
        let parts = stream::unfold(initial, |remaining| async move {
            let (mut data, mut revocation) = remaining?;
            tokio::select! {
                part = data.next() => {
                    let part = part?.map_err(axum::BoxError::from);
                    Some((part, Some((data, revocation))))
                }
                // An error, so that the client does not mistake a part of the body for all of it.
                _ = &mut revocation => Some((Err(Revoked.into()), None)),
            }
        });

        // The compression layer polls a body again after its end.
        Body::from_stream(parts.fuse())
    })
}

/// Resolves when the caller's rights have ended.
async fn wait_for_revocation(replica: Arc<Replica>, caller: Caller) -> Failure {
    let mut interval = host::aligned_ticker(POLL_INTERVAL);
    loop {
        interval.tick().await;
        match &caller {
            Caller::Node(identity) if !replica.read(|state| state.is_node(identity.node)) => {
                return replica.read(|state| caller::removed(state, identity.node));
            }
            Caller::User(user) if !replica.read(|state| user.is_still_valid(state)) => {
                return user::revoked();
            }
            Caller::Node(_) | Caller::User(_) | Caller::Nobody | Caller::AnyNode => {}
        }
    }
}
