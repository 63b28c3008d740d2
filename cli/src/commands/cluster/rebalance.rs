//! `pm cluster rebalance`: spreads the instances evenly, one move at a time.

use std::time::Duration;

use clap::Args;
use common::api::applications::VIEW;
use common::api::moves::{InstanceMove, InstanceMoveRequest, PLAN, START};
use tokio::time::Instant;

use crate::connection::Connection;
use crate::error::{CommandError, CommandResult};
use crate::terminal::output::table;

/// The time between two looks at a move in progress.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The timeout for one move: longer than the usual `start_timeout`.
const MOVE_TIMEOUT: Duration = Duration::from_secs(10 * 60);

/// Arguments of `pm cluster rebalance`.
#[derive(Debug, Args)]
pub(crate) struct RebalanceArguments {
    /// Show the moves, and change nothing.
    #[arg(long)]
    dry_run: bool,
}

pub(super) async fn run(connection: &Connection, arguments: &RebalanceArguments) -> CommandResult {
    let plan = async || connection.get(&PLAN, (), PLAN.action).await;
    let mut moves = plan().await?;
    if !arguments.dry_run {
        // Each move is planned again, because instances may have written files or grown in the meantime.
        for _ in std::mem::take(&mut moves) {
            let Some(one) = plan().await?.into_iter().next() else {
                break;
            };
            let label = format!(
                "instance {} of `{}` from node {} to node {}",
                one.instance, one.name, one.from, one.to
            );
            connection.progress.spin(&format!("Moving {label}"));
            execute_move(connection, &one, &format!("move {label}")).await?;
            connection.inform(&format!("Moved {label}."));
            moves.push(one);
        }
        connection.progress.clear();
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

/// Starts a move, and waits until the instance is gone.
async fn execute_move(connection: &Connection, one: &InstanceMove, action: &str) -> CommandResult {
    let request = InstanceMoveRequest {
        instance: one.instance,
        to: one.to,
    };
    connection.change(&START, (), &request, action).await?;
    let mut ticker = host::ticker(POLL_INTERVAL);
    let until = Instant::now() + MOVE_TIMEOUT;
    while ticker.tick().await < until {
        let view = connection.get(&VIEW, one.application, action).await?;
        let types = view
            .versions
            .iter()
            .flat_map(|version| &version.instance_types);
        let mut instances = types.flat_map(|instance_type| &instance_type.instances);
        match instances.find(|instance| instance.id == one.instance) {
            None => return Ok(()),
            Some(instance) if instance.is_moving => {}
            Some(_) => {
                let error = CommandError::new(
                    "move_failed",
                    action,
                    "its replacement did not start, so it stays",
                );
                return Err(error.next(format!(
                    "`pm logs {} --workspace {}` shows the output",
                    one.name, one.workspace
                )));
            }
        }
    }
    let error = CommandError::new(
        "move_failed",
        action,
        "it has not finished in ten minutes, and continues in the cluster",
    );
    Err(error.next(format!(
        "`pm why instance:{}` explains what it waits for",
        one.instance
    )))
}

/// A table of moves.
pub(crate) fn table_of(moves: &[InstanceMove]) -> String {
    let rows = moves.iter().map(|one| {
        vec![
            one.workspace.to_string(),
            one.name.to_string(),
            one.instance_type.to_string(),
            one.instance.to_string(),
            one.from.to_string(),
            one.to.to_string(),
        ]
    });
    table(
        &[
            "WORKSPACE",
            "APPLICATION",
            "TYPE",
            "INSTANCE",
            "FROM NODE",
            "TO NODE",
        ],
        rows,
    )
}
