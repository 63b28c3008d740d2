//! Uses what the first start of an application shows: gives it the port that it insists on, and names the remedy for
//! the usual failures.

use common::api::applications::RESTART;
use common::api::definitions::{SET, SetRequest};
use common::api::{ApplicationView, JobView};
use common::diagnosis::{self, Failed};
use common::id::ApplicationName;
use common::job::JobFailure;
use pacemaker_client::LogPosition;

use super::needs;
use crate::connection::Connection;
use crate::connection::follow::follow;
use crate::connection::queue::when_idle;
use crate::error::{CommandError, CommandResult, code};
use crate::older_clusters;
use crate::terminal::suggestion::typed_application;

/// The port of a program that reads PORT, but listens only on the loopback interface.
const ANY_PORT: u16 = 8080;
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
    let mut types = view
        .versions
        .first()
        .into_iter()
        .flat_map(|version| &version.instance_types);
    // In an own network, nothing else can have taken the port.
    if types
        .clone()
        .any(|spec| spec.port.is_some() || spec.image.is_some())
    {
        return Err(error);
    }
    let instance = error.failure.as_ref().and_then(|failure| failure.instance);
    let running = types.find(|spec| spec.instances.iter().any(|view| Some(view.id) == instance));
    let gone = view.gone.iter().find(|gone| Some(gone.id) == instance);
    let failed = running
        .map(|spec| &spec.name)
        .or_else(|| gone.map(|gone| &gone.instance_type));
    let option = failed
        .filter(|name| name.as_str() != "web")
        .map(|name| format!(" --type {name}"));
    let request = SetRequest {
        instance_type: failed.cloned(),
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
        "notice: the application chooses its address itself, so it gets a network of its own, with port {port}; `pm set {}{} --unset port` undoes this",
        typed_application(&view), option.unwrap_or_default()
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
        failure.fields.clone()
    };
    let port = fields
        .other_port
        .or_else(|| diagnosis::fixed_port(&failure.output_tail));
    port.or_else(|| fields.is_on_loopback.then_some(ANY_PORT))
}

/// Puts the remedy first if the output of a failed deployment shows one. Returns that remedy too.
pub(super) async fn explain(
    connection: &Connection,
    name: &ApplicationName,
    error: CommandError,
) -> (CommandError, Option<String>) {
    let output = format!("{}\n{}", error.reason, error.output);
    let view = if error.code == code::JOB_FAILED {
        connection.application(name).await.ok()
    } else {
        None
    };
    // An application that has run would no longer see its volumes.
    if view.as_ref().is_some_and(|view| view.current.is_none())
        && diagnosis::lacks_base_image(&output)
    {
        let advice = "the Dockerfile's base image could not be fetched: deploy again when its registry responds. For a project without a manifest, `pm deploy --translate` needs no image";
        return (error.next(advice), Some(advice.to_owned()));
    }
    let Some(advice) = view.and_then(|view| diagnose(&view, &output)) else {
        return (error, None);
    };
    let rest = error
        .next
        .as_ref()
        .map_or_else(String::new, |next| format!(". {next}"));
    (
        error.next(format!("{advice}; then deploy again{rest}")),
        Some(advice),
    )
}

pub(super) fn diagnose(view: &ApplicationView, output: &str) -> Option<String> {
    let services: Vec<String> = needs::services(view).map(|(plugin, _)| plugin).collect();
    diagnosis::diagnose(&Failed {
        application: &typed_application(view),
        services: &services,
        output,
    })
}

/// The last output of the first instance of each type; empty if it cannot be read.
pub(super) async fn logs(connection: &Connection, view: &ApplicationView) -> String {
    let types = view
        .versions
        .iter()
        .filter(|version| version.is_current)
        .flat_map(|version| &version.instance_types);
    let mut text = String::new();
    for instance in types.filter_map(|spec| spec.instances.first()) {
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
