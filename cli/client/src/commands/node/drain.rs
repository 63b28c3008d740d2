//! `pm node drain`: starts to drain a node, and waits until it is empty.

use std::io::{self, IsTerminal as _};
use std::time::Duration;

use common::api::NodeView;
use common::api::nodes::{DRAIN, StoredData};
use common::api::runs::RunningCommand;
use common::id::NodeId;
use common::node::{NodeState, Role};
use common::time::Span;
use host::printable;
use tokio::time::Instant;

use super::workers::{WorkerNotices, describe_worker_wait};
use super::{fetch_node, suggest_list};
use crate::commands::keep::{UnkeptFiles, unkept_files_on_node};
use crate::connection::Connection;
use crate::connection::follow::INTERRUPTED_EXIT_CODE;
use crate::error::{CommandError, CommandResult};
use crate::terminal::confirm;
use crate::terminal::suggestion::with_workspace;

/// The time between two requests for the state of the node, which cannot be watched.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long to keep trying while the cluster does not respond.
const UNREACHABLE_LIMIT: Duration = Duration::from_secs(60);
/// A node that is marked as down is dead if it has been silent for this long. If only its router is silent, it still
/// reports twice a second, and can be drained.
const DEAD_AFTER: Span = Span::seconds(2);
/// After this time without progress, a hint is printed. It is longer than most applications take to start.
const STALLED_AFTER: Duration = Duration::from_secs(10);

/// Asks before a drain that leaves files behind, or leaves no node that takes instances. With `yes` or without a
/// terminal, it only warns, because scripts from before this prompt existed must keep working.
pub(super) async fn confirm_risky_drain(connection: &Connection, node: NodeId, yes: bool) -> CommandResult {
    let action = format!("drain node {node}");
    let nodes = connection.nodes(&action).await?;
    let schedulable = nodes
        .iter()
        .filter(|node| node.state == NodeState::Active)
        .filter(|node| node.description.roles.contains(&Role::Heart));

    let mut warnings = Vec::new();
    if schedulable.map(|heart| heart.id).eq([node]) {
        warnings.push(format!(
            "Node {node} is the only machine that takes instances. \
             Its instances cannot move, and nothing new can start until you run `pm node undrain {node}`."
        ));
    }
    for UnkeptFiles { application, list, command } in unkept_files_on_node(connection, node, &action).await? {
        warnings.push(format!(
            "`{application}` has written {list}, of which only the data that the cluster recognizes moves along. \
             To move all of these files, run `{command}` before the drain."
        ));
    }

    if yes || warnings.is_empty() || !io::stdin().is_terminal() {
        for warning in warnings {
            connection.warn(warning);
        }
        return Ok(());
    }

    let warning = warnings.join("\n");
    let yes_command = format!("pm node drain {node} --yes");
    confirm::ask(&warning, &node.to_string(), &action, &yes_command)
}

/// Drains a node, and waits until it is empty unless `detach` is set.
pub(crate) async fn run(connection: &Connection, node: NodeId, detach: bool) -> CommandResult {
    let action = format!("drain node {node}");
    connection.change(&DRAIN, node, &(), &action).await.map_err(suggest_list)?;
    let mut node_view = fetch_node(connection, node, &action).await?;
    for data in &node_view.data {
        connection.inform(&describe_data(&node_view, data));
    }

    if !detach {
        connection.progress.spin(&action);
        node_view = tokio::select! {
            empty = follow(connection, node, &action) => empty?,
            interrupted = tokio::signal::ctrl_c() => {
                connection.progress.clear();
                return Err(match interrupted {
                    Ok(()) => interruption(node, &action),
                    Err(error) => CommandError::file("wait for signals", &error),
                });
            }
        };
        connection.progress.clear();
    }

    connection.print(&node_view, |node_view| {
        if is_empty(node_view) {
            let router = if node_view.node.description.roles.contains(&Role::Router) {
                " Its router still serves requests, but tells load balancers on /healthz to send them elsewhere."
            } else {
                ""
            };
            format!(
                "Node {node} is empty.{router} `pm node undrain {node}` lets it take instances again, and \
                 `pm node remove {node}` removes it from the cluster."
            )
        } else {
            let mut text = format!(
                "Draining node {node}: {} to move. `pm node show {node}` shows how many are left.",
                instances(node_view.instances)
            );
            for command in &node_view.commands {
                text.push_str(&format!("\nIt is {}.", describe_wait(command)));
            }
            for worker in &node_view.finishing {
                text.push_str(&format!("\nIt is {}.", describe_worker_wait(worker, node)));
            }
            text
        }
    })
}

