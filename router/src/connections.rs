//! Connections of clients: from the listener, through TLS, to the end of the last request.

pub(crate) mod activity;
pub(crate) mod arrival;
pub(crate) mod certificate_file;
pub(crate) mod certificates;
pub(crate) mod client;
pub(crate) mod client_socket;
pub(crate) mod client_stream;
pub(crate) mod coalescing;
pub(crate) mod connection;
pub(crate) mod descriptors;
pub(crate) mod keyring;
pub(crate) mod linger;
pub(crate) mod listen;
pub(crate) mod pause_watch;
pub(crate) mod proxy_protocol;
pub(crate) mod tls;
pub(crate) mod tracked_socket;
