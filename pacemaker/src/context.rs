//! The parts of a pacemaker that most of its work needs.

use std::path::Path;
use std::sync::Arc;

use pacemaker_core::State;
use pacemaker_raft::Replica;

use crate::auth::sealing::Sealer;

/// The cluster's state, the key to its secrets, and the administrator's hooks. Clones share them.
#[derive(Clone, Debug)]
pub(crate) struct ClusterContext {
    pub(crate) replica: Arc<Replica>,
    pub(crate) sealer: Arc<Sealer>,
    /// The directory of the hooks that provide services.
    pub(crate) programs: Arc<Path>,
}

impl ClusterContext {
    /// Reads the state as it is applied here.
    pub(crate) fn read<T>(&self, read: impl FnOnce(&State) -> T) -> T {
        self.replica.read(read)
    }
}
