//! Counts a request at its backend.

use std::sync::Arc;

use crate::table::routes::CompiledRoute;
use crate::upstream::backend::Backend;

/// A request in flight to a chosen backend, counted until this is dropped.
#[derive(Debug)]
pub(crate) struct InFlight {
    route: Arc<CompiledRoute>,
    index: usize,
}

impl InFlight {
    /// Counts a request to the backend at `index` of `route`.
    ///
    /// The caller must have taken `route` from its worker's table without awaiting anything since. Therefore, once the
    /// worker has acknowledged a newer table, no request can use the old table.
    pub(crate) fn begin(route: Arc<CompiledRoute>, index: usize) -> Self {
        route.backends[index].start_request();
        Self { route, index }
    }

    pub(crate) fn backend(&self) -> &Arc<Backend> {
        &self.route.backends[self.index]
    }

    pub(crate) fn route(&self) -> &Arc<CompiledRoute> {
        &self.route
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        self.backend().end_request();
    }
}
