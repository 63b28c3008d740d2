//! The logs of instances across the cluster.
//!
//! The originals are on the hearts. Each heart has one pacemaker on another machine that keeps [copies](copying) of
//! them. Any pacemaker can [search]: it asks the hearts, then the pacemakers for the copies of hearts that did not
//! answer, and [merges](merge) the results. None of this needs a leader.

mod copying;
mod merge;
mod search;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use common::api::logs::NodeLogSearch;
use common::node::{Node, Role};
use futures_util::Stream;
use logs::StoredLog;
use pacemaker_raft::Replica;

use crate::consensus::peer_requests::Pacemakers;
use crate::nodes::requests::NodeRequests;

/// A cloneable handle to the logs.
#[derive(Clone, Debug)]
pub(crate) struct InstanceLogs {
    /// The directory of this pacemaker's copies.
    copies_dir: PathBuf,
    replica: Arc<Replica>,
    nodes: NodeRequests,
    pacemakers: Pacemakers,
}

impl InstanceLogs {
    pub(crate) fn new(data_dir: &Path, replica: &Arc<Replica>, nodes: &NodeRequests, pacemakers: &Pacemakers) -> Self {
        Self {
            copies_dir: data_dir.join("log-copies"),
            replica: Arc::clone(replica),
            nodes: nodes.clone(),
            pacemakers: pacemakers.clone(),
        }
    }

    /// Searches this pacemaker's copies, and returns JSON lines.
    pub(crate) fn search_copies(&self, request: NodeLogSearch) -> impl Stream<Item = io::Result<Bytes>> + use<> {
        let root = self.copies_dir.clone();
        logs::json_lines(move || {
            let mut copies = StoredLog::for_application(&root, request.application)?;
            copies.retain(|copy| copy.owner.node.is_none_or(|node| !request.except.contains(&node)));
            logs::search(copies, &request.search)
        })
    }

    fn nodes_with(&self, role: Role) -> Vec<Node> {
        let mut nodes = self.replica.read(pacemaker_core::State::nodes);
        nodes.retain(|node| node.description.roles.contains(&role));
        nodes
    }
}
