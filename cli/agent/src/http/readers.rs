//! Decides who may see names in `/metrics`: users with a token for the cluster. Everyone else sees only totals.
//!
//! The pacemakers check tokens. While none responds, the last accepted token stays valid, because that is when
//! administrators need the metrics most.

use std::sync::Arc;
use std::time::Duration;

use axum::http::HeaderMap;
use axum::http::header::AUTHORIZATION;
use common::digest::Digest;
use common::metrics::Names;
use host::error_chain;
use node::tls::Tls;
use pacemaker_client::{Client, Error};
use parking_lot::Mutex;
use tokio::time::timeout;

/// The timeout for the pacemakers; Prometheus waits for ten seconds.
const PACEMAKER_TIMEOUT: Duration = Duration::from_secs(2);

/// The metrics that a scrape may see.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MetricsAccess {
    /// Series for each application.
    Named,
    /// Only totals.
    Totals,
    /// Only totals, because the scrape's token was refused. To Prometheus, an error would look like a dead machine.
    TokenRefused,
}

impl MetricsAccess {
    pub(super) fn names(self) -> Names {
        match self {
            Self::Named => Names::Shown,
            Self::Totals | Self::TokenRefused => Names::Hidden,
        }
    }
}

/// Checks tokens with the pacemakers.
#[derive(Clone, Debug)]
pub(super) struct Readers {
    pacemakers: Client,
    tls: Option<Tls>,
    /// The SHA-256 of the last accepted token.
    last_accepted: Arc<Mutex<Option<Digest>>>,
}

impl Readers {
    pub(super) fn new(pacemakers: Client, tls: Option<Tls>) -> Self {
        Self { pacemakers, tls, last_accepted: Arc::default() }
    }

    /// Decides whether the sender of these headers may see names, which needs a token for the whole cluster.
    pub(super) async fn access_for(&self, headers: &HeaderMap) -> MetricsAccess {
        let Some(token) = bearer_token(headers) else {
            return MetricsAccess::Totals;
        };

        let digest = Digest::of(token.as_bytes());
        let verdict = timeout(PACEMAKER_TIMEOUT, self.verify_token(token)).await;
        let mut last_accepted = self.last_accepted.lock();
        match verdict {
            Ok(Ok(())) => {
                *last_accepted = Some(digest);
                return MetricsAccess::Named;
            }
            Ok(Err(Error::Refused { problem, .. })) if problem.status < 500 => {
                last_accepted.take_if(|last_accepted| *last_accepted == digest);
                return MetricsAccess::TokenRefused;
            }
            Ok(Err(error)) => {
                tracing::debug!(error = error_chain(&error), "could not check a token");
            }
            Err(_) => tracing::debug!("could not check a token: no pacemaker responded in time"),
        }

        if last_accepted.as_ref() == Some(&digest) { MetricsAccess::Named } else { MetricsAccess::Totals }
    }

    /// Requests something that requires access to the whole cluster.
    async fn verify_token(&self, token: &str) -> Result<(), Error> {
        let pacemakers = self.pacemakers.endpoints();
        let client = match &self.tls {
            Some(tls) => Client::with_authority(&pacemakers, token, &tls.identity().authority)?,
            None => Client::new(&pacemakers, token)?,
        };
        client.cluster_status().await.map(drop)
    }
}

/// The bearer token in the headers, if there is one.
fn bearer_token(headers: &HeaderMap) -> Option<&str> {
    let (scheme, token) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
}

#[cfg(test)]
mod tests {
    use axum::http::StatusCode;
    use axum::response::IntoResponse as _;
    use axum::routing::get;
    use axum::{Json, Router};
    use common::api::cluster;
    use tokio::net::TcpListener;
    use tokio::task::JoinSet;

    use super::*;

    /// A pacemaker that accepts one token.
    async fn cluster(headers: HeaderMap) -> axum::response::Response {
        if bearer_token(&headers) != Some("right") {
            return StatusCode::UNAUTHORIZED.into_response();
        }
        Json(serde_json::json!({
            "id": "c1", "answered_by": 1, "leader": 1, "term": 1, "committed": 1, "applied": 1,
            "members": [], "problems": [],
        }))
        .into_response()
    }

    #[tokio::test]
    async fn accepted_token_stays_valid_while_pacemakers_are_unreachable() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let routes = Router::new().route(cluster::STATUS.path, get(cluster));
        let mut pacemaker = JoinSet::new();
        pacemaker.spawn(async { axum::serve(listener, routes).await.unwrap() });
        let readers = Readers::new(Client::new(&[url], "a node's").unwrap(), None);
        let access_for = async |authorization: &str| {
            let headers = HeaderMap::from_iter([(AUTHORIZATION, authorization.parse().unwrap())]);
            readers.access_for(&headers).await
        };

        assert_eq!(access_for("Bearer right").await, MetricsAccess::Named);
        assert_eq!(access_for("Bearer wrong").await, MetricsAccess::TokenRefused);
        // Scrapers may send credentials that are not a token.
        assert_eq!(access_for("Basic cmlnaHQ6").await, MetricsAccess::Totals);

        pacemaker.shutdown().await;

        assert_eq!(access_for("Bearer right").await, MetricsAccess::Named);
        assert_eq!(access_for("Bearer wrong").await, MetricsAccess::Totals);
    }
}
