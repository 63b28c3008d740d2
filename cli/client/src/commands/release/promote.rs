//! `pm release promote`: makes a release current, or gives it a share of the visitors.

use clap::Args;
use common::api::VersionAction;
use common::api::applications::ACT_ON_VERSION;
use common::api::rules::{SET_WEIGHT, Weight};
use common::id::{ApplicationName, VersionNumber};

use crate::commands::job::finish;
use crate::connection::Connection;
use crate::error::CommandResult;

/// Arguments of `pm release promote`.
#[derive(Debug, Args)]
pub(crate) struct PromoteArguments {
    /// The application.
    application: ApplicationName,
    /// The release, as in `pm release list`. `pm deploy --no-promote` makes one that is not current.
    #[arg(value_parser = crate::terminal::value::release)]
    release: VersionNumber,
    /// Its share of the visitors. Below 100%, it is rolled back if it has more errors or is slower. 0% stops it.
    #[arg(long, value_name = "PERCENT", default_value = "100%", value_parser = parse_percent)]
    weight: u32,
    /// Do not make a backup before its release commands. With `backup_first`, the data is still backed up.
    #[arg(long, conflicts_with = "weight")]
    no_backup: bool,
    /// Return immediately instead of waiting.
    #[arg(long)]
    detach: bool,
}

fn parse_percent(text: &str) -> Result<u32, String> {
    text.trim()
        .trim_end_matches(['%', ' '])
        .parse()
        .ok()
        .filter(|number| *number <= 100)
        .ok_or_else(|| format!("`{text}` is not a whole percentage (0% to 100%)"))
}

pub(super) async fn run(connection: &Connection, arguments: &PromoteArguments) -> CommandResult {
    let name = &arguments.application;
    let version = arguments.release;
    let id = connection.application(name).await?.id;
    let action = format!("promote release {version} of `{name}`");

    let act = |step| connection.change(&ACT_ON_VERSION, (id, version, step), &(), &action);
    let started = match arguments.weight {
        0 => act(VersionAction::Stop).await?,
        100 if arguments.no_backup => act(VersionAction::PromoteWithoutBackup).await?,
        100 => act(VersionAction::Promote).await?,
        percent => {
            let weight = Weight { version, percent };
            connection.change(&SET_WEIGHT, id, &weight, &action).await?
        }
    };
    finish(connection, &started, &action, arguments.detach).await?;

    // The promotion has succeeded, even if this request fails.
    if let Ok(view) = connection.application(name).await {
        for line in &view.routing {
            connection.inform(line);
        }
    }
    Ok(())
}
