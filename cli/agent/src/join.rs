//! Joins a cluster, once, before anything else of the agent starts.

use std::time::Duration;

use common::api::{JoinAnswer, ProblemCode};
use common::join_token::JoinToken;
use common::node::{NodeDescription, Role};
use host::error_chain;
use node::tls::{NodeIdentity, TlsError};
use pacemaker_client::{JoinError, join};
use tokio::time::Instant;

use crate::error::{Error, Reason};
use crate::node::bind;
use crate::node_directory::NodeDirectory;
use crate::plan::NodePlan;
use crate::settings::NodeSettings;

/// How long to keep asking if no pacemaker responds or can accept the machine: enough for some elections, and for the
/// start of a cluster. After that, the supervisor decides.
const JOIN_TIMEOUT: Duration = Duration::from_secs(30);
/// The time between two attempts.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
const ACTION: &str = "join the cluster";

/// The roles to try if `roles` is not set and the token does not grant all three. A token does not show its roles, and
/// a refusal does not use it up. Larger sets come first, so the first accepted set is exactly the token's.
const FEWER_ROLES: [&[Role]; 6] = [
    &[Role::Heart, Role::Router],
    &[Role::Pacemaker, Role::Heart],
    &[Role::Pacemaker, Role::Router],
    &[Role::Heart],
    &[Role::Router],
    &[Role::Pacemaker],
];

/// Joins the cluster of the join token `text`, and saves what the cluster returns.
///
/// # Errors
/// If the token is refused, or no pacemaker responds.
pub async fn run(
    directory: &NodeDirectory,
    text: &str,
    settings: &NodeSettings,
    overrides: &NodeSettings,
) -> Result<NodeIdentity, Error> {
    let token: JoinToken = text.parse().map_err(|error| Error::new(ACTION, Reason::Token(error)))?;
    let mut plan = NodePlan::new(settings.clone(), &token.endpoints)?;
    let _port = bind(plan.listen)?;
    let mut record = directory.record()?;

    let mut joined = request_join(&token, &plan.description(&record.key, &directory.role("heart"))).await;
    if settings.roles.is_none() {
        for roles in FEWER_ROLES {
            if !joined.as_ref().is_err_and(is_token_refused) {
                break;
            }
            plan.roles = roles.iter().copied().collect();
            joined = request_join(&token, &plan.description(&record.key, &directory.role("heart"))).await;
        }
    }
    let (identity, answer) = joined.map_err(|error| {
        let reason = Reason::Join { endpoints: token.endpoints, source: Box::new(error) };
        Error::new(ACTION, reason)
    })?;

    record.node = Some(identity.node);
    record.remember(overrides.clone(), &plan);
    directory.save_record(&record)?;
    directory.save_pacemakers(&answer.pacemakers)?;
    // This must come last: it makes the machine a node of the cluster.
    directory.save_identity(&identity, answer.authority_key.as_deref())?;
    Ok(identity)
}

/// Asks to join, and repeats that for a while if no pacemaker responds.
async fn request_join(
    token: &JoinToken,
    description: &NodeDescription,
) -> Result<(NodeIdentity, JoinAnswer), JoinError> {
    let deadline = Instant::now() + JOIN_TIMEOUT;
    let mut interval = tokio::time::interval(RETRY_INTERVAL);
    let mut has_warned = false;

    loop {
        interval.tick().await;
        match join(token, description).await {
            Err(error) if is_retryable(&error) && Instant::now() < deadline => {
                if !has_warned {
                    has_warned = true;
                    tracing::warn!(
                        error = error_chain(&error),
                        endpoints = ?token.endpoints,
                        "could not join the cluster: retrying for up to {}s",
                        JOIN_TIMEOUT.as_secs()
                    );
                }
            }
            result => return result,
        }
    }
}

/// True if the token is refused, perhaps only for these roles. Asking again with fewer roles does no harm.
fn is_token_refused(error: &JoinError) -> bool {
    let JoinError::Refused(error) = error else {
        return false;
    };
    error.problem().is_some_and(|problem| problem.code == ProblemCode::TokenRefused)
}

fn is_retryable(error: &JoinError) -> bool {
    match error {
        JoinError::Authority(TlsError::Connect { .. }) => true,
        JoinError::Refused(error) => error.is_unreachable(),
        JoinError::Authority(_) | JoinError::Key(_) | JoinError::Identity(_) => false,
    }
}
