//! `pm node drain`: starts to drain a node, and waits until it is empty.

use std::io::{self, IsTerminal as _};
use std::time::Duration;

use common::api::NodeView;
use common::api::nodes::{DRAIN, StoredData};
use common::id::NodeId;
use common::node::{NodeState, Role};
use common::time::Span;
use tokio::time::{Instant, MissedTickBehavior};

use super::{point_to_list, view};
use crate::connection::Connection;
use crate::connection::follow::INTERRUPTED;
use crate::error::{CommandError, code};
use crate::terminal::confirm;
use crate::terminal::suggestion::typed_in;

/// The time between two requests for the state of the node, which cannot be watched.
const LOOK_INTERVAL: Duration = Duration::from_millis(250);
/// How long to keep trying while the cluster does not respond.
const UNREACHABLE_LIMIT: Duration = Duration::from_secs(60);
/// A node that is marked as down is dead if it has been silent for this long. If only its router is silent, it still
/// reports twice a second, and can be drained.
const SILENT: Span = Span::seconds(2);
/// After this time without progress, a hint is printed. It is longer than most applications take to start.
const STANDSTILL: Duration = Duration::from_secs(10);

/// Asks before the last node that takes instances is drained. Without a terminal, it only warns, because scripts that
/// were written before there was a question must keep working.
pub(crate) async fn confirm_if_last(
    connection: &Connection,
    node: NodeId,
) -> Result<(), CommandError> {
    let doing = format!("drain node {node}");
    let nodes = connection.client.nodes().await;
    let nodes = nodes.map_err(connection.failed(doing.clone()))?;
    let taking = nodes
        .iter()
        .filter(|one| one.state == NodeState::Active)
        .filter(|one| one.description.roles.contains(&Role::Heart));
    if !taking.map(|one| one.id).eq([node]) {
        return Ok(());
    }
    let happens = format!(
        "Node {node} is the only machine that takes instances. Its instances cannot move, and nothing new can start until you run `pm node undrain {node}`."
    );
    if !io::stdin().is_terminal() {
        connection.progress.line(&happens);
        return Ok(());
    }
    let sure = format!("pm node drain {node} --yes");
    confirm::ask(&happens, &node.to_string(), &doing, &sure)
}

/// Drains a node, and waits until it is empty unless `detach` is set.
pub(crate) async fn run(
    connection: &Connection,
    node: NodeId,
    detach: bool,
) -> Result<(), CommandError> {
    let doing = format!("drain node {node}");
    connection
        .change(&DRAIN, node, &(), &doing)
        .await
        .map_err(point_to_list)?;
    let mut seen = view(connection, node, &doing).await?;
    for data in &seen.data {
        connection.progress.line(&stays(node, data));
    }
    if !detach {
        connection.progress.spin(&doing);
        seen = tokio::select! {
            empty = follow(connection, node, &doing) => empty?,
            interrupted = tokio::signal::ctrl_c() => {
                connection.progress.clear();
                return Err(match interrupted {
                    Ok(()) => interruption(node, &doing),
                    Err(error) => CommandError::file("wait for signals", &error),
                });
            }
        };
        connection.progress.clear();
    }
    connection.output.result(&seen, |seen| {
        if seen.instances == 0 {
            let router = if seen.node.description.roles.contains(&Role::Router) {
                " Its router still serves requests, but tells load balancers on /healthz to send them elsewhere."
            } else {
                ""
            };
            format!("Node {node} is empty.{router} `pm node undrain {node}` lets it take instances again, and `pm node remove {node}` removes it from the cluster.")
        } else {
            format!(
                "Draining node {node}: {} to move. `pm node show {node}` shows how many are left.",
                instances(seen.instances)
            )
        }
    })
}

/// How to move data that draining leaves in place.
fn stays(node: NodeId, data: &StoredData) -> String {
    let StoredData {
        workspace,
        application,
        service,
        ..
    } = data;
    format!(
        "`{service}` of `{application}` stays on node {node} with its data; to move it, run `pm service move {} {service} --to NODE`",
        typed_in(application.as_str(), workspace)
    )
}

fn interruption(node: NodeId, doing: &str) -> CommandError {
    CommandError::new(
        "interrupted",
        format!("wait to {doing}"),
        "it was interrupted; the cluster continues to drain the node",
    )
    .next(format!(
        "`pm node drain {node}` shows the progress, and `pm node undrain {node}` cancels it"
    ))
    .exit_code(INTERRUPTED)
}

async fn follow(
    connection: &Connection,
    node: NodeId,
    doing: &str,
) -> Result<NodeView, CommandError> {
    let mut interval = tokio::time::interval(LOOK_INTERVAL);
    interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut left = None;
    let mut changed = Instant::now();
    let mut heard = Instant::now();
    loop {
        interval.tick().await;
        let seen = match connection.client.node(node).await {
            Ok(seen) => seen,
            Err(error) if error.is_unreachable() && heard.elapsed() < UNREACHABLE_LIMIT => continue,
            Err(error) => return Err(connection.failed(doing)(error)),
        };
        heard = Instant::now();
        if seen.instances == 0 {
            return Ok(seen);
        }
        if seen.node.state == NodeState::Down
            && seen.silent_for.is_none_or(|silent| silent > SILENT)
        {
            return Err(CommandError::new(
                code::FAILED,
                doing,
                "the node is down; its instances are replaced elsewhere",
            )
            .next(format!(
                "`pm node remove {node}` removes it from the cluster"
            )));
        }
        if seen.node.state == NodeState::Active {
            return Err(CommandError::new(
                code::FAILED,
                doing,
                "another user canceled this with `pm node undrain`",
            ));
        }
        if left != Some(seen.instances) {
            left = Some(seen.instances);
            changed = Instant::now();
            let text = format!("{} left on node {node}", instances(seen.instances));
            connection.progress.line(&text);
        } else if changed.elapsed() > STANDSTILL {
            changed = Instant::now();
            connection.progress.line(&format!(
                "no progress for {}s: check that another node can take the instances. `pm why APP` shows what an application is waiting for, and `pm node undrain {node}` cancels this",
                STANDSTILL.as_secs()
            ));
        }
    }
}

fn instances(count: u64) -> String {
    if count == 1 {
        "1 instance".to_owned()
    } else {
        format!("{count} instances")
    }
}
