//! Data that exists on one node only, and why such a node is not removed without confirmation.
//!
//! This is the data in directories. A managed server (`managed_servers`) also has a directory, which contains another
//! application's database.

use common::api::nodes::StoredData;
use common::id::NodeId;

use crate::lookups::data_owners::describe_data;
use crate::lookups::stored_data::stored_data;
use crate::records::outcome::{Rejection, RejectionCode};
use crate::state::State;

/// The most services that a refusal lists. Nobody reads a longer list.
const NAMED_MAX: usize = 20;

/// The services whose data is only on this node, apart from backups.
pub fn only_copies(state: &State, node: NodeId) -> Vec<StoredData> {
    state
        .applications
        .values()
        .filter(|owner| owner.data_node == Some(node) && owner.may_have_written())
        .filter(|owner| {
            let successor = owner.wanted_standby().and_then(|standby| standby.successor());
            successor.is_none_or(|successor| state.is_silent(successor))
        })
        .flat_map(|owner| {
            owner
                .directory_names()
                .filter(|name| !owner.lost.contains_key(*name))
                .filter_map(|name| stored_data(state, owner, name))
        })
        .collect()
}

/// Refuses to remove a node that has the only copy of some data.
///
/// # Errors
/// Names the data, and the flag that gives it up.
pub fn check_only_copies(state: &State, node: NodeId) -> Result<(), Rejection> {
    let data = only_copies(state, node);
    if data.is_empty() {
        return Ok(());
    }

    let describe = |stored: &StoredData| {
        let backup = match &stored.backup {
            Some(backup) => format!("last backup {}", backup.at),
            None => "no backup".to_owned(),
        };
        format!("{} ({backup})", describe_data(stored))
    };
    let mut listed: Vec<String> = data.iter().take(NAMED_MAX).map(describe).collect();
    let omitted = data.len().saturating_sub(NAMED_MAX);
    if omitted > 0 {
        listed.push(format!("{omitted} more services"));
    }

    let advice = if state.is_silent(node) {
        "start the machine again if you can"
    } else {
        "move the data to another machine (`pm service move`)"
    };
    let reason = format!(
        "{} has the only copy of {}: {advice}, or give the data up with `pm node remove {node} --lose-data`",
        state.describe_node(node),
        listed.join(", ")
    );
    Err(RejectionCode::OnlyCopy.with(reason))
}
