//! Checks whether a PostgreSQL server with a standby can move to a node, which needs the same version of ICU.

use common::id::NodeId;
use common::manifest::service::{POSTGRES, server};
use common::replication::ICU_PREFIX;

use crate::records::applications::Application;
use crate::records::nodes::NodeRecord;
use crate::records::outcome::{Rejection, RejectionCode};
use crate::state::State;

/// Refuses to move a primary with a standby to a node that cannot have the standby.
pub(super) fn check_destination(state: &State, server: &Application, node: NodeId) -> Result<(), Rejection> {
    if server.replication.as_ref().is_some_and(|record| record.destination.is_some()) {
        return Err(RejectionCode::Busy.with(format!("`{}` is being moved", server.name)));
    }

    let destination_icu = state.nodes.get(&node).and_then(icu_of);
    let primary_icu = server.data_node.and_then(|primary| state.nodes.get(&primary)).and_then(icu_of);
    if destination_icu.is_none() || destination_icu != primary_icu {
        let reason = format!(
            "{} has another version of ICU or of `pm`, so it cannot be a standby: \
             remove the standby to move the database there",
            state.describe_node(node)
        );
        return Err(RejectionCode::NotOffered.with(reason));
    }

    Ok(())
}

/// The versions that a node reports for its PostgreSQL runtime, including the entry for ICU.
pub fn postgres_versions(node: &NodeRecord) -> impl Iterator<Item = &str> {
    let runtime = server(POSTGRES).map(|kind| kind.runtime);
    node.node
        .description
        .runtimes
        .iter()
        .filter(move |(name, _)| Some(name.as_str()) == runtime)
        .flat_map(|(_, versions)| versions)
        .map(String::as_str)
}

/// The version of ICU on a node. None if the node has no PostgreSQL, or its agent does not support standbys.
pub fn icu_of(node: &NodeRecord) -> Option<&str> {
    postgres_versions(node).find_map(|version| version.strip_prefix(ICU_PREFIX))
}
