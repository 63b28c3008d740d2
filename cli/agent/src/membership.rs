//! Keeps a node in its cluster while it runs: its description, the addresses of the pacemakers, and its certificate.
//!
//! Serving requests needs none of this: if no pacemaker responds, the roles keep what they have.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use common::node::{NodeDescription, Role};
use common::time::{Span, Timestamp};
use host::error_chain;
use node::tls::{NodeIdentity, NodeKey, Subject, Tls};
use pacemaker::Authority;
use pacemaker_client::Client;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::clock::now;
use crate::node_directory::NodeDirectory;
use crate::renewal::{CertificateLifetime, Severity};
use crate::telemetry;

/// The time between two attempts to register this node.
const DESCRIBE_INTERVAL: Duration = Duration::from_millis(500);
/// How long a cluster may be silent before warnings appear; until then, it may just be starting.
const STARTUP_GRACE: Duration = Duration::from_secs(10);
/// The time between two updates of the pacemakers' addresses. The addresses change when machines come and go, and the
/// known list must stay useful until all but one of its pacemakers are gone.
const PACEMAKERS_INTERVAL: Duration = Duration::from_secs(15);
/// The time between two updates while only one address is known. A new cluster gets further pacemakers within seconds,
/// and a node that does not know them is cut off if the first pacemaker hangs.
const LONE_PACEMAKER_INTERVAL: Duration = Duration::from_secs(2);
/// The time between two updates once the cluster has removed this node, and so between two reports of the removal.
const REMOVED_INTERVAL: Duration = Duration::from_secs(60);
/// How often to check whether the certificate is due for renewal; shorter than any certificate's life in tests.
const RENEWAL_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// A node's membership in its cluster, which several tasks maintain.
#[derive(Clone, Debug)]
pub(crate) struct Membership {
    /// The client of the cluster's API.
    pub(crate) client: Client,
    /// The node's identity.
    pub(crate) tls: Tls,
    /// How the node describes itself to the cluster; clones share it.
    pub(crate) description: watch::Sender<NodeDescription>,
    /// Where all of this is saved.
    pub(crate) directory: Arc<NodeDirectory>,
    /// Stops the tasks.
    pub(crate) shutdown: CancellationToken,
}

impl Membership {
    /// Registers the node at the start, and again whenever its description changes.
    pub(crate) async fn describe(self) -> Result<(), !> {
        let mut changes = self.description.subscribe();
        let registration = async {
            loop {
                changes.mark_unchanged();
                self.register().await;
                if changes.changed().await.is_err() {
                    return;
                }
            }
        };
        self.shutdown.run_until_cancelled(registration).await;
        Ok(())
    }

    /// Adds new programs to the description of a node with a heart.
    pub(crate) async fn follow_programs(
        self,
        settings: heart::config::SandboxSettings,
        heart_directory: PathBuf,
    ) -> Result<(), !> {
        let mut current_runtimes = self.description.borrow().runtimes.clone();
        while let Some(new_runtimes) = self
            .shutdown
            .run_until_cancelled(crate::programs::next_change(&current_runtimes, &heart_directory, || {
                heart::runtimes::offered(&settings, &heart_directory)
            }))
            .await
        {
            self.description.send_modify(|description| description.runtimes.clone_from(&new_runtimes));
            current_runtimes = new_runtimes;
        }
        Ok(())
    }

    /// Retries until the cluster has registered the node.
    async fn register(&self) {
        let mut interval = host::ticker(DESCRIBE_INTERVAL);
        let mut has_warned = false;
        let started = Instant::now();

        loop {
            interval.tick().await;
            let description = self.description.borrow().clone();
            match self.client.register_node(&description).await {
                Ok(node) => {
                    tracing::info!(%node, api = description.api, "registered this node with the cluster");
                    telemetry::mark_started();
                    if let Err(error) = self.directory.clear_initial_settings() {
                        tracing::warn!(
                            error = error_chain(&error),
                            "could not delete the cluster's initial settings, which contain the administrator's token"
                        );
                    }
                    return;
                }
                Err(error) if error.is_unreachable() => {
                    tracing::debug!(
                        error = error_chain(&error),
                        "could not register this node yet: no pacemaker responds"
                    );
                    if started.elapsed() > STARTUP_GRACE {
                        // From now on, stderr shows warnings about the silent cluster.
                        telemetry::mark_started();
                    }
                }
                Err(error) if has_warned => {
                    tracing::debug!(error = error_chain(&error), "the cluster refused to register this node");
                }
                Err(error) => {
                    has_warned = true;
                    tracing::warn!(error = error_chain(&error), "the cluster refused to register this node: retrying");
                }
            }
        }
    }

    /// Follows the pacemakers' addresses, and saves them for the next start.
    pub(crate) async fn follow_pacemakers(self) -> Result<(), !> {
        let mut next_update = Instant::now();
        loop {
            tokio::select! {
                () = tokio::time::sleep_until(next_update) => {}
                () = self.shutdown.cancelled() => return Ok(()),
            }

            let result = self.client.pacemakers().await;
            let interval = match &result {
                Ok(pacemakers) if pacemakers.len() > 1 => PACEMAKERS_INTERVAL,
                Err(error) if error.is_removal() => REMOVED_INTERVAL,
                Ok(_) | Err(_) => LONE_PACEMAKER_INTERVAL,
            };
            next_update = Instant::now() + interval;

            match result {
                Ok(pacemakers) => self.set_pacemakers(pacemakers),
                // Heart and router stop on their own when they have received the same response for a while.
                Err(error) if error.is_removal() => {
                    let advice = error.problem().map(|problem| &problem.detail);
                    tracing::error!(
                        advice,
                        "this node was removed from its cluster, so its applications and its router stop"
                    );
                }
                Err(error) => {
                    tracing::debug!(error = error_chain(&error), "could not update the list of pacemakers");
                }
            }
        }
    }

