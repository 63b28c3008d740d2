//! `pm repository previews`: the variables, the data and the limits of previews.

use clap::Args;
use common::api::definitions::{PreviewsRequest, SET_PREVIEWS};
use common::api::repositories::{PreviewView, PreviewsView};
use common::api::settings::SettingChange;
use common::id::ApplicationName;
use common::manifest::quantity;
use common::previews::PreviewData;
use common::secret::Secret;
use common::settings::VariableName;
use common::time::Span;

use crate::commands::env::Assignment;
use crate::commands::login::Secrets;
use crate::connection::Connection;
use crate::connection::queue::when_idle;
use crate::error::CommandResult;
use crate::terminal::output::{ago, table};
use crate::terminal::suggestion::application_argument;

/// Arguments of `pm repository previews`.
#[derive(Debug, Args)]
pub(crate) struct PreviewsArguments {
    /// The application.
    application: ApplicationName,
    /// Test values for all previews; the value of a NAME alone is asked for, and kept secret.
    #[arg(
        value_name = "NAME=VALUE|NAME",
        required_unless_present_any = ["share", "unset", "scrub", "seed", "files", "no_data", "limit", "expire", "sleep"]
    )]
    variables: Vec<Assignment>,
    /// Give previews production's value of these secrets or addresses, which everyone who can push a branch can read.
    #[arg(long, value_name = "NAME,…", value_delimiter = ',')]
    share: Vec<VariableName>,
    /// Remove the test values of these variables, or stop sharing them.
    #[arg(long, value_name = "NAME,…", value_delimiter = ',')]
    unset: Vec<VariableName>,
    /// Start new previews with production's databases, after this shell command has run on a copy with the live code.
    #[arg(long, value_name = "COMMAND")]
    scrub: Option<String>,
    /// Copy the files in these kept paths too, instead of those named before; '' copies none.
    #[arg(long, value_name = "PATH,…", value_delimiter = ',')]
    files: Option<Vec<String>>,
    /// Start new previews with the data that this shell command writes after the live code's release commands.
    #[arg(long, value_name = "COMMAND", conflicts_with = "scrub")]
    seed: Option<String>,
    /// Start new previews without data again.
    #[arg(long, conflicts_with_all = ["scrub", "seed"])]
    no_data: bool,
    /// The most previews at once [at first: 10].
    #[arg(long, value_name = "NUMBER")]
    limit: Option<u32>,
    /// The time without a push or a visit after which a preview is removed [at first: 7d].
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    expire: Option<Span>,
    /// The time without a request after which a preview sleeps, from its next release [at first: 10m].
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    sleep: Option<Span>,
}

fn parse_time(text: &str) -> Result<Span, String> {
    quantity::span(text.trim()).ok_or_else(|| format!("`{text}` is not a length of time such as 30m or 7d"))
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

    let command = |text: &Option<String>| text.clone().or_else(|| arguments.no_data.then(String::new));
    let request = PreviewsRequest {
        variables,
        scrub: command(&arguments.scrub),
        seed: command(&arguments.seed),
        share: arguments.share.clone(),
        files: arguments.files.clone(),
        limit: arguments.limit,
        expiry: arguments.expire,
        sleep: arguments.sleep,
    };
    let send = async || connection.change(&SET_PREVIEWS, application.id, &request, &action).await;
    let defined = when_idle(connection, &arguments.application, send).await?;

    connection.print(&defined, |_| {
        let show = format!("`pm repository show {}`", application_argument(&application));
        match (&arguments.scrub, &arguments.files) {
            (Some(_), None) => {
                format!("Saved. {show} says when the data is ready. Files are only copied with `--files`.")
            }
            _ if arguments.scrub.is_some() || arguments.seed.is_some() => {
                format!("Saved. {show} says when the data is ready.")
            }
            _ => format!("Saved. {show} shows the previews."),
        }
    })
}

/// The lines about previews among the facts of a repository.
pub(super) fn describe_settings(previews: &PreviewsView) -> String {
    let mut lines =
        vec![format!("previews       at most {}, removed after {} without use", previews.limit, previews.expiry)];
    lines.extend(previews.data.map(|data| format!("their data     {}", describe_data(data))));
    lines.extend(previews.is_refreshing.then(|| "their template is being made".to_owned()));
    if !previews.lacking.is_empty() {
        lines.push(format!("they lack      {}", previews.lacking.join(" ")));
    }
    lines.join("\n") + "\n"
}

/// The table of pull requests, and the reason why the last template has failed.
pub(super) fn describe_pull_requests(previews: &PreviewsView) -> String {
    let mut text = String::new();
    if !previews.pull_requests.is_empty() {
        let rows =
            previews.pull_requests.iter().map(|PreviewView { pull_request, status, used, url, data, verdict }| {
                vec![
                    format!("pr-{pull_request}"),
                    status.describe().to_owned(),
                    ago(*used),
                    data.map(describe_data).unwrap_or_default(),
                    verdict.map(|verdict| verdict.to_string()).unwrap_or_default(),
                    url.clone().unwrap_or_default(),
                ]
            });
        text = text + "\n" + &table(&["PREVIEW", "STATE", "USED", "DATA", "MIGRATIONS", "URL"], rows);
    }
    text.extend(
        previews.failure.iter().map(|reason| format!("\nThe last template for previews has failed: {reason}\n")),
    );
    text
}

fn describe_data(data: PreviewData) -> String {
    match data {
        PreviewData::Scrubbed(time) => format!("scrubbed {}", ago(time)),
        PreviewData::Seeded(time) => format!("seeded {}", ago(time)),
    }
}
