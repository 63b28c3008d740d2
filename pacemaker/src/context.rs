//! The parts of a pacemaker that most of its work needs.

use std::path::Path;
use std::sync::Arc;

use crate::auth::sealing::Sealer;
use crate::consensus::replica::Replica;

/// The cluster's state, the key to its secrets, and the administrator's hooks. Clones share them.
#[derive(Clone, Debug)]
pub(crate) struct ClusterContext {
    pub(crate) replica: Arc<Replica>,
    pub(crate) sealer: Arc<Sealer>,
    /// The directory of the hooks that provide services.
    pub(crate) programs: Arc<Path>,
}
