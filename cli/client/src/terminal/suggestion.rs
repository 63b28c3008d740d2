//! Arguments and commands that messages suggest. A user can paste them into a shell.
//!
//! Several workspaces may have an application of the same name, so a suggestion names the workspace.

use common::api::ApplicationView;
use common::id::WorkspaceStub;
use common::workspace::DEFAULT_WORKSPACE;

/// An application as an argument: with its workspace, unless that is the default workspace.
pub(crate) fn application_argument(view: &ApplicationView) -> String {
    with_workspace(&view.name, &view.workspace)
}

/// The name of an application as an argument: with its workspace, unless that is the default workspace.
pub fn with_workspace(application: &str, workspace: &WorkspaceStub) -> String {
    match workspace.as_str() {
        DEFAULT_WORKSPACE => application.to_owned(),
        workspace => format!("{application} --workspace {workspace}"),
    }
}

/// A command that does not ask for confirmation. It names the default workspace too, because `PM_WORKSPACE` may select
/// another workspace where the command is pasted.
pub(crate) fn command_with_yes(command: &str, workspace: &WorkspaceStub) -> String {
    format!("pm {command} --yes --workspace {workspace}")
}

#[cfg(test)]
mod tests {
    use common::text::shell_word;

    use super::*;

    #[test]
    fn arguments_with_shell_metacharacters_are_quoted() {
        assert_eq!(shell_word("web/clean-up"), "web/clean-up");
        assert_eq!(shell_word("a b"), "'a b'");
        assert_eq!(shell_word("it's $(x)"), r"'it'\''s $(x)'");
        assert_eq!(shell_word(""), "''");
    }

    #[test]
    fn suggestions_name_the_workspace() {
        let [default, live] = [DEFAULT_WORKSPACE, "live"].map(|stub| WorkspaceStub::parse(stub).unwrap());

        assert_eq!(with_workspace("shop", &default), "shop");
        assert_eq!(with_workspace("shop", &live), "shop --workspace live");
        for workspace in [default, live] {
            let command = command_with_yes("app delete shop", &workspace);
            assert_eq!(command, format!("pm app delete shop --yes --workspace {workspace}"));
        }
    }
}
