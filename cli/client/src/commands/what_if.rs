//! `pm cluster what-if`: the consequences of an event, without changing anything.

use clap::Subcommand;
use common::api::moves::{LOSS, NodeLoss};

use super::cluster::rebalance::table_of;
use crate::connection::Connection;
use crate::error::CommandResult;
use crate::terminal::value::{self, NodeArgument};

#[derive(Debug, Subcommand)]
pub(crate) enum WhatIfVerb {
    /// Show what would stop if a machine were lost now, what has no second copy, and where memory would be short.
    Lose {
        /// The node's number or name.
        #[arg(value_parser = value::node)]
        node: NodeArgument,
    },
}

pub(crate) async fn run(connection: &Connection, verb: &WhatIfVerb) -> CommandResult {
    let WhatIfVerb::Lose { node } = verb;
    let node = connection.node(node).await?;
    connection.print(&connection.get(&LOSS, node, LOSS.action).await?, human)
}

fn human(loss: &NodeLoss) -> String {
    let sections = [
        ("Would stop", &loss.stops),
        ("Would suffer", &loss.suffers),
        ("Has no second copy", &loss.only_copies),
        ("Short of memory", &loss.short_of_memory),
    ];
    let mut parts: Vec<String> = sections
        .iter()
        .filter(|(_, lines)| !lines.is_empty())
        .map(|(title, lines)| format!("{title}:\n  {}\n", lines.join("\n  ")))
        .collect();

    if parts.is_empty() {
        parts.push("Nothing would stop, and no data would be lost.\n".to_owned());
    }
    if !loss.moves.is_empty() {
        parts.push(format!("Would be replaced:\n{}", table_of(&loss.moves)));
    }
    parts.join("\n")
}