    /// Uses these pacemakers from now on; an empty list changes nothing.
    ///
    /// This node's own pacemaker always stays in the list. After a move, the cluster knows its old address until the
    /// node has reported the new address, and the node needs a pacemaker for that.
    pub(crate) fn set_pacemakers(&self, mut pacemakers: Vec<String>) {
        let description = self.description.borrow().clone();
        if !pacemakers.is_empty() && description.roles.contains(&Role::Pacemaker) {
            pacemakers.push(description.api);
        }
        pacemakers.sort();
        pacemakers.dedup();

        let mut previous = self.client.endpoints();
        previous.sort();
        if pacemakers.is_empty() || pacemakers == previous {
            return;
        }

        tracing::info!(pacemakers = pacemakers.join(" "), "the list of pacemakers has changed");
        self.client.set_endpoints(pacemakers.clone());
        if let Err(error) = self.directory.save_pacemakers(&pacemakers) {
            tracing::warn!(error = error_chain(&error), "could not save the list of pacemakers for the next start");
        }
    }

    /// Renews the certificate some time after half of its life.
    pub(crate) async fn renew(self) -> Result<(), !> {
        let mut interval = host::aligned_ticker(RENEWAL_POLL_INTERVAL);
        let mut not_before = Instant::now();
        let mut failures = 0;

        loop {
            tokio::select! {
                _ = interval.tick() => {}
                () = self.shutdown.cancelled() => return Ok(()),
            }

            if now() < self.lifetime().renew_at() || Instant::now() < not_before {
                continue;
            }
            match self.renew_once().await {
                Ok(expires) => {
                    tracing::info!(%expires, "renewed the node's certificate");
                    failures = 0;
                }
                Err(error) => {
                    failures += 1;
                    self.log_renewal_failure(&error, failures);
                    not_before = Instant::now() + self.lifetime().delay(failures);
                }
            }
        }
    }

    fn lifetime(&self) -> CertificateLifetime {
        let certificate = &self.tls.identity().certificate;
        CertificateLifetime::new(self.tls.renew_at(), self.tls.expires(), certificate)
    }

    fn log_renewal_failure(&self, error: &str, failures: u32) {
        let expires = self.tls.expires();
        match self.lifetime().severity(failures, now()) {
            Severity::Quiet => {
                tracing::debug!(error, %expires, failures, "could not renew the node's certificate");
            }
            Severity::Warning => {
                tracing::warn!(error, %expires, failures, "could not renew the node's certificate: retrying");
            }
            Severity::Error => tracing::error!(
                error,
                %expires,
                failures,
                "could not renew the node's certificate, which has expired or soon will: without it, the node is cut \
                 off from its cluster; check `pm cluster status`, and compare this machine's clock with the cluster's"
            ),
        }
    }

    /// Renews the certificate, and returns when it expires. Keeps the same key, so that an interruption leaves a
    /// consistent identity.
    async fn renew_once(&self) -> Result<Timestamp, String> {
        let directory = Arc::clone(&self.directory);
        let tls = self.tls.clone();
        let is_renewed = host::spawn_blocking(move || renew_locally(&directory, &tls))
            .await
            .map_err(|error| error.to_string())??;
        if is_renewed {
            return Ok(self.tls.expires());
        }

        let current = self.tls.identity();
        let key = NodeKey::from_pem(&current.key).map_err(|error| error_chain(&error))?;
        let request = key.signing_request().map_err(|error| error_chain(&error))?;
        let answer = self.client.renew_certificate(&request).await.map_err(|error| error_chain(&error))?;
        let identity = NodeIdentity::new(answer.certificate, current.key.clone(), current.authority.clone())
            .map_err(|error| error_chain(&error))?;
        self.tls.replace(identity.clone()).map_err(|error| error_chain(&error))?;
        self.set_pacemakers(answer.pacemakers);

        let directory = Arc::clone(&self.directory);
        host::spawn_blocking(move || directory.save_identity(&identity, None))
            .await
            .map_err(|error| error.to_string())?
            .map_err(|error| error_chain(&error))?;
        Ok(self.tls.expires())
    }
}

/// Renews the certificate of a pacemaker's node with the cluster's certificate authority; false on other nodes.
/// Blocks.
///
/// A pacemaker can do this alone: after a night without power, all certificates may have expired, and one node must be
/// the first.
pub(crate) fn renew_locally(directory: &NodeDirectory, tls: &Tls) -> Result<bool, String> {
    let Some(authority) = Authority::load(&directory.tls()).map_err(|error| error_chain(&error))? else {
        return Ok(false);
    };

    let current = tls.identity();
    let subject = Subject { cluster: current.cluster.clone(), node: current.node, roles: current.roles.clone() };
    // Valid for as long as the current certificate.
    let lifetime = Span(tls.expires().since(tls.renew_at()).0.saturating_mul(2));
    let identity = authority.reissue(&current.key, &subject, now(), lifetime).map_err(|error| error_chain(&error))?;

    directory.save_identity(&identity, None).map_err(|error| error_chain(&error))?;
    tls.replace(identity).map_err(|error| error_chain(&error))?;
    Ok(true)
}
