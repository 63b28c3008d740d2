//! Follows the cluster's certificates: each new generation is saved to disk, then used.
//!
//! While no pacemaker responds, the router keeps using the last certificates. It drops them only together with the
//! routing table, when the cluster has removed this node.

use std::sync::Arc;
use std::time::{Duration, Instant};

use common::api::WatchQuery;
use common::api::certificates::FOR_ROUTERS;
use common::certificate::Certificates;
use common::changes::Followed as _;
use pacemaker_client::{Client, Error};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::connections::certificate_file::CertificateFile;
use crate::connections::tls::Tls;
use crate::table::{Tables, WATCH_BACKOFF, wait_with_jitter};

/// The wait before the next request to a cluster that has removed this node.
const REFUSED_DELAY: Duration = Duration::from_secs(60);
/// If a watch returns nothing sooner than this, the pacemaker did not hold it open.
const WATCH_MIN: Duration = Duration::from_secs(3);

/// The source and the destinations of certificates.
pub(crate) struct CertificateWatcher {
    pub(crate) tls: Arc<Tls>,
    pub(crate) file: CertificateFile,
    /// Knows which cluster this router belongs to, and whether it was removed.
    pub(crate) tables: Arc<Tables>,
}

/// What to do after a request.
enum NextStep {
    Continue,
    Delay,
    DelayLong,
}

impl CertificateWatcher {
    /// Watches the cluster's certificates until `shutdown`.
    pub(crate) async fn run(self, client: Client, shutdown: CancellationToken) {
        let mut backoff = WATCH_BACKOFF;
        let mut was_refused = false;
        // The certificates that the next changes may refer to. Without them, the router gets all.
        let mut installed: Option<Certificates> = None;
        loop {
            let current = self.tls.current().generation;
            let started = Instant::now();
            let basis = installed.as_ref().and_then(|certificates| certificates.continuity.basis);
            let response = tokio::select! {
                response = client.watch(&FOR_ROUTERS, (), WatchQuery { basis, ..WatchQuery::after(current) }) => response,
                () = shutdown.cancelled() => return,
            };

            let next = match response {
                Ok(Some(newer)) if newer.generation > current => {
                    installed = self.install(newer, installed.as_ref()).await;
                    if installed.is_some() { NextStep::Continue } else { NextStep::Delay }
                }
                Ok(_) if started.elapsed() > WATCH_MIN => NextStep::Continue,
                Ok(_) => NextStep::Delay,
                Err(error) => {
                    installed.take_if(|_| self.tables.is_removed());
                    let next = self.handle_error(&error, was_refused);
                    was_refused = !error.is_unreachable();
                    next
                }
            };

            let should_stop = match next {
                NextStep::Continue => {
                    was_refused = false;
                    backoff.reset();
                    false
                }
                NextStep::Delay => wait_with_jitter(&mut backoff, &shutdown).await.is_break(),
                NextStep::DelayLong => timeout(REFUSED_DELAY, shutdown.cancelled()).await.is_ok(),
            };
            if should_stop {
                return;
            }
        }
    }

    /// Uses new certificates, and returns them. None if they are changes that do not continue `installed`.
    async fn install(&self, received: Certificates, installed: Option<&Certificates>) -> Option<Certificates> {
        let changes = (!received.is_whole()).then(|| received.clone());
        let newer = received.complete(installed).ok()?;

        let tls = Arc::clone(&self.tls);
        let tables = Arc::clone(&self.tables);
        let file = self.file.clone();
        let cluster = self.tables.cluster();

        // Parsing many keys takes long, and the disk may be slow.
        let task = host::spawn_blocking(move || {
            if let Err(error) = file.save(&newer, changes, &cluster) {
                tracing::error!(%error, "could not save the certificates: a restart would use older ones");
            }
            tls.install(&newer, &tables);
            tracing::info!(
                generation = newer.generation.0,
                certificates = newer.certificates.len(),
                "installed new certificates"
            );
            newer
        });
        task.await.inspect_err(|error| tracing::error!(%error, "installing new certificates panicked")).ok()
    }

    fn handle_error(&self, error: &Error, was_refused: bool) -> NextStep {
        if self.tables.is_removed() {
            self.file.discard();
            self.tls.clear(&self.tables);
            return NextStep::DelayLong;
        }

        // If no pacemaker responds, the watch of the routes already logs that.
        if !was_refused && !error.is_unreachable() && !error.is_removal() {
            tracing::warn!(
                error = error as &dyn std::error::Error,
                "could not watch the certificates: using the last ones"
            );
        }
        NextStep::Delay
    }
}
