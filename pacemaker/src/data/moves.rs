//! Moves and takeovers: the files stream to another heart or come from its standby, and then the application starts
//! there.

pub(super) mod drains;
pub(super) mod following;

use std::io;
use std::time::Duration;

use common::assignment::TEMPORARY_COPY;
use common::id::{ApplicationId, NodeId};
use pacemaker_core::State;
use pacemaker_core::command::{Command, RecordLoaded};
use pacemaker_core::data::jobs::DueOrder;
use pacemaker_core::data::results::{self, MoveProgress};
use pacemaker_core::lookups::file_nodes;
use pacemaker_core::records::services::Move;
use pacemaker_views::data::moves;
use pacemaker_views::data::standbys::files::takeover;
use tokio::time::Instant;

use super::file_stream::FileStream;
use super::{Attempt, BackupRunner, StoredObject};
use crate::services;

/// How long a running server may take to answer: a server that has much to read opens its port before it is ready.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The timeout of the release that gives an application the new address of a server. It needs no build.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(300);
/// The time between two attempts to reach the server, or two looks at the reports of nodes.
const DELAY: Duration = Duration::from_millis(500);

impl BackupRunner {
    /// Takes the next step of a move.
    pub(super) async fn move_files(&self, attempt: Attempt<'_>, moves: Move) -> io::Result<Option<StoredObject>> {
        let due = attempt.due;
        if moves.has_arrived {
            let mut arrival = self.await_arrival(due.application).await;
            if moves.is_takeover && arrival.is_err() {
                // Its databases may be taken over at the same time. Their new addresses are known once they run.
                let have_arrived = |state: &State| (!takeover::awaits_servers(state, due.application)).then_some(());
                self.context.replica.wait_for(have_arrived).await;
            }

            let is_outdated = |state: &State| takeover::is_old_address_in_use(state, due.application);
            if moves.is_takeover && self.context.read(is_outdated) {
                self.await_users(due.application).await?;
                // The application may have failed only because its database has moved too.
                arrival = self.await_arrival(due.application).await;
            }
            return arrival.map(|()| None);
        }

        if moves.is_takeover {
            return self.take_over(due, moves).await.map(|()| None);
        }

        // A stored order of protocol version 3 may have packed the files, like a backup.
        if let Some(packed) = due.order.source() {
            self.switch(due).await?;
            return self.feed_backup(attempt, &["unpack"], packed).await.map(|_| None);
        }

        self.stream_move(due, moves).await.map(|()| None)
    }

    /// Copies the files while the application runs, stops it, and copies the rest.
    async fn stream_move(&self, due: &DueOrder, moves: Move) -> io::Result<()> {
        self.server_copies().prepare_copies_for_move(due).await?;
        // An earlier attempt may have stopped the application.
        self.propose(Command::RecordLoaded(RecordLoaded { is_undone: true, ..RecordLoaded::of(due) })).await?;
        let tasks: [&[&str]; 2] = [&["send"], &["receive"]];
        Box::pin(self.stream_files(ends_of(due, moves), tasks, Some(self.switch(due)))).await?;
        Ok(())
    }

    /// Puts the copy of a standby in place, once nothing that the leader reaches uses the old instances.
    async fn take_over(&self, due: &DueOrder, moves: Move) -> io::Result<()> {
        let index = self.context.read(State::applied);
        loop {
            let reports = self.leader.local_reports().await.map_err(io::Error::other)?;
            if self.context.read(|state| takeover::has_reached_all_nodes(state, index, &reports)) {
                return self.run_on_target(ends_of(due, moves), "take-over").await;
            }
            host::delay(DELAY).await;
        }
    }

    /// Waits until an application, or the applications that use a server, have the new addresses of servers.
    async fn await_users(&self, id: ApplicationId) -> io::Result<()> {
        let has_followed = |state: &State| (!takeover::is_old_address_in_use(state, id)).then_some(());
        let followed = self.context.replica.wait_for(has_followed);
        tokio::time::timeout(RELEASE_TIMEOUT, followed).await.map_err(|_| {
            io::Error::other(
                "the standby has taken over, but an application still has the old address: \
                 `pm job list` shows why its release has not succeeded",
            )
        })
    }

    /// Deletes the incomplete copy on the target of a move that has ended. A receiver without input deletes the copy,
    /// and then fails.
    pub(super) async fn abandon_move(&self, due: &DueOrder) {
        if let Some(moves) = due.order.moves()
            && !moves.has_arrived
            && moves.standby.is_none()
        {
            let outcome = self.run_on_target(ends_of(due, moves), "receive").await;
            tracing::debug!(application = %due.application, ?outcome, "gave up a move");
        }
    }

    /// The best node for the files of an application that is not among `tried`, and whose programs can read them.
    pub(super) async fn node_for_files(&self, id: ApplicationId, tried: &[NodeId]) -> Option<NodeId> {
        let reports = self.leader.local_reports().await.ok()?;
        let serves = self.context.read(|state| state.applications().get(&id)?.serves.clone());
        // A server that is not running cannot tell its version.
        let version = match &serves {
            Some(served) => services::version(served.application, &served.service, &self.context).await.ok(),
            None => None,
        };

        self.context.read(|state| {
            file_nodes::nodes_for_files(state, id).into_iter().find(|node| {
                let can_read = serves.as_ref().zip(version.as_ref()).is_none_or(|(served, version)| {
                    moves::check_version(state, served.application, &served.service, *node, version).is_ok()
                });
                can_read && !tried.contains(node) && reports.hearts.contains_key(node)
            })
        })
    }

    /// Waits until an application runs where its files were moved. An error says why it does not.
    pub(super) async fn await_arrival(&self, application: ApplicationId) -> io::Result<()> {
        let replica = &self.context.replica;
        let arrival = |state: &State| match results::arrival_progress(state, application) {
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
        while let Err(error) = services::version(serves.application, &serves.service, &context).await {
            if Instant::now() > until {
                let reason = format!("its server runs there, but does not answer: {error}");
                return Err(io::Error::other(reason));
            }
            host::delay(DELAY).await;
        }

        Ok(())
    }
}

fn ends_of(due: &DueOrder, moves: Move) -> FileStream {
    FileStream {
        application: due.application,
        from: moves.from,
        to: moves.to,
        copy: moves.standby.unwrap_or(TEMPORARY_COPY),
    }
}
