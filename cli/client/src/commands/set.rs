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
use crate::terminal::suggestion::typed_application;

/// Arguments of `pm set`.
#[derive(Debug, Args)]
#[command(after_long_help = "\
  pm set shop port=8080 health=/up memory=512M
  pm set shop scale.min=1 scale.max=4 sleep=off
  pm set shop --type worker command='python worker.py'
  pm set shop stop.signal=QUIT stop.grace=2m
  pm set shop https.redirect=true hsts=1y compress=true timeouts.answer=5m
  pm set shop --unset port

The values override the manifest's in later deployments too. `off` removes a key that the manifest has.")]
pub(crate) struct SetArguments {
    /// The application.
    application: ApplicationName,
    /// Values for command, port, image, sleep, exclusive, compress, health, and the keys below health, https, limits, scale, stop and timeouts [default: list them].
    #[arg(value_name = "KEY=VALUE", value_parser = assignment)]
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

fn assignment(text: &str) -> Result<(String, String), &'static str> {
    let (key, value) = text.split_once('=').ok_or("expected KEY=VALUE, such as port=8080")?;
    Ok((key.to_owned(), value.to_owned()))
}

pub(crate) async fn run(connection: &Connection, arguments: &SetArguments) -> CommandResult {
    let name = &arguments.application;
    let unset = arguments.unset.iter().map(|key| (key.clone(), None));
    let mut values: BTreeMap<_, _> =
        unset.chain(arguments.values.iter().map(|(key, value)| (key.clone(), Some(value.clone())))).collect();
    if values.is_empty() {
        return list(connection, name).await;
    }
    let command = values.get("command").and_then(Option::as_deref);
    let syntax = find_shell_syntax(command.unwrap_or_default());
    if (syntax.iter()).any(|found| matches!(found.effect, Effect::Port | Effect::Variable)) {
        connection.warn("the command runs without a shell, so variables are not replaced: write `%(port)d` for `$PORT`, or use `sh -c`");
    }
    let request = SetRequest {
        instance_type: arguments.instance_type.clone(),
        image: values.extract_if(.., |key, value| key == "image" && value.is_some()).find_map(|(_, image)| image),
        values,
        ..SetRequest::default()
    };
    let (id, action) = (connection.application(name).await?.id, format!("change `{name}`"));
    let defined = when_idle(connection, name, async || connection.change(&SET, id, &request, &action).await).await?;
    if let Some(started) = defined.jobs.first() {
        finish(connection, started, &action, arguments.detach).await?;
    } else {
        connection.print(&defined, |_| "Saved.".to_owned())?;
    }
    suggest_retry(connection, name).await;
    Ok(())
}

/// Prints the command that starts the newest code with the changed settings, if that code has never been current.
pub(crate) async fn suggest_retry(connection: &Connection, name: &ApplicationName) {
    // The change has succeeded, even if this request fails.
    let view = connection.application(name).await;
    if let Some(command) = view.ok().as_ref().and_then(retry_command) {
        let hint = format!("`{command}` tries the last deployment again, without a build.");
        connection.inform(&hint);
    }
}

fn retry_command(view: &ApplicationView) -> Option<String> {
    let code = |version: &VersionView| version.repeats.unwrap_or(version.number);
    // If a release with the newest code has been current, this finds it.
    let rank = |version: &&VersionView| (code(version), !version.is_untried, version.number);
    let last = view.versions.iter().max_by_key(rank)?;
    let typed = typed_application(view);
    let is_waiting = !matches!(last.state, VersionState::New | VersionState::Running);
    (last.is_untried && is_waiting).then(|| match view.current {
        Some(_) => format!("pm release promote {typed} {}", last.number),
        None => format!("pm restart {typed}"),
    })
}

async fn list(connection: &Connection, name: &ApplicationName) -> CommandResult {
    let document = fetch(connection, Some(name)).await?.applications.into_values().next().unwrap_or_default();
    connection.print(&document.set, |all| {
        let rows = all.iter().flat_map(|(of, values)| {
            values.iter().map(move |(key, value)| vec![of.to_string(), key.clone(), value.clone()])
        });
        table(&["TYPE", "KEY", "VALUE"], rows)
    })
}
