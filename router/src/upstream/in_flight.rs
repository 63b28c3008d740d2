//! Counts a request, and its upload, at its backend.

use std::sync::Arc;

use crate::table::routes::CompiledRoute;
use crate::upstream::backend::Backend;

/// A request in flight to a chosen backend, counted until this is dropped.
#[derive(Debug)]
pub(crate) struct InFlight {
    route: Arc<CompiledRoute>,
    index: usize,
    is_counted: bool,
}

impl InFlight {
    /// Counts a request to the backend at `index` of `route`.
    ///
    /// The caller must have taken `route` from its worker's table without awaiting anything since. Therefore, once the
    /// worker has acknowledged a newer table, no request can use the old table.
    pub(crate) fn begin(route: Arc<CompiledRoute>, index: usize) -> Self {
        route.backends[index].start_request();
        Self { route, index, is_counted: true }
    }

    /// Moves the count to the result, for a request that leaves its backend before it ends. `self` still names the
    /// backend and the route.
    pub(crate) fn hand_over(&mut self) -> Self {
        Self { route: Arc::clone(&self.route), index: self.index, is_counted: std::mem::take(&mut self.is_counted) }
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
        if self.is_counted {
            self.backend().end_request();
        }
    }
}

/// An upload that a backend is receiving at its client's speed, counted until this is dropped.
#[derive(Debug)]
pub(crate) struct UploadInFlight(Arc<Backend>);

impl UploadInFlight {
    pub(crate) fn begin(backend: Arc<Backend>) -> Self {
        backend.trouble.start_upload();
        Self(backend)
    }
}

impl Drop for UploadInFlight {
    fn drop(&mut self) {
        self.0.trouble.end_upload();
    }
}
