//! `pm cron add` and `pm cron remove`: crons that are not in the manifest.

use clap::{ArgGroup, Args};
use common::api::CronRequest;
use common::api::crons::{ADD, NewCron, REMOVE};
use common::id::{ApplicationName, InstanceTypeName};

use super::CronTarget;
use crate::commands::keep::warn_that_commands_lack_files;
use crate::connection::Connection;
use crate::error::CommandResult;
use crate::terminal::suggestion::application_argument;

/// Arguments of `pm cron add`.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("action").required(true)))]
pub(crate) struct AddArguments {
    /// The application.
    application: ApplicationName,
    /// A name for the cron.
    name: String,
    /// Five fields in quotes, such as "30 3 * * *", or @hourly, @daily, @weekly, @monthly or @yearly.
    schedule: String,
    /// Run this command in a new instance, without a shell.
    #[arg(long, group = "action")]
    command: Option<String>,
    /// Request this path from a running instance.
    #[arg(long, group = "action", value_name = "PATH")]
    uri: Option<String>,
    /// The instance type. The default is `web`, or else the first one that can run the cron.
    #[arg(long = "type", value_name = "TYPE")]
    instance_type: Option<InstanceTypeName>,
    /// The time zone of the schedule, such as Europe/Berlin. The default is UTC.
    #[arg(long, value_name = "ZONE")]
    timezone: Option<String>,
    /// The time limit of a run. The default is 5m.
    #[arg(long, value_name = "TIME")]
    timeout: Option<String>,
}

pub(super) async fn add(connection: &Connection, arguments: &AddArguments) -> CommandResult {
    let application = &arguments.application;
    let name = &arguments.name;
    let view = connection.application(application).await?;

    let request = NewCron {
        name: name.clone(),
        runspec: arguments.schedule.clone(),
        uri: arguments.uri.clone(),
        command: arguments.command.clone(),
        instance_type: arguments.instance_type.clone(),
        timezone: arguments.timezone.clone(),
        timeout: arguments.timeout.clone(),
    };
    let action = format!("add cron `{name}` to `{application}`");
    connection.change(&ADD, view.id, &request, &action).await?;
    if request.command.is_some() {
        warn_that_commands_lack_files(connection, &view);
    }

    let result = serde_json::json!({ "cron": name, "added": true });
    connection.print(&result, |_| {
        format!(
            "Added cron `{name}` to `{application}`. `pm cron list {}` shows when it runs next.",
            application_argument(&view)
        )
    })
}

pub(super) async fn remove(connection: &Connection, CronTarget { application, name }: &CronTarget) -> CommandResult {
    let view = connection.application(application).await?;
    let request = CronRequest { cron: name.clone() };
    let action = format!("remove cron `{name}` of `{application}`");
    connection.change(&REMOVE, view.id, &request, &action).await?;

    let result = serde_json::json!({ "cron": name, "removed": true });
    let text = format!("Removed cron `{name}` of `{application}`.");
    connection.print(&result, |_| text)
}