fn is_empty(node_view: &NodeView) -> bool {
    node_view.instances == 0 && !node_view.is_moving_data && node_view.commands.is_empty()
}

fn describe_wait(command: &RunningCommand) -> String {
    printable(&format!(
        "waiting for {} of `{}`: `{}` shows its output, and `{}` ends it",
        command.describe(),
        command.application,
        command.follow_command(),
        command.abort_command()
    ))
}

/// Describes the move of data off the node. The data stays if no other node can take it.
fn describe_data(node_view: &NodeView, data: &StoredData) -> String {
    let StoredData { workspace, application, service, .. } = data;
    let fate = if node_view.is_moving_data {
        "moves with its data if another node can take it; to choose the node"
    } else {
        "stays with its data; to move it"
    };
    format!(
        "`{service}` of `{application}` {fate}, run `pm service move {} {service} --to NODE`",
        with_workspace(application.as_str(), workspace)
    )
}

fn interruption(node: NodeId, action: &str) -> CommandError {
    CommandError::new(
        "interrupted",
        format!("wait to {action}"),
        "it was interrupted; the cluster continues to drain the node",
    )
    .next(format!("`pm node drain {node}` shows the progress, and `pm node undrain {node}` cancels it"))
    .exit_code(INTERRUPTED_EXIT_CODE)
}

async fn follow(connection: &Connection, node: NodeId, action: &str) -> CommandResult<NodeView> {
    let mut interval = host::ticker(POLL_INTERVAL);
    let mut remaining = None;
    let mut named_commands: Vec<RunningCommand> = Vec::new();
    let mut worker_notices = WorkerNotices::default();
    let mut last_progress = Instant::now();
    let mut last_contact = Instant::now();

    loop {
        interval.tick().await;
        let node_view = match connection.client.node(node).await {
            Ok(node_view) => node_view,
            Err(error) if error.is_unreachable() && last_contact.elapsed() < UNREACHABLE_LIMIT => {
                continue;
            }
            Err(error) => return Err(connection.failed(action)(error)),
        };
        last_contact = Instant::now();

        if is_empty(&node_view) {
            return Ok(node_view);
        }
        if node_view.node.state == NodeState::Down && node_view.silent_for.is_none_or(|silent| silent > DEAD_AFTER) {
            return Err(CommandError::failed(action, "the node is down; its instances are replaced elsewhere")
                .next(format!("`pm node remove {node}` removes it from the cluster")));
        }
        if node_view.node.state == NodeState::Active {
            return Err(CommandError::failed(action, "another user canceled this with `pm node undrain`"));
        }

        for command in node_view.commands.iter().filter(|command| !named_commands.contains(*command)) {
            connection.inform(&describe_wait(command));
        }
        named_commands.clone_from(&node_view.commands);
        worker_notices.print(connection, &node_view);

        let has_more_to_move = node_view.instances > node_view.finishing.len() as u64 || node_view.is_moving_data;
        if remaining != Some(node_view.instances) {
            remaining = Some(node_view.instances);
            last_progress = Instant::now();
            connection.inform(&format!("{} left on node {node}", instances(node_view.instances)));
        } else if has_more_to_move && last_progress.elapsed() > STALLED_AFTER {
            last_progress = Instant::now();
            if node_view.is_moving_data {
                connection.inform(
                    "data or standbys are still on the node: `pm job list` shows the moves, and `pm service move` \
                     says why one cannot begin",
                );
                continue;
            }
            connection.inform(&format!(
                "no progress for {}s: check that another node can take the instances. \
                 `pm why APP` shows what an application is waiting for, and `pm node undrain {node}` cancels this",
                STALLED_AFTER.as_secs()
            ));
        }
    }
}

fn instances(count: u64) -> String {
    if count == 1 { "1 instance".to_owned() } else { format!("{count} instances") }
}
