//! The asynchronous standby of files: of an application's directories, or of a managed server other than PostgreSQL.
//!
//! ```text
//! Place ─► the leader copies the changes ─► Copied ─► … ─► the machine is lost ─► a user lets the copy take over
//! ```
//! All directories of an application are on one node, so they share one standby. `data::takeover` continues with the
//! standby, and the submodule `takeover` rescues what the old machine has. If the owner lets the standby take over by
//! itself, the submodule `fence` makes sure that the old machine has stopped writing.

pub mod fence;
pub mod takeover;

use common::id::{ApplicationId, NodeId};
use common::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::data::file_copies;
use crate::log_command::{AuditMessage, LogCommand};
use crate::lookups::{data_owners, file_nodes};
use crate::records::applications::Application;
use crate::records::outcome::{Outcome, Rejection, stale};
use crate::records::replication::{FileStandby, NodeCopy};
use crate::state::State;
use crate::text::truncate_message;
use crate::transition::Transition;

/// Records the leader's work on the standby of files.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepFileStandby {
    /// The application that has the files.
    pub application: ApplicationId,
    /// The step to record.
    pub step: FileStandbyStep,
}

/// An event of a standby of files.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FileStandbyStep {
    /// This node gets the changes from now on. A complete copy elsewhere stays until this node's copy is complete.
    Place(NodeId),
    /// This copy has all writes before this time.
    Copied(NodeCopy, Timestamp),
    /// A round has failed, for this reason.
    Failed(String),
}

impl LogCommand for StepFileStandby {
    fn audit(&self, state: &State) -> Option<AuditMessage> {
        let FileStandbyStep::Place(node) = self.step else {
            return None;
        };
        let (application, service) = data_owners::service_with_files(state, self.application)?;
        let node = state.describe_node(node);
        let text = format!("started a standby of `{service}` on {node}");
        Some(AuditMessage::application(application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let id = self.application;
        let number = change.index().0;
        let Some((_, record)) = active_standby(change.state, id) else {
            return Err(stale("the standby gets no changes now"));
        };

        let mut record = record.clone();
        match &self.step {
            FileStandbyStep::Place(node) if file_nodes::nodes_for_files(change.state, id).contains(node) => {
                let existing = record.copies().find(|copy| copy.node == *node);
                record.target = Some(existing.unwrap_or(NodeCopy { node: *node, number }));
            }
            FileStandbyStep::Copied(copy, at) if record.target == Some(*copy) => {
                record.complete = Some((*copy, *at));
                record.trouble = None;
            }
            FileStandbyStep::Failed(reason) => {
                record.trouble = Some(truncate_message(reason));
            }
            FileStandbyStep::Place(_) | FileStandbyStep::Copied(..) => {
                return Err(stale("that node cannot have the standby now"));
            }
        }

        file_copies::update_file_standby(change, id, |current| *current = record);
        Ok(Outcome::Done)
    }
}

/// Gives up the copy on a node.
fn abandon_copy_on(standby: &mut FileStandby, node: NodeId) {
    standby.target.take_if(|copy| copy.node == node);
    standby.complete.take_if(|(copy, _)| copy.node == node);
}

/// The node whose files can be copied now, and their standby. None while a restore or a move is changing the
/// files, because the standby must not copy them half done.
pub fn active_standby(state: &State, id: ApplicationId) -> Option<(NodeId, &FileStandby)> {
    let owner = state.applications.get(&id)?;
    if !owner.file_standby.is_wanted {
        return None;
    }

    let node = node_of_steady_files(state, owner)?;
    Some((node, &*owner.file_standby))
}

/// The node with the files of an application, if it responds and nothing replaces or moves them.
pub fn node_of_steady_files(state: &State, owner: &Application) -> Option<NodeId> {
    let is_steady = !owner.is_held
        && owner.current.is_some()
        && owner.lost.is_empty()
        && owner.directory_names().next().is_some()
        && owner.orders().all(|order| order.moves().is_none() && !order.is_switching());
    owner.data_node.filter(|node| is_steady && !state.is_silent(*node))
}

/// Adds or removes the standby of an application's files.
pub(crate) fn want_file_standby(change: &mut Transition<'_>, id: ApplicationId, is_wanted: bool) {
    file_copies::update_file_standby(change, id, |record| {
        record.is_wanted = is_wanted;
        if !is_wanted {
            record.is_automatic = false;
            record.target = None;
            record.complete = None;
            record.trouble = None;
        }
    });
}

/// Takes a node that is being removed out of all standbys.
pub(crate) fn remove_from_file_standbys(change: &mut Transition<'_>, node: NodeId) {
    let affected = change.state.applications.values().filter(|owner| {
        let record = &owner.file_standby;
        record.former.contains_key(&node) || record.copies().any(|copy| copy.node == node)
    });

    for id in affected.map(|owner| owner.id).collect::<Vec<_>>() {
        file_copies::update_file_standby(change, id, |record| {
            abandon_copy_on(record, node);
            record.former.remove(&node);
        });
        if !takeover::files_left_on(change.state, id, node).is_empty() {
            file_copies::update_set_aside(change, id, |backups| {
                backups.retain(|backup| backup.left_on != Some(node));
            });
        }
    }
}
