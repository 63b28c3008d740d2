//! The workspaces that the cluster makes for the previews of an application, and their names.

use common::id::{ApplicationId, ApplicationName, WorkspaceId, WorkspaceStub};
use common::protocol::Feature;
use common::workspace::{DEFAULT_WORKSPACE, PREVIEW_OF};

use crate::records::applications::Application;
use crate::state::State;

/// The longest name of a workspace in hostnames.
const LABEL_MAX_BYTES: usize = 63;

/// The purpose of such a workspace, and the number in its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PreviewRole {
    /// It runs a pull request.
    PullRequest(u64),
    /// It has a template.
    Template(u64),
    /// It has production's real data while that is scrubbed for a template.
    Scrubbing(u64),
}

impl PreviewRole {
    /// The workspace with this role: `shop-pr-12`, or `shop-test-pr-12` for the application in workspace `test`.
    pub fn workspace(self, state: &State, original: &Application) -> Option<WorkspaceStub> {
        self.name(&original.name, &state.workspaces.get(&original.workspace)?.stub)
    }

    /// The application that has this role for an original.
    pub fn application<'a>(self, state: &'a State, original: &Application) -> Option<&'a Application> {
        let application = state.deployed_to(&self.workspace(state, original)?, &original.name)?;
        let (owner, _) = role_of(state, application.workspace)?;
        (owner.id == original.id).then_some(application)
    }

    fn name(self, name: &ApplicationName, home: &WorkspaceStub) -> Option<WorkspaceStub> {
        let ending = match self {
            Self::PullRequest(number) => format!("pr-{number}"),
            Self::Template(number) => format!("template-{number}"),
            Self::Scrubbing(number) => format!("scrub-{number}"),
        };
        let suffix = match home.as_str() {
            DEFAULT_WORKSPACE => format!("-{ending}"),
            workspace => format!("-{workspace}-{ending}"),
        };

        let letters = name.as_str().chars().take(LABEL_MAX_BYTES.saturating_sub(suffix.len()));
        let prefix: String = letters
            .map(|letter| if letter.is_ascii_alphanumeric() { letter.to_ascii_lowercase() } else { '-' })
            .collect();
        let stub = format!("{}{suffix}", prefix.trim_matches('-'));
        WorkspaceStub::parse(stub.trim_start_matches('-')).ok()
    }
}

/// The original for which the cluster has made a workspace, and the purpose of that workspace.
pub fn role_of(state: &State, workspace: WorkspaceId) -> Option<(&Application, PreviewRole)> {
    let workspace = state.workspaces.get(&workspace)?;
    let original = state.applications.get(&ApplicationId(workspace.tags.get(PREVIEW_OF)?.as_u64()?))?;

    let number = workspace.stub.as_str().rsplit_once('-')?.1.parse().ok()?;
    let roles = [PreviewRole::PullRequest(number), PreviewRole::Template(number), PreviewRole::Scrubbing(number)];
    let role = roles.into_iter().find(|role| role.workspace(state, original).as_ref() == Some(&workspace.stub))?;
    Some((original, role))
}

/// The original and the number of the pull request that an application runs.
pub fn pull_request_of<'a>(state: &'a State, application: &Application) -> Option<(&'a Application, u64)> {
    match role_of(state, application.workspace)? {
        (original, PreviewRole::PullRequest(number)) if original.name == application.name => Some((original, number)),
        _ => None,
    }
}

/// The original of a template.
pub fn original_of_template<'a>(state: &'a State, application: &Application) -> Option<&'a Application> {
    match role_of(state, application.workspace)? {
        (original, PreviewRole::Template(_)) if original.name == application.name => Some(original),
        _ => None,
    }
}

/// The original of a preview, of a template, or of the copy in which a template is rehearsed. None of them has anything
/// of production's that the others may not have.
pub fn previewed_original<'a>(state: &'a State, application: &Application) -> Option<&'a Application> {
    let rehearsed = application.copy_of.and_then(|id| state.applications.get(&id)).unwrap_or(application);
    match role_of(state, rehearsed.workspace)? {
        (original, PreviewRole::PullRequest(_) | PreviewRole::Template(_)) => Some(original),
        (_, PreviewRole::Scrubbing(_)) => None,
    }
}

/// The last template that was completed for an original, unless its package and its cache may contain a secret that is
/// no longer shared.
pub fn last_template<'a>(state: &'a State, original: &Application) -> Option<&'a Application> {
    let template = original.preview_records.template.as_ref()?;
    if !template.inputs.shared.is_subset(&original.previews.options.shared) {
        return None;
    }
    PreviewRole::Template(template.number).application(state, original)
}

/// True for an application that gets production's real data for a scrubbing, and so must have no way out.
pub(crate) fn is_for_scrubbing(state: &State, application: &Application) -> bool {
    state.supports(Feature::SafePreviews)
        && matches!(role_of(state, application.workspace), Some((_, PreviewRole::Scrubbing(_))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn preview_workspace_names_are_valid_dns_labels() {
        let preview_name = |name: &str, workspace: &str| {
            let name = ApplicationName::parse(name).unwrap();
            let workspace = WorkspaceStub::parse(workspace).unwrap();
            PreviewRole::PullRequest(12).name(&name, &workspace).unwrap().to_string()
        };

        assert_eq!(preview_name("shop", "default"), "shop-pr-12");
        assert_eq!(preview_name("My.Shop", "test"), "my-shop-test-pr-12");
        assert!(preview_name(&"a".repeat(60), "test").len() <= LABEL_MAX_BYTES);
    }
}
