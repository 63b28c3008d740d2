//! The running roles of this process.
//!
//! Enforces the rule that the end of one role ends the process. Does not know what the roles do.

use std::time::Duration;

use tokio::task::{JoinError, JoinSet};
use tokio_util::sync::CancellationToken;

use crate::error::{Error, Reason};

/// How long the roles may take to stop; a supervisor kills the process after ten seconds.
const SHUTDOWN_LIMIT: Duration = Duration::from_secs(8);
/// How long the other roles may take to stop after one has failed: the process must end within a second.
const FAILURE_LIMIT: Duration = Duration::from_millis(500);

/// The running roles, until the shutdown or the first failure.
#[derive(Debug, Default)]
pub struct Roles {
    tasks: JoinSet<RoleExit>,
    shutdown: CancellationToken,
    pause: CancellationToken,
}

/// The result of a role that has ended.
#[derive(Debug)]
struct RoleExit {
    role: &'static str,
    result: anyhow::Result<()>,
}

impl Roles {
    /// Starts without any role.
    pub fn new() -> Self {
        Self::default()
    }

    /// The token that stops all roles.
    pub(crate) fn shutdown(&self) -> CancellationToken {
        self.shutdown.clone()
    }

    /// The token that keeps the heart from restarting applications.
    pub(crate) fn pause(&self) -> CancellationToken {
        self.pause.clone()
    }

    /// Adds a role that has started; `finished` is its task.
    pub fn watch<E>(
        &mut self,
        role: &'static str,
        finished: impl Future<Output = Result<Result<(), E>, JoinError>> + Send + 'static,
    ) where
        E: std::error::Error + Send + Sync + 'static,
    {
        self.tasks.spawn(async move {
            let result = match finished.await {
                Ok(Ok(())) => Ok(()),
                Ok(Err(error)) => Err(anyhow::Error::new(error)),
                Err(error) => Err(anyhow::Error::new(error)),
            };
            RoleExit { role, result }
        });
    }

    /// Waits until a role ends unexpectedly, and returns an error that says that `action` failed. Otherwise, never
    /// returns.
    pub async fn failure(&mut self, action: &str) -> Error {
        let failure = match self.tasks.join_next().await {
            Some(Ok(exit)) => exit.into_error(),
            Some(Err(error)) => anyhow::Error::new(error).context("could not wait for a role"),
            None => std::future::pending().await,
        };

        let error = format!("{failure:#}");
        tracing::error!(error, "a role stopped: ending the process");
        Error::new(action, Reason::Role(failure))
    }

    /// Stops all roles in order.
    ///
    /// # Errors
    /// If a role fails or does not stop in time.
    pub async fn stop(self) -> Result<(), Error> {
        self.stop_within(SHUTDOWN_LIMIT).await.map_err(|error| Error::new("stop all roles", Reason::End(error)))
    }

    /// Stops the remaining roles after a failure.
    pub async fn abandon(self) {
        if let Err(error) = self.stop_within(FAILURE_LIMIT).await {
            tracing::error!(error = format!("{error:#}"), "could not stop the remaining roles cleanly");
        }
    }

    async fn stop_within(mut self, limit: Duration) -> anyhow::Result<()> {
        self.shutdown.cancel();

        let join_all = async {
            let mut outcome = Ok(());
            while let Some(joined) = self.tasks.join_next().await {
                let result = match joined {
                    Ok(RoleExit { role, result }) => {
                        result.map_err(|error| error.context(format!("could not stop the {role}")))
                    }
                    Err(error) => Err(anyhow::Error::new(error)),
                };
                // Only the first error is reported.
                if outcome.is_ok() {
                    outcome = result;
                }
            }
            outcome
        };

        match tokio::time::timeout(limit, join_all).await {
            Ok(result) => result,
            Err(_) => anyhow::bail!("the roles did not stop within {}ms", limit.as_millis()),
        }
    }
}

impl RoleExit {
    fn into_error(self) -> anyhow::Error {
        match self.result {
            Ok(()) => anyhow::anyhow!("the {} stopped unexpectedly", self.role),
            Err(error) => error.context(format!("the {} failed", self.role)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn role_that_exits_unexpectedly_is_a_failure() {
        let mut roles = Roles::new();
        let task = tokio::spawn(async { Err(std::io::Error::other("the disk is gone")) });
        roles.watch("heart", task);

        let failure = roles.failure("go on").await;

        assert_eq!(failure.reason.to_string(), "the heart failed: the disk is gone");
    }

    #[tokio::test]
    async fn roles_stop_on_shutdown() {
        let mut roles = Roles::new();
        let shutdown = roles.shutdown();
        let task = tokio::spawn(async move {
            shutdown.cancelled().await;
            Ok::<(), std::io::Error>(())
        });
        roles.watch("router", task);

        assert!(roles.stop().await.is_ok());
    }
}
