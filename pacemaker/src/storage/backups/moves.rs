//! Moves: the files stream from one heart through the leader to another, and then the application starts there.

use std::io;
use std::time::Duration;

use common::id::ApplicationId;
use common::protocol::ProtocolVersion;
use futures_util::{StreamExt as _, stream};
use pacemaker_core::State;
use pacemaker_core::command::{Command, RecordLoaded};
use pacemaker_core::records::services::Move;
use pacemaker_core::services::{DueBackup, MoveProgress};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::client::{InputFailure, RECEIVE, output, result};
use super::{Attempt, BackupRunner, StoredObject};
use crate::nodes::task::{TaskEvent, append_tail};
use crate::services;

/// How long a running server may take to answer: one that has much to read opens its port before it is ready.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The time between two attempts to reach the server.
const DELAY: Duration = Duration::from_millis(500);

impl BackupRunner {
    /// Takes the next step of a move.
    pub(super) async fn move_files(
        &self,
        attempt: Attempt<'_>,
        moves: Move,
    ) -> io::Result<Option<StoredObject>> {
        let due = attempt.0;
        if moves.has_arrived {
            return self.await_arrival(due.application).await.map(|()| None);
        }
        if due.order.restore.is_none() && self.can_stream(moves).await? {
            return self.stream_files(due).await.map(|()| None);
        }
        // Programs of protocol version 3 pack all files while the application is stopped, and store them like a backup.
        self.switch(due).await?;
        if let Some(packed) = &due.order.restore {
            return self
                .feed_backup(attempt, &["unpack"], packed)
                .await
                .map(|_| None);
        }
        let packing = self.client(attempt, &["pack"], stream::empty()).await?;
        self.store(due, output(packing, |_| ())).await.map(Some)
    }

    async fn can_stream(&self, moves: Move) -> io::Result<bool> {
        let reports = self
            .leader
            .local_reports()
            .await
            .map_err(io::Error::other)?;
        let is_new = |node| {
            let heart = reports.hearts.get(&node).ok_or_else(|| {
                io::Error::other(format!("node {node} has not reported to this leader"))
            })?;
            io::Result::Ok(heart.report.protocol >= ProtocolVersion::FOURTH)
        };
        Ok(self.has_protocol(ProtocolVersion::FOURTH) && is_new(moves.from)? && is_new(moves.to)?)
    }

    /// The receiver's first output says that it has caught up. The end of the sender's input starts the last pass.
    async fn stream_files(&self, due: &DueBackup) -> io::Result<()> {
        // An earlier attempt may have stopped the application.
        self.propose(Command::RecordLoaded(RecordLoaded {
            is_undone: true,
            ..RecordLoaded::of(due)
        }))
        .await?;
        let (last_pass, has_stopped) = oneshot::channel::<()>();
        let input = stream::once(has_stopped)
            .filter_map(async |sent| Some(Err(io::Error::other(sent.err()?))));
        let sender = self
            .client((due, &mut Vec::new()), &["send"], input)
            .await?;
        let source = InputFailure::default();
        let files = source.watch(output(sender, |_| ()));
        let mut receiver = self
            .client((due, &mut Vec::new()), &[RECEIVE], files)
            .await?;
        let (mut last_pass, mut errors) = (Some(last_pass), Vec::new());
        loop {
            match receiver.next().await {
                TaskEvent::Output(_) => {
                    if let Some(last_pass) = last_pass.take() {
                        self.switch(due).await?;
                        // If the sender is gone, its output ends with the reason.
                        last_pass.send(()).unwrap_or_default();
                    }
                }
                TaskEvent::Errors(bytes) => append_tail(&mut errors, &bytes),
                TaskEvent::End(end) => return source.explain("the files", result(&end, &errors)),
            }
        }
    }

    /// Deletes the incomplete copy on the target of a move that has ended. A receiver without input does that, and fails.
    pub(super) async fn abandon_move(&self, due: &DueBackup) {
        if due.order.moves.is_some_and(|moves| !moves.has_arrived) {
            let outcome = self
                .run_task((due, &mut Vec::new()), &[RECEIVE], stream::empty().boxed())
                .await;
            tracing::debug!(application = %due.application, ?outcome, "gave up a move");
        }
    }

    /// Waits until an application runs where its files were moved. An error says why it does not.
    pub(super) async fn await_arrival(&self, application: ApplicationId) -> io::Result<()> {
        let replica = &self.context.replica;
        let arrival = |state: &State| match state.arrival_progress(application) {
            MoveProgress::Running => Some(Ok(())),
            MoveProgress::Failed(reason) => Some(Err(io::Error::other(reason))),
            MoveProgress::Starting => None,
        };
        replica.wait_for(arrival).await?;
        let serves = replica.read(|state| state.applications().get(&application)?.serves.clone());
        let Some(serves) = serves else {
            return Ok(());
        };
        let until = Instant::now() + TIMEOUT;
        let context = self.context.clone();
        while let Err(error) =
            services::version(serves.application, &serves.service, &context).await
        {
            if Instant::now() > until {
                let reason = format!("its server runs there, but does not answer: {error}");
                return Err(io::Error::other(reason));
            }
            tokio::time::sleep_until(Instant::now() + DELAY).await;
        }
        Ok(())
    }
}
