//! `pm set`: overrides keys of the manifest.

use std::collections::BTreeMap;

use clap::Args;
use common::api::VersionState;
use common::api::definitions::{SET, SetRequest};
use common::id::{ApplicationName, InstanceTypeName};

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
  pm set shop --unset port

The values override the manifest's in later deployments too. `off` removes a key that the manifest has.")]
pub(crate) struct SetArguments {
    /// The application.
    application: ApplicationName,
    /// Values for command, port, image, sleep, exclusive, health, and the keys below health, limits and scale [default: list them].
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
    let (key, value) = text
        .split_once('=')
        .ok_or("expected KEY=VALUE, such as port=8080")?;
    Ok((key.to_owned(), value.to_owned()))
}

pub(crate) async fn run(connection: &Connection, arguments: &SetArguments) -> CommandResult {
    let name = &arguments.application;
    let unset = arguments.unset.iter().map(|key| (key.clone(), None));
    let mut values: BTreeMap<_, _> = unset
        .chain(
            arguments
                .values
                .iter()
                .map(|(key, value)| (key.clone(), Some(value.clone()))),
        )
        .collect();
    if values.is_empty() {
        return list(connection, name).await;
    }
    let request = SetRequest {
        instance_type: arguments.instance_type.clone(),
        image: values
            .extract_if(.., |key, value| key == "image" && value.is_some())
            .find_map(|(_, image)| image),
        volumes: Vec::new(),
        values,
        no_promote: false,
        backup: false,
    };
    let (id, action) = (
        connection.application(name).await?.id,
        format!("change `{name}`"),
    );
    let defined = when_idle(connection, name, async || {
        connection.change(&SET, id, &request, &action).await
    })
    .await?;
    if let Some(started) = defined.jobs.first() {
        return finish(connection, started, &action, arguments.detach).await;
    }
    let retry = retry_hint(connection, name).await?;
    connection.print(&defined, |_| format!("Saved.{retry}"))
}

/// A sentence about trying a failed first deployment again; empty for other applications.
pub(crate) async fn retry_hint(
    connection: &Connection,
    name: &ApplicationName,
) -> CommandResult<String> {
    let view = connection.application(name).await?;
    let is_built = view.current.is_none()
        && view
            .versions
            .first()
            .is_some_and(|one| one.state != VersionState::New);
    Ok(if is_built {
        format!(
            " `pm restart {}` tries the last release again, without a build.",
            typed_application(&view)
        )
    } else {
        String::new()
    })
}

async fn list(connection: &Connection, name: &ApplicationName) -> CommandResult {
    let document = fetch(connection, Some(name))
        .await?
        .applications
        .into_values()
        .next()
        .unwrap_or_default();
    connection.print(&document.set, |all| {
        let rows = all.iter().flat_map(|(of, values)| {
            values
                .iter()
                .map(move |(key, value)| vec![of.to_string(), key.clone(), value.clone()])
        });
        table(&["TYPE", "KEY", "VALUE"], rows)
    })
}
