//! Requests and responses of clients: which are accepted, how they are forwarded, and the errors that the router
//! generates.

pub(crate) mod answer;
pub(crate) mod backend_body;
pub(crate) mod body;
pub(crate) mod borrowed;
pub(crate) mod bypass;
pub(crate) mod collected_body;
pub(crate) mod file_cache;
pub(crate) mod headers;
pub(crate) mod host;
pub(crate) mod intake;
pub(crate) mod protocol;
pub(crate) mod proxy;
pub(crate) mod read_ahead;
pub(crate) mod record;
pub(crate) mod refusal;
pub(crate) mod request_body;
pub(crate) mod streamed_body;
pub(crate) mod target;
