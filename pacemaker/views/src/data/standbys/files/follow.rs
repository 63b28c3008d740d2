//! Moves a managed server to the node of its standby, if its application can only reach that node.
//!
//! A takeover would lose the last writes. A move does not, because the leader still reaches both nodes.

use common::job::JobKind;
use common::links::LinkState;
use common::time::Timestamp;
use pacemaker_core::State;
use pacemaker_core::command::MoveFiles;
use pacemaker_core::data::standbys::files::active_standby;
use pacemaker_core::limits::FOLLOW_INTERVAL;
use pacemaker_core::records::applications::Application;
use pacemaker_core::records::users::PLATFORM;

use crate::cluster::conditions::NodeConditions;
use crate::cluster::links::client_nodes;
use crate::data::moves::draining::move_of;

/// True for a managed server that has a complete copy on another node.
pub fn can_follow(server: &Application) -> bool {
    server.serves.is_some() && server.file_standby.complete.is_some()
}

/// The move that is due for a managed server, if any.
pub fn follow_move(state: &State, server: &Application, conditions: &NodeConditions) -> Option<MoveFiles> {
    let (primary, standby) = active_standby(state, server.id)?;
    let (copy, _) = standby.complete?;
    if conditions.has_overloaded(&[primary, copy.node]) {
        return None;
    }

    let clients = client_nodes(state, server);
    let is_cut_off = conditions.best_link(&clients, primary) == Some(LinkState::Down);
    let reaches_standby = conditions.best_link(&clients, copy.node) == Some(LinkState::Up);
    if !is_cut_off || !reaches_standby || has_just_followed(state, server, conditions.now) {
        return None;
    }
    move_of(state, server.id, copy.node)
}

/// True if the cluster has recently moved this server by itself. A job does not say which service it has moved.
fn has_just_followed(state: &State, server: &Application, now: Timestamp) -> bool {
    let is_recent = |at: Timestamp| now.since(at) < FOLLOW_INTERVAL;
    let owner = server.serves.as_ref().map(|served| served.application);

    let has_moved = server.backups.values().filter_map(|backups| backups.ended.as_ref()).any(|end| is_recent(end.at));
    has_moved
        && state.job_records().values().map(|record| &record.job).any(|job| {
            let is_own_move = job.kind == JobKind::Move && job.by.as_deref() == Some(PLATFORM);
            Some(job.application) == owner && is_own_move && is_recent(job.created)
        })
}
