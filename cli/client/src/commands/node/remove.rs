//! `pm node remove` and `readmit`: removes a node, after confirmation if it has the only copy of some data.

use common::api::nodes::{READMIT, StoredData};
use common::id::NodeId;
use common::size::ByteSize;
use serde_json::json;

use super::{fetch_node, suggest_list};
use crate::connection::{Connection, idempotency_key};
use crate::error::CommandResult;
use crate::terminal::confirm;
use crate::terminal::output::{ago, table};

pub(super) async fn run(connection: &Connection, node: NodeId, loses_data: bool) -> CommandResult {
    let action = format!("remove node {node}");
    let mut is_confirmed = loses_data;
    if !is_confirmed {
        let data = fetch_node(connection, node, &action).await?.data;
        if !data.is_empty() {
            let yes_command = format!("pm node remove {node} --lose-data");
            confirm::ask(&only_copies(node, &data), &node.to_string(), &action, &yes_command)?;
            is_confirmed = true;
        }
    }

    connection
        .client
        .remove_node(node, is_confirmed, &idempotency_key()?)
        .await
        .map_err(connection.failed(action))
        // The error says whether the node must be drained first.
        .map_err(suggest_list)?;

    // This may fail if the removed node is the pacemaker that is asked. The cluster's status has the same advice.
    let applications = if is_confirmed { connection.client.applications(None, None).await.ok() } else { None };
    for application in applications.iter().flatten() {
        for service in &application.services {
            if let Some(reason) = &service.missing {
                connection.inform(&format!("`{}` of `{}` is missing: {reason}.", service.name, application.name));
            }
        }
    }

    connection
        .print(&json!({ "removed": node }), |_| format!("Removed node {node}. Its certificate is refused from now on."))
}

/// The data that is lost with the node, and what that means for applications.
fn only_copies(node: NodeId, data: &[StoredData]) -> String {
    let rows = data.iter().map(|stored| {
        let backup = match (&stored.fallback, &stored.backup) {
            (Some(copy), _) => {
                format!("{} ({})", copy.at.map(ago).unwrap_or_default(), copy.name())
            }
            (None, Some(backup)) => format!("{} ({})", ago(backup.at), ByteSize(backup.size)),
            (None, None) => "none".to_owned(),
        };
        let application = format!("{} in {}", stored.application, stored.workspace);
        vec![application, stored.service.to_string(), backup]
    });
    let table = table(&["APPLICATION", "SERVICE", "LAST BACKUP"], rows);
    format!(
        "Only node {node} has this data:\n{table}\n\
         Applications that use it do not run until you restore a backup or let a standby take over, or until the \
         machine is back (`pm node readmit {node}`)."
    )
}

/// Readmits a removed node, with its data.
pub(super) async fn readmit(connection: &Connection, node: NodeId) -> CommandResult {
    connection.change(&READMIT, node, &(), &format!("readmit node {node}")).await?;
    connection.print(&json!({ "readmitted": node }), |_| {
        format!("Node {node} belongs to the cluster again. Its agent notices within a minute, or when it is restarted.")
    })
}
