//! `pm service standby`: adds or removes the standby of a service.

use std::time::{Duration, Instant};

use clap::Args;
use common::api::applications::ServiceView;
use common::api::standby::{SET, StandbyRequest, StandbyView};
use serde_json::json;

use super::orders::{ApplicationService, ServiceRef, wait_until};
use super::{ServiceTarget, find};
use crate::connection::Connection;
use crate::error::{CommandError, CommandResult};

/// The time for which the command tolerates a problem. On a busy machine, a server can miss its checks for a few
/// seconds. The cluster reports that as a problem until the server responds again.
const PROBLEM_PERSISTS: Duration = Duration::from_secs(15);

/// Arguments of `pm service standby`.
#[derive(Debug, Args)]
pub(crate) struct StandbyArguments {
    #[command(flatten)]
    target: ServiceTarget,
    /// Remove the standby.
    #[arg(long)]
    off: bool,
}

/// Follows the views of a standby that is being added or removed.
#[derive(Debug, Default)]
struct StandbyProgress {
    /// Since when the standby has had a problem without interruption.
    problem_since: Option<Instant>,
}

impl StandbyProgress {
    /// True if the standby is gone or has its copy, or if a problem has lasted too long to wait for that.
    fn has_ended(&mut self, standby: Option<&StandbyView>, now: Instant) -> bool {
        let Some(standby) = standby else { return true };
        if standby.has_copy() {
            return true;
        }
        if standby.trouble.is_none() {
            self.problem_since = None;
            return false;
        }

        now.duration_since(*self.problem_since.get_or_insert(now)) >= PROBLEM_PERSISTS
    }
}

/// Adds or removes a standby. Waits until a new standby has a copy of the data.
pub(super) async fn run(connection: &Connection, arguments: &StandbyArguments) -> CommandResult {
    let StandbyArguments { target, off } = arguments;
    let action = format!("{} a standby for `{}`", if *off { "remove" } else { "add" }, target.application);
    let ApplicationService { application, service } = find(connection, target, &action).await?;
    let name = &service.name;

    let body = StandbyRequest { wanted: !off };
    connection.change(&SET, (application.id, name.clone()), &body, &action).await?;
    let mut progress = StandbyProgress::default();
    let has_ended = |service: &ServiceView| progress.has_ended(service.standby.as_ref(), Instant::now());
    let standby = wait_until(connection, ServiceRef::new(application.id, name), &action, has_ended).await?.standby;

    if let Some(standby) = &standby
        && !standby.has_copy()
        && let Some(reason) = standby.trouble.clone()
    {
        let next = "the cluster keeps trying, and `pm service show` has the progress";
        return Err(CommandError::failed(action, reason).next(next));
    }

    connection.print(&json!({ "standby": standby }), |_| match &standby {
        Some(standby) => format!("`{name}` has a standby: {}.", standby.summary),
        None => format!("`{name}` has no standby now."),
    })
}

#[cfg(test)]
mod tests {
    use common::id::NodeId;

    use super::*;

    fn joining(problem: Option<&str>) -> StandbyView {
        StandbyView {
            primary: NodeId(1),
            node: None,
            is_in_sync: false,
            at: None,
            awaits_takeover: false,
            summary: String::new(),
            trouble: problem.map(str::to_owned),
        }
    }

    #[test]
    fn primary_that_is_silent_for_a_moment_does_not_fail_the_command() {
        let silent = Some("the primary does not respond to the leader");
        let start = Instant::now();
        let mut progress = StandbyProgress::default();

        let ended = [(0, silent), (4, None), (10, silent), (20, silent), (25, silent)]
            .map(|(second, problem)| progress.has_ended(Some(&joining(problem)), start + Duration::from_secs(second)));

        assert_eq!(ended, [false, false, false, false, true]);
    }
}
