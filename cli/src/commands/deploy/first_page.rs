//! Advice after the first deployment of a project without a manifest, whose settings `pm` had to guess.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use reqwest::redirect::Policy;
use reqwest::{Client, StatusCode, Url};

use super::DeployOutput;
use crate::connection::Connection;
use crate::error::CommandError;
use crate::terminal::suggestion::with_workspace;

/// The longest wait for the page. A slower one is not necessarily broken.
const TIMEOUT: Duration = Duration::from_secs(3);

/// Adds the usual remedy if the program that `pm` chose for a new application does not start.
pub(super) fn suggest_procfile(error: CommandError) -> CommandError {
    if !error.reason.starts_with("step `healthy`") {
        return error;
    }
    let rest = error
        .next
        .as_ref()
        .map_or_else(String::new, |next| format!(". {next}"));
    error.next(format!(
        "if the command above is not the server, write a Procfile with `web: COMMAND`{rest}"
    ))
}

/// Warns if the application listens, but fails its first request, for example because its tables are missing.
pub(super) async fn warn_of_errors(connection: &Connection, deployed: &DeployOutput) {
    let Some(url) = deployed
        .urls
        .first()
        .filter(|_| !connection.output.is_json())
    else {
        return;
    };
    // Django refuses unknown hostnames with 400.
    let is_failure =
        |status: &StatusCode| status.is_server_error() || *status == StatusCode::BAD_REQUEST;
    if let Some(status) = status_of(url).await.filter(is_failure) {
        let application = with_workspace(deployed.application.as_str(), &connection.workspace);
        connection.inform(&format!(
            "warning: {url} responds with {status}: `pm logs {application}` should say why"
        ));
    }
}

/// The status of a page; none if this machine cannot reach it.
async fn status_of(url: &str) -> Option<StatusCode> {
    let url = Url::parse(url).ok()?;
    let mut client = Client::builder().timeout(TIMEOUT).redirect(Policy::none());
    if let Some(host) = url.host_str().filter(|host| host.ends_with(".localhost")) {
        client = client
            .no_proxy()
            .resolve(host, SocketAddr::from((Ipv4Addr::LOCALHOST, 0)));
    }
    Some(client.build().ok()?.get(url).send().await.ok()?.status())
}
