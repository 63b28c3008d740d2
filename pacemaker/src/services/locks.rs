//! Samples the locks of an application's SQL databases, to find the longest lock that would block its visitors.
//!
//! The servers do not show cheaply which rows are locked, so all rows that a transaction has changed in a table count
//! as one lock. Hearts sample SQLite.

use std::io;

use common::id::{ApplicationId, ServiceName};
use common::locks::{BlockingLock, HeldLock, LockTracker, SAMPLE_INTERVAL};
use common::manifest::service::{MYSQL, POSTGRES};
use futures_util::StreamExt as _;
use futures_util::future::join_all;
use futures_util::stream::BoxStream;
use pacemaker_core::lookups::service_kinds::services_of_kinds;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::{ServiceRequest, provider, request_by_name, with_timeout};
use crate::context::ClusterContext;

/// The blocking locks of a database. Each item is a new sample.
pub(super) type LockStream = BoxStream<'static, io::Result<Vec<HeldLock>>>;

/// The result of sampling an application's databases.
#[derive(Debug, Default)]
pub(crate) struct LockSamples {
    /// The longest lock of all databases.
    pub(crate) longest: Option<BlockingLock>,
    /// The databases whose sampling failed, so that they may have had longer locks.
    pub(crate) unsampled: Vec<ServiceName>,
}

/// Samples the locks of all SQL databases of an application, until `stop` is canceled or no database responds.
pub(crate) async fn sample(
    application: ApplicationId,
    context: &ClusterContext,
    stop: &CancellationToken,
) -> LockSamples {
    let databases = context.read(|state| services_of_kinds(state, application, &[POSTGRES, MYSQL]));
    let runs = databases.into_iter().map(|service| async move {
        let mut tracker = LockTracker::default();
        let outcome = match request_by_name(application, &service, context) {
            Ok(request) => follow(request, &mut tracker, stop).await,
            Err(error) => Err(error),
        };
        (service, tracker, outcome)
    });

    let mut samples = LockSamples::default();
    for (service, tracker, outcome) in join_all(runs).await {
        samples.longest = BlockingLock::longest(samples.longest.take().into_iter().chain(tracker.longest().cloned()));
        if let Err(error) = outcome {
            tracing::warn!(%application, %service, %error, "could not sample the locks of a database");
            samples.unsampled.push(service);
        }
    }
    samples
}

/// Adds samples of one database to the tracker, until `stop` is canceled or a sample fails.
async fn follow(request: ServiceRequest, tracker: &mut LockTracker, stop: &CancellationToken) -> io::Result<()> {
    let mut samples = with_timeout(provider(&request)?.locks(request)).await?;

    let started = Instant::now();
    let mut ticker = host::ticker(SAMPLE_INTERVAL);
    while stop.run_until_cancelled(ticker.tick()).await.is_some()
        && let Some(locks) = with_timeout(async { samples.next().await.transpose() }).await?
    {
        tracker.record(started.elapsed(), locks);
    }
    Ok(())
}

#[cfg(test)]
mod tests;
