//! The points that a change needs, judged by its effects on a copy of the state and not by its endpoint.

use std::collections::BTreeMap;

use common::api::workspaces::WorkspaceChange;
use common::id::{ApplicationId, ChannelId, WorkspaceStub};
use common::job::{JobKind, StepName};
use pacemaker_core::definition::compare;
use pacemaker_core::lookups::definitions::{self, definition_of};
use pacemaker_core::lookups::scopes;
use pacemaker_core::procedures::returning;
use pacemaker_core::protection::plan::PointDepth;
use pacemaker_core::records::applications::Application;
use pacemaker_core::records::definitions::{Code, Definition};
use pacemaker_core::records::users::Scope;
use pacemaker_core::{State, protection};

use crate::protection::protected_within_reach;

/// The point that a change needs for one application.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NeededPoint {
    /// The data that the point must have.
    pub depth: PointDepth,
    /// The change in a user's words; none if the definition does not show it.
    pub summary: Option<String>,
}

/// True if other programs run with the data, or run at other times.
fn runs_other_programs(before: &Definition, wanted: &Definition) -> bool {
    let content = |code: &Code| (code.id(), code.package.clone());

    before.code.as_ref().map(content) != wanted.code.as_ref().map(content)
        || wanted.types().any(|new| before.types().all(|old| (&old.name, &old.runtime) != (&new.name, &new.runtime)))
        || wanted.crons.iter().any(|(key, cron)| before.crons.get(key) != Some(cron))
}

fn summarize(before: &Definition, wanted: &Definition) -> Option<String> {
    let is_new = |code: &&Code| before.code.as_ref().is_none_or(|old| old.source != code.source);
    match wanted.code.as_ref().filter(is_new).map(|code| &code.revision) {
        Some(Some(revision)) => Some(format!("deployed commit {:.8}", revision.commit)),
        Some(None) => Some("deployed other code".to_owned()),
        None => (before != wanted).then(|| compare::summarize(before, wanted)),
    }
}

/// The points that are needed before `state` becomes `after`, by their protected applications.
pub fn points_before(state: &State, after: &State) -> BTreeMap<ApplicationId, NeededPoint> {
    let mut points = BTreeMap::new();
    for new in after.applications().values().filter(|new| new.changed > state.applied() || new.protection.is_some()) {
        let old = state.applications().get(&new.id);
        let Some(point) = old.and_then(|old| point_before(state, old, after, new)) else {
            continue;
        };

        for id in protected_within_reach(after, new.id) {
            if id == new.id {
                points.insert(id, point.clone());
            } else if point.depth == PointDepth::Exact {
                // The lender's point can only rewind the data, which would not undo a setting of the borrower.
                let summary = Some(format!("changed `{}`, which uses its data", new.name));
                points.entry(id).or_insert(NeededPoint { depth: PointDepth::Exact, summary });
            }
        }
    }

    points
}

fn point_before(state: &State, old: &Application, after: &State, new: &Application) -> Option<NeededPoint> {
    let new_job = after
        .running_job(new)
        .map(|record| &record.job)
        .filter(|job| Some(job.id) != old.job && ![JobKind::Stop, JobKind::Deregister].contains(&job.kind));
    let new_canary = new.rules.trial.filter(|trial| old.rules.trial != Some(*trial));
    let started_version = new_job
        .map(|job| job.version_number)
        .or_else(|| new_canary.map(|trial| trial.version))
        .and_then(|number| new.versions.get(&number));

    let before = definition_of(state, old);
    let mut wanted = definition_of(after, new);
    if let Some(version) = started_version {
        wanted = definitions::rolled_back(wanted, version);
    }

    let new_return = if old.procedure.is_none() { definitions::return_of(after, new) } else { None };
    let begins_transfer = after.transfers().contains_key(&new.id) && !state.transfers().contains_key(&new.id);
    let replaces_data = new_return.is_some_and(returning::restores_data) || begins_transfer;
    // A setting runs the release commands too, but on data that they have already migrated.
    let migrates = wanted.services.iter().any(|service| !before.services.contains(service))
        && new_job.is_some_and(|job| job.steps.iter().any(|step| step.name == StepName::Release));

    let depth = if replaces_data || migrates || runs_other_programs(&before, &wanted) {
        PointDepth::Exact
    } else if started_version.is_some() {
        PointDepth::Recent
    } else if before != wanted {
        PointDepth::Definition
    } else {
        return None;
    };

    let summary = new_return.map(|work| format!("returned to point {}", work.point));
    Some(NeededPoint { depth, summary: summary.or_else(|| summarize(&before, &wanted)) })
}

/// A protected application that would lose a value of its workspace. No undo could give it back for good, because
/// that would change what the other applications get.
pub fn loses_workspace_value(state: &State, stub: &WorkspaceStub, change: &WorkspaceChange) -> Option<ApplicationId> {
    let workspace = state.workspace_by_stub(stub)?;
    let is_lost = |(name, value)| {
        workspace.secrets.contains(name) || workspace.variables.get(name).is_some_and(|old| Some(old) != value)
    };

    let variables = change.variables.iter().map(|(name, value)| (name, value.as_ref()));
    let mut changed_values = variables.chain(change.secrets.keys().map(|name| (name, None)));
    let protected = protection::protected(state).find(|application| application.workspace == workspace.id)?;
    changed_values.any(is_lost).then_some(protected.id)
}

/// A protected application whose approvals are announced on this channel, if it is shared or is an approver's.
pub fn announced_on(state: &State, id: ChannelId) -> Option<ApplicationId> {
    let channel = &state.notifications().channels.get(&id)?.subscription;
    let reaches_approver = channel.user.as_ref().is_none_or(|user| protection::is_approver(state, user));
    protection::protected(state)
        .map(|application| application.id)
        .find(|id| reaches_approver && scopes::covers(state, channel.scope, Scope::Application(*id)))
}
