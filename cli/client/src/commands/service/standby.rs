//! `pm service standby` and `pm service force-primary`.

use std::path::PathBuf;

use agent::NodeSettings;
use clap::{Args, ValueHint};
use common::api::applications::ServiceView;
use common::api::standby::{SET, StandbyRequest};
use heart::runtimes::server::LeasedPrimary;
use serde_json::json;

use super::orders::{ServiceRef, wait_until};
use super::{ServiceTarget, find};
use crate::configuration;
use crate::configuration::flags::ConfigurationArguments;
use crate::connection::Connection;
use crate::error::{CommandError, CommandResult};
use crate::terminal::output::Output;
use crate::terminal::{confirm, value};

/// Arguments of `pm service standby`.
#[derive(Debug, Args)]
pub(crate) struct StandbyArguments {
    #[command(flatten)]
    target: ServiceTarget,
    /// Remove the standby.
    #[arg(long)]
    off: bool,
}

/// Arguments of `pm service force-primary`.
#[derive(Debug, Args)]
pub(crate) struct ForceArguments {
    /// The server, such as `db.shop`, or `live/db.shop` with its workspace; may be omitted if there is only one.
    server: Option<String>,
    #[command(flatten)]
    configuration: ConfigurationArguments,
    /// The data directory of this machine [default: /var/lib/paasmaker].
    #[arg(long, env = "PM_DATA_DIR", value_name = "DIR", value_parser = value::path(), value_hint = ValueHint::DirPath)]
    data_dir: Option<PathBuf>,
    /// Skip the confirmation prompt.
    #[arg(long)]
    yes: bool,
}

/// Adds a standby and waits until it has a copy, or removes it.
pub(super) async fn run(connection: &Connection, arguments: &StandbyArguments) -> CommandResult {
    let StandbyArguments { target, off } = arguments;
    let action = format!(
        "{} a standby for `{}`",
        if *off { "remove" } else { "add" },
        target.application
    );
    let (application, service) = find(connection, target, &action).await?;
    let name = &service.name;
    let body = StandbyRequest { wanted: !off };
    connection
        .change(&SET, (application.id, name.clone()), &body, &action)
        .await?;
    let has_ended = |service: &ServiceView| {
        service
            .standby
            .as_ref()
            .is_none_or(|one| one.has_copy() || one.trouble.is_some())
    };
    let standby = wait_until(
        connection,
        ServiceRef::new(application.id, name),
        &action,
        has_ended,
    )
    .await?
    .standby;
    if let Some(reason) = standby
        .as_ref()
        .filter(|one| !one.has_copy())
        .and_then(|one| one.trouble.clone())
    {
        let next = "the cluster keeps trying, and `pm service show` has the progress";
        return Err(CommandError::failed(action, reason).next(next));
    }
    connection.print(&json!({ "standby": standby }), |_| match &standby {
        Some(standby) => format!("`{name}` has a standby: {}.", standby.summary),
        None => format!("`{name}` has no standby now."),
    })
}

/// Lets a primary on this machine serve without a lease, after confirmation.
pub(crate) fn force(arguments: &ForceArguments, output: Output) -> CommandResult {
    const ACTION: &str = "force a primary to serve";
    let overrides = NodeSettings {
        data_dir: arguments.data_dir.clone(),
        ..NodeSettings::default()
    };
    let settings = configuration::settings(&arguments.configuration, overrides)?;
    let all = LeasedPrimary::all(&configuration::data_directory(&settings).join("heart"));
    let all = all.map_err(|error| {
        CommandError::file(ACTION, &error).next("run this as root on the primary's machine")
    })?;
    let full_name = |one: &LeasedPrimary| format!("{}/{}", one.workspace, one.name);
    let is_match = |one: &&LeasedPrimary| {
        arguments
            .server
            .as_ref()
            .is_none_or(|name| *name == one.name || *name == full_name(one))
    };
    let [primary] = all.iter().filter(is_match).collect::<Vec<_>>()[..] else {
        let reason = if all.is_empty() {
            "this machine has no primary of a database with a standby".to_owned()
        } else {
            format!(
                "name one of {}",
                all.iter().map(full_name).collect::<Vec<_>>().join(", ")
            )
        };
        return Err(CommandError::failed(ACTION, reason));
    };
    let name = full_name(primary);
    if !arguments.yes {
        let warning = format!(
            "`{name}` will accept writes without its standby. If the standby has taken over, or does so before a pacemaker reaches this machine, there will be two databases, and applications will lose the writes of this one. Make sure that the standby's machine is off."
        );
        confirm::ask(
            &warning,
            &primary.name,
            ACTION,
            &format!("pm service force-primary {name} --yes"),
        )?;
    }
    primary
        .force()
        .map_err(|error| CommandError::file(ACTION, &error))?;
    output.result(&json!({ "server": name }), |_| {
        format!("`{name}` serves alone until a pacemaker reaches it.")
    })
}
