//! Uses what the first start of an application shows: gives it the port that it insists on, and names the remedy for
//! the usual failures.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use common::api::applications::RESTART;
use common::api::definitions::{SET, SetRequest};
use common::api::{ApplicationView, JobView};
use common::id::ApplicationName;
use common::job::JobFailure;
use pacemaker_client::LogPosition;
use project::Failed;
use reqwest::redirect::Policy;
use reqwest::{Client, StatusCode, Url};

use super::needs;
use crate::connection::Connection;
use crate::connection::follow::follow;
use crate::connection::queue::when_idle;
use crate::error::{CommandError, CommandResult, code};
use crate::older_clusters;
use crate::terminal::suggestion::typed_application;

/// The port of a program that reads PORT, but listens only on the loopback interface.
const ANY_PORT: u16 = 8080;
/// The longest wait for a page. A slower one is not necessarily broken.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The most redirects from the front page, which often leads to a login.
const REDIRECTS_MAX: usize = 3;
/// The part of a page that is read. Debug pages name the error at the top.
const PAGE_MAX_BYTES: usize = 256 * 1024;
/// The lines of an instance's log that are searched; enough for a few tracebacks.
const LOG_LINES: u32 = 200;

/// Starts a release that failed for its port again, in a network where it has that port. Other failures are returned.
pub(super) async fn retry_on_own_port(
    connection: &Connection,
    name: &ApplicationName,
    error: CommandError,
) -> CommandResult<JobView> {
    let Some(port) = error.failure.as_ref().and_then(own_port) else {
        return Err(error);
    };
    let (view, action) = (connection.application(name).await?, &error.action);
    let types = view
        .versions
        .first()
        .into_iter()
        .flat_map(|version| &version.instance_types);
    // In an own network, nothing else can have taken the port.
    if types
        .clone()
        .any(|one| one.port.is_some() || one.image.is_some())
    {
        return Err(error);
    }
    let request = SetRequest {
        values: [("port".to_owned(), Some(port.to_string()))].into(),
        ..SetRequest::default()
    };
    let set = async || connection.change(&SET, view.id, &request, action).await;
    if let Err(refusal) = when_idle(connection, name, set).await {
        connection.inform(&format!(
            "notice: could not set the port {port}: {}",
            refusal.reason
        ));
        return Err(error);
    }
    connection.inform(&format!(
        "notice: the application chooses its address itself, so it gets a network of its own, with port {port}; `pm set {} --unset port` undoes this",
        typed_application(&view)
    ));
    let started = connection.change(&RESTART, view.id, &(), action).await?;
    let mut view = follow(connection, started.job, action).await?;
    // The result is that of the deployment, whose plan the restart does not have.
    view.story = error.story.clone();
    Ok(view)
}

/// The port that a program insists on, or any port if it only needs a network of its own.
fn own_port(failure: &JobFailure) -> Option<u16> {
    let fields = if failure.fields.is_empty() {
        older_clusters::failure_fields(&failure.message)
    } else {
        failure.fields
    };
    let port = fields
        .other_port
        .or_else(|| project::fixed_port(&failure.output_tail));
    port.or_else(|| fields.is_on_loopback.then_some(ANY_PORT))
}

/// Puts the remedy first if the output of a failed deployment shows one.
pub(super) async fn explain(
    connection: &Connection,
    name: &ApplicationName,
    error: CommandError,
) -> CommandError {
    let output = format!("{}\n{}", error.reason, error.output);
    let view = if error.code == code::JOB_FAILED {
        connection.application(name).await.ok()
    } else {
        None
    };
    let Some(advice) = view.and_then(|view| diagnose(&view, &output)) else {
        return error;
    };
    let rest = error
        .next
        .as_ref()
        .map_or_else(String::new, |next| format!(". {next}"));
    error.next(format!("{advice}; then deploy again{rest}"))
}

/// Warns if the application listens, but fails its first request or is in debug mode.
pub(super) async fn check_front_page(
    connection: &Connection,
    name: &ApplicationName,
    urls: &[String],
) {
    let Some(url) = urls.first().filter(|_| !connection.output.is_json()) else {
        return;
    };
    let (Some((status, page)), Ok(view)) = (fetch(url).await, connection.application(name).await)
    else {
        return;
    };
    // Django refuses unknown hostnames with 400, and Rails with 403.
    if status.is_server_error()
        || [StatusCode::BAD_REQUEST, StatusCode::FORBIDDEN].contains(&status)
    {
        let advice = diagnose(&view, &format!("{page}\n{}", logs(connection, &view).await));
        let usual = || {
            (status != StatusCode::FORBIDDEN)
                .then(|| format!("`pm logs {}` should say why", typed_application(&view)))
        };
        if let Some(advice) = advice.or_else(usual) {
            connection.warn(format!("{url} responds with {status}: {advice}"));
        }
    }
    let missing = fetch(&format!("{url}no-such-page"))
        .await
        .unwrap_or_default()
        .1;
    if project::is_debug_page(&page) || project::is_debug_page(&missing) {
        connection.warn(format!("{url} is in debug mode, which shows its code and settings to every visitor: turn that off in its settings"
        ));
    }
}

fn diagnose(view: &ApplicationView, output: &str) -> Option<String> {
    let services: Vec<String> = needs::services(view).map(|(plugin, _)| plugin).collect();
    project::diagnose(&Failed {
        application: &typed_application(view),
        services: &services,
        output,
    })
}

/// The last output of the first instance of each type; empty if it cannot be read.
async fn logs(connection: &Connection, view: &ApplicationView) -> String {
    let types = view
        .versions
        .iter()
        .filter(|one| one.is_current)
        .flat_map(|one| &one.instance_types);
    let mut text = String::new();
    for instance in types.filter_map(|one| one.instances.first()) {
        let chunk =
            connection
                .client
                .instance_log(instance.id, LogPosition::LastLines(LOG_LINES), false);
        if let Ok(chunk) = chunk.await {
            text.push_str(&String::from_utf8_lossy(&chunk.bytes));
        }
    }
    text
}

/// The status and the beginning of a page; none if this machine cannot reach it.
async fn fetch(url: &str) -> Option<(StatusCode, String)> {
    let url = Url::parse(url).ok()?;
    let origin = url.origin();
    let redirects = Policy::custom(move |attempt| {
        if attempt.url().origin() == origin && attempt.previous().len() <= REDIRECTS_MAX {
            attempt.follow()
        } else {
            attempt.stop()
        }
    });
    let mut client = Client::builder().timeout(TIMEOUT).redirect(redirects);
    if let Some(host) = url.host_str().filter(|host| host.ends_with(".localhost")) {
        client = client
            .no_proxy()
            .resolve(host, SocketAddr::from((Ipv4Addr::LOCALHOST, 0)));
    }
    let mut response = client.build().ok()?.get(url).send().await.ok()?;
    let mut page = Vec::new();
    while page.len() < PAGE_MAX_BYTES
        && let Ok(Some(chunk)) = response.chunk().await
    {
        page.extend(chunk);
    }
    Some((
        response.status(),
        String::from_utf8_lossy(&page).into_owned(),
    ))
}
