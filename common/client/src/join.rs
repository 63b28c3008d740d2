//! Joins a cluster: verifies its identity before sending the secret.
//!
//! ```text
//! fetch_authority: handshake ── fingerprint as in the token? ── no: nothing is ever sent
//!                                   └ yes: POST /v1/join with the secret and a signing request
//! ```

use common::api::{JoinAnswer, JoinRequest, nodes};
use common::join_token::JoinToken;
use common::node::NodeDescription;
use node::tls::{NodeIdentity, NodeKey, Tls, TlsError, fetch_authority};

use crate::error::Error;
use crate::transport::{Transport, read_json};

/// Why a machine could not join.
#[derive(Debug, thiserror::Error)]
pub enum JoinError {
    /// No pacemaker of the cluster answers, or another cluster does.
    #[error("could not find the cluster")]
    Authority(#[source] TlsError),
    /// The node's key could not be created.
    #[error("could not create the node's key")]
    Key(#[source] TlsError),
    /// The cluster refused, or did not answer.
    #[error("could not join the cluster")]
    Refused(#[source] Error),
    /// The cluster's answer is not a valid identity for this node.
    #[error("could not use the identity that the cluster issued")]
    Identity(#[source] TlsError),
}

/// Joins the cluster of a token: verifies the cluster, creates a key, and has the cluster sign it.
///
/// If the answer was lost, the same token and description can be sent again.
///
/// # Errors
/// If no pacemaker of the cluster answers, or it refuses.
pub async fn join(token: &JoinToken, description: &NodeDescription) -> Result<(NodeIdentity, JoinAnswer), JoinError> {
    let authority = find_authority(token).await.map_err(JoinError::Authority)?;
    let key = NodeKey::generate().map_err(JoinError::Key)?;
    let request = JoinRequest {
        secret: token.secret.clone(),
        signing_request: key.signing_request().map_err(JoinError::Key)?,
        description: description.clone(),
    };

    let answer = send_request(token, &authority, &request).await.map_err(JoinError::Refused)?;
    let identity =
        NodeIdentity::new(answer.certificate.clone(), key.to_pem(), authority).map_err(JoinError::Identity)?;

    if identity.node != answer.node || identity.cluster != answer.cluster {
        return Err(JoinError::Identity(TlsError::OtherIdentity));
    }
    // Check that certificate, key and authority belong together.
    Tls::new(identity.clone()).map_err(JoinError::Identity)?;
    Ok((identity, answer))
}

/// The authority's certificate, from the first pacemaker that presents it.
async fn find_authority(token: &JoinToken) -> Result<String, TlsError> {
    let mut failure = None;
    for endpoint in &token.endpoints {
        match fetch_authority(endpoint, &token.fingerprint).await {
            Ok(authority) => return Ok(authority),
            // An answer from another cluster tells the user more than a missing answer.
            Err(error) if !matches!(failure, Some(TlsError::OtherAuthority { .. })) => {
                failure = Some(error);
            }
            Err(_) => {}
        }
    }
    Err(failure.unwrap_or(TlsError::NoCertificate))
}

async fn send_request(token: &JoinToken, authority: &str, request: &JoinRequest) -> Result<JoinAnswer, Error> {
    let endpoints: Vec<String> = token.endpoints.iter().map(|endpoint| format!("https://{endpoint}")).collect();
    let transport = Transport::anonymous(&endpoints, authority)?;
    let response = transport.change(&nodes::JOIN, nodes::JOIN.path, request, None).await?;
    read_json(nodes::JOIN.action, response).await
}
