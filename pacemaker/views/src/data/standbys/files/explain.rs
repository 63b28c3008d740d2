//! Explains the standby of files: in `pm service show`, `pm why`, the cluster's status and notifications.

use common::api::standby::{AutomaticTakeover, StandbyView};
use common::id::{ApplicationId, NodeId, ServiceName};
use common::time::{Span, Timestamp};
use pacemaker_core::State;
use pacemaker_core::limits::STANDBY_AGE_MAX;
use pacemaker_core::lookups::automatic_takeovers::{self, ObstacleCause, TakeoverObstacle, current_fence};
use pacemaker_core::lookups::data_owners;
use pacemaker_core::lookups::managed_servers::restart_command;
use pacemaker_core::lookups::takeovers::{self, check_takeover, takeover_advice, takeover_command};
use pacemaker_core::records::applications::Application;
use pacemaker_core::records::replication::FencePhase;

/// The problem of a standby of files.
pub(crate) struct StandbyProblem {
    /// The cause of its alert.
    pub(crate) cause: &'static str,
    /// The summary of its alert.
    pub(crate) summary: &'static str,
    /// The sentences that explain it.
    pub(crate) text: String,
}

/// The standby of an application's files, if one is wanted. Without `now`, its copy counts as young enough.
pub(crate) fn file_standby_view(state: &State, owner: &Application, now: Option<Timestamp>) -> Option<StandbyView> {
    let record = &owner.file_standby;
    if !record.is_wanted {
        return None;
    }
    let primary = owner.data_node?;

    let mut parts = vec![format!("the live data is on {}", state.describe_node(primary))];
    if let Some((copy, at)) = record.complete {
        parts.push(format!("its standby on {} has all writes before {at}", state.describe_node(copy.node)));
    }
    match (record.target, record.complete) {
        (None, None) => parts.push("it has no standby yet".to_owned()),
        (Some(target), complete) if complete.is_none_or(|(copy, _)| copy != target) => {
            parts.push(format!("{} is getting its first copy", state.describe_node(target.node)));
        }
        _ => {}
    }
    for node in record.former.keys() {
        parts.push(format!("the old data on {} has not been kept as a backup yet", state.describe_node(*node)));
    }

    let automatic = automatic_takeover(state, owner, now);
    parts.extend(automatic.as_ref().map(|automatic| match &automatic.obstacle {
        None if record.trouble.is_some() => {
            format!("it takes over by itself while its copy is at most {} old", STANDBY_AGE_MAX.rounded())
        }
        None => "it takes over by itself".to_owned(),
        Some(obstacle) => format!("it cannot take over by itself now, because {obstacle}"),
    }));

    Some(StandbyView {
        primary,
        node: record.complete.map(|(copy, _)| copy).or(record.target).map(|copy| copy.node),
        is_in_sync: false,
        at: record.complete.map(|(_, at)| at),
        awaits_takeover: check_takeover(state, owner).is_ok(),
        automatic,
        summary: parts.join("; "),
        trouble: takeovers::describe_last_copy(state, owner).or_else(|| record.trouble.clone()),
    })
}

/// The state of a standby that may take over by itself.
fn automatic_takeover(state: &State, owner: &Application, now: Option<Timestamp>) -> Option<AutomaticTakeover> {
    if !owner.file_standby.is_automatic {
        return None;
    }

    let is_fenced = current_fence(owner)
        .is_some_and(|fence| matches!(fence.phase, FencePhase::Armed | FencePhase::Revoked | FencePhase::Expired));
    let remedy = fence_remedy(state, owner);
    let obstacle = match data_owners::service_with_files(state, owner.id) {
        // The obstacle of another service may come first, but would not explain the remedy.
        Some((_, service)) if remedy.is_some() => {
            Some(TakeoverObstacle { service: service.clone(), cause: ObstacleCause::Unwatched })
        }
        _ => automatic_takeovers::obstacle(state, owner, now.unwrap_or_default()),
    };
    Some(AutomaticTakeover { is_fenced, obstacle: obstacle.as_ref().map(ToString::to_string), remedy })
}

/// The command that replaces the processes with an application's files, if they cannot be fenced off.
fn fence_remedy(state: &State, owner: &Application) -> Option<String> {
    if current_fence(owner)?.phase != FencePhase::Unwatched {
        return None;
    }

    // A release that is older than sandboxes gets none from a restart.
    if owner.current_version().is_some_and(|version| !version.has_sandbox) {
        return Some(format!("pm deploy --rebuild {}", state.application_argument(owner.id)));
    }
    Some(restart_command(state, owner))
}

