//! The duty to copy the files of a former primary next to the live files, when its machine is back.

use std::io;
use std::time::Duration;

use common::assignment::TEMPORARY_COPY;
use common::id::{ApplicationId, NodeId};
use common::protocol::Feature;
use common::time::Timestamp;
use futures_util::{StreamExt as _, stream};
use host::Backoff;
use pacemaker_core::State;
use pacemaker_core::command::{Command, RecordRescue, RecordRescueFailure};
use pacemaker_core::data::standbys::files::takeover::{self, DueRescue};

use super::NO_STEP_BEFORE_LAST_PASS;
use crate::data::BackupRunner;
use crate::data::client::{output, result};
use crate::data::file_stream::FileStream;
use crate::duties::runner::{AttemptOutcome, Duty, propose_as_platform};

/// The pauses between attempts. Each reads all files, which are safe where they are.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(15), Duration::from_hours(1));
/// The failures in a row after which the reason is reported. A machine that has just returned may not be ready.
const FAILURES_REPORTED: u32 = 2;

/// Rescues the files of former primaries.
#[derive(Clone, Debug)]
pub(crate) struct Rescues(pub(crate) BackupRunner);

/// The files that one former primary has of one application.
#[derive(Debug)]
pub(crate) struct PendingRescue {
    application: ApplicationId,
    from: NodeId,
    failure_count: u32,
}

impl Duty for Rescues {
    /// The application, and the node that was its primary.
    type Key = (ApplicationId, NodeId);
    type Task = PendingRescue;

    fn due(&mut self, state: &State) -> Vec<(Self::Key, PendingRescue)> {
        state
            .applications()
            .values()
            .flat_map(|owner| owner.file_standby.former.keys().map(|node| (owner.id, *node)))
            .filter(|(id, node)| takeover::due_rescue(state, *id, *node).is_some())
            .map(|(application, from)| ((application, from), PendingRescue { application, from, failure_count: 0 }))
            .collect()
    }

    async fn attempt(&self, pending: &mut PendingRescue) -> AttemptOutcome {
        let PendingRescue { application, from, .. } = *pending;
        let replica = &self.0.context.replica;
        let due_rescue = |state: &State| takeover::due_rescue(state, application, from);
        let Some(due @ DueRescue { to, number }) = replica.read(due_rescue) else {
            return AttemptOutcome::Done;
        };

        let attempt = async {
            let ends = FileStream { application, from, to, copy: TEMPORARY_COPY };
            let Err(error) = self.rescue(ends, number).await else {
                return AttemptOutcome::Done;
            };
            self.record_failure(pending, &error).await;
            host::delay(BACKOFF.wait_after(pending.failure_count)).await;
            AttemptOutcome::RetryAfter(Duration::ZERO)
        };

        // A move of the live files to a larger disk also ends the pause.
        tokio::select! {
            biased;
            () = replica.wait_for(|state| (due_rescue(state) != Some(due)).then_some(())) => AttemptOutcome::Done,
            outcome = attempt => outcome,
        }
    }
}

impl Rescues {
    async fn rescue(&self, ends: FileStream, number: u64) -> io::Result<()> {
        let runner = &self.0;
        let FileStream { application, from, to, .. } = ends;
        let _repair = runner.begin_repair([from, to]).await;
        let last_write = if self.can_compare(ends).await { self.compare(ends).await? } else { None };

        let number = number.to_string();
        let left_files = runner.context.read(|state| takeover::files_left_on(state, application, from));
        let also_flags: Vec<String> = left_files.iter().map(|number| format!("--also={number}")).collect();
        let [send, receive] = ["send", "receive"].map(|task| {
            Vec::from_iter([task, "--keep", &number].into_iter().chain(also_flags.iter().map(String::as_str)))
        });

        let reports = runner.stream_files(ends, [&send, &receive], NO_STEP_BEFORE_LAST_PASS).await?;
        let sizes = serde_json::from_str(&reports.receiver)?;
        let command = Command::RecordRescue(RecordRescue { application, from, to, sizes, last_write });
        propose_as_platform(&runner.proposer, command).await.map_err(io::Error::other)
    }

    /// Upgrade from format 7: its hearts can neither leave files out of a copy, nor complete such a copy.
    async fn can_compare(&self, ends: FileStream) -> bool {
        let Ok(reports) = self.0.leader.local_reports().await else {
            return false;
        };
        let is_current = |node| {
            reports.hearts.get(&node).is_none_or(|heart| heart.report.protocol.supports(Feature::AnnouncedLosses))
        };
        self.0.context.read(|state| state.supports(Feature::AnnouncedLosses))
            && is_current(ends.from)
            && is_current(ends.to)
    }

    /// Lets the former primary find the files that the new primary has too. Returns the time of its last write.
    async fn compare(&self, ends: FileStream) -> io::Result<Option<Timestamp>> {
        let runner = &self.0;
        // The files of a server, and the volumes of an image, which may hold one, are only of use all together.
        let is_kept_whole = runner.context.read(|state| {
            state.applications().get(&ends.application).is_none_or(|owner| {
                let has_images = owner.current_version().is_some_and(|version| version.spec.images().next().is_some());
                owner.serves.is_some() || has_images
            })
        });
        let fingerprints = if is_kept_whole {
            stream::empty().boxed()
        } else {
            output(runner.files_client(ends, ends.to, &["fingerprint"], stream::empty()).await?, |_| ())
        };

        let outcome = runner.files_client(ends, ends.from, &["compare"], fingerprints).await?.finish().await;
        result(&outcome.end, &outcome.errors)?;
        Ok(String::from_utf8_lossy(&outcome.output).trim().parse().ok().map(Timestamp))
    }

    async fn record_failure(&self, pending: &mut PendingRescue, error: &io::Error) {
        let PendingRescue { application, from, .. } = *pending;
        pending.failure_count = pending.failure_count.saturating_add(1);
        tracing::warn!(%application, %error, "could not keep the files from before a takeover as a backup: trying again");

        let can_record = self.0.context.read(|state| state.supports(Feature::AnnouncedLosses));
        if can_record && pending.failure_count >= FAILURES_REPORTED {
            let failure = RecordRescueFailure { application, from, reason: error.to_string() };
            self.0.propose_or_log(Command::RecordRescueFailure(failure)).await;
        }
    }
}
