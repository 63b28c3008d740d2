//! Connections to instances: which one gets a request, and whether it accepts connections.

pub(crate) mod assets;
pub(crate) mod backend;
pub(crate) mod backend_stream;
pub(crate) mod exchange;
pub(crate) mod http2;
pub(crate) mod in_flight;
pub(crate) mod pool;
pub(crate) mod reach;
pub(crate) mod select;
pub(crate) mod sleep;
pub(crate) mod trouble;
