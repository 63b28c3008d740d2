//! Reports the results of attempts until a leader has recorded them.
//!
//! A report is a fact. Any leader accepts it, so that the result of a deposed leader's request still arrives. A
//! repeated report is refused on its own, and the others in its batch still count.

use std::time::Duration;

use common::id::NodeId;
use pacemaker_core::command::{Command, Outcome, ReportCronRuns};
use pacemaker_core::records::crons::decision::CronReport;
use pacemaker_raft::Proposer;
use tokio::sync::{mpsc, oneshot};

/// The most reports in one log entry.
const REPORTS_MAX: usize = 512;
/// The pause after a report that no leader accepted.
const RETRY_DELAY: Duration = Duration::from_millis(250);

/// A report, and a sender that is dropped once it is recorded.
pub(super) type PendingReport = (CronReport, oneshot::Sender<()>);

/// Accepts reports; clones share their queue.
#[derive(Clone, Debug)]
pub(super) struct Reporter(mpsc::Sender<PendingReport>);

impl Reporter {
    /// Creates a reporter with a queue of this length, and the receiver for [`submit`].
    pub(super) fn new(capacity: usize) -> (Self, mpsc::Receiver<PendingReport>) {
        let (reports, receiver) = mpsc::channel(capacity);
        (Self(reports), receiver)
    }

    /// Reports a result, and resolves when it is recorded.
    pub(super) async fn report(&self, report: CronReport) {
        let (ack, acked) = oneshot::channel();
        if self.0.send((report, ack)).await.is_ok() {
            // `submit` sends nothing, and only drops its sender, so an error is the expected result.
            acked.await.unwrap_or_default();
        }
    }
}

/// Proposes reports until all reporters are gone.
pub(super) async fn submit(proposer: Proposer, mut reports: mpsc::Receiver<PendingReport>) {
    let mut batch = Vec::new();
    while reports.recv_many(&mut batch, REPORTS_MAX).await > 0 {
        let (reports, acks): (Vec<_>, Vec<_>) = batch.drain(..).unzip();
        submit_batch(&proposer, reports).await;
        drop(acks);
    }
}

async fn submit_batch(proposer: &Proposer, reports: Vec<CronReport>) {
    let count = reports.len();
    let command = Command::ReportCronRuns(ReportCronRuns { runner: NodeId(proposer.local_id()), reports });

    loop {
        match proposer.propose(command.clone()).await {
            Ok(Ok(Outcome::CronRunsReported { stale })) => {
                for run in stale {
                    tracing::debug!(%run, "the report of a cron run came too late");
                }
                return;
            }
            Ok(Ok(outcome)) => {
                tracing::warn!(?outcome, "reports of cron runs had an unexpected outcome");
                return;
            }
            Ok(Err(rejection)) => {
                tracing::warn!(%rejection, count, "reports of cron runs were refused");
                return;
            }
            Err(error) => {
                tracing::debug!(%error, count, "could not report the results of cron runs: trying again");
                host::delay(RETRY_DELAY).await;
            }
        }
    }
}
