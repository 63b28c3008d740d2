//! `pm set`: overrides keys of the manifest.

use std::collections::BTreeMap;

use clap::Args;
use common::api::definitions::{SET, SetRequest};
use common::api::{ApplicationView, VersionState, VersionView};
use common::id::{ApplicationName, InstanceTypeName};
use common::launch::shell::{Effect, find_shell_syntax};

use super::definitions::fetch;
use super::job::finish;
use crate::connection::Connection;
use crate::connection::queue::when_idle;
use crate::error::CommandResult;
use crate::terminal::output::table;
use crate::terminal::suggestion::application_argument;

/// Arguments of `pm set`.
#[derive(Debug, Args)]
#[command(after_long_help = "\
  pm set shop port=8080 health=/up memory=512M
  pm set shop scale.min=1 scale.max=4 sleep=off
  pm set shop --type worker command='python worker.py'
  pm set shop stop.signal=QUIT stop.grace=2m
  pm set shop hsts=1y compress=true timeouts.answer=5m
  pm set shop keep_warm=false buffer_uploads=true
  pm set shop --unset port

The values override the manifest's in later deployments too. `off` removes a key that the manifest has.")]
pub(crate) struct SetArguments {
    /// The application.
    application: ApplicationName,
    /// Values for command, port, image, sleep, exclusive, compress, buffer_uploads, public_files, health, and the keys
    /// below health, https, limits, scale, stop and timeouts [default: list them].
    #[arg(value_name = "KEY=VALUE", value_parser = parse_assignment)]
    values: Vec<(String, String)>,
    /// Go back to the manifest's value for these keys.
    #[arg(long, value_name = "KEY,…", value_delimiter = ',')]
    unset: Vec<String>,
    /// The instance type [default: the only one, or web].
    #[arg(long = "type", value_name = "TYPE")]
    instance_type: Option<InstanceTypeName>,
    /// Return immediately instead of waiting.
    #[arg(long)]
    detach: bool,
}

fn parse_assignment(text: &str) -> Result<(String, String), &'static str> {
    let (key, value) = text.split_once('=').ok_or("expected KEY=VALUE, such as port=8080")?;
    Ok((key.to_owned(), value.to_owned()))
}

pub(crate) async fn run(connection: &Connection, arguments: &SetArguments) -> CommandResult {
    let name = &arguments.application;
    let removals = arguments.unset.iter().map(|key| (key.clone(), None));
    let assignments = arguments.values.iter().map(|(key, value)| (key.clone(), Some(value.clone())));
    // If a key is both removed and assigned, the assignment wins.
    let mut values: BTreeMap<_, _> = removals.chain(assignments).collect();
    if values.is_empty() {
        return list(connection, name).await;
    }

    let command = values.get("command").and_then(Option::as_deref);
    let syntax = find_shell_syntax(command.unwrap_or_default());
    if syntax.iter().any(|construct| matches!(construct.effect, Effect::Port | Effect::Variable)) {
        connection.warn(
            "the command runs without a shell, so variables are not replaced: \
             write `%(port)d` for `$PORT`, or use `sh -c`",
        );
    }

    let image = take_image(&mut values);
    let request = SetRequest { instance_type: arguments.instance_type.clone(), image, values, ..SetRequest::default() };
    let id = connection.application(name).await?.id;
    let action = format!("change `{name}`");
    let defined = when_idle(connection, name, async || connection.change(&SET, id, &request, &action).await).await?;

    if let Some(started) = defined.jobs.first() {
        finish(connection, started, &action, arguments.detach).await?;
    } else {
        connection.print(&defined, |_| "Saved.".to_owned())?;
    }
    suggest_retry(connection, name).await;
    Ok(())
}

/// Takes a new image out of the values, because the request has a field for it. A removal of the key stays in them.
fn take_image(values: &mut BTreeMap<String, Option<String>>) -> Option<String> {
    let image = values.get("image").cloned().flatten()?;
    values.remove("image");
    Some(image)
}

/// Prints the command that starts the newest code with the changed settings, if that code has never been current.
pub(crate) async fn suggest_retry(connection: &Connection, name: &ApplicationName) {
    // The change has succeeded, even if this request fails.
    let Ok(view) = connection.application(name).await else { return };
    if let Some(command) = retry_command(&view) {
        let hint = format!("`{command}` tries the last deployment again, without a build.");
        connection.inform(&hint);
    }
}

fn retry_command(view: &ApplicationView) -> Option<String> {
    let code_version = |version: &VersionView| version.repeats.unwrap_or(version.number);
    let newest_code = view.versions.iter().map(code_version).max()?;
    let with_newest_code = || view.versions.iter().filter(|version| code_version(version) == newest_code);
    let has_been_current = with_newest_code().any(|version| !version.is_untried);
    if has_been_current {
        return None;
    }

    let last = with_newest_code().max_by_key(|version| version.number)?;
    if matches!(last.state, VersionState::New | VersionState::Running) {
        return None;
    }

    let application = application_argument(view);
    Some(match view.current {
        Some(_) => format!("pm release promote {application} {}", last.number),
        None => format!("pm restart {application}"),
    })
}

async fn list(connection: &Connection, name: &ApplicationName) -> CommandResult {
    let document = fetch(connection, Some(name)).await?.applications.into_values().next().unwrap_or_default();
    connection.print(&document.set, |overrides| {
        let rows = overrides.iter().flat_map(|(instance_type, values)| {
            values.iter().map(move |(key, value)| vec![instance_type.to_string(), key.clone(), value.clone()])
        });
        table(&["TYPE", "KEY", "VALUE"], rows)
    })
}
