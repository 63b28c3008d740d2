//! `pm service standby`: adds or removes the standby of a service, and chooses whether it takes over by itself.

use std::time::{Duration, Instant};

use clap::Args;
use common::api::applications::ServiceView;
use common::api::standby::{CHOOSE_TAKEOVER, SET, StandbyRequest, StandbyView, TakeoverChoice};
use serde_json::json;

use super::orders::{ApplicationService, ServiceRef, wait_until};
use super::{ServiceTarget, find};
use crate::connection::Connection;
use crate::error::{CommandError, CommandResult};

/// The time for which the command tolerates a problem. On a busy machine, a server can miss its checks for a few
/// seconds. The cluster reports that as a problem until the server responds again.
const PROBLEM_PERSISTS: Duration = Duration::from_secs(15);

/// The price of a standby that takes over by itself.
const AUTOMATIC_WARNING: &str = "If its machine fails or is cut off, up to a minute of writes can be lost: uploads \
    disappear, and finished jobs may run again. The old machine's data is kept as a backup when it returns.\n\
    A machine that reaches neither the standby nor the leader stops the service. `--manual` turns this off.";

/// Arguments of `pm service standby`.
#[derive(Debug, Args)]
pub(crate) struct StandbyArguments {
    #[command(flatten)]
    target: ServiceTarget,
    /// Remove the standby.
    #[arg(long)]
    off: bool,
    /// Let the standby take over by itself, which can lose up to a minute of writes.
    #[arg(long, conflicts_with_all = ["off", "manual"])]
    automatic: bool,
    /// Let the standby wait for `pm service takeover` again, as it does by default.
    #[arg(long, conflicts_with = "off")]
    manual: bool,
}

/// Follows the views of a standby that is being added or removed.
#[derive(Debug, Default)]
struct StandbyProgress {
    /// Since when the standby has had a problem without interruption.
    problem_since: Option<Instant>,
}

impl StandbyProgress {
    /// True if the standby is gone or ready, or if a problem has lasted too long to wait for that.
    fn has_ended(&mut self, standby: Option<&StandbyView>, now: Instant) -> bool {
        let Some(standby) = standby else { return true };
        if is_ready(standby) {
            return true;
        }
        if problem(standby).is_none() {
            self.problem_since = None;
            return false;
        }

        now.duration_since(*self.problem_since.get_or_insert(now)) >= PROBLEM_PERSISTS
    }
}

/// True if a standby has its copy, and its fence if it is to take over by itself.
fn is_ready(standby: &StandbyView) -> bool {
    standby.has_copy() && standby.automatic.as_ref().is_none_or(|automatic| automatic.is_fenced)
}

/// The reason why a standby is not getting ready. A first copy may take long, but its fence takes only seconds.
fn problem(standby: &StandbyView) -> Option<&String> {
    if !standby.has_copy() {
        return standby.trouble.as_ref();
    }
    standby.automatic.as_ref()?.obstacle.as_ref()
}

/// The advice for a standby that is not getting ready.
fn next_step(standby: &StandbyView) -> String {
    match standby.automatic.as_ref().and_then(|automatic| automatic.remedy.as_ref()) {
        Some(command) => format!(
            "run `{command}`, and then this command again. If the problem remains, the machine has no sandboxes: \
             `pm node show {}` says what it lacks",
            standby.primary
        ),
        None => "the cluster keeps trying, and `pm service show` has the progress".to_owned(),
    }
}

/// Adds or removes a standby. Waits until a new standby is ready.
pub(super) async fn run(connection: &Connection, arguments: &StandbyArguments) -> CommandResult {
    let StandbyArguments { target, off, automatic, manual } = arguments;
    let action = match (off, automatic) {
        (true, _) => format!("remove a standby for `{}`", target.application),
        (_, true) => format!("turn on automatic takeovers for `{}`", target.application),
        _ => format!("add a standby for `{}`", target.application),
    };
    let ApplicationService { application, service } = find(connection, target, &action).await?;
    let name = &service.name;

    let names = (application.id, name.clone());
    if *automatic || *manual {
        connection.change(&CHOOSE_TAKEOVER, names, &TakeoverChoice { automatic: *automatic }, &action).await?;
    } else {
        connection.change(&SET, names, &StandbyRequest { wanted: !off }, &action).await?;
    }

    let mut progress = StandbyProgress::default();
    let has_ended = |service: &ServiceView| progress.has_ended(service.standby.as_ref(), Instant::now());
    let standby = wait_until(connection, ServiceRef::new(application.id, name), &action, has_ended).await?.standby;

    if let Some(standby) = &standby
        && !is_ready(standby)
        && let Some(reason) = problem(standby).cloned()
    {
        return Err(CommandError::failed(action, reason).next(next_step(standby)));
    }

    connection.print(&json!({ "standby": standby }), |_| match &standby {
        Some(standby) if standby.automatic.is_some() => {
            format!("`{name}` has a standby: {}.\n{AUTOMATIC_WARNING}", standby.summary)
        }
        Some(standby) => format!("`{name}` has a standby: {}.", standby.summary),
        None => format!("`{name}` has no standby now."),
    })
}

#[cfg(test)]
mod tests {
    use common::api::standby::AutomaticTakeover;
    use common::id::NodeId;

    use super::*;

    fn joining(problem: Option<&str>) -> StandbyView {
        StandbyView {
            primary: NodeId(1),
            node: None,
            is_in_sync: false,
            at: None,
            awaits_takeover: false,
            automatic: None,
            summary: String::new(),
            trouble: problem.map(str::to_owned),
        }
    }

    #[test]
    fn processes_that_cannot_be_fenced_off_get_their_remedy_instead_of_more_waiting() {
        let remedy = Some("pm service restart shop queue".to_owned());
        let automatic = Some(AutomaticTakeover { is_fenced: false, obstacle: None, remedy });

        let advice = next_step(&StandbyView { automatic, ..joining(None) });

        assert!(advice.starts_with("run `pm service restart shop queue`"), "{advice}");
        assert!(next_step(&joining(None)).starts_with("the cluster keeps trying"));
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
