//! Commands whose callers wait for them: the command's job learns here how it ended, and can end it.
//!
//! The caller and the assignment arrive independently, in either order.

use std::collections::BTreeMap;
use std::time::Duration;

use common::api::runs::RunEnd;
use common::id::JobId;
use common::instance::{Failure, FailureCode};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::failure::failure;

/// How long a job waits for its caller, who requested it a moment ago.
const ARRIVAL_TIMEOUT: Duration = Duration::from_secs(30);
/// How many commands to remember. The oldest are forgotten first, if no job asks how they ended.
const COMMANDS_MAX: usize = 200;

/// The commands that have callers, by job.
#[derive(Debug, Default)]
pub(crate) struct AttendedCommands(watch::Sender<BTreeMap<JobId, AttendedCommand>>);

#[derive(Clone, Debug)]
struct AttendedCommand {
    cancelled: CancellationToken,
    end: Option<RunEnd>,
}

impl AttendedCommands {
    /// Records that a command's caller has connected.
    pub(crate) fn begin(&self, job: JobId, cancelled: CancellationToken) {
        self.0.send_modify(|commands| {
            commands.insert(job, AttendedCommand { cancelled, end: None });
            while commands.len() > COMMANDS_MAX {
                commands.pop_first();
            }
        });
    }

    /// Records how a command ended.
    pub(crate) fn end(&self, job: JobId, end: &RunEnd) {
        self.0.send_modify(|commands| {
            if let Some(command) = commands.get_mut(&job) {
                command.end = Some(end.clone());
            }
        });
    }

    /// Waits until a job's command has ended. If the job is `cancelled`, ends the command.
    pub(crate) async fn follow(&self, job: JobId, cancelled: &CancellationToken) -> Result<(), Failure> {
        let mut receiver = self.0.subscribe();
        let arrival = receiver.wait_for(|commands| commands.contains_key(&job));
        let has_arrived = tokio::time::timeout(ARRIVAL_TIMEOUT, arrival).await.is_ok();
        if !has_arrived {
            let text = "its caller disconnected, or the agent restarted while it ran";
            return Err(failure(FailureCode::Exited, text));
        }

        let has_ended = |commands: &BTreeMap<JobId, AttendedCommand>| {
            commands.get(&job).is_none_or(|command| command.end.is_some())
        };
        let is_finished = tokio::select! {
            ended = receiver.wait_for(has_ended) => ended.is_ok(),
            () = cancelled.cancelled() => false,
        };

        let mut removed = None;
        self.0.send_modify(|commands| removed = commands.remove(&job));
        let Some(AttendedCommand { cancelled: command_cancelled, end }) = removed else {
            return Err(failure(FailureCode::Exited, "how it ended is unknown"));
        };
        if !is_finished {
            command_cancelled.cancel();
            return Err(failure(FailureCode::Aborted, "the command was canceled"));
        }

        match end {
            Some(RunEnd { code: Some(0), .. }) | None => Ok(()),
            Some(RunEnd { code: Some(code), .. }) => Err(failure(FailureCode::Exited, format!("exit code {code}"))),
            Some(RunEnd { message, .. }) => {
                let text = message.unwrap_or_else(|| "it did not start".to_owned());
                Err(failure(FailureCode::LaunchFailed, text))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const JOB: JobId = JobId(7);

    fn ended(code: u8) -> RunEnd {
        RunEnd { code: Some(code), message: None }
    }

    #[tokio::test]
    async fn job_gets_the_exit_status_even_if_the_command_finishes_first() {
        let attended = AttendedCommands::default();
        attended.begin(JOB, CancellationToken::new());
        attended.end(JOB, &ended(0));
        let never = CancellationToken::new();
        assert_eq!(attended.follow(JOB, &never).await, Ok(()));

        let caller = async {
            attended.begin(JOB, CancellationToken::new());
            attended.end(JOB, &ended(3));
        };
        let (result, ()) = tokio::join!(attended.follow(JOB, &never), caller);
        assert_eq!(result.unwrap_err().message, "exit code 3");
    }

    #[tokio::test]
    async fn aborting_a_job_stops_its_command() {
        let attended = AttendedCommands::default();
        let command = CancellationToken::new();
        let job = CancellationToken::new();
        attended.begin(JOB, command.clone());
        job.cancel();

        let failure = attended.follow(JOB, &job).await.unwrap_err();

        assert_eq!(failure.code, FailureCode::Aborted);
        assert!(command.is_cancelled());
    }
}
