//! `pm top`: shows which applications and nodes are busy.

mod screen;
mod tables;

use std::io::IsTerminal as _;

use clap::Args;
use common::api::statistics::{APPLICATIONS, NODES, NodeStatistics, SeriesGrouping, Statistics, StatisticsQuery};
use common::id::{ApplicationId, ApplicationName};
use serde::Serialize;

use super::top::screen::Screen;
use crate::connection::Connection;
use crate::error::CommandResult;

/// Arguments of `pm top`.
#[derive(Debug, Args)]
pub(crate) struct TopArguments {
    /// Show the instances of this application instead of all applications.
    application: Option<ApplicationName>,
    /// Show the nodes instead of applications.
    #[arg(long, conflicts_with = "application")]
    nodes: bool,
    /// Print the table once and exit, as when the output is not a terminal.
    #[arg(long)]
    once: bool,
}

/// The period that is shown, in seconds: short enough to see changes, long enough to read the numbers.
const PERIOD_SECONDS: u64 = 5;

/// The subject of the statistics.
#[derive(Clone, Copy, Debug)]
enum View {
    Applications,
    Instances(ApplicationId),
    Nodes,
}

/// The statistics to show.
#[derive(Debug, Serialize)]
#[serde(untagged)]
enum TopSelection {
    Applications(Statistics),
    Instances(Statistics),
    Nodes(NodeStatistics),
}

/// Shows the statistics once, or on a terminal until the user quits.
pub(crate) async fn run(connection: &Connection, arguments: &TopArguments) -> CommandResult {
    let view = match &arguments.application {
        Some(name) => View::Instances(connection.application(name).await?.id),
        None if arguments.nodes => View::Nodes,
        None => View::Applications,
    };
    let is_once = arguments.once || connection.output.is_json();
    let selection = view.fetch(connection).await?;
    if is_once || !std::io::stdout().is_terminal() {
        return connection.print(&selection, TopSelection::text);
    }

    let mut screen = Screen::open();
    screen.show(&selection.text())?;
    while !screen.wait_or_quit().await {
        let text = match view.fetch(connection).await {
            Ok(selection) => selection.text(),
            // Errors are shown too: people watch this when something fails.
            Err(error) => error.human(),
        };
        screen.show(&text)?;
    }
    Ok(())
}

impl View {
    async fn fetch(self, connection: &Connection) -> CommandResult<TopSelection> {
        let client = &connection.client;
        let mut query =
            StatisticsQuery { last: Some(PERIOD_SECONDS), step: Some(PERIOD_SECONDS), ..StatisticsQuery::default() };
        let selection = match self {
            Self::Applications => client.get(&APPLICATIONS, (), &query).await.map(TopSelection::Applications),
            Self::Instances(application) => {
                query.application = Some(application);
                query.by = Some(SeriesGrouping::Instance);
                client.get(&APPLICATIONS, (), &query).await.map(TopSelection::Instances)
            }
            Self::Nodes => client.get(&NODES, (), &query).await.map(TopSelection::Nodes),
        };
        selection.map_err(connection.failed(APPLICATIONS.action))
    }
}

impl TopSelection {
    fn text(&self) -> String {
        match self {
            Self::Applications(statistics) => tables::applications(statistics),
            Self::Instances(statistics) => tables::instances(statistics),
            Self::Nodes(statistics) => tables::nodes(statistics),
        }
    }
}
