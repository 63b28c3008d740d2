//! Applications may have settings and services before their first deployment, so a misspelled name looks like a new
//! application.

use common::api::ApplicationView;
use common::id::ApplicationName;
use common::manifest::nearest;

use crate::connection::Connection;
use crate::terminal::suggestion::with_workspace;

/// Warns that an application does not exist yet, suggests a similar name, and says how to undo the change that
/// follows.
///
/// This never refuses or asks: scripts prepare applications in this way, and `shop-2` resembles `shop-1`.
pub(crate) async fn warn_if_new(connection: &Connection, name: &ApplicationName) {
    let workspace = &connection.workspace;
    let list = async |name: Option<&ApplicationName>| {
        let name = name.map(ApplicationName::as_str);
        // If the applications cannot be listed, the change that follows reports the error.
        connection.client.applications(Some(workspace), name).await.ok()
    };
    let is_match = |view: &ApplicationView| name.is_same(&view.name);

    if list(Some(name)).await.is_none_or(|views| views.iter().any(is_match)) {
        return;
    }
    let Some(applications) = list(None).await.filter(|views| !views.iter().any(is_match)) else {
        return;
    };

    let names = applications.iter().map(|view| view.name.as_str());
    let suggestion = nearest(name.as_str(), names).map_or_else(String::new, |suggestion| {
        let application_argument = with_workspace(name.as_str(), workspace);
        format!(" Did you mean `{suggestion}`? Then undo this with `pm app delete {application_argument}`.")
    });
    connection.inform(&format!("There is no application `{name}` in workspace `{workspace}` yet.{suggestion}"));
}
