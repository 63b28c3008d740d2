//! The point-in-time recoveries that are in progress, and the nodes that can carry them out.

use common::id::NodeId;
use common::manifest::service::{POSTGRES, server};
use pacemaker_core::State;
use pacemaker_core::command::OrderRecovery;
use pacemaker_core::data::backups::nightly;

/// The recoveries that are in progress.
pub fn pending_recoveries(state: &State) -> Vec<OrderRecovery> {
    nightly::all_backups(state)
        .filter_map(|(application, service, backups)| {
            Some(OrderRecovery {
                application: application.id,
                service: service.clone(),
                to: backups.archive.pending_recovery()?.to,
            })
        })
        .collect()
}

/// The nodes that can replay the log of a major version. The server's own node is first, because it has the
/// extensions that the database uses.
pub fn replay_nodes(state: &State, order: &OrderRecovery, major: u32) -> Vec<NodeId> {
    let kind = server(POSTGRES);
    let major = major.to_string();
    let is_wanted_major = |version: &str| version.split('.').next() == Some(major.as_str());
    let mut capable: Vec<NodeId> = state
        .node_records()
        .values()
        .filter(|record| {
            let has_programs = record.node.description.runtimes.iter().any(|(name, versions)| {
                let is_postgres = kind.is_some_and(|kind| kind.runtime == name.as_str());
                is_postgres && versions.iter().any(|version| is_wanted_major(version))
            });
            has_programs && record.takes_commands()
        })
        .map(|record| record.node.id)
        .collect();

    let server_node = state.server_of(order.application, &order.service).and_then(|server| server.data_node);
    capable.sort_by_key(|node| Some(*node) != server_node);

    // The server's node may have the programs without saying so: an upgrade uses programs that were installed after
    // the agent described its node.
    if let Some(node) = server_node
        && !capable.contains(&node)
        && !state.is_silent(node)
    {
        capable.push(node);
    }

    capable
}
