//! `pm app publish`: takes an application to another workspace. Its data and its domains go along only on request.
//!
//! The cluster does the work, as one job. Without data, that is the deployment in `promote`.

use clap::Args;
use common::api::definitions::{PUBLISH, PublishRequest};
use common::api::domains;
use common::id::{ApplicationName, WorkspaceStub};

use super::domain::url;
use super::job::finish;
use super::promote;
use crate::connection::Connection;
use crate::connection::access::GlobalArguments;
use crate::connection::follow::follow;
use crate::connection::queue::when_idle;
use crate::error::CommandResult;
use crate::terminal::suggestion::application_argument;

/// Arguments of `pm app publish`.
#[derive(Debug, Args)]
pub(crate) struct PublishArguments {
    /// The application.
    application: ApplicationName,
    /// The workspace to publish it in.
    #[arg(long, value_name = "WORKSPACE")]
    to: WorkspaceStub,
    /// Deploy only the code, and copy none of the settings that the other workspace lacks.
    #[arg(long)]
    code_only: bool,
    /// Also replace the data in the other workspace with a copy, and move the domains there.
    #[arg(long, conflicts_with = "code_only")]
    with_data: bool,
    /// Return immediately instead of waiting.
    #[arg(long)]
    detach: bool,
}

pub(crate) async fn run(arguments: &PublishArguments, global: &GlobalArguments) -> CommandResult {
    if arguments.with_data {
        return publish_with_data(arguments, global).await;
    }

    let promotion = promote::PromoteArguments {
        application: arguments.application.clone(),
        to: arguments.to.clone(),
        with_settings: !arguments.code_only,
        detach: arguments.detach,
    };
    promote::run(&promotion, global).await
}

async fn publish_with_data(arguments: &PublishArguments, global: &GlobalArguments) -> CommandResult {
    let name = &arguments.application;
    let to = &arguments.to;
    let origin = &Connection::to_workspace(global).await?;
    let destination = &Connection::open(&GlobalArguments { workspace: to.clone(), ..global.clone() })?;
    let action = format!("publish `{name}` in workspace `{to}`");
    destination.check_workspace().await?;
    let source = origin.application(name).await?;

    let request = PublishRequest { workspace: to.clone(), with_data: true };
    let send = async || origin.change(&PUBLISH, source.id, &request, &action).await;
    let started = when_idle(destination, name, send).await?;
    if arguments.detach {
        return finish(destination, &started, &action, true).await;
    }

    follow(destination, started.job, &action).await?;
    let published = destination.application(name).await?;
    let domains = destination.get(&domains::LIST, published.id, &action).await?;
    origin.print(&published, |target| {
        let lines = target.urls.iter().cloned().chain(url::advice(target, &domains));
        let application = application_argument(&source);
        format!(
            "Published `{name}` in workspace `{to}`. The original keeps its own data, until \
             `pm app delete {application}`. Its workers and crons are stopped, until `pm start {application}`.\n{}",
            Vec::from_iter(lines).join("\n")
        )
    })
}
