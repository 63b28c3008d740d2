//! `pm cluster rebalance`: spreads the instances evenly, one move at a time.

use clap::Args;
use common::api::moves::{InstanceMove, PLAN, REBALANCE};

use crate::commands::job;
use crate::connection::Connection;
use crate::connection::follow::follow;
use crate::error::CommandResult;
use crate::terminal::output::table;

/// The code with which a failed move has always ended this command.
const MOVE_FAILED: &str = "move_failed";

/// Arguments of `pm cluster rebalance`.
#[derive(Debug, Args)]
pub(crate) struct RebalanceArguments {
    /// Show the moves, and change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Do not wait for the moves.
    #[arg(long, conflicts_with = "dry_run")]
    detach: bool,
}

pub(super) async fn run(connection: &Connection, arguments: &RebalanceArguments) -> CommandResult {
    let mut moves = connection.get(&PLAN, (), PLAN.action).await?;
    let should_start = !arguments.dry_run && (arguments.detach || !moves.is_empty());
    if should_start {
        let action = REBALANCE.action;
        let started = connection.change(&REBALANCE, (), &(), action).await?;
        if arguments.detach {
            return job::finish(connection, &started, action, true).await;
        }

        let outcome = follow(connection, started.job, action).await.map_err(|mut error| {
            if error.failure.is_some() {
                error.code = MOVE_FAILED.into();
            }
            error
        });
        moves = outcome?.story.moved;
    }

    connection.print(&moves, |moves| {
        if moves.is_empty() {
            "Nothing to move.\n".to_owned()
        } else if arguments.dry_run {
            table_of(moves)
        } else {
            format!("Done: moved {} of the instances.\n", moves.len())
        }
    })
}

/// A table of moves.
pub(crate) fn table_of(moves: &[InstanceMove]) -> String {
    let rows = moves.iter().map(|instance_move| {
        vec![
            instance_move.workspace.to_string(),
            instance_move.name.to_string(),
            instance_move.instance_type.to_string(),
            instance_move.instance.to_string(),
            instance_move.from.to_string(),
            instance_move.to.to_string(),
        ]
    });
    table(&["WORKSPACE", "APPLICATION", "TYPE", "INSTANCE", "FROM NODE", "TO NODE"], rows)
}
