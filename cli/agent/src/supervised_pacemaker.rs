//! Runs a pacemaker next to other roles: if it fails, only the pacemaker is restarted.
//!
//! A damaged, full or missing disk stops the pacemaker, but not the other roles of its machine. If the pacemaker is
//! the only role, the process ends instead, and its supervisor restarts it.

use std::time::Duration;

use host::{Backoff, error_chain};
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::http::Port;

/// The role's name on the port.
const ROLE_NAME: &str = "pacemaker";
/// The longest delay before a restart: each start reads the whole log.
const DELAY_MAX: Duration = Duration::from_secs(30);
/// The delays before restarts.
const RESTART_BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), DELAY_MAX);

/// Everything needed to restart the pacemaker.
pub(crate) struct RestartPlan {
    pub(crate) port: Port,
    pub(crate) config: pacemaker::Config,
    pub(crate) shutdown: CancellationToken,
}

/// The task of a running pacemaker, or the error that prevented its start.
type Started = Result<JoinHandle<Result<(), pacemaker::Error>>, pacemaker::Error>;

impl RestartPlan {
    /// Starts the pacemaker once.
    pub(crate) async fn start(&self) -> Started {
        let running = pacemaker::start(self.config.clone(), self.shutdown.clone()).await?;
        self.port.add(ROLE_NAME, running.routes, running.metrics);
        Ok(running.finished)
    }

    /// Restarts the pacemaker whenever it fails, until the shutdown.
    pub(crate) async fn supervise(self, mut started: Started) -> Result<(), pacemaker::Error> {
        let mut backoff = RESTART_BACKOFF;
        loop {
            let started_at = Instant::now();
            let error = match started {
                Ok(finished) => match finished.await {
                    Ok(result) if self.shutdown.is_cancelled() => return result,
                    Ok(Ok(())) => "it stopped unexpectedly".to_owned(),
                    Ok(Err(error)) => error_chain(&error),
                    Err(error) => error_chain(&error),
                },
                Err(error) => error_chain(&error),
            };

            self.port.remove(ROLE_NAME);
            if started_at.elapsed() > DELAY_MAX {
                backoff.reset();
            }
            let delay = backoff.next_wait();
            tracing::error!(
                error,
                again_in = ?delay,
                "the pacemaker of this node failed: restarting it while the other roles keep running"
            );

            let is_shutting_down = tokio::time::timeout(delay, self.shutdown.cancelled()).await.is_ok();
            if is_shutting_down {
                return Ok(());
            }
            started = self.start().await;
        }
    }
}
