//! `pm open`: opens an application in the user's browser.

use clap::Args;
use common::api::rules::{CREATE_TICKET, EntryRequest, VIEW};
use common::id::{ApplicationId, ApplicationName, VersionNumber};

use crate::connection::Connection;
use crate::error::{CommandError, CommandResult};
use crate::terminal::browser;
use crate::terminal::suggestion::application_argument;

/// Arguments of `pm open`.
#[derive(Debug, Args)]
pub(crate) struct OpenArguments {
    /// The application.
    application: ApplicationName,
    /// Open another release than the current one, with a link that signs you in for an hour.
    #[arg(long, value_parser = crate::terminal::value::release)]
    release: Option<VersionNumber>,
}

/// Prints the application's first URL, and opens it if there is a browser.
pub(crate) async fn run(connection: &Connection, arguments: &OpenArguments) -> CommandResult {
    let view = connection.application(&arguments.application).await?;
    let other_release = arguments.release.filter(|release| view.current != Some(*release));
    let (action, urls) = match other_release {
        Some(release) => {
            let version = view.versions.iter().find(|version| version.number == release);
            let urls = version.map(|version| version.urls.clone()).unwrap_or_default();
            (format!("open release {release} of `{}`", view.name), urls)
        }
        None => (format!("open `{}`", view.name), view.urls.clone()),
    };
    let Some(url) = urls.into_iter().find(|url| url.starts_with("http") && !url.contains('*')) else {
        let next = format!("`pm status {}` shows what runs", application_argument(&view));
        return Err(CommandError::failed(action, "it has no web address").next(next));
    };

    let needs_link = other_release.is_some() || connection.get(&VIEW, view.id, &action).await?.has_installer;
    let url = if needs_link { create_link(connection, view.id, &url, &action).await? } else { url };

    if browser::is_available() && !connection.output.is_json() {
        browser::open(&url);
    }
    let result = serde_json::json!({ "url": url });
    connection.print(&result, |_| url.clone())
}

/// A link that signs its visitor in, and then redirects to `url`.
async fn create_link(
    connection: &Connection,
    application: ApplicationId,
    url: &str,
    action: &str,
) -> CommandResult<String> {
    let origin = url.trim_end_matches('/').to_owned();
    let request = EntryRequest { application, origin, next: "/".to_owned(), state: None };
    Ok(connection.change(&CREATE_TICKET, (), &request, action).await?.url)
}
