//! The last step of a move: the application runs on its new node, and a server answers there.

use std::io;
use std::time::Duration;

use common::id::ApplicationId;
use pacemaker_core::State;
use pacemaker_core::services::MoveProgress;
use tokio::time::Instant;

use super::BackupKeeper;
use crate::services;

/// How long a running server may take to answer: one that has much to read opens its port before it is ready.
const PATIENCE: Duration = Duration::from_secs(60);
/// The time between two attempts to reach the server.
const PAUSE: Duration = Duration::from_millis(500);

impl BackupKeeper {
    /// Waits until an application runs where its files were moved. An error says why it does not.
    pub(super) async fn arrive(&self, application: ApplicationId) -> io::Result<()> {
        let replica = &self.one_offs.replica;
        let arrival = |state: &State| match state.arrival(application) {
            MoveProgress::Running => Some(Ok(())),
            MoveProgress::Failed(why) => Some(Err(io::Error::other(why))),
            MoveProgress::Starting => None,
        };
        replica.wait_for(arrival).await?;
        let serves = replica.read(|state| state.applications().get(&application)?.serves.clone());
        let Some(serves) = serves else {
            return Ok(());
        };
        let until = Instant::now() + PATIENCE;
        let means = self.one_offs.means();
        while let Err(error) = services::version(serves.application, &serves.service, &means).await
        {
            if Instant::now() > until {
                let why = format!("its server runs there, but does not answer: {error}");
                return Err(io::Error::other(why));
            }
            tokio::time::sleep_until(Instant::now() + PAUSE).await;
        }
        Ok(())
    }
}
