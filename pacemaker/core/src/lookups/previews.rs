//! The original and the home workspace of a preview, and the private servers that run in a stopped application.

pub mod roles;

use common::api::definitions::Stopped;
use common::application::InstanceTypeSpec;
use common::id::{ApplicationId, WorkspaceId};
use common::job::StepName;
use common::protocol::Feature;
use common::workspace::{PREVIEW_OF, Workspace};

use crate::records::applications::queries::is_background;
use crate::records::applications::{Application, Version};
use crate::records::jobs::JobRecord;
use crate::records::outcome::Rejection;
use crate::replay::ReplayRule;
use crate::state::State;

/// The application that `application` is a preview of.
pub fn preview_source<'a>(state: &'a State, application: &Application) -> Option<&'a Application> {
    let tag = state.workspaces.get(&application.workspace)?.tags.get(PREVIEW_OF)?;
    state.applications.get(&ApplicationId(tag.as_u64()?))
}

/// The application whose pull request `application` runs. Users can deploy other applications next to a preview.
pub fn original_of<'a>(state: &'a State, application: &Application) -> Option<&'a Application> {
    preview_source(state, application).filter(|original| original.name == application.name)
}

/// True for a preview, which has no archive and no scheduled backups: they could keep data from before its scrubbing,
/// and the preview is deleted with its pull request anyway. A protected application is never deleted like that.
pub fn is_disposable(state: &State, application: &Application) -> bool {
    state.supports(Feature::PreviewsWithoutBackups)
        && application.protection.is_none()
        && (original_of(state, application).is_some() || is_orphan(state, application))
}

/// True for a preview or a template whose original was deleted. The leader is about to delete it too.
pub fn is_orphan(state: &State, application: &Application) -> bool {
    let is_tagged = state.workspaces.get(&application.workspace).is_some_and(|own| own.tags.contains_key(PREVIEW_OF));
    state.supports(Feature::SafePreviews) && is_tagged && preview_source(state, application).is_none()
}

/// Refuses to copy the data of a preview while it is still the original's.
pub(crate) fn check_data_may_leave(state: &State, application: &Application) -> Result<(), Rejection> {
    if !state.supports(Feature::PreviewsWithoutBackups) {
        return Ok(());
    }
    application.check_scrubbed()
}

/// The workspace whose variables and secrets an application gets. A preview gets the harmless ones as settings.
pub fn variables_workspace(state: &State, application: &Application) -> WorkspaceId {
    if state.supports(Feature::SafePreviews) { application.workspace } else { home_of(state, application.workspace) }
}

/// The workspace whose policy and limits apply to an application: for a preview, its original's.
pub fn home_workspace<'a>(state: &'a State, application: &Application) -> Option<&'a Workspace> {
    state.workspaces.get(&home_of(state, application.workspace))
}

/// The workspace of the original if `workspace` belongs to a preview, and otherwise `workspace` itself.
pub fn home_of(state: &State, workspace: WorkspaceId) -> WorkspaceId {
    if !state.follows(ReplayRule::Previews) {
        return workspace;
    }

    let tag = state.workspaces.get(&workspace).and_then(|record| record.tags.get(PREVIEW_OF)?.as_u64());
    let original = tag.and_then(|id| state.applications.get(&ApplicationId(id)));
    original.map_or(workspace, |original| original.workspace)
}

/// True for a private server, such as a database, that the scrubbing command of a preview may need now.
pub fn serves_scrub(state: &State, application: &Application, version: &Version, spec: &InstanceTypeSpec) -> bool {
    application.stopped == Some(Stopped::Unscrubbed)
        && state.follows(ReplayRule::PrivateServers)
        && state.running_job(application).and_then(JobRecord::step) == Some(StepName::Release)
        && application.is_private_server(version, spec)
}

/// True for a private image, such as a database, without which the rest of a stopped application cannot run.
pub(crate) fn runs_although_stopped(
    state: &State,
    application: &Application,
    version: &Version,
    spec: &InstanceTypeSpec,
) -> bool {
    let is_needed = application.stopped == Some(Stopped::Background)
        && state.follows(ReplayRule::PrivateServers)
        && spec.runtime.image().is_some()
        && !is_background(version, spec);
    is_needed || serves_scrub(state, application, version, spec)
}
