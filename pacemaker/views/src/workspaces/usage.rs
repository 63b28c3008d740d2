//! Shows the resources that each application has used in a month, and finds the hours that are not recorded yet.

use common::api::usage::ApplicationUsage;
use common::id::{ApplicationId, WorkspaceId};
use common::time::{Span, Timestamp};
use pacemaker_core::State;
use pacemaker_core::records::users::Scope;
use pacemaker_core::workspaces::usage::{Amounts, HOUR, month_with};

/// The period that a cluster records retroactively if it has no records yet.
const INITIAL_LOOKBACK: Span = Span::seconds(2 * 3600);

/// The start of the first hour that is not recorded; none while nothing has been deployed.
pub fn unrecorded_since(state: &State, now: Timestamp) -> Option<Timestamp> {
    if state.usage().until.is_some() {
        return state.usage().until;
    }

    let first_deployed = state
        .applications()
        .values()
        .filter_map(|application| application.versions.values().next())
        .map(|version| version.created)
        .min()?;
    let start = first_deployed.max(now.before(INITIAL_LOOKBACK));
    let past_the_hour = Span(start.0.checked_rem(HOUR.0)?);
    Some(start.before(past_the_hour))
}

/// The usage in a month, including amounts that are not recorded yet. Each row has the scope that may see it.
pub fn usage_in(state: &State, month: &str, unrecorded: &Amounts) -> Vec<(Scope, ApplicationUsage)> {
    let scope = |id: ApplicationId, workspace: WorkspaceId| match state.applications().get(&id) {
        Some(_) => Scope::Application(id),
        None if state.workspace_records().contains_key(&workspace) => Scope::Workspace(workspace),
        None => Scope::Cluster,
    };

    month_with(state, month, unrecorded)
        .into_iter()
        .map(|(id, record)| (scope(id, record.workspace), record.usage))
        .collect()
}
