//! `pm open`: opens an application in the user's browser.

use clap::Args;
use common::id::ApplicationName;

use crate::connection::Connection;
use crate::error::{CommandError, CommandResult};
use crate::terminal::browser;
use crate::terminal::suggestion::application_argument;

/// Arguments of `pm open`.
#[derive(Debug, Args)]
pub(crate) struct OpenArguments {
    /// The application.
    application: ApplicationName,
}

/// Prints the application's first URL, and opens it if there is a browser.
pub(crate) async fn run(connection: &Connection, arguments: &OpenArguments) -> CommandResult {
    let view = connection.application(&arguments.application).await?;
    let Some(url) = view.urls.iter().find(|url| url.starts_with("http") && !url.contains('*')) else {
        let action = format!("open `{}`", view.name);
        let next = format!("`pm status {}` shows what runs", application_argument(&view));
        return Err(CommandError::failed(action, "it has no web address").next(next));
    };

    if browser::is_available() && !connection.output.is_json() {
        browser::open(url);
    }
    let result = serde_json::json!({ "url": url });
    connection.print(&result, |_| url.clone())
}
