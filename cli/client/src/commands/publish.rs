//! `pm app publish`: takes an application to another workspace. Its data and its domains go along only on request.
//!
//! The cluster does the work, as one job. Without data, that is the deployment in `promote`.

use std::io::IsTerminal as _;

use clap::Args;
use common::api::comparison::Difference;
use common::api::definitions::{PUBLISH, PublishRequest};
use common::id::{ApplicationName, WorkspaceStub};
use common::manifest::service::PARAMETERS;

use super::job::finish;
use super::promote;
use crate::connection::access::GlobalArguments;
use crate::connection::follow::follow;
use crate::connection::queue::when_idle;
use crate::connection::{Connection, idempotency_key};
use crate::error::CommandResult;
use crate::terminal::confirm;
use crate::terminal::suggestion::{application_argument, command_with_yes};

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
    let has_data = source.services.iter().any(|service| service.is_used && service.plugin.as_str() != PARAMETERS)
        || destination.application_if_any(name.as_str()).await?.is_some_and(|existing| existing.current.is_some());
    let send = async || {
        let dry_run = origin.compare(&PUBLISH, source.id, &request, &action).await?;
        origin.show_comparison(&dry_run)?;
        let comparison = dry_run.comparison;
        // Unlike other changes, copying or replacing data stops scripts too.
        let needs_consent = std::io::stdin().is_terminal() && comparison.iter().any(Difference::needs_consent);
        if origin.review.asks && (has_data || needs_consent) {
            let yes_command = command_with_yes(&format!("app publish {name} --to {to} --with-data"), &source.workspace);
            confirm::ask(
                "Publishing interrupts the application, or leaves or replaces data.",
                to.as_str(),
                &action,
                &yes_command,
            )?;
        }
        origin
            .client
            .change(&PUBLISH, source.id, &request, Some(&idempotency_key()?))
            .await
            .map_err(origin.failed(&action))
    };

    let started = when_idle(destination, name, send).await?;
    if arguments.detach {
        return finish(destination, &started, &action, true).await;
    }

    follow(destination, started.job, &action).await?;
    origin.print(&destination.application(name).await?, |target| {
        let application = application_argument(&source);
        format!(
            "Published `{name}` in workspace `{to}`. The original keeps its own data, until \
             `pm app delete {application}`. Its workers and crons are stopped, until `pm start {application}`.\n{}",
            target.urls.join("\n")
        )
    })
}
