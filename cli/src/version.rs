//! `pm version`: lists an application's versions, and starts, stops and promotes them.

use clap::{Args, Subcommand};
use common::api::applications::ACT_ON_VERSION;
use common::api::{VersionAction, VersionView};
use common::id::{ApplicationName, VersionNumber};

use crate::connection::{Connection, idempotency_key};
use crate::error::CommandError;
use crate::job::finish;
use crate::output::{ago, table, word};
use crate::status::count_running;
use crate::value;

#[derive(Debug, Subcommand)]
pub(crate) enum VersionVerb {
    /// List an application's versions.
    List {
        /// The application.
        application: ApplicationName,
    },
    /// Start a version's instances next to the current version.
    Start(VersionTarget),
    /// Stop a version's instances; their files stay on the nodes.
    Stop(VersionTarget),
    /// Make a version current.
    Promote(VersionTarget),
    /// Remove a version's instances from their nodes.
    Deregister(VersionTarget),
}

/// One version of an application.
#[derive(Debug, Args)]
pub(crate) struct VersionTarget {
    /// The application.
    application: ApplicationName,
    /// The version's number.
    #[arg(value_parser = value::version)]
    version: VersionNumber,
    /// Return immediately instead of waiting.
    #[arg(long)]
    detach: bool,
}

pub(crate) async fn run(connection: &Connection, verb: &VersionVerb) -> Result<(), CommandError> {
    match verb {
        VersionVerb::List { application } => {
            let view = connection.application(application).await?;
            connection.output.result(&view.versions, |versions| {
                let columns = [
                    "VERSION", "STATE", "CURRENT", "CREATED", "BY", "RUNNING", "COMMIT",
                ];
                let has_commits = versions.iter().any(|version| version.revision.is_some());
                // Omits the last column if no version has a commit.
                let columns = &columns[..columns.len() - usize::from(!has_commits)];
                let rows = versions.iter().map(|version| {
                    let mut cells = row(version);
                    cells.truncate(columns.len());
                    cells
                });
                table(columns, rows)
            })
        }
        VersionVerb::Start(target) => act(connection, target, VersionAction::Start, "start").await,
        VersionVerb::Stop(target) => act(connection, target, VersionAction::Stop, "stop").await,
        VersionVerb::Promote(target) => {
            act(connection, target, VersionAction::Promote, "promote").await
        }
        VersionVerb::Deregister(target) => {
            act(connection, target, VersionAction::Deregister, "deregister").await
        }
    }
}

fn row(version: &VersionView) -> Vec<String> {
    let running: Vec<String> = version
        .instance_types
        .iter()
        .map(|instance_type| {
            format!(
                "{}={}/{}",
                instance_type.name,
                count_running(instance_type),
                instance_type.quantity
            )
        })
        .collect();
    vec![
        version.number.to_string(),
        word(&version.state),
        if version.is_current { "yes" } else { "" }.to_owned(),
        ago(version.created),
        version.by.clone().unwrap_or_else(|| "-".to_owned()),
        running.join(" "),
        version
            .revision
            .as_ref()
            .map(ToString::to_string)
            .unwrap_or_default(),
    ]
}

async fn act(
    connection: &Connection,
    target: &VersionTarget,
    action: VersionAction,
    name: &str,
) -> Result<(), CommandError> {
    let application = connection.application(&target.application).await?;
    let doing = format!(
        "{name} version {} of `{}`",
        target.version, application.name
    );
    let started = connection
        .change(
            &ACT_ON_VERSION,
            (application.id, target.version, action),
            &(),
            &doing,
        )
        .await?;
    finish(connection, &started, &doing, target.detach).await
}
