//! Describes data that exists on one node only.

use common::api::nodes::StoredData;
use common::id::WorkspaceStub;
use common::workspace::DEFAULT_WORKSPACE;

/// The flag that a command needs for an application outside the default workspace.
pub(crate) fn workspace_flag(workspace: &WorkspaceStub) -> String {
    match workspace.as_str() {
        DEFAULT_WORKSPACE => String::new(),
        stub => format!(" --workspace {stub}"),
    }
}

/// Names the data of a service, such as "`db` of `shop` in workspace `staging`".
pub(crate) fn describe_data(data: &StoredData) -> String {
    format!("`{}` of `{}` in workspace `{}`", data.service, data.application, data.workspace)
}
