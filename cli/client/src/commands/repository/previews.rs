//! `pm repository previews`: the variables and the data that previews get.

use clap::Args;
use common::api::definitions::{PreviewsRequest, SET_PREVIEWS};
use common::api::settings::SettingChange;
use common::id::ApplicationName;
use common::secret::Secret;
use common::settings::VariableName;

use crate::commands::env::Assignment;
use crate::commands::login::Secrets;
use crate::connection::Connection;
use crate::connection::queue::when_idle;
use crate::error::CommandResult;
use crate::terminal::suggestion::application_argument;

/// Arguments of `pm repository previews`.
#[derive(Debug, Args)]
pub(crate) struct PreviewsArguments {
    /// The application.
    application: ApplicationName,
    /// Variables that replace the application's; the value of a NAME alone is asked for, and kept secret.
    #[arg(value_name = "NAME=VALUE|NAME", required_unless_present_any = ["unset", "scrub", "no_data"])]
    variables: Vec<Assignment>,
    /// Give previews the application's value of these variables again.
    #[arg(long, value_name = "NAME,…", value_delimiter = ',')]
    unset: Vec<VariableName>,
    /// Start new previews with a copy of the data, after this shell command has run on it with the application's code.
    #[arg(long, value_name = "COMMAND")]
    scrub: Option<String>,
    /// Start new previews without data again.
    #[arg(long, conflicts_with = "scrub")]
    no_data: bool,
}

pub(super) async fn run(connection: &Connection, arguments: &PreviewsArguments) -> CommandResult {
    let application = connection.application(&arguments.application).await?;
    let action = format!("change the previews of `{}`", application.name);

    let unset =
        |name: &VariableName| SettingChange { name: name.clone(), instance_type: None, value: None, is_secret: false };
    let mut variables: Vec<_> = arguments.unset.iter().map(unset).collect();
    let mut secrets = Secrets::new(&action);
    for Assignment { name, value } in &arguments.variables {
        let secret = value.clone().map_or_else(|| secrets.ask(name.as_str()), |secret| Ok(Secret::new(secret)))?;
        variables.push(SettingChange { value: Some(secret), is_secret: value.is_none(), ..unset(name) });
    }

    let request =
        PreviewsRequest { variables, scrub: arguments.scrub.clone().or_else(|| arguments.no_data.then(String::new)) };
    let send = async || connection.change(&SET_PREVIEWS, application.id, &request, &action).await;
    let defined = when_idle(connection, &arguments.application, send).await?;
    connection.print(&defined, |_| {
        format!("Saved. `pm app export {}` shows what previews get.", application_argument(&application))
    })
}
