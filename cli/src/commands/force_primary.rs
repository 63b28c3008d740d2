//! `pm service force-primary`: lets a PostgreSQL on this machine serve without a lease.

use std::path::PathBuf;

use agent::NodeSettings;
use clap::{Args, ValueHint};
use client::error::{CommandError, CommandResult};
use client::terminal::output::Output;
use client::terminal::{confirm, value};
use heart::runtimes::server::LeasedPrimary;
use serde_json::json;

use crate::configuration;
use crate::configuration::flags::ConfigurationArguments;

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

/// Lets a primary on this machine serve without a lease, after confirmation.
pub(crate) fn run(arguments: &ForceArguments, output: Output) -> CommandResult {
    const ACTION: &str = "force a primary to serve";
    let overrides = NodeSettings { data_dir: arguments.data_dir.clone(), ..NodeSettings::default() };
    let settings = configuration::settings(&arguments.configuration, overrides)?;
    let primaries = LeasedPrimary::all(&configuration::data_directory(&settings).join("heart"))
        .map_err(|error| CommandError::file(ACTION, &error).next("run this as root on the primary's machine"))?;

    let full_name = |primary: &LeasedPrimary| format!("{}/{}", primary.workspace, primary.name);
    let is_match = |primary: &&LeasedPrimary| {
        arguments.server.as_ref().is_none_or(|name| *name == primary.name || *name == full_name(primary))
    };
    let [primary] = primaries.iter().filter(is_match).collect::<Vec<_>>()[..] else {
        let reason = if primaries.is_empty() {
            "this machine has no primary of a database with a standby".to_owned()
        } else {
            format!("name one of {}", primaries.iter().map(full_name).collect::<Vec<_>>().join(", "))
        };
        return Err(CommandError::failed(ACTION, reason));
    };

    let name = full_name(primary);
    if !arguments.yes {
        let warning = format!(
            "`{name}` will accept writes without its standby. If the standby has taken over, or does so before a \
             pacemaker reaches this machine, there will be two databases, and applications will lose the writes of \
             this one. Make sure that the standby's machine is off."
        );
        confirm::ask(&warning, &primary.name, ACTION, &format!("pm service force-primary {name} --yes"))?;
    }

    primary.force().map_err(|error| CommandError::file(ACTION, &error))?;
    output.result(&json!({ "server": name }), |_| format!("`{name}` serves alone until a pacemaker reaches it."))
}