/// The age of each complete copy, with the service that users know it by.
pub fn standby_ages(state: &State, now: Timestamp) -> impl Iterator<Item = (ApplicationId, &ServiceName, Span)> {
    state.applications().values().filter_map(move |owner| {
        let (_, at) = owner.file_standby.complete?;
        let (application, service) = data_owners::service_with_files(state, owner.id)?;
        Some((application, service, now.since(at)))
    })
}

/// One sentence for each standby of files that the loss of a node concerns.
pub fn standbys_after_losing(state: &State, node: NodeId, now: Timestamp) -> Vec<String> {
    state
        .applications()
        .values()
        .filter_map(|owner| {
            let (copy, at) = owner.file_standby.complete?;
            let (application, service) = data_owners::service_with_files(state, owner.id)?;
            let name = format!("`{service}` of `{}`", state.application_argument(application));
            if copy.node == node {
                return Some(format!("{name} would have no standby until another node has a copy."));
            }

            if owner.data_node != Some(node) {
                return None;
            }

            let command = takeover_command(state, owner.id)?;
            let standby = format!("standby on node {}", copy.node);
            let age = now.since(at).rounded();
            if !owner.file_standby.is_automatic {
                return Some(format!(
                    "{name} would wait for {command}. Its {standby} is {age} old. \
                     If you can afford to lose a minute of writes, \
                     `pm service standby {} {service} --automatic` saves you that step.",
                    state.application_argument(application)
                ));
            }

            Some(match automatic_takeovers::obstacle(state, owner, now) {
                None => format!(
                    "{name} would lose the writes of the last {age}: if the cluster still has a leader, \
                     its {standby} takes over by itself."
                ),
                Some(obstacle) => {
                    format!("{name} would wait for {command}, because {obstacle}. Its {standby} is {age} old.")
                }
            })
        })
        .collect()
}

/// The problem of a standby of files, if it has one.
pub(crate) fn file_standby_problem(state: &State, owner: &Application, now: Timestamp) -> Option<StandbyProblem> {
    let record = &owner.file_standby;
    if !record.is_wanted {
        return None;
    }

    let (application, service) = data_owners::service_with_files(state, owner.id)?;
    let name = format!("`{service}` of `{}`", state.application_argument(application));
    let age = record.complete.map(|(_, at)| now.since(at));

    let obstacle = if record.is_automatic { automatic_takeovers::obstacle(state, owner, now) } else { None };
    if let Some(advice) = takeover_advice(state, owner)
        && let Some(age) = age
    {
        let node = state.describe_node(owner.data_node?);
        let age = age.rounded();
        if record.is_automatic && obstacle.is_none() {
            let text = format!(
                "{name} is on {node}, which does not respond. Its standby is {age} old, \
                 and takes over by itself unless that machine still runs."
            );
            return Some(StandbyProblem { cause: "takeover", summary: "waits for a takeover", text });
        }

        let reason = obstacle.map(|obstacle| format!(", and does not take over by itself, because {obstacle}"));
        let reason = reason.unwrap_or_default();
        let text = format!(
            "{name} is on {node}, which does not respond. Its standby is {age} old{reason}. \
             Start that machine, or give up the later writes: {advice}."
        );
        return Some(StandbyProblem { cause: "takeover", summary: "waits for a takeover", text });
    }

    let problem = match age {
        Some(age) if age > STANDBY_AGE_MAX => format!("is {} old", age.rounded()),
        None if record.trouble.is_some() => "has no copy".to_owned(),
        _ => {
            let automatic = automatic_takeover(state, owner, Some(now))?;
            // The other obstacles pass by themselves, or are the problem of another standby.
            let is_lasting = obstacle
                .is_some_and(|obstacle| matches!(obstacle.cause, ObstacleCause::NotAllowed | ObstacleCause::Unwatched));
            if !is_lasting {
                return None;
            }

            let reason = automatic.obstacle?;
            let advice = automatic.remedy.map(|command| format!(" Run `{command}`.")).unwrap_or_default();
            let text = format!("The standby of {name} cannot take over by itself, because {reason}.{advice}");
            return Some(StandbyProblem { cause: "standby", summary: "cannot take over by itself", text });
        }
    };
    let reason = file_standby_view(state, owner, Some(now))?.trouble.map(|reason| format!(": {reason}"));
    let text = format!("The standby of {name} {problem}{}.", reason.unwrap_or_default());
    Some(StandbyProblem { cause: "standby", summary: "has a standby that is behind", text })
}

/// One text for each standby of files that is behind, or waits to take over.
pub fn problems_of_file_standbys(state: &State, now: Timestamp) -> Vec<String> {
    state
        .applications()
        .values()
        .filter_map(|owner| file_standby_problem(state, owner, now))
        .map(|problem| problem.text)
        .collect()
}
